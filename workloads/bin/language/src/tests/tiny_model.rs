//! Tiny random models, saved as Hugging Face repositories.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

/// Returns pseudo-random numbers from -1 to 1, by xorshift.
pub fn noise(seed: usize, count: usize) -> Vec<f32> {
    let mut state = (seed as u32).wrapping_mul(2_654_435_761) | 1;
    let next = || {
        state ^= state << 13;
        state ^= state >> 17;
        state ^= state << 5;
        state as i32 as f32 / 2_147_483_648.0
    };
    std::iter::repeat_with(next).take(count).collect()
}

#[derive(Clone, Default)]
pub struct TinyModel {
    pub config: Value,
    pub tensors: BTreeMap<String, (Vec<usize>, Vec<f32>)>,
    /// Other files, by name.
    pub files: BTreeMap<&'static str, String>,
    pub binary_files: BTreeMap<&'static str, Vec<u8>>,
}

/// A temporary folder, removed on drop.
pub struct Folder(PathBuf);

impl Folder {
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl TinyModel {
    /// Adds random weights that preserve the variance of their input.
    pub fn weights(&mut self, name: &str, shape: &[usize]) {
        let seed = self.tensors.len() + 1;
        let scale = (3.0 / shape[1..].iter().product::<usize>() as f32).sqrt();
        let elements = noise(seed, shape.iter().product());
        let elements = elements.iter().map(|x| x * scale).collect();
        self.tensors.insert(format!("{name}.weight"), (shape.to_vec(), elements));
    }

    /// Adds a linear layer with a bias.
    pub fn linear(&mut self, name: &str, rows: usize, columns: usize) {
        self.weights(name, &[rows, columns]);
        self.vector(&format!("{name}.bias"), rows, 0.0);
    }

    pub fn norm(&mut self, name: &str, width: usize) {
        self.vector(&format!("{name}.weight"), width, 1.0);
        self.vector(&format!("{name}.bias"), width, 0.0);
    }

    /// Adds a random vector with the mean `center`.
    pub fn vector(&mut self, name: &str, width: usize, center: f32) {
        let elements = noise(self.tensors.len() + 1, width);
        let elements = elements.iter().map(|x| center + x / 5.0).collect();
        self.tensors.insert(name.to_string(), (vec![width], elements));
    }

    /// Serializes the tensors whose index `is_in` accepts.
    pub fn safetensors(&self, is_in: impl Fn(usize) -> bool) -> Vec<u8> {
        let (mut header, mut data) = (json!({}), vec![]);
        let tensors = self.tensors.iter().enumerate().filter(|(index, _)| is_in(*index));
        for (_, (name, (shape, elements))) in tensors {
            let start = data.len();
            data.extend(elements.iter().flat_map(|element| element.to_le_bytes()));
            let offsets = [start, data.len()];
            header[name] = json!({ "dtype": "F32", "shape": shape, "data_offsets": offsets });
        }
        let header = header.to_string();
        let length = (header.len() as u64).to_le_bytes();
        [&length, header.as_bytes(), &data].concat()
    }

    /// Writes all files into a new folder.
    pub fn save(&self) -> Folder {
        let folder = self.save_without_weights();
        let weights = self.safetensors(|_| true);
        std::fs::write(folder.path().join("model.safetensors"), weights).unwrap();
        folder
    }

    pub fn save_without_weights(&self) -> Folder {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("language-{}-{count}", std::process::id());
        let folder = Folder(std::env::temp_dir().join(name));
        std::fs::create_dir_all(folder.path()).unwrap();
        if !self.config.is_null() {
            std::fs::write(folder.path().join("config.json"), self.config.to_string()).unwrap();
        }
        let texts = self.files.iter().map(|(name, text)| (name, text.as_bytes()));
        let binaries = self.binary_files.iter().map(|(name, bytes)| (name, &bytes[..]));
        for (name, content) in texts.chain(binaries) {
            std::fs::write(folder.path().join(name), content).unwrap();
        }
        folder
    }
}

/// Special tokens for [`byte_tokenizer`], from ID 256.
pub const SPECIAL_TOKENS: [&str; 3] = ["<|end|>", "<|user|>", "<|model|>"];

/// Renders each message after the special token of its role.
pub const TEMPLATE: &str = "{% for message in messages %}\n\
    {{ '<|' + message['role'] + '|>' + message.content.strip() }}{% endfor %}\n\
    {% if add_generation_prompt %}<|model|>{% endif %}";

/// Yields GPT-2's name for each byte. Those of unprintable bytes start at U+0100.
pub fn byte_names() -> impl Iterator<Item = char> {
    let is_printed = |byte: u8| matches!(byte, b'!'..=b'~' | 0xa1..=0xac | 0xae..=0xff);
    let mut others = '\u{100}'..;
    (0..=u8::MAX)
        .map(move |byte| if is_printed(byte) { byte.into() } else { others.next().unwrap() })
}

/// Returns a byte-level tokenizer without merges.
pub fn byte_tokenizer(special: &[&str]) -> String {
    let vocab: BTreeMap<char, u32> = byte_names().zip(0..).collect();
    let added_token = |(id, content): (usize, &&str)| {
        json!({
            "id": 256 + id, "content": content, "special": true, "single_word": false,
            "lstrip": false, "rstrip": false, "normalized": false,
        })
    };
    let bytes = json!({
        "type": "ByteLevel", "add_prefix_space": false, "trim_offsets": true, "use_regex": false,
    });
    json!({
        "version": "1.0",
        "added_tokens": special.iter().enumerate().map(added_token).collect::<Vec<_>>(),
        "pre_tokenizer": bytes,
        "decoder": bytes,
        "model": { "type": "BPE", "vocab": vocab, "merges": [] },
    })
    .to_string()
}
