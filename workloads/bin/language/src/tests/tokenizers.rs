//! The tokenizers of GGUF files, and the decoding of a growing completion.

use hf_model::tokenizer::AddSpecialTokens;

use crate::gguf::Gguf;
use crate::gguf_tokenizer::TokenizerFiles;
use crate::tokenizer::{Detokenizer, TextTokenizer};

use super::tiny_gguf::{Field, TinyGguf};
use super::tiny_model::{byte_names, noise};

/// A tokenizer, and the name of each token.
struct Named(TextTokenizer, Vec<String>);

impl Named {
    fn new(mut file: TinyGguf, tokens: Vec<(String, u64)>) -> Self {
        let (names, kinds): (Vec<String>, Vec<u64>) = tokens.into_iter().unzip();
        file.set("tokenizer.ggml.tokens", Field::from_iter(names.iter().map(String::as_str)));
        file.set(
            "tokenizer.ggml.token_type",
            Field::from_iter(kinds.into_iter().map(Field::Count)),
        );
        let mut file = Gguf::open(file.model().save().path()).unwrap().unwrap();
        Self(TextTokenizer::Gguf(TokenizerFiles::load(&mut file).unwrap().tokenizer.into()), names)
    }

    fn split(&self, text: &str) -> String {
        let tokens = self.0.encode(text, AddSpecialTokens::Yes).unwrap();
        tokens.iter().map(|token| &*self.1[*token as usize]).collect::<Vec<_>>().join(" ")
    }
}

fn bpe(pre_tokenizer: &str) -> Named {
    let merges = ["b c", "a b", "1 2", "12 3", "123 4", "Ġ Ġ", "Ġ a", "' S", "a B", "Ċ Ċ"];
    let mut file = TinyGguf::default();
    file.set("tokenizer.ggml.model", "gpt2");
    file.set("tokenizer.ggml.pre", pre_tokenizer);
    file.set("tokenizer.ggml.merges", Field::from_iter(merges));
    file.set("tokenizer.ggml.bos_token_id", Field::Count(0));
    let merged = merges.into_iter().chain(["xyz"]).map(|merge| merge.replace(' ', ""));
    let normal = byte_names().map(String::from).chain(merged).map(|name| (name, 1));
    let added = [("<s>".into(), 3), ("<s>>".into(), 4)];
    Named::new(file, added.into_iter().chain(normal).collect())
}

fn sentence_piece() -> Named {
    let added = [("<unk>", 2), ("<s>", 3), ("</s>", 3)];
    let normal = ["bc", "▁a", "ab", "aa", "▁", "a", "b", "c"].map(|name| (name, 1));
    let named = added.into_iter().chain(normal).map(|(name, kind)| (name.to_string(), kind));
    let tokens: Vec<_> = named.chain((0..256).map(|byte| (format!("<0x{byte:02X}>"), 6))).collect();
    let mut file = TinyGguf::default();
    file.set("tokenizer.ggml.model", "llama");
    let scores = (0..tokens.len()).map(|id| Field::Float(4.0 - id as f64));
    file.set("tokenizer.ggml.scores", Field::from_iter(scores));
    Named::new(file, tokens)
}

#[test]
fn each_pre_tokenizer_splits_as_its_expressions_say() {
    let text = "abc   a'S1234\n\naB\nxyz<s>><s>";
    for (name, expected) in [
        ("default", "a bc ĠĠ Ġa ' S 123 4 Ċ Ċ aB Ċ x y z <s>> <s>"),
        ("gpt-2", "a bc ĠĠ Ġa ' S 1234 Ċ Ċ aB Ċ x y z <s>> <s>"),
        ("smollm", "a bc ĠĠ Ġa ' S 1 2 3 4 Ċ Ċ aB Ċ x y z <s>> <s>"),
        ("llama-bpe", "<s> a bc ĠĠ Ġa 'S 123 4 ĊĊ aB Ċ xyz <s>> <s>"),
        ("dbrx", "a bc ĠĠ Ġa 'S 123 4 ĊĊ aB Ċ x y z <s>> <s>"),
        ("qwen2", "a bc ĠĠ Ġa 'S 1 2 3 4 ĊĊ aB Ċ x y z <s>> <s>"),
        ("tekken", "<s> a bc ĠĠ Ġa 'S 1 2 3 4 ĊĊ a B Ċ xyz <s>> <s>"),
        ("gpt-4o", "a bc ĠĠ Ġa 'S 123 4 ĊĊ a B Ċ x y z <s>> <s>"),
        ("deepseek-coder", "a bc ĠĠ Ġa ' S 1 2 3 4 Ċ Ċ aB Ċ x y z <s>> <s>"),
    ] {
        assert_eq!(bpe(name).split(text), expected, "{name}");
    }
}

#[test]
fn sentence_piece_merges_by_score_and_falls_back_to_bytes() {
    let expected = "<s> ▁a b a bc ▁ c aa a <0xC3> <0xA9> </s> ▁ b";
    assert_eq!(sentence_piece().split("ababc caaaé</s>b"), expected);
}

#[test]
fn decoding_token_by_token_gives_the_whole_text() {
    for Named(tokenizer, names) in [bpe("qwen2"), sentence_piece()] {
        let text = " a  bé\n😀\u{7f}\u{ad} c";
        let mut tokens = tokenizer.encode(text, AddSpecialTokens::Yes).unwrap();
        assert_eq!(tokenizer.decode(&tokens).unwrap(), text);
        tokens.extend(noise(3, 2000).iter().map(|x| (x.abs() * names.len() as f32) as u32));
        let mut growing = Detokenizer::new(&tokenizer, &[]).unwrap();
        for end in 1..=tokens.len() {
            growing.push(tokens[end - 1]).unwrap();
            let whole = tokenizer.decode(&tokens[..end]).unwrap();
            assert_eq!(growing.text, whole.trim_end_matches(char::REPLACEMENT_CHARACTER));
        }
    }
}
