//! Sliding layers: their memory, and the tokens to which a sequence returns.

use std::cell::Cell;

use super::*;

impl TestModel {
    /// Two sliding layers, one without a window, and a head that shares the keys of the first.
    fn sliding(window: u32) -> Self {
        let mut model = Self { version: Some(GraphVersion::V3), ..Self::default() };
        let x = model.with_matrix(&[1], 0, VOCABULARY, 8);
        let first = model.node(&[9, x, x, x, 4, window]);
        let second = model.node(&[9, first, x, first, 8, window.div_ceil(2)]);
        let full = model.node(&[9, second, first, x, 8, 0]);
        let shared = model.node(&[21, full, first]);
        let sum = model.node(&[3, shared, second]);
        model.node(&[3, sum, full]);
        model
    }

    fn as_version(&self, version: GraphVersion) -> Self {
        let (words, asset) = (self.words.clone(), self.asset.clone());
        Self { words, asset, version: Some(version), ..*self }
    }

    fn call(&self, sequence: &mut Sequence, tokens: &[u32], outputs: usize) -> Vec<u32> {
        let set = InstructionSet::fastest();
        self.forward(set, &Threads::default(), sequence, tokens, outputs).unwrap()
    }

    /// Evaluates a prompt of `prompt` tokens, and then the others as a completion.
    fn complete(&self, sequence: &mut Sequence, tokens: &[u32], prompt: usize) {
        for count in prompt..=tokens.len() {
            self.call(sequence, &tokens[..count], 1);
        }
    }
}

fn page_bytes(sequence: &Sequence) -> u64 {
    sequence.kv_cache.pages().map(|page| size_of_val(&**page) as u64).sum()
}

#[test]
fn a_sliding_layer_counts_two_windows() {
    let model = TestModel::sliding(33);
    let [old, new] = [&model.as_version(GraphVersion::V2), &model].map(|it| it.parse().unwrap());
    assert_eq!([old.kv_bytes(300), new.kv_bytes(300)], [320 * 4 * 128; 2]);
    assert_eq!([old.kv_bytes(4_096), new.kv_bytes(4_096)], [4_096 * 512, (4_096 + 3 * 384) * 128]);
    assert_eq!(old.gas(5..900, 7), new.gas(5..900, 7));
    for tokens in [32, 384, 416, 29_376, Graph::TOKENS_MAX] {
        let bytes = new.kv_bytes(tokens);
        assert_eq!([bytes - 1, bytes].map(|it| new.tokens_within(it)), [tokens - 32, tokens]);
    }
    assert_eq!(new.tokens_within(u64::MAX), Graph::TOKENS_MAX);
}

/// Each run begins with a cached prefix, and has a twin without one, and one of version 2.
#[test]
fn any_calls_keep_the_bits_the_memory_and_the_gas() {
    let hybrid = TestModel::hybrid(8).as_version(GraphVersion::V3);
    let models = [1, 2, 32, 33, 100].map(|window| (TestModel::sliding(window), 20));
    for (model, runs) in models.into_iter().chain([(hybrid, 4)]) {
        let (graph, old) = (model.parse().unwrap(), model.as_version(GraphVersion::V2));
        let mut source = TestModel::default();
        let mut random = |end: usize| source.random() as usize % end;
        let (mut cache, mut of_old) = (PrefixCache::default(), Sequence::default());
        let (mut tokens, mut prompt) = (tokens(700), 700);
        let mut evictions = 0;
        for _ in 0..runs {
            let (mut cached, mut alone) = (Sequence::default(), Sequence::default());
            for call in 0..30 {
                let outputs = [1, 64, 1 + random(64)][random(3)];
                let (kept, new) = match random(16) {
                    0 => (random(tokens.len()), random(600)),
                    1 => (tokens.len().saturating_sub(random(200)), random(9)),
                    2 => (prompt, 0),
                    3 => (tokens.len() - 1, 0),
                    _ => (tokens.len(), 0),
                };
                tokens.truncate(kept.min(1_500));
                tokens.extend((0..new + outputs).map(|_| random(VOCABULARY as usize) as u32));
                let before = &tokens[..tokens.len() - outputs];
                let paid = alone.paid_prefix(before);
                assert_eq!(cached.paid_prefix(before), paid);
                prompt = if paid < before.len() { before.len() } else { prompt };
                if call == 0 {
                    cached = cache.longest_prefix(&(), &tokens);
                }
                let expected = old.call(&mut of_old, &tokens, outputs);
                for sequence in [&mut cached, &mut alone] {
                    assert!(sequence.common_prefix(before) >= paid);
                    assert!(model.call(sequence, &tokens, outputs) == expected);
                    assert!(page_bytes(sequence) <= graph.kv_layout.bytes(tokens.len()));
                }
                evictions += u32::from(page_bytes(&alone) < page_bytes(&of_old));
            }
            cache.insert((), cached);
        }
        assert!(evictions > 10 * runs, "{evictions}");
    }
}

#[test]
fn guesses_and_a_second_completion_cost_no_earlier_token() {
    let (model, tokens) = (TestModel::sliding(33), tokens(1_508));
    let sequence = &mut Sequence::default();
    model.complete(sequence, &tokens[..1_500], 701);
    model.call(sequence, &tokens, 8);
    for (equal, paid) in [(1_508, 1_508), (1_500, 1_500), (1_499, 700), (700, 700), (699, 0)] {
        assert_eq!(sequence.paid_prefix(&tokens[..equal]), paid);
    }
    // The prompt stays for a third completion.
    model.complete(sequence, &tokens[..1_200], 701);
    assert_eq!(sequence.paid_prefix(&tokens[..900]), 700);
    model.call(sequence, &tokens[..901], 1);
    assert_eq!([900, 899].map(|equal| sequence.paid_prefix(&tokens[..equal])), [900, 0]);
    // A call with only outputs has an empty prompt.
    model.call(sequence, &tokens[..1], 1);
    model.complete(sequence, &tokens[..1_000], 2);
    assert_eq!(sequence.paid_prefix(&tokens[..950]), 0);
}

#[test]
fn the_next_turn_continues_a_prompt_after_a_long_completion() {
    let (model, tokens) = (TestModel::sliding(33), tokens(2_400));
    let mut cache = PrefixCache::default();
    for (prompt, end) in [(701, 1_500), (2_001, 2_400)] {
        let mut sequence = cache.longest_prefix(&(), &tokens[..prompt]);
        model.complete(&mut sequence, &tokens[..end], prompt);
        assert_eq!(page_bytes(&sequence), model.parse().unwrap().kv_bytes(end));
        cache.insert((), sequence);
    }
    let cases = [(2_400, 2_400), (1_872, 1_872), (1_500, 1_500), (1_000, 704), (572, 572), (99, 0)];
    for (equal, cached) in cases {
        let tokens = [&tokens[..equal], &[20, 20, 20]].concat();
        let sequence = &mut cache.longest_prefix(&(), &tokens);
        assert_eq!(sequence.common_prefix(&tokens), cached);
        assert_eq!(model.last(sequence, &tokens), model.last(&mut Sequence::default(), &tokens));
    }
}

#[test]
fn an_interrupted_call_leaves_no_false_window() {
    let (model, tokens) = (TestModel::sliding(33), tokens(900));
    let graph = &model.parse().unwrap();
    let instructions = InstructionSet::fastest();
    let evaluator =
        Evaluator { graph, assets: &[&model.asset], instructions, threads: &Threads::default() };
    for steps in (0..55_u32).step_by(3) {
        let sequence = &mut Sequence::default();
        let left = Cell::new(steps);
        let check = || left.get().checked_sub(1).map(|steps| left.set(steps)).ok_or(());
        assert_eq!(sequence.forward(evaluator, &tokens, 1, check), Err(Stop::Interrupted(())));
        for tokens in [&tokens[..300], &tokens] {
            let expected = model.last(&mut Sequence::default(), tokens);
            assert_eq!(model.last(&mut sequence.clone(), tokens), expected, "{steps}");
        }
    }
}

#[test]
fn no_graph_of_version_3_causes_a_panic() {
    change_each_word(TestModel::hybrid(39).as_version(GraphVersion::V3), &[0, 3]);
    // With these tokens, pages are evicted.
    change_each_word(TestModel::sliding(33), &tokens(700));
}

#[test]
fn a_checkpoint_counts_only_with_its_window() {
    let mut model = TestModel::sliding(33);
    model.with_matrix(&[22, model.nodes - 1], 0, 8, 4);
    let tokens = tokens(1_500);
    let sequence = &mut Sequence::default();
    model.last(sequence, &tokens).unwrap();
    assert_eq!([1_490, 1_000].map(|equal| sequence.common_prefix(&tokens[..equal])), [1_436, 0]);
}
