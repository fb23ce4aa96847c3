//! Answers of the workload `onnx`: their files, and their form for people.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use compute_base::text::printable;

/// Endings of files with an answer.
pub const ENDINGS: [&str; 8] = ["json", "npy", "npz", "txt", "srt", "vtt", "csv", "tsv"];

/// Numbers of a tensor that people see.
const NUMBERS_SHOWN: usize = 8;

/// An answer in JSON.
pub enum ModelAnswer {
    /// The best classes of each row, or the objects in an image.
    Classes(Vec<Vec<Class>>),
    /// Tensors, as the protocol of KServe has them, and the objects that they describe.
    Outputs(Outputs),
    /// A text, and what the model says beside it.
    Words(String, Value),
}

#[derive(Deserialize, Serialize)]
pub struct Class {
    label: String,
    index: u64,
    score: Option<f64>,
    /// Place of an object in its image.
    #[serde(rename = "box", skip_serializing_if = "Option::is_none")]
    place: Option<BoundingBox>,
}

/// Sides of a box, in pixels of the upright image.
#[derive(Deserialize, Serialize)]
pub struct BoundingBox {
    xmin: u32,
    ymin: u32,
    xmax: u32,
    ymax: u32,
}

impl BoundingBox {
    /// Formats the place as `convert` takes it for `crop`.
    fn text(&self) -> String {
        let Self { xmin, ymin, xmax, ymax } = self;
        format!("{xmin},{ymin},{}x{}", xmax.saturating_sub(*xmin), ymax.saturating_sub(*ymin))
    }
}

#[derive(Deserialize, Serialize)]
pub struct Output {
    name: String,
    datatype: String,
    shape: Vec<u64>,
    data: Vec<Value>,
}

/// Inputs and outputs of a model, in the words of KServe.
#[derive(Deserialize)]
struct Description {
    inputs: Vec<Port>,
    outputs: Vec<Port>,
}

#[derive(Deserialize)]
struct Port {
    name: String,
    datatype: String,
    /// -1 is a side of any length. `None` is a shape that the model leaves open.
    shape: Option<Vec<i64>>,
}

#[derive(Deserialize, Serialize)]
pub struct Outputs {
    outputs: Vec<Output>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    classes: Vec<Vec<Class>>,
}

/// Formats a line for each input and output of a model.
pub fn description(answer: &[u8]) -> anyhow::Result<String> {
    let model: Description = serde_json::from_slice(answer).context("the answer is no JSON")?;
    let line = |kind: &str, port: &Port| {
        let side = |side: &i64| if *side < 0 { "?".to_owned() } else { side.to_string() };
        let sides = port.shape.as_ref().map(|shape| shape.iter().map(side).collect::<Vec<_>>());
        let sides = sides.map_or("any shape".to_owned(), |sides| sides.join("x"));
        format!("{kind:7} {}  {} {sides}\n", printable(&port.name), port.datatype)
    };
    let inputs = model.inputs.iter().map(|port| line("input", port));
    Ok(inputs.chain(model.outputs.iter().map(|port| line("output", port))).collect())
}

/// Returns the notes for the user in the log of a run.
pub fn notes(log: &[u8]) -> Vec<String> {
    let log = String::from_utf8_lossy(log);
    log.lines().filter_map(|line| line.strip_prefix("note: ")).map(str::to_owned).collect()
}

/// Returns the ending for the name of an answer, by its first bytes.
pub fn ending(answer: &[u8]) -> &'static str {
    match answer {
        [0x93, b'N', b'U', b'M', b'P', b'Y', ..] => "npy",
        [b'P', b'K', ..] => "npz",
        _ => "json",
    }
}

/// Returns the ending for the answers of the workload `language`, by the form that its statements
/// ask for.
pub fn ending_of_form(statements: &[String]) -> &'static str {
    let form = |statement: &String| {
        let form = statement.strip_prefix("output=").unwrap_or(statement);
        ENDINGS.into_iter().find(|ending| *ending == form)
    };
    statements.iter().rev().find_map(form).unwrap_or("txt")
}

/// Returns the ending for a table with answers: that of its old file, if programs know it.
pub fn ending_of_table(file: &Path) -> &'static str {
    match file.extension() {
        Some(ending) if ending.eq_ignore_ascii_case("tsv") => "tsv",
        _ => "csv",
    }
}

/// Returns the path of the answer to `file`: the same name, with another ending behind it if it has
/// not that one already.
pub fn path(out: &Path, file: &Path, ending: &str) -> PathBuf {
    let name = if file == Path::new("-") { Path::new("answer") } else { file };
    let mut path = out.join(name.file_name().unwrap_or_default());
    if path.extension().is_none_or(|own| !own.eq_ignore_ascii_case(ending)) {
        path.as_mut_os_string().push(format!(".{ending}"));
    }
    path
}

impl ModelAnswer {
    pub fn parse(output: &[u8]) -> anyhow::Result<Self> {
        let wrong = "the answer is no JSON; write it to a file with --out";
        if let Some((words, answer)) = words(output) {
            return Ok(Self::Words(words, answer));
        }
        if output.starts_with(b"[") {
            let rows = serde_json::Deserializer::from_slice(output).into_iter();
            return rows.collect::<Result<_, _>>().map(Self::Classes).context(wrong);
        }
        serde_json::from_slice(output).map(Self::Outputs).context(wrong)
    }

    /// Returns the answer in words, if it has any.
    pub fn words(&self) -> Option<&str> {
        match self {
            Self::Words(words, _) => Some(words),
            _ => None,
        }
    }

    pub fn json(&self) -> Value {
        match self {
            Self::Words(_, answer) => answer.clone(),
            Self::Classes(rows) => json!({ "classes": rows }),
            Self::Outputs(outputs) => json!(outputs),
        }
    }

    /// Formats a line for each row or output, which begins with the name of the file.
    pub fn text(&self, file: &Path) -> String {
        let line = |answer: String| {
            format!("{}  {}\n", printable(&file.to_string_lossy()), printable(&answer))
        };
        match self {
            Self::Classes(rows) => rows.iter().map(|row| line(names(row))).collect(),
            Self::Outputs(Outputs { outputs, classes }) => match &classes[..] {
                [] => outputs.iter().map(|output| line(output.text())).collect(),
                rows => rows.iter().map(|row| line(names(row))).collect(),
            },
            Self::Words(words, _) => line(words.trim().to_owned()),
        }
    }
}

/// Formats classes or objects, the surest first.
fn names(row: &[Class]) -> String {
    let class = |class: &Class| {
        let score = class.score.map_or("?".to_owned(), |score| format!("{score:.3}"));
        let place = class.place.as_ref().map(|place| format!(" at {}", place.text()));
        format!("{} {score}{}", class.label, place.unwrap_or_default())
    };
    match row {
        [] => "nothing".to_owned(),
        row => row.iter().map(class).collect::<Vec<_>>().join(", "),
    }
}

/// Returns the words in an answer of the workload `language`: a text, a passage, or names with
/// their kinds.
fn words(output: &[u8]) -> Option<(String, Value)> {
    let answer: Value = serde_json::from_slice(output).ok()?;
    let text = |value: &Value| Some(value["text"].as_str()?.to_owned());
    let words = match &answer {
        Value::Array(names) if !names.is_empty() => {
            let name = |name: &Value| Some(format!("{} {}", name["label"].as_str()?, text(name)?));
            names.iter().map(name).collect::<Option<Vec<_>>>()?.join(", ")
        }
        Value::Object(fields) if !fields.contains_key("outputs") => {
            let passage = || Some(answer["answer"].as_str()?.to_owned());
            text(&answer).or_else(passage).unwrap_or_else(|| answer.to_string())
        }
        _ => return None,
    };
    Some((words, answer))
}

impl Output {
    /// Formats name, type, shape and the first numbers.
    fn text(&self) -> String {
        let shape: Vec<String> = self.shape.iter().map(ToString::to_string).collect();
        let first: Vec<String> =
            self.data.iter().take(NUMBERS_SHOWN).map(ToString::to_string).collect();
        let more = if self.data.len() > NUMBERS_SHOWN { " ..." } else { "" };
        format!("{} {} {}: {}{more}", self.name, self.datatype, shape.join("x"), first.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_has_the_name_of_its_question() {
        for (file, ending, expected) in [
            ("in/cat.jpg", "json", "out/cat.jpg.json"),
            ("x.npy", "npy", "out/x.npy"),
            ("x.NPY", "npy", "out/x.NPY"),
            ("x.npy", "npz", "out/x.npy.npz"),
            ("-", "json", "out/answer.json"),
        ] {
            assert_eq!(path(Path::new("out"), Path::new(file), ending), Path::new(expected));
        }
    }

    #[test]
    fn each_form_of_answer_has_a_line_for_people() {
        let file = Path::new("a.png");
        let classes =
            br#"[{"label":"seven","index":7,"score":0.9871},{"label":"one","index":1,"score":null}]
"#;
        assert_eq!(ModelAnswer::parse(classes).unwrap().text(file), "a.png  seven 0.987, one ?\n");
        let objects =
            br#"[{"label":"cat","index":0,"score":0.9,"box":{"xmin":3,"ymin":0,"xmax":9,"ymax":4}}]
"#;
        let text = ModelAnswer::parse(objects).unwrap().text(file);
        assert_eq!(text, "a.png  cat 0.900 at 3,0,6x4\n");
        let objects = br#"{"model_name":"model","outputs":[],"classes":[[]]}"#;
        assert_eq!(ModelAnswer::parse(objects).unwrap().text(file), "a.png  nothing\n");
        let tensors = br#"{"model_name":"model","outputs":[
            {"name":"y","datatype":"FP32","shape":[1,9],"data":[1,2,3,4,5,6,7,8,9]}]}"#;
        let text = ModelAnswer::parse(tensors).unwrap().text(file);
        assert_eq!(text, "a.png  y FP32 1x9: 1 2 3 4 5 6 7 8 ...\n");
        assert!(ModelAnswer::parse(b"\x93NUMPY").is_err());
    }
}
