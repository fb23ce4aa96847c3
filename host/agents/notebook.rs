//! A session as a Jupyter notebook, in version 4.5 of its format.

use anyhow::Context as _;
use data_encoding::BASE64;
use imagesize::ImageType;
use serde_json::{Value, json};

use crate::journal::{Journal, RecordedStep};
use compute_base::time::timestamp;

/// Returns a notebook with a cell for each step.
pub fn notebook_of(journal: &Journal) -> anyhow::Result<Value> {
    let mut cells = Vec::new();
    for number in 1..=journal.steps()? {
        let step = journal.step(number).with_context(|| format!("step {number}"))?;
        cells.extend([heading(number, &step), code_cell(number, &step)]);
    }
    let kernel = json!({ "name": "python3", "display_name": "Python 3", "language": "python" });
    Ok(json!({
        "nbformat": 4,
        "nbformat_minor": 5,
        "metadata": { "kernelspec": kernel, "language_info": { "name": "python" } },
        "cells": cells,
    }))
}

/// Viewers show no metadata.
fn heading(number: u64, RecordedStep { proof, head, .. }: &RecordedStep) -> Value {
    let anew = if number > 1 && head.state.is_empty() { ", without earlier variables" } else { "" };
    let time = timestamp(head.time_unix_ms);
    let text = format!("Step {number} at {time}{anew}; proof `{}`", proof.claim_digest());
    json!({ "cell_type": "markdown", "id": format!("proof-{number}"), "metadata": {}, "source": text })
}

fn code_cell(number: u64, step: &RecordedStep) -> Value {
    let stream = |name, text: &str| json!({ "output_type": "stream", "name": name, "text": text });
    let output = step.output();
    let outputs = match &output {
        Some(output) => {
            let text = String::from_utf8_lossy(output.stdout);
            let printed = (!text.is_empty()).then(|| stream("stdout", &text));
            printed.into_iter().chain(output.images().filter_map(display)).collect()
        }
        None => {
            let text =
                format!("This step changed nothing; its outcome is `{}`.", step.proof.outcome());
            vec![stream("stderr", &text)]
        }
    };
    let failed = output.is_none_or(|output| output.failed);
    let tags: &[&str] = if failed { &["raises-exception"] } else { &[] };
    json!({
        "cell_type": "code",
        "id": format!("step-{number}"),
        "execution_count": number,
        "metadata": { "proof": step.proof.claim_digest(), "tags": tags },
        "source": step.head.code,
        "outputs": outputs,
    })
}

fn display(image: &[u8]) -> Option<Value> {
    let data = json!({ media_type_of(image)?: BASE64.encode(image) });
    Some(json!({ "output_type": "display_data", "metadata": {}, "data": data }))
}

pub fn media_type_of(image: &[u8]) -> Option<&'static str> {
    match imagesize::image_type(image).ok()? {
        ImageType::Png => Some("image/png"),
        ImageType::Jpeg => Some("image/jpeg"),
        _ => None,
    }
}
