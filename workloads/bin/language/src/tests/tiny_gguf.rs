//! Tiny models in GGUF, written as llama.cpp's converter does.

use std::collections::BTreeMap;

use super::tiny_model::{SPECIAL_TOKENS, TEMPLATE, TinyModel, byte_names};

/// The parts of tensor names in Transformers and in GGUF.
const NAMES: [(&str, &str); 14] = [
    ("model.embed_tokens", "token_embd"),
    ("model.norm", "output_norm"),
    ("lm_head", "output"),
    ("model.layers", "blk"),
    ("input_layernorm", "attn_norm"),
    ("post_attention_layernorm", "ffn_norm"),
    ("self_attn.o_proj", "attn_output"),
    ("self_attn.q_proj", "attn_q"),
    ("self_attn.k_proj", "attn_k"),
    ("self_attn.v_proj", "attn_v"),
    ("self_attn.", "attn_"),
    ("mlp.gate_proj", "ffn_gate"),
    ("mlp.up_proj", "ffn_up"),
    ("mlp.down_proj", "ffn_down"),
];

pub const F32: u32 = 0;
pub const Q8_0: u32 = 8;

#[derive(Clone)]
pub enum Field {
    Count(u64),
    Float(f64),
    Flag(bool),
    Text(String),
    List(Vec<Field>),
}

#[derive(Clone, Default)]
pub struct TinyGguf {
    pub fields: BTreeMap<String, Field>,
    /// The format, the shape and the elements of each tensor.
    pub tensors: BTreeMap<String, (u32, Vec<usize>, Vec<f32>)>,
}

impl From<&str> for Field {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl<T: Into<Self>> FromIterator<T> for Field {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::List(items.into_iter().map(Into::into).collect())
    }
}

impl Field {
    fn kind(&self) -> [u8; 4] {
        u32::to_le_bytes(match self {
            Self::Count(_) => 4,
            Self::Float(_) => 6,
            Self::Flag(_) => 7,
            Self::Text(_) => 8,
            Self::List(_) => 9,
        })
    }

    fn bytes(&self) -> Vec<u8> {
        let length = |count: usize| (count as u64).to_le_bytes();
        match self {
            Self::Count(count) => (*count as u32).to_le_bytes().into(),
            Self::Float(number) => (*number as f32).to_le_bytes().into(),
            Self::Flag(flag) => vec![u8::from(*flag)],
            Self::Text(text) => [&length(text.len()), text.as_bytes()].concat(),
            Self::List(items) => {
                let bytes: Vec<u8> = items.iter().flat_map(Self::bytes).collect();
                [&items[0].kind()[..], &length(items.len()), &bytes].concat()
            }
        }
    }
}

impl TinyGguf {
    /// Converts a model of the Llama family, whose matrices get this format.
    pub fn of(model: &TinyModel, format: u32) -> Self {
        let (config, mut file) = (&model.config, Self::default());
        let architecture = config["model_type"].as_str().unwrap().replace("mistral", "llama");
        file.set("general.architecture", &*architecture);
        for (key, name) in [
            ("context_length", "max_position_embeddings"),
            ("embedding_length", "hidden_size"),
            ("block_count", "num_hidden_layers"),
            ("feed_forward_length", "intermediate_size"),
            ("attention.head_count", "num_attention_heads"),
            ("attention.head_count_kv", "num_key_value_heads"),
            ("attention.key_length", "head_dim"),
            ("attention.sliding_window", "sliding_window"),
            ("attention.layer_norm_rms_epsilon", "rms_norm_eps"),
            ("rope.freq_base", "rope_theta"),
        ] {
            let value = &config[name];
            let field = value.as_u64().map(Field::Count).or(value.as_f64().map(Field::Float));
            file.fields.extend(field.map(|field| (format!("{architecture}.{key}"), field)));
        }
        let head_dim = config["head_dim"].as_u64().unwrap() as usize;
        for (name, (shape, elements)) in &model.tensors {
            let name = NAMES.iter().fold(name.clone(), |name, (from, to)| name.replace(from, to));
            let mut elements = elements.clone();
            if architecture == "llama" && (name.contains("attn_q.") || name.contains("attn_k.")) {
                let rows: Vec<&[f32]> = elements.chunks(shape[1]).collect();
                let interleave = |head: &[&[f32]]| -> Vec<f32> {
                    (0..head_dim)
                        .flat_map(|at| head[at / 2 + at % 2 * head_dim / 2])
                        .copied()
                        .collect()
                };
                elements = rows.chunks(head_dim).flat_map(interleave).collect();
            }
            let format = if shape.len() == 2 { format } else { F32 };
            file.tensors.insert(name, (format, shape.clone(), elements));
        }
        file.add_byte_tokenizer();
        file
    }

    /// Adds the tokenizer of the other tiny models. Its only merge has bytes that no text has.
    pub fn add_byte_tokenizer(&mut self) {
        let mut names: Vec<String> = byte_names().map(String::from).collect();
        names[0xfe] = "ÿÿ".into();
        let names = names.iter().map(String::as_str).chain(SPECIAL_TOKENS);
        self.set("tokenizer.ggml.model", "gpt2");
        self.set("tokenizer.ggml.tokens", Field::from_iter(names));
        let kinds = [1; 256].into_iter().chain([3; 3]).map(Field::Count);
        self.set("tokenizer.ggml.token_type", Field::from_iter(kinds));
        self.set("tokenizer.ggml.merges", Field::from_iter(["ÿ ÿ"]));
        self.set("tokenizer.chat_template", TEMPLATE);
    }

    pub fn set(&mut self, key: &str, field: impl Into<Field>) {
        self.fields.insert(key.into(), field.into());
    }

    /// Replaces tensors by one that has the rows of all. `name` completes the name of a layer.
    pub fn fuse(&mut self, whole: &str, parts: &str, name: impl Fn(&str) -> String) {
        let parts = parts.split(' ').filter_map(|part| self.tensors.remove(&name(part)));
        let all = parts.reduce(|(format, mut shape, elements), (_, more, rest)| {
            shape[0] += more[0];
            (format, shape, [elements, rest].concat())
        });
        self.tensors.extend(all.map(|all| (name(whole), all)));
    }

    /// Returns the header, with its padding, and the data.
    pub fn parts(&self) -> [Vec<u8>; 2] {
        let counts = [self.tensors.len(), self.fields.len()].map(|it| (it as u64).to_le_bytes());
        let (mut header, mut data) =
            ([b"GGUF\x03\0\0\0", &counts[0], &counts[1]].map(|it| *it).concat(), vec![]);
        for (key, field) in &self.fields {
            header
                .extend([Field::from(&**key).bytes(), field.kind().into(), field.bytes()].concat());
        }
        for (name, (format, shape, elements)) in &self.tensors {
            header.extend(Field::from(&**name).bytes());
            header.extend((shape.len() as u32).to_le_bytes());
            header.extend(shape.iter().rev().flat_map(|size| (*size as u64).to_le_bytes()));
            header.extend(format.to_le_bytes());
            header.extend((data.len() as u64).to_le_bytes());
            match *format {
                Q8_0 => data.extend(elements.chunks(32).flat_map(q8_0)),
                _ => data.extend(elements.iter().flat_map(|element| element.to_le_bytes())),
            }
            data.resize(data.len().next_multiple_of(32), 0);
        }
        header.resize(header.len().next_multiple_of(32), 0);
        [header, data]
    }

    pub fn model(&self) -> TinyModel {
        with_files([("model.gguf", self.parts().concat())])
    }
}

/// Returns a model that consists of these files.
pub fn with_files<const N: usize>(files: [(&'static str, Vec<u8>); N]) -> TinyModel {
    TinyModel { binary_files: files.into(), ..TinyModel::default() }
}

fn q8_0(block: &[f32]) -> Vec<u8> {
    let scale = block.iter().fold(0.0, |max, x| x.abs().max(max)) / 127.0;
    let integers = block.iter().map(|x| (x / scale).round() as i8 as u8);
    half::f16::from_f32(scale).to_le_bytes().into_iter().chain(integers).collect()
}
