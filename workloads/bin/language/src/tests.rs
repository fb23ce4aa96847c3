//! Tests with tiny random models, which are compared with plain floats.

mod plain;
mod tiny;

mod encoders;
mod engine;
mod listening;
mod tables;
mod translating;
mod writing;

use crate::failure::Failure;
use crate::session::Session;
use tiny::Tiny;

/// Returns the answer of a model to a slice.
fn answer(model: &Tiny, arguments: &[&str], slice: &[u8]) -> Result<Vec<u8>, Failure> {
    let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
    let session = Session::prepare(&arguments, model.save().path())?;
    let mut answer = vec![];
    session.answer(slice.to_vec(), |piece| {
        answer.extend_from_slice(piece);
        Ok(())
    })?;
    Ok(answer)
}

fn text(model: &Tiny, arguments: &[&str], slice: &str) -> String {
    String::from_utf8(answer(model, arguments, slice.as_bytes()).unwrap()).unwrap()
}

fn failure(model: &Tiny, arguments: &[&str], slice: &str) -> String {
    answer(model, arguments, slice.as_bytes()).unwrap_err().to_string()
}

/// Asserts that numbers differ by at most this share of their size. Weights of 8 bits are rounded
/// by half a percent.
fn assert_near(ours: &[f32], plain: &[f64], share: f64) {
    assert_eq!(ours.len(), plain.len());
    let size: f64 = plain.iter().map(|number| number * number).sum();
    let off: f64 =
        ours.iter().zip(plain).map(|(our, number)| (f64::from(*our) - number).powi(2)).sum();
    assert!(size > 0.0 && off.sqrt() <= share * size.sqrt(), "{}", (off / size).sqrt());
}
