//! Inference time of published models, compared with onnxruntime. `inference.py` measures them,
//! because the peer is a Python package. It needs the packages that `tests/onnx/check.py` names.
//!
//! Arguments select models. Without `--bench`, or with `--test`, nothing is measured: the first
//! figure would wait minutes for the compiler.

use std::path::Path;
use std::process::{Command, ExitCode};

const NODE: &str = env!("CARGO_BIN_EXE_node");

fn main() -> ExitCode {
    let (options, models): (Vec<String>, Vec<String>) =
        std::env::args().skip(1).partition(|argument| argument.starts_with("--"));
    if options != ["--bench"] {
        return ExitCode::SUCCESS;
    }
    let peer = Command::new("python3").args(["-c", "import onnxruntime"]).output();
    if !peer.is_ok_and(|ran| ran.status.success()) {
        println!("not measured: `python3` has no package onnxruntime");
        return ExitCode::SUCCESS;
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/inference.py");
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("models");
    let status = Command::new("python3").arg(script).arg(NODE).arg(cache).args(models).status();
    if status.is_ok_and(|status| status.success()) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
