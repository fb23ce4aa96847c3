//! Fuzz target: the workload `language` refuses a GGUF file, or loads a model from it. Each tensor
//! then lies within the file, the host accepts the graph, and the tokenizer knows its own tokens.
//! The bytes are tried as a file, and as a header that zeros follow.
#![no_main]

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::LazyLock;

use compute_decoder::{Graph, GraphVersion};
use hf_model::tokenizer::AddSpecialTokens;
use libfuzzer_sys::fuzz_target;
use runtime::Failure;

// The workload is no library, so these are its sources.
#[path = "../../workloads/bin/language/src"]
#[allow(dead_code, unused_imports, reason = "the workload uses the rest")]
mod language {
    pub mod math;
    pub mod graph;
    pub mod tensors;
    pub mod gguf;
    pub mod gguf_tokenizer;
    pub mod llama;
}

use language::{gguf, gguf_tokenizer, graph, llama, math, tensors};

/// The only file in the folder of the assets.
static MODEL: LazyLock<PathBuf> = LazyLock::new(|| {
    let assets = std::env::temp_dir().join(format!("gguf-{}", std::process::id()));
    fs::create_dir(&assets).unwrap();
    assets.join("model.gguf")
});

/// Zeros after the header: enough for the weights of the seeds.
const DATA_BYTES: u64 = 64 << 10;

const PROMPT: &str = "<s>It's  9 o'clock,\nab caf\u{65}\u{301}▁<|end|> ba";

fuzz_target!(|bytes: &[u8]| {
    for length in [bytes.len() as u64, bytes.len() as u64 + DATA_BYTES] {
        fs::write(&*MODEL, bytes).unwrap();
        File::options().write(true).open(&*MODEL).unwrap().set_len(length).unwrap();
        let _ = load(length);
    }
});

fn load(file_bytes: u64) -> Result<(), Failure> {
    let assets = MODEL.parent().unwrap();
    let mut file = gguf::Gguf::open(assets)?.expect("the folder has a model");
    for tensor in file.tensors.0.values() {
        let bytes = tensor.format.as_ref().map_or(0, |it| it.bytes(&tensor.shape).unwrap());
        assert!(tensor.offset + bytes <= file_bytes);
    }
    // The tokenizer is also tried if the network is refused.
    if let Ok(decoder) = llama::load_gguf(assets, &mut file) {
        decoder.logits(&[decoder.vocab_size as u32 - 1], 1)?;
    }
    let tokenizer = gguf_tokenizer::TokenizerFiles::load(&mut file)?.tokenizer;
    let tokens = tokenizer.encode(PROMPT, AddSpecialTokens::Yes);
    let count = tokenizer.pieces().count();
    assert!(tokens.iter().all(|token| (*token as usize) < count));
    tokenizer.decode(&tokens);
    file.check_all_used()
}

/// The host function; the job has no other asset.
#[unsafe(no_mangle)]
extern "C" fn asset_len(_index: u32) -> i64 {
    -1
}

/// The checks of the host function, which panic where it would trap.
#[unsafe(no_mangle)]
unsafe extern "C" fn decoder_forward_v3(
    graph: *const u8,
    graph_len: u32,
    tokens: *const u32,
    count: u32,
    outputs: u32,
    _logits: *mut f32,
) -> i32 {
    // SAFETY: the caller passes the parts of two slices.
    let graph = unsafe { std::slice::from_raw_parts(graph, graph_len as usize) };
    // SAFETY: as above.
    let tokens = unsafe { std::slice::from_raw_parts(tokens, count as usize) };
    let model = fs::read(&*MODEL).unwrap();
    let graph = Graph::parse_as(GraphVersion::V3, graph, &[&model]);
    let graph = graph.expect("the host accepts the graph");
    assert!(graph.accepts(tokens, outputs as usize));
    0
}
