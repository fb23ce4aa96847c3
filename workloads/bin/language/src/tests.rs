//! Tests with tiny random models, against reference implementations in f64.

mod tiny_model;
mod tiny_gguf;
mod scripted;
mod reference;

mod kernels;
mod sampling;
mod tokenizers;
mod generation;
mod gguf;
mod families;
mod requests;
mod turns;
mod histories;
mod arguments;
mod gguf_chat;
mod t5;
mod whisper;
mod activity;
mod encoders;
mod embeddings;
mod gguf_embeddings;
mod tables;

use runtime::Failure;

use crate::session::Session;

use tiny_model::TinyModel;

/// Runs a model on a slice, and returns the output.
fn run(model: &TinyModel, arguments: &[&str], slice: &[u8]) -> Result<Vec<u8>, Failure> {
    let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
    let session = Session::prepare(&arguments, model.save().path())?;
    let mut output = vec![];
    session.run(slice.to_vec(), |chunk| {
        output.extend_from_slice(chunk);
        Ok(())
    })?;
    Ok(output)
}

fn text(model: &TinyModel, arguments: &[&str], slice: &str) -> String {
    String::from_utf8(run(model, arguments, slice.as_bytes()).unwrap()).unwrap()
}

fn failure(model: &TinyModel, arguments: &[&str], slice: &str) -> String {
    run(model, arguments, slice.as_bytes()).unwrap_err().to_string()
}

/// Asserts a relative L2 error of at most `tolerance`. Quantization to int8 causes about 0.5 %.
fn assert_close(actual: &[f32], reference: &[f64], tolerance: f64) {
    assert_eq!(actual.len(), reference.len());
    let norm: f64 = reference.iter().map(|expected| expected * expected).sum();
    let error: f64 = actual
        .iter()
        .zip(reference)
        .map(|(actual, expected)| (f64::from(*actual) - expected).powi(2))
        .sum();
    assert!(norm > 0.0 && error.sqrt() <= tolerance * norm.sqrt(), "{}", (error / norm).sqrt());
}
