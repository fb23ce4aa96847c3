//! Warnings about a model's settings. A workload refuses only the invalid ones that stop a run.

use std::path::Path;

use compute_interface::terminal::print_error;
use hf_settings::encoding::{decode_lossy, parse_json};
use serde_json::Value;

const PROBLEM_TYPES: [&str; 3] =
    ["single_label_classification", "multi_label_classification", "regression"];

/// Checks a file of a model if it has settings. The tokenizer is too slow to parse.
pub fn warn_if_invalid(path: &Path) {
    if path.extension().is_none_or(|it| it != "json") || path.ends_with("tokenizer.json") {
        return;
    }
    let Ok(bytes) = std::fs::read(path) else { return };
    let warn = |problem| print_error("warning", &format_args!("`{}` {problem}", path.display()));
    match parse_json(&bytes) {
        Ok(settings) => [nan(&settings, &bytes), labels(&settings), problem_type(&settings)]
            .into_iter()
            .flatten()
            .for_each(warn),
        Err(error) => warn(format!(
            "is not valid JSON: {error}; a run that needs it fails; download it again, or save it \
             as UTF-8"
        )),
    }
}

/// The parser reads `NaN` as null, which stands for the default.
fn nan(settings: &Value, bytes: &[u8]) -> Option<String> {
    let as_zero = parse_json(decode_lossy(bytes).replace("NaN", "0").as_bytes()).ok()?;
    let is_nan = |key: &&String| settings[key].is_null() && as_zero[key] == 0;
    let keys = settings.as_object()?.keys().filter(is_nan).map(|key| format!("`{key}`"));
    let keys = keys.collect::<Vec<_>>().join(", ");
    (!keys.is_empty())
        .then(|| format!("sets {keys} to NaN, so the default applies; write a value instead"))
}

fn labels(settings: &Value) -> Option<String> {
    let labels = settings.get("id2label").filter(|labels| !labels.is_null())?;
    let is_entry =
        |(index, name): (&String, &Value)| index.parse::<u32>().is_ok() && name.is_string();
    let Some(labels) = labels.as_object().filter(|labels| labels.iter().all(is_entry)) else {
        return Some(
            r#"has an invalid `id2label`, so classes lack their names; write {"0": "cat"}"#.into(),
        );
    };
    // Some exporters count from 1.
    let first = usize::from(!labels.contains_key("0"));
    let stated = settings["num_labels"].as_u64().unwrap_or(0) as usize;
    let mut classes = (first..).take(labels.len().max(stated));
    let missing = classes.find(|class| !labels.contains_key(&class.to_string()))?;
    Some(format!("has no name for the class {missing}; add it to `id2label`"))
}

fn problem_type(settings: &Value) -> Option<String> {
    let value = &settings["problem_type"];
    let is_valid = value.is_null() || PROBLEM_TYPES.iter().any(|known| value == known);
    (!is_valid).then(|| {
        format!(
            "has the invalid `problem_type` {value}, so the default applies; set it to one of {}",
            PROBLEM_TYPES.join(", ")
        )
    })
}
