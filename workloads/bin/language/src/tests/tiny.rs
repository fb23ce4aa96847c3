//! Tiny random models, in the files of a hub.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

/// Returns numbers from -1 to 1, by xorshift.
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
pub struct Tiny {
    pub config: Value,
    pub tensors: BTreeMap<String, (Vec<usize>, Vec<f32>)>,
    /// Other files, by their names.
    pub files: BTreeMap<&'static str, String>,
}

/// A folder that is removed at the end.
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

impl Tiny {
    /// Adds random weights, which keep the size of what they multiply.
    pub fn weights(&mut self, name: &str, shape: &[usize]) {
        let seed = self.tensors.len() + 1;
        let scale = (3.0 / shape[1..].iter().product::<usize>() as f32).sqrt();
        let numbers = noise(seed, shape.iter().product());
        let numbers = numbers.iter().map(|one| one * scale).collect();
        self.tensors.insert(format!("{name}.weight"), (shape.to_vec(), numbers));
    }

    /// Adds weights, and what is added to their product.
    pub fn linear(&mut self, name: &str, rows: usize, columns: usize) {
        self.weights(name, &[rows, columns]);
        self.vector(&format!("{name}.bias"), rows, 0.0);
    }

    pub fn norm(&mut self, name: &str, width: usize) {
        self.vector(&format!("{name}.weight"), width, 1.0);
        self.vector(&format!("{name}.bias"), width, 0.0);
    }

    /// Adds numbers around `middle`.
    pub fn vector(&mut self, name: &str, width: usize, middle: f32) {
        let numbers = noise(self.tensors.len() + 1, width);
        let numbers = numbers.iter().map(|one| middle + one / 5.0).collect();
        self.tensors.insert(name.to_string(), (vec![width], numbers));
    }

    /// Returns a file of safetensors with those tensors whose place `is_in` takes.
    pub fn safetensors(&self, is_in: impl Fn(usize) -> bool) -> Vec<u8> {
        let (mut header, mut data) = (json!({}), vec![]);
        let tensors = self.tensors.iter().enumerate().filter(|(place, _)| is_in(*place));
        for (_, (name, (shape, numbers))) in tensors {
            let start = data.len();
            data.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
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
        std::fs::write(folder.path().join("config.json"), self.config.to_string()).unwrap();
        for (name, content) in &self.files {
            std::fs::write(folder.path().join(name), content).unwrap();
        }
        folder
    }
}

/// Marks of [`bytes_tokenizer`], from the token 256 on.
pub const MARKS: [&str; 3] = ["<|end|>", "<|user|>", "<|model|>"];

/// Returns a tokenizer whose tokens are the 256 bytes, and marks.
pub fn bytes_tokenizer(marks: &[&str]) -> String {
    // GPT-2 writes bytes that are no printable characters as others, from U+0100 on.
    let is_printed = |byte: &u8| matches!(*byte, b'!'..=b'~' | 0xa1..=0xac | 0xae..=0xff);
    let (mut vocabulary, mut next) = (serde_json::Map::new(), 0x100);
    for byte in 0..=u8::MAX {
        let name = match is_printed(&byte) {
            true => char::from(byte),
            false => {
                next += 1;
                char::from_u32(next - 1).unwrap()
            }
        };
        vocabulary.insert(name.into(), byte.into());
    }
    let mark = |(id, content): (usize, &&str)| {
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
        "added_tokens": marks.iter().enumerate().map(mark).collect::<Vec<_>>(),
        "pre_tokenizer": bytes,
        "decoder": bytes,
        "model": { "type": "BPE", "vocab": vocabulary, "merges": [] },
    })
    .to_string()
}
