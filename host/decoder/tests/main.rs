//! `examples/verifier/check.py` compares the results with an independent implementation. These
//! tests show that nothing but the model and the tokens decides them.

mod version_2;
mod version_3;

use std::convert::Infallible;
use std::sync::Mutex;

use compute_decoder::format::WeightFormat;
use compute_decoder::math::to_f16;
use compute_decoder::simd::Simd as _;
use compute_decoder::simd::scalar::Scalar;
use compute_decoder::*;
use compute_matmul::exp;

const FORMATS: [u32; 11] = [0, 1, 2, 3, 6, 7, 8, 12, 13, 14, 30];
const VOCABULARY: u32 = 21;

/// Writes a graph, and an asset of random weights.
#[derive(Default)]
struct TestModel {
    words: Vec<u32>,
    nodes: u32,
    asset: Vec<u8>,
    seed: u64,
    /// The version of the graph, if it is not 2.
    version: Option<GraphVersion>,
}

impl TestModel {
    fn random(&mut self) -> u32 {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.seed >> 33) as u32
    }

    fn node(&mut self, words: &[u32]) -> u32 {
        self.words.extend(words);
        self.nodes += 1;
        self.nodes - 1
    }

    /// Adds a node whose last operand is a new matrix.
    fn with_matrix(&mut self, start: &[u32], number: u32, rows: u32, columns: u32) -> u32 {
        let format = WeightFormat::of(number).unwrap();
        let (offset, (block, bytes)) = (self.asset.len() as u32, format.block());
        for _ in 0..(rows * columns) as usize / block {
            let mut block: Vec<u8> = (0..bytes).map(|_| self.random() as u8).collect();
            // The highest byte of each float keeps its sign, and gets a small exponent.
            let (highest, exponent): (&[usize], u8) = match format {
                WeightFormat::F32 | WeightFormat::Bf16 => (&[bytes - 1], 0x3d),
                WeightFormat::F16 => (&[1], 0x2c),
                WeightFormat::Q4_0 | WeightFormat::Q5_0 | WeightFormat::Q8_0 => (&[1], 0x18),
                WeightFormat::Q4_1 | WeightFormat::Q5_1 => (&[1, 3], 0x18),
                WeightFormat::Q4K | WeightFormat::Q5K => (&[1, 3], 0x02),
                WeightFormat::Q6K => (&[209], 0x01),
                WeightFormat::Q2K => (&[81, 83], 0x14),
                WeightFormat::Q3K => (&[109], 0x10),
                WeightFormat::Iq4Nl => (&[1], 0x10),
                WeightFormat::Iq4Xs => (&[1], 0x01),
                WeightFormat::Mxfp4 => {
                    block[0] = 119 + block[0] % 4;
                    (&[], 0)
                }
            };
            highest.iter().for_each(|at| block[*at] = block[*at] & 0x80 | exponent);
            self.asset.extend(block);
        }
        self.node(&[start, &[number, 0, offset, 0, rows, columns]].concat())
    }

    /// Two layers with three query heads of 40 dimensions for each key-value head.
    fn transformer(format: u32) -> Self {
        let mut model = Self::default();
        let mut x = model.with_matrix(&[1], format, VOCABULARY, 256);
        let bases = [0.5_f64, 0.01].map(|angle| [angle.cos(), angle.sin()].map(f64::to_bits));
        let bases =
            bases.as_flattened().iter().flat_map(|bits| [*bits as u32, (bits >> 32) as u32]);
        let rotations = model.node(&[7, 2].into_iter().chain(bases).collect::<Vec<_>>());
        let half = model.node(&[0, 1, 0.5_f32.to_bits()]);
        for (interleaved, window) in [(0, 0), (1, 37)] {
            let normed = model.node(&[6, x, 256, 1e-5_f32.to_bits()]);
            let [q, k, v] = [240, 80, 80].map(|n| model.with_matrix(&[2, normed], format, n, 256));
            let [q, k] = [q, k].map(|x| model.node(&[8, x, rotations, 40, interleaved]));
            let q = model.node(&[4, q, half]);
            let attended = model.node(&[9, q, k, v, 40, window]);
            let gate = model.with_matrix(&[2, attended], 30, 256, 240);
            let gate = model.node(&[5, gate]);
            x = model.node(&[3, x, gate]);
        }
        model.with_matrix(&[2, x], format, VOCABULARY, 256);
        model
    }

    fn parse(&self) -> Option<Graph> {
        let bytes: Vec<u8> = self.words.iter().flat_map(|word| word.to_le_bytes()).collect();
        Graph::parse_as(self.version.unwrap_or(GraphVersion::V2), &bytes, &[&self.asset])
    }

    fn forward(
        &self,
        instructions: InstructionSet,
        threads: &Threads,
        sequence: &mut Sequence,
        tokens: &[u32],
        outputs: usize,
    ) -> Result<Vec<u32>, Stop<Infallible>> {
        let graph = &self.parse().unwrap();
        assert!(graph.accepts(tokens, outputs));
        let evaluator = Evaluator { graph, assets: &[&self.asset], instructions, threads };
        let values = sequence.forward(evaluator, tokens, outputs, || Ok(()))?;
        Ok(values.into_iter().map(f32::to_bits).collect())
    }

    fn last(&self, sequence: &mut Sequence, tokens: &[u32]) -> Result<Vec<u32>, Stop<Infallible>> {
        self.forward(InstructionSet::fastest(), &Threads::default(), sequence, tokens, 1)
    }
}

fn tokens(count: u32) -> Vec<u32> {
    (0..count).map(|index| index * index / 3 % VOCABULARY).collect()
}

#[test]
fn instruction_sets_and_threads_give_the_same_bits() {
    let threads = [Threads::default(), Threads::start(3, || 3).unwrap()];
    let mut checksum = 0_u32;
    for format in FORMATS {
        let (model, tokens) = (TestModel::transformer(format), tokens(71));
        let mut results = vec![];
        for (set, threads) in
            InstructionSet::all().flat_map(|set| threads.each_ref().map(|all| (set, all)))
        {
            let sequence = &mut Sequence::default();
            let prompt = model.forward(set, threads, sequence, &tokens[..70], 3).unwrap();
            results.push(
                [prompt, model.forward(set, threads, sequence, &tokens, 1).unwrap()].concat(),
            );
        }
        assert!(results.iter().all(|result| *result == results[0]), "format {format}");
        checksum = results[0].iter().fold(checksum, |sum, bits| sum.rotate_left(5) ^ bits);
    }
    assert_eq!(checksum, 414_115_922, "proofs depend on these bits");
}

#[test]
fn a_prompt_and_its_single_tokens_give_the_same_bits() {
    let (model, tokens) = (TestModel::transformer(12), tokens(100));
    let set = InstructionSet::fastest();
    let together =
        model.forward(set, &Threads::default(), &mut Sequence::default(), &tokens, 64).unwrap();
    let sequence = &mut Sequence::default();
    let single = (1..=100).map(|count| model.last(sequence, &tokens[..count]).unwrap());
    assert_eq!(together, single.collect::<Vec<_>>()[36..].concat());
}

#[test]
fn a_cached_prefix_changes_no_bit_and_is_not_changed() {
    let (model, first) = (TestModel::transformer(8), tokens(90));
    let second = [&first[..45], &[1, 2, 3]].concat();
    let (mut cache, mut sequence) = (PrefixCache::default(), Sequence::default());
    model.last(&mut sequence, &first).unwrap();
    cache.insert("model", sequence);
    assert_eq!(cache.longest_prefix(&"other", &first).common_prefix(&first), 0);
    for (tokens, cached) in [(&second, 45), (&first, 90)] {
        let sequence = &mut cache.longest_prefix(&"model", tokens);
        assert_eq!(sequence.common_prefix(tokens), cached);
        assert_eq!(model.last(sequence, tokens), model.last(&mut Sequence::default(), tokens));
    }
}

#[test]
fn the_cache_evicts_the_oldest_sequence_above_its_limit() {
    let model = TestModel::transformer(8);
    let page_bytes = model.parse().unwrap().kv_bytes(1);
    let mut cache = PrefixCache::with_limit(3 * page_bytes);
    let mut insert = |tokens: &[u32]| {
        let mut sequence = cache.longest_prefix(&(), tokens);
        model.last(&mut sequence, tokens).unwrap();
        cache.insert((), sequence);
        let has = |token| cache.longest_prefix(&(), &[token]).common_prefix(&[token]) == 1;
        (cache.bytes() / page_bytes, [1, 2, 3].map(has))
    };
    assert_eq!(insert(&[1]), (1, [true, false, false]));
    assert_eq!(insert(&[1, 1]), (1, [true, false, false]));
    assert_eq!(insert(&[2]), (2, [true, true, false]));
    assert_eq!(insert(&[3]), (2, [false, true, true]));
    assert_eq!(insert(&[1; 128]), (4, [true, false, false]));
}

#[test]
fn a_value_out_of_range_gives_no_result() {
    let mut infinite_weight = TestModel::transformer(1);
    infinite_weight.asset[..2].copy_from_slice(&0x7c00_u16.to_le_bytes());
    let mut large_key = TestModel::default();
    large_key.node(&[0, 1, 65_520_f32.to_bits()]);
    large_key.node(&[9, 0, 0, 0, 1, 0]);
    for model in [infinite_weight, large_key] {
        assert_eq!(model.last(&mut Sequence::default(), &[0]), Err(Stop::OutOfRange));
    }
}

#[test]
fn no_graph_causes_a_panic() {
    change_each_word(TestModel::transformer(14), &[0, 3]);
}

/// A changed word either breaks a rule or leaves a graph that can be evaluated.
fn change_each_word(mut model: TestModel, tokens: &[u32]) {
    let mut accepted = 0;
    for index in 0..model.words.len() {
        let original = model.words[index];
        for word in [0, 1, 2, 7, 1 << 20, u32::MAX, original / 2, original.wrapping_add(1)] {
            model.words[index] = word;
            if model.parse().is_some_and(|graph| graph.accepts(tokens, 1)) {
                accepted += usize::from(model.last(&mut Sequence::default(), tokens).is_ok());
            }
        }
        model.words[index] = original;
    }
    assert!((model.words.len() / 2..model.words.len() * 4).contains(&accepted), "{accepted}");
    model.asset.pop();
    assert!(model.parse().is_none());
}

#[test]
fn the_prices_are_fixed() {
    let graph = TestModel::transformer(12).parse().unwrap();
    assert_eq!([graph.gas(0..1, 1), graph.gas(5..200, 7)], [90_234, 9_850_498]);
    assert_eq!(graph.kv_bytes(33), 64 * 2 * 2 * 64 * 4);
}

#[test]
fn conversions_and_exp_are_accurate() {
    for half in (0..0x7bff).flat_map(|half| [half, half | 0x8000]) {
        let [value, next] = [half, half + 1].map(|half| Scalar::load_f16(&[half]));
        assert_eq!([value, value.midpoint(next)].map(to_f16), [half, half + half % 2]);
    }
    assert_eq!([0x3c00, 0xfc00].map(Scalar::from_f16), [1.0, f32::NEG_INFINITY]);
    for x in (-3200..=3200).map(|step| step as f32 / 100.0) {
        assert!((f64::from(exp(x)) / f64::from(x).exp() - 1.0).abs() < 4e-7, "{x}");
    }
}

#[test]
fn a_loop_uses_as_many_threads_as_are_allowed() {
    for allowed in [1, 2] {
        let (threads, seen) = (Threads::start(3, move || allowed).unwrap(), Mutex::new(vec![]));
        let together = std::sync::Barrier::new(allowed);
        threads.for_each(6, &|task| {
            together.wait();
            seen.lock().unwrap().push((task, std::thread::current().id()));
        });
        let (mut tasks, workers): (Vec<_>, std::collections::HashSet<_>) =
            seen.into_inner().unwrap().into_iter().unzip();
        tasks.sort_unstable();
        assert_eq!((tasks, workers.len()), (vec![0, 1, 2, 3, 4, 5], allowed));
    }
}
