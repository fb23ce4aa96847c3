//! Checks the values of `preprocessor_config.json`, so that no default replaces one in silence.

use runtime::Failure;
use serde_json::Value;

use super::{CROP_PCT, channels, side, target};

/// The rule for the values of some keys. Null stands for the default.
struct Rule {
    keys: &'static str,
    expected: &'static str,
    /// Whether Transformers accepts a value.
    is_valid: fn(&Value) -> bool,
    /// Whether a valid value is applied to images here.
    is_supported: fn(&Value) -> bool,
}

const RULES: [Rule; 9] = [
    Rule {
        keys: "do_resize do_center_crop do_rescale do_normalize do_flip_channel_order \
            rescale_offset include_top",
        expected: "true or false",
        is_valid: Value::is_boolean,
        is_supported: |_| true,
    },
    Rule {
        keys: "size",
        expected: SIZE,
        is_valid: is_size,
        is_supported: |value| target(value, true).is_some(),
    },
    Rule {
        keys: "crop_size",
        expected: SIZE,
        is_valid: is_size,
        is_supported: |value| target(value, true).is_some() && value["shortest_edge"].is_null(),
    },
    Rule {
        keys: "max_size",
        expected: SIZE,
        is_valid: is_size,
        is_supported: |value| side(value).is_some(),
    },
    Rule {
        keys: "resample",
        expected: "one of Pillow's filters, from 0 to 5",
        is_valid: |value| value.as_u64().is_some_and(|filter| filter <= 5),
        is_supported: |_| true,
    },
    Rule {
        keys: "rescale_factor",
        expected: "a number",
        is_valid: Value::is_number,
        is_supported: |_| true,
    },
    Rule {
        keys: "crop_pct",
        expected: "a number",
        is_valid: Value::is_number,
        is_supported: |value| value.as_f64().is_some_and(|pct| CROP_PCT.contains(&pct)),
    },
    Rule {
        keys: "image_mean",
        expected: "a number, or one for each channel",
        is_valid: |value| all(value, Value::is_number),
        is_supported: |value| channels(value).is_some(),
    },
    Rule {
        keys: "image_std",
        expected: "a number other than 0, or one for each channel",
        is_valid: |value| all(value, |std| std.as_f64().is_some_and(|std| std != 0.0)),
        is_supported: |value| channels(value).is_some(),
    },
];

const SIZE: &str = r#"a size in pixels, such as {"height": 224, "width": 224}"#;

/// Refuses an invalid value. An unsupported one gets a warning, because the model may get tensors.
pub fn check(fields: &Value) -> Result<(), Failure> {
    for Rule { keys, expected, is_valid, is_supported } in RULES {
        for key in keys.split(' ').filter(|key| !fields[*key].is_null()) {
            let value = &fields[key];
            let setting = format!("`preprocessor_config.json`: `{key}` is {value}");
            if !is_valid(value) {
                return Err(Failure::Usage(format!("{setting}; set it to {expected}")));
            }
            if !is_supported(value) {
                eprintln!(
                    "warning: {setting}, which is not supported, so images get the default; \
                     `--arg 'image ...'` changes that"
                );
            }
        }
    }
    Ok(())
}

fn is_size(value: &Value) -> bool {
    all(value, |side| side.is_null() || side.as_f64().is_some_and(|side| side >= 1.0))
}

/// Tests each element of an array or an object, or else the value itself.
fn all(value: &Value, test: fn(&Value) -> bool) -> bool {
    match value {
        Value::Array(elements) => elements.iter().all(test),
        Value::Object(fields) => fields.values().all(test),
        _ => test(value),
    }
}
