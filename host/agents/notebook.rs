//! A session as a Jupyter notebook, in version 4.5 of its format.

use anyhow::Context as _;
use data_encoding::BASE64;
use imagesize::ImageType;
use serde_json::{Value, json};

use crate::journal::{Journal, RecordedStep};
use compute_base::time::timestamp;
use compute_view::session::OutsideChange;

/// Returns a notebook with a cell for each step, and a warning where computed files were changed.
pub fn notebook_of(journal: &Journal, changes: &[OutsideChange]) -> anyhow::Result<Value> {
    let mut cells = Vec::new();
    for number in 1..=journal.steps()? {
        let step = journal.step(number).with_context(|| format!("step {number}"))?;
        cells.extend(warning(changes, Some(number)));
        cells.extend([heading(number, &step), code_cell(number, &step)]);
    }
    cells.extend(warning(changes, None));
    let kernel = json!({ "name": "python3", "display_name": "Python 3", "language": "python" });
    Ok(json!({
        "nbformat": 4,
        "nbformat_minor": 5,
        "metadata": { "kernelspec": kernel, "language_info": { "name": "python" } },
        "cells": cells,
    }))
}

fn warning(changes: &[OutsideChange], step: Option<u64>) -> Option<Value> {
    let line =
        |it: &OutsideChange| Some(format!("\n- {} {}.", code_span(&it.path), it.description()?));
    let lines: String = changes.iter().filter(|it| it.step == step).filter_map(line).collect();
    let id = step.map_or_else(|| "changes-last".to_owned(), |step| format!("changes-{step}"));
    let text =
        format!("**Warning: computed files were changed here, and not by the code.**\n{lines}");
    (!lines.is_empty())
        .then(|| json!({ "cell_type": "markdown", "id": id, "metadata": {}, "source": text }))
}

/// Quotes a name, so that Markdown shows it as text.
fn code_span(name: &str) -> String {
    let shown = |it: char| match it == '`' || it.is_control() || it.is_whitespace() && it != ' ' {
        true => it.escape_unicode().to_string(),
        false => it.to_string(),
    };
    format!("`{}`", name.chars().map(shown).collect::<String>())
}

/// Viewers show no metadata.
fn heading(number: u64, RecordedStep { proof, head, .. }: &RecordedStep) -> Value {
    let anew = if number > 1 && head.state.is_empty() { ", without earlier variables" } else { "" };
    let time = timestamp(head.time_unix_ms);
    let zone = head.time_zone.as_ref().map(|it| format!(", time zone {}", code_span(&it.name)));
    let zone = zone.unwrap_or_default();
    let text = format!("Step {number} at {time}{zone}{anew}; proof `{}`", proof.claim_digest());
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

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_cannot_leave_its_code_span() {
        assert_eq!(super::code_span("é`\n<!--"), r"`é\u{60}\u{a}<!--`");
    }
}
