//! The operators and formats of version 2: against textbook formulas in `f64`, and then as a model.

use std::cell::Cell;

use super::*;

const NEW_FORMATS: [u32; 5] = [10, 11, 20, 23, 39];

/// A vector for each token.
type Rows = Vec<Vec<f64>>;

impl TestModel {
    fn constant(&mut self, values: &[f32]) -> u32 {
        let bits = values.iter().map(|value| value.to_bits());
        self.node(&[0, values.len() as u32].into_iter().chain(bits).collect::<Vec<_>>())
    }

    /// Adds a node with random values, whose magnitudes are 1/32 to 1/8 times `scale`.
    fn input(&mut self, width: u32, scale: f32) -> u32 {
        let x = self.with_matrix(&[1], 0, VOCABULARY, width);
        let scale = self.constant(&[scale]);
        self.node(&[4, x, scale])
    }

    /// Adds an `expert_matmul` with new matrices.
    fn experts(&mut self, [x, route]: [u32; 2], format: u32, shape: [u32; 3]) -> u32 {
        let [experts, rows, columns] = shape;
        let node = self.with_matrix(&[18, x, route], format, experts * rows, columns);
        *self.words.iter_mut().nth_back(1).unwrap() = rows;
        node
    }

    /// Returns the values of a node for 64 tokens, which follow each other in two calls.
    fn rows(&self, node: u32) -> Rows {
        let words =
            [&self.words[..], &[11, node, (-1e9_f32).to_bits(), 1e9_f32.to_bits()]].concat();
        let model = Self { words, asset: self.asset.clone(), ..*self };
        let sequence = &mut Sequence::default();
        let bits = [(41, 41), (64, 23)].map(|(count, outputs)| {
            let set = InstructionSet::fastest();
            model.forward(set, &Threads::default(), sequence, &tokens(count), outputs).unwrap()
        });
        let values: Vec<f64> = bits.concat().iter().map(|it| f32::from_bits(*it).into()).collect();
        values.chunks(values.len() / 64).map(<[f64]>::to_vec).collect()
    }

    /// Returns the rows of the last node's matrix, and of those that follow it in the asset.
    fn weights(&self) -> Rows {
        let [number, _, offset, _, _, columns] = *self.words.last_chunk().unwrap();
        let format = WeightFormat::of(number).unwrap();
        let row_bytes = columns as usize / format.block().0 * format.block().1;
        let matrix =
            matmul::WeightMatrix { format, bytes: &self.asset[offset as usize..], row_bytes };
        let row = |row| {
            let mut weights = vec![0.0; columns as usize];
            matrix.dequantize(row, &mut weights);
            weights.into_iter().map(f64::from).collect()
        };
        (0..matrix.bytes.len() / row_bytes).map(row).collect()
    }

    /// Checks a node, with a tolerance that is relative to each token's largest value.
    #[track_caller]
    fn check(&self, node: u32, tolerance: f64, mut expected: impl FnMut(usize) -> Vec<f64>) {
        for (token, actual) in self.rows(node).iter().enumerate() {
            let expected = expected(token);
            let limit = tolerance * expected.iter().fold(0.0, |max, value| value.abs().max(max));
            let is_close = actual.iter().zip(&expected).all(|(a, b)| (a - b).abs() <= limit);
            assert!(is_close && actual.len() == expected.len(), "{token}: {actual:?} {expected:?}");
        }
    }

    /// A recurrent layer, a mixture of experts, attention with sinks, and a head that shares it.
    pub(super) fn hybrid(format: u32) -> Self {
        let mut model = Self::default();
        let x = model.with_matrix(&[1], format, VOCABULARY, 256);
        let x = model.node(&[6, x, 256, 1e-5_f32.to_bits()]);
        let mixed = model.with_matrix(&[22, x], 0, 256, 4);
        let [q, k, v] = [[0, 24], [24, 24], [48, 160]]
            .map(|[start, size]| model.node(&[10, mixed, 256, start, size]));
        let [g, beta] = [(); 2].map(|()| model.with_matrix(&[2, x], 1, 4, 256));
        let g = model.node(&[12, g]);
        let rate = model.constant(&[-0.02]);
        let g = model.node(&[4, g, rate]);
        let beta = model.node(&[5, beta]);
        let recalled = model.node(&[23, q, k, v, g, beta, 12, 0]);
        let recalled = model.with_matrix(&[2, recalled], 30, 256, 160);
        let x = model.node(&[3, x, recalled]);

        let logits = model.with_matrix(&[2, x], 0, 5, 256);
        let route = model.node(&[15, logits, 2]);
        let hidden = model.experts([x, route], format, [5, 256, 256]);
        let hidden = model.node(&[11, hidden, (-1_f32).to_bits(), 2_f32.to_bits()]);
        let outputs = model.experts([hidden, route], format, [5, 24, 256]);
        let biases = model.with_matrix(&[17, route], 0, 5, 24);
        let outputs = model.node(&[3, outputs, biases]);
        let selected = model.node(&[16, logits, route]);
        let weights = model.node(&[13, selected]);
        let y = model.node(&[19, outputs, weights]);

        let scale = model.node(&[14, 30, 2, 0.5_f32.to_bits(), 0.25_f32.to_bits()]);
        let scaled = model.node(&[4, y, scale]);
        let [k, v] = [0, 6].map(|start| model.node(&[10, y, 12, start, 6]));
        let attended = model.node(&[20, scaled, k, v, beta, 6, 37]);
        let shared = model.node(&[21, attended, attended]);
        model.node(&[3, y, shared]);
        model
    }
}

fn dot(left: &[f64], right: &[f64]) -> f64 {
    left.iter().zip(right).map(|(left, right)| left * right).sum()
}

fn softmax(scores: &[f64]) -> Vec<f64> {
    let total: f64 = scores.iter().map(|score| score.exp()).sum();
    scores.iter().map(|score| score.exp() / total).collect()
}

#[test]
fn operators_on_one_token_follow_their_formulas() {
    let mut model = TestModel::default();
    let [node, parts] = [(36, 100.0), (3, 8.0)].map(|(width, scale)| model.input(width, scale));
    let [x, y] = [node, parts].map(|node| model.rows(node));
    let slice = model.node(&[10, node, 12, 7, 2]);
    model.check(slice, 0.0, |token| [7, 8, 19, 20, 31, 32].map(|at| x[token][at]).to_vec());
    let clamp = model.node(&[11, node, (-4_f32).to_bits(), 7_f32.to_bits()]);
    model.check(clamp, 0.0, |token| x[token].iter().map(|x| x.clamp(-4.0, 7.0)).collect());
    let weights = model.node(&[13, node]);
    model.check(weights, 2e-6, |token| softmax(&x[token]));
    let sum = model.node(&[19, node, parts]);
    model.check(sum, 1e-6, |token| {
        (0..12).map(|at| dot(&[0, 12, 24].map(|part| x[token][part + at]), &y[token])).collect()
    });
    let steps = model.node(&[14, 20, 3, 1_f32.to_bits(), 2_f32.to_bits(), 3_f32.to_bits()]);
    model.check(steps, 0.0, |token| vec![(1 + token / 20).min(3) as f64]);
    for x in [-30.0, -5.0, -0.7, -1e-3, 0.0, 0.3, 4.0, 100.0] {
        let constant = model.constant(&[x]);
        let softplus = model.node(&[12, constant]);
        model.check(softplus, 5e-7, |_| vec![f64::from(x).exp().ln_1p()]);
    }
}

#[test]
fn the_lower_index_wins_a_tie_in_routing() {
    for (logits, expected) in [
        (&[0.0; 5][..], &[0.0, 1.0, 2.0][..]),
        (&[1.0, 2.0, -3.0, 2.0, 1.0, 2.0], &[1.0, 3.0, 5.0, 0.0]),
        (&[-1.0, -0.0, 0.0, 1e-20], &[1.0]),
        (&[1.0, 2.0, 3.0], &[2.0, 1.0, 0.0]),
    ] {
        let mut model = TestModel::default();
        let logits = model.constant(logits);
        let route = model.node(&[15, logits, expected.len() as u32]);
        model.check(route, 0.0, |_| expected.to_vec());
    }
}

#[test]
fn each_token_gets_the_products_with_its_experts() {
    for (format, width) in
        [0, 12].into_iter().chain(NEW_FORMATS).flat_map(|it| [(it, 512), (it, 1536)])
    {
        let mut model = TestModel::default();
        let [node, scores] = [width, 7].map(|width| model.input(width, 8.0));
        let [x, logits] = [node, scores].map(|node| model.rows(node));
        let selected = |token: usize| {
            let mut experts: Vec<usize> = (0..7).collect();
            experts.sort_by(|one, other| logits[token][*other].total_cmp(&logits[token][*one]));
            experts.into_iter().take(3)
        };
        let route = model.node(&[15, scores, 3]);
        let gathered = model.node(&[16, scores, route]);
        model.check(gathered, 0.0, |token| selected(token).map(|at| logits[token][at]).collect());
        let biases = model.with_matrix(&[17, route], format, 7, 256);
        let rows = model.weights();
        model.check(biases, 0.0, |token| selected(token).flat_map(|at| rows[at].clone()).collect());
        let products = model.experts([node, route], format, [7, 19, 512]);
        let rows = model.weights();
        // The inputs of quantized weights are rounded to 8 bits.
        model.check(products, if format == 0 { 1e-5 } else { 0.02 }, |token| {
            let pairs = selected(token).zip(x[token].chunks(512).cycle());
            pairs.flat_map(|(at, x)| rows[19 * at..][..19].iter().map(|row| dot(row, x))).collect()
        });
    }
}

#[test]
fn sinks_take_weight_and_shared_attention_has_none() {
    let mut model = TestModel::default();
    let nodes = [24, 12, 12, 4, 36].map(|width| model.input(width, 12.0));
    let [q, k, v, sinks, other] = nodes.map(|node| model.rows(node));
    let attend = |queries: &Rows, sinks: Option<&Rows>, token: usize| {
        let seen = token.saturating_sub(9)..=token;
        let heads = queries[token].chunks(6).enumerate().flat_map(|(head, query)| {
            let first = head / (queries[token].len() / 12) * 6;
            let scores = k[seen.clone()].iter().map(|key| dot(query, &key[first..]));
            let sink = sinks.map(|sinks| sinks[token][head]);
            let weights = softmax(&scores.chain(sink).collect::<Vec<_>>());
            let column = |at: usize| v[seen.clone()].iter().map(|row| row[at]).collect::<Vec<_>>();
            (first..first + 6).map(|at| dot(&weights, &column(at))).collect::<Vec<_>>()
        });
        heads.collect()
    };
    model.node(&[9, nodes[0], nodes[2], nodes[1], 3, 0]);
    let attended = model.node(&[&[20], &nodes[..4], &[6, 10]].concat());
    // Keys and values are rounded to `f16`.
    model.check(attended, 3e-3, |token| attend(&q, Some(&sinks), token));
    let shared = model.node(&[21, nodes[4], attended]);
    model.check(shared, 3e-3, |token| attend(&other, None, token));
}

#[test]
fn a_convolution_sees_the_last_tokens() {
    for (width, taps) in [(70, 4), (1, 1), (32, 16)] {
        let mut model = TestModel::default();
        let node = model.input(width, 8.0);
        let padded = [vec![vec![0.0; width as usize]; taps - 1], model.rows(node)].concat();
        let convolved = model.with_matrix(&[22, node], 0, width, taps as u32);
        let weights = model.weights();
        model.check(convolved, 1e-6, |token| {
            let column = |at: usize| padded[token..].iter().map(|row| row[at]).collect::<Vec<_>>();
            weights.iter().enumerate().map(|(at, row)| dot(row, &column(at))).collect()
        });
    }
}

#[test]
fn the_delta_rule_follows_its_formula() {
    for (consecutive, key_heads) in [(0, [0, 1, 0, 1]), (1, [0, 0, 1, 1])] {
        let mut model = TestModel::default();
        let nodes = [10, 10, 160, 4, 4].map(|width| model.input(width, 3.0));
        let [q, k, v, g, beta] = nodes.map(|node| model.rows(node));
        let node = model.node(&[&[23], &nodes[..], &[5, consecutive]].concat());
        let mut states = [[0.0; 5]; 160];
        model.check(node, 1e-5, |token| {
            let outputs = states.iter_mut().enumerate().map(|(at, state)| {
                let head = at / 40;
                let [query, key] = [&q, &k].map(|rows| &rows[token][5 * key_heads[head]..]);
                *state = state.map(|value| value * g[token][head].exp());
                let delta = (v[token][at] - dot(state, key)) * beta[token][head];
                state.iter_mut().zip(key).for_each(|(value, key)| *value += key * delta);
                dot(state, query)
            });
            outputs.collect()
        });
    }
}

#[test]
fn kernels_threads_and_batches_give_the_same_bits() {
    let threads = [Threads::default(), Threads::start(3, || 3).unwrap()];
    let mut checksum = 0_u32;
    for format in [1, 12].into_iter().chain(NEW_FORMATS) {
        let model = TestModel::hybrid(format);
        let tokens = tokens(100);
        let sequence = &mut Sequence::default();
        let single = (1..=100).map(|count| model.last(sequence, &tokens[..count]).unwrap());
        let single = single.collect::<Vec<_>>()[36..].concat();
        for set in InstructionSet::all() {
            for threads in &threads {
                let together = model.forward(set, threads, &mut Sequence::default(), &tokens, 64);
                assert!(together.unwrap() == single, "format {format}, {set:?}, {threads:?}");
            }
        }
        checksum = single.iter().fold(checksum, |sum, bits| sum.rotate_left(5) ^ bits);
    }
    assert_eq!(checksum, 3_993_296_762, "proofs depend on these bits");
}

#[test]
fn a_recurrent_model_continues_from_a_checkpoint() {
    let model = TestModel::hybrid(8);
    let first = tokens(458);
    let mut sequence = Sequence::default();
    model.last(&mut sequence, &first).unwrap();
    assert_eq!(sequence.checkpoints.len(), STATES_MAX);
    let mut cache = PrefixCache::default();
    cache.insert((), sequence);
    let limit = model.parse().unwrap().kv_bytes(458);
    assert!((limit..limit + 4_096).contains(&cache.bytes()));
    for (equal, cached, paid) in [(458, 458, 458), (455, 394, 0), (300, 202, 0), (9, 0, 0)] {
        let tokens = [&first[..equal], &[20, 20, 20]].concat();
        let sequence = &mut cache.longest_prefix(&(), &tokens);
        assert_eq!(
            [sequence.common_prefix(&tokens), sequence.paid_prefix(&tokens)],
            [cached, paid]
        );
        assert_eq!(model.last(sequence, &tokens), model.last(&mut Sequence::default(), &tokens));
    }
}

#[test]
fn a_recurrent_model_takes_wrong_guesses_back() {
    let model = TestModel::hybrid(8);
    let sequence = &mut Sequence::default();
    let mut tokens = tokens(300);
    for _ in 0..6 {
        let guessed = [&tokens[..], &[1, 2, 3]].concat();
        model
            .forward(InstructionSet::fastest(), &Threads::default(), sequence, &guessed, 4)
            .unwrap();
        let committed = tokens.len() - 1;
        tokens.extend([1, 9]);
        assert_eq!(
            [sequence.common_prefix(&tokens), sequence.paid_prefix(&tokens)],
            [committed; 2]
        );
        assert_eq!(sequence.paid_prefix(&tokens[..committed - 1]), 0);
    }
    assert_eq!(model.last(sequence, &tokens), model.last(&mut Sequence::default(), &tokens));
}

#[test]
fn an_interrupted_batch_leaves_no_false_state() {
    let model = TestModel::hybrid(8);
    let graph = &model.parse().unwrap();
    let tokens = tokens(140);
    let expected = model.last(&mut Sequence::default(), &tokens);
    let instructions = InstructionSet::fastest();
    let evaluator =
        Evaluator { graph, assets: &[&model.asset], instructions, threads: &Threads::default() };
    for steps in (0..2 * model.nodes).step_by(5) {
        let sequence = &mut Sequence::default();
        model.last(sequence, &tokens[..5]).unwrap();
        let left = Cell::new(steps);
        let check = || left.get().checked_sub(1).map(|steps| left.set(steps)).ok_or(());
        assert_eq!(sequence.forward(evaluator, &tokens, 1, check), Err(Stop::Interrupted(())));
        assert_eq!(model.last(sequence, &tokens), expected, "{steps}");
    }
}

#[test]
fn version_1_refuses_what_version_2_adds() {
    let accepts = |model: &TestModel| {
        assert!(model.parse().is_some());
        let bytes: Vec<u8> = model.words.iter().flat_map(|word| word.to_le_bytes()).collect();
        Graph::parse_as(GraphVersion::V1, &bytes, &[&model.asset]).is_some()
    };
    assert!(accepts(&TestModel::transformer(12)) && !accepts(&TestModel::hybrid(12)));
    assert!(!NEW_FORMATS.map(TestModel::transformer).iter().any(accepts));
}

#[test]
fn no_graph_of_version_2_causes_a_panic() {
    change_each_word(TestModel::hybrid(39), &[0, 3]);
}

#[test]
fn nodes_that_break_a_rule_are_refused() {
    let one = 1_f32.to_bits();
    for (rule, node) in [
        ("a slice ends in its part", &[10, 0, 2, 1, 2][..]),
        ("the start does not wrap", &[10, 0, 2, u32::MAX, 2]),
        ("low is at most high", &[11, 0, one, 0]),
        ("a bound is a number", &[11, 0, 0, f32::NAN.to_bits()]),
        ("a route selects each expert once", &[15, 0, 5]),
        ("a route has at most 4,096 experts", &[15, 2, 1]),
        ("indices come from a route", &[16, 0, 0]),
        ("each expert has an element", &[16, 2, 1]),
        ("each expert has a row", &[17, 1, 0, 0, 0, 0, 3, 1]),
        ("each expert has a matrix", &[18, 0, 1, 0, 0, 0, 0, 257, 4]),
        ("each head has a sink", &[20, 0, 0, 0, 0, 2, 0]),
        ("keys come from an attention", &[21, 0, 0]),
        ("a convolution has F32 weights", &[22, 0, 1, 0, 0, 0, 4, 4]),
        ("a convolution has at most 16 taps", &[22, 0, 0, 0, 0, 0, 4, 17]),
        ("each key head has a head", &[23, 0, 0, 0, 1, 1, 1, 0]),
        ("the operator exists", &[24, 0]),
    ] {
        let mut model = TestModel { asset: vec![0; 16 << 10], ..TestModel::default() };
        model.constant(&[1.0; 4]);
        model.node(&[15, 0, 2]);
        model.constant(&[1.0; 4_097]);
        assert!(model.parse().is_some());
        model.node(node);
        assert!(model.parse().is_none(), "{rule}");
    }
}

#[test]
fn gas_follows_the_selected_experts() {
    let gas = |experts: u32, tokens: usize| {
        let mut model = TestModel::default();
        let logits = model.constant(&vec![0.0; experts as usize]);
        let route = model.node(&[15, logits, 2]);
        let x = model.constant(&[0.0; 256]);
        let before = model.parse().unwrap().gas(0..tokens, tokens);
        model.experts([x, route], 8, [experts, 16, 256]);
        model.parse().unwrap().gas(0..tokens, tokens) - before
    };
    let token = 64 + 2 * (16 + 256 + 256 + 128);
    let read = 16 * 8 * 34 / 8;
    assert_eq!([gas(2, 1), gas(100, 1)], [token + 2 * read; 2]);
    assert_eq!([gas(4, 9), gas(100, 9)], [4, 18].map(|reads| 9 * token + reads * read));
    let graph = TestModel::hybrid(39).parse().unwrap();
    assert_eq!(
        [graph.gas(0..1, 1), graph.gas(5..200, 7), graph.kv_bytes(33)],
        [65_767, 5_879_349, 81_920]
    );
}
