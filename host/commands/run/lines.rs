//! The line that `node run` prints for a slice.

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use serde_json::{Value, json};

use compute_runner::RunAnswer;
use compute_runner::batch::Failure;

/// Formats `HASH  FILE` as `b3sum` does, with the outcome's code instead of the hash if there is
/// none. Returns nothing for an error.
pub fn text_line(file: &Path, result: &Result<RunAnswer, Failure>) -> Vec<u8> {
    let Ok(answer) = result else { return Vec::new() };
    let first = match answer.result.proof.proof() {
        Some(hash) => hash.to_string(),
        None => answer.result.outcome.code().0.to_owned(),
    };
    hash_line(&first, file)
}

pub fn hash_line(first: &str, file: &Path) -> Vec<u8> {
    let name = file.as_os_str().as_bytes();
    let escaped = name.iter().any(|byte| matches!(byte, b'\\' | b'\n' | b'\r'));
    let mut line = if escaped { b"\\".to_vec() } else { Vec::new() };
    line.extend(first.as_bytes());
    line.extend(b"  ");
    for byte in name {
        match byte {
            b'\\' => line.extend(b"\\\\"),
            b'\n' => line.extend(b"\\n"),
            b'\r' => line.extend(b"\\r"),
            other => line.push(*other),
        }
    }
    line.push(b'\n');
    line
}

/// Formats one object: the file, and either the proof in JSON format with its source, or the error.
pub fn json_line(file: &Path, result: &Result<RunAnswer, Failure>) -> Vec<u8> {
    let mut object = json!({ "file": file.to_string_lossy() });
    match result {
        Err(failure) => {
            object["error"] = json!({ "code": failure.code, "message": failure.message });
            if !failure.timeout_log.is_empty() {
                object["log"] = json!(failure.timeout_log);
            }
        }
        Ok(answer) => {
            object["source"] = json!(answer.source);
            if let (Value::Object(object), Value::Object(proof)) =
                (&mut object, answer.result.proof.to_json())
            {
                object.extend(proof);
            }
            if !answer.result.log.is_empty() {
                object["log"] = json!(String::from_utf8_lossy(&answer.result.log));
            }
        }
    }
    format!("{object}\n").into_bytes()
}
