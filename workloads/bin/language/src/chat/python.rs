//! The functions that Transformers adds to Jinja, with the results that they have in Python.

use minijinja::value::Kwargs;
use minijinja::{Environment, Error, ErrorKind};
use minijinja_contrib::pycompat::unknown_method_callback;
use serde_json::Value;

/// Widest indentation of `tojson`.
const INDENT_MAX: usize = 16;

/// The directives of `strftime` for midnight on 1 January 2026. A run cannot see the real date.
const DATE: [(&str, &str); 18] = [
    ("%Y", "2026"),
    ("%y", "26"),
    ("%m", "01"),
    ("%-m", "1"),
    ("%B", "January"),
    ("%b", "Jan"),
    ("%d", "01"),
    ("%-d", "1"),
    ("%e", " 1"),
    ("%A", "Thursday"),
    ("%a", "Thu"),
    ("%F", "2026-01-01"),
    ("%H", "00"),
    ("%I", "12"),
    ("%M", "00"),
    ("%S", "00"),
    ("%p", "AM"),
    ("%Z", ""),
];

pub fn add_functions(environment: &mut Environment<'_>) {
    environment.set_unknown_method_callback(unknown_method_callback);
    environment.add_function("raise_exception", |message: String| {
        Err::<String, _>(Error::new(ErrorKind::InvalidOperation, message))
    });
    environment.add_function("strftime_now", |format: String| {
        DATE.iter().fold(format, |text, (directive, value)| text.replace(directive, value))
    });
    environment.add_filter("tojson", to_json);
    // MiniJinja iterates over `none`, and Python does not.
    environment.add_test("iterable", |value: minijinja::Value| {
        !value.is_none() && value.try_iter().is_ok()
    });
}

fn to_json(value: minijinja::Value, options: Kwargs) -> Result<String, Error> {
    let value = serde_json::to_value(&value)
        .map_err(|error| Error::new(ErrorKind::BadSerialization, error.to_string()))?;
    let indent = options.get::<Option<usize>>("indent")?.map(|width| width.min(INDENT_MAX));
    let (comma, colon) = match options.get::<Option<Vec<String>>>("separators")?.as_deref() {
        Some([comma, colon]) => (comma.clone(), colon.clone()),
        _ => (if indent.is_some() { "," } else { ", " }.into(), ": ".into()),
    };
    let sorts_keys = options.get::<Option<bool>>("sort_keys")? == Some(true);
    let is_ascii = options.get::<Option<bool>>("ensure_ascii")? == Some(true);
    options.assert_all_used()?;
    let text = JsonStyle { indent, comma, colon, sorts_keys }.format(&value, 0);
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ ..0x7f) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    Ok(if is_ascii { text.encode_utf16().map(escape).collect() } else { text })
}

/// The options of Python's `json.dumps`.
struct JsonStyle {
    indent: Option<usize>,
    comma: String,
    colon: String,
    sorts_keys: bool,
}

impl JsonStyle {
    fn format(&self, value: &Value, depth: usize) -> String {
        let (open, items, close): (_, Vec<String>, _) = match value {
            Value::Array(items) if !items.is_empty() => {
                ('[', items.iter().map(|item| self.format(item, depth + 1)).collect(), ']')
            }
            Value::Object(fields) if !fields.is_empty() => {
                let mut fields: Vec<_> = fields.iter().collect();
                if self.sorts_keys {
                    fields.sort_by_key(|(key, _)| *key);
                }
                let field = |(key, value): (&String, _)| {
                    let (key, value) = (Value::from(key.as_str()), self.format(value, depth + 1));
                    format!("{key}{}{value}", self.colon)
                };
                ('{', fields.into_iter().map(field).collect(), '}')
            }
            value => return value.to_string(),
        };
        let line = |depth: usize| {
            self.indent.map(|width| format!("\n{}", " ".repeat(width * depth))).unwrap_or_default()
        };
        let (inner, outer) = (line(depth + 1), line(depth));
        format!("{open}{inner}{}{outer}{close}", items.join(&format!("{}{inner}", self.comma)))
    }
}
