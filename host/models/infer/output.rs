//! Outputs of models: their files, and their format for the terminal.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::streamed_text::whole_text;
use compute_base::text::printable;

/// Extensions of output files.
pub const EXTENSIONS: [&str; 8] = ["json", "npy", "npz", "txt", "srt", "vtt", "csv", "tsv"];

/// Those that [`extension`] returns.
pub const ONNX_EXTENSIONS: [&str; 3] = ["json", "npy", "npz"];

/// Elements of a tensor that are printed.
const ELEMENTS_SHOWN: usize = 8;

/// An output in JSON.
pub enum ModelOutput {
    /// The best classes of each row, or the objects in an image, or the entities in a text.
    Classes(Vec<Vec<Class>>),
    /// Tensors, as the protocol of KServe has them, and the objects that they describe.
    Outputs(Outputs),
    /// A text, and the whole JSON output that contains it.
    Text(String, Value),
}

#[derive(Deserialize, Serialize)]
pub struct Class {
    label: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    score: Option<f64>,
    /// Bounding box of a detected object.
    #[serde(rename = "box", skip_serializing_if = "Option::is_none")]
    bounding_box: Option<BoundingBox>,
    #[serde(flatten)]
    entity: Option<EntitySpan>,
}

/// The words of a named entity, with their character offsets.
#[derive(Deserialize, Serialize)]
pub struct EntitySpan {
    text: String,
    start: u64,
    end: u64,
}

/// Edges of a box, in pixels of the auto-oriented image.
#[derive(Deserialize, Serialize)]
pub struct BoundingBox {
    xmin: u32,
    ymin: u32,
    xmax: u32,
    ymax: u32,
}

impl BoundingBox {
    /// Formats the box as `convert` takes it for `crop`.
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

/// Inputs and outputs of a model, in the format of KServe.
#[derive(Deserialize)]
struct Description {
    inputs: Vec<Port>,
    outputs: Vec<Port>,
}

#[derive(Deserialize)]
struct Port {
    name: String,
    datatype: String,
    /// -1 is a dynamic dimension. `None` is an unspecified shape.
    shape: Option<Vec<i64>>,
}

#[derive(Deserialize, Serialize)]
pub struct Outputs {
    outputs: Vec<Output>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    classes: Vec<Vec<Class>>,
}

/// Formats a line for each input and output of a model.
pub fn description(output: &[u8]) -> anyhow::Result<String> {
    let model: Description = serde_json::from_slice(output).context("the output is not JSON")?;
    let line = |kind: &str, port: &Port| {
        let dimension =
            |dimension: &i64| if *dimension < 0 { "?".to_owned() } else { dimension.to_string() };
        let dimensions =
            port.shape.as_ref().map(|shape| shape.iter().map(dimension).collect::<Vec<_>>());
        let dimensions =
            dimensions.map_or("any shape".to_owned(), |dimensions| dimensions.join("x"));
        format!("{kind:7} {}  {} {dimensions}\n", printable(&port.name), port.datatype)
    };
    let inputs = model.inputs.iter().map(|port| line("input", port));
    Ok(inputs.chain(model.outputs.iter().map(|port| line("output", port))).collect())
}

/// Returns the extension for an output, by its magic bytes.
pub fn extension(output: &[u8]) -> &'static str {
    match output {
        [0x93, b'N', b'U', b'M', b'P', b'Y', ..] => "npy",
        [b'P', b'K', ..] => "npz",
        _ => "json",
    }
}

/// Returns the extension for the outputs of the workload `language`, by the format that its
/// arguments select.
pub fn extension_of_format(arguments: &[String]) -> &'static str {
    let format = |argument: &String| {
        let format = argument.strip_prefix("output=").unwrap_or(argument);
        EXTENSIONS.into_iter().find(|extension| *extension == format)
    };
    arguments.iter().rev().find_map(format).unwrap_or("txt")
}

/// Returns whether the arguments of the workload `language` select subtitles.
pub fn is_subtitles(arguments: &[String]) -> bool {
    matches!(extension_of_format(arguments), "srt" | "vtt")
}

/// Returns whether the workload `language` has marked a row of this table as failed. The log says
/// why, but it may be cut.
pub fn has_failed_row(table: &[u8]) -> bool {
    let mut is_in_quotes = false;
    table.split(|byte| *byte == b'\n').any(|line| {
        is_in_quotes = line.iter().fold(is_in_quotes, |is_in, byte| is_in != (*byte == b'"'));
        let before = line.trim_ascii_end().strip_suffix(b"#N/A");
        !is_in_quotes && matches!(before, Some([.., b',' | b';' | b'\t' | b'|']))
    })
}

/// Returns the extension for an output table: `tsv` if its input has that, otherwise `csv`.
pub fn extension_of_table(file: &Path) -> &'static str {
    match file.extension() {
        Some(extension) if extension.eq_ignore_ascii_case("tsv") => "tsv",
        _ => "csv",
    }
}

/// Returns the paths that an output with this stem can have.
pub fn paths(stem: &Path) -> Vec<PathBuf> {
    EXTENSIONS.iter().map(|extension| path(stem, extension)).collect()
}

/// Returns the path of an output: its stem, with `extension` appended unless it has it.
pub fn path(stem: &Path, extension: &str) -> PathBuf {
    let mut path = if stem.ends_with("-") { stem.with_file_name("answer") } else { stem.into() };
    if path.extension().is_none_or(|own| !own.eq_ignore_ascii_case(extension)) {
        path.as_mut_os_string().push(format!(".{extension}"));
    }
    path
}

impl ModelOutput {
    pub fn of_text(output: &[u8]) -> Self {
        let text = String::from_utf8_lossy(output);
        Self::Text(text.to_string(), json!({ "text": text }))
    }

    pub fn parse(output: &[u8]) -> anyhow::Result<Self> {
        let wrong = "the output is not JSON; write it to a file with --out";
        if let Some((text, json)) = text_of(output) {
            return Ok(Self::Text(text, json));
        }
        if output.starts_with(b"[") {
            let rows = serde_json::Deserializer::from_slice(output).into_iter();
            return rows.collect::<Result<_, _>>().map(Self::Classes).context(wrong);
        }
        serde_json::from_slice(output).map(Self::Outputs).context(wrong)
    }

    /// Returns the text of the output, if it has any.
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Self::Text(text, _) => Some(text),
            _ => None,
        }
    }

    pub fn json(&self) -> Value {
        match self {
            Self::Text(_, json) => json.clone(),
            Self::Classes(rows) => json!({ "classes": rows }),
            Self::Outputs(outputs) => json!(outputs),
        }
    }

    /// Formats a line for each row or output, which begins with the name of the file.
    pub fn text(&self, file: &Path) -> String {
        let line = |text: String| {
            format!("{}  {}\n", printable(&file.to_string_lossy()), printable(&text))
        };
        match self {
            Self::Classes(rows) => rows.iter().map(|row| line(names(row))).collect(),
            Self::Outputs(Outputs { outputs, classes }) => match &classes[..] {
                [] => outputs.iter().map(|output| line(output.text())).collect(),
                rows => rows.iter().map(|row| line(names(row))).collect(),
            },
            Self::Text(text, _) => line(text.trim().to_owned()),
        }
    }
}

/// Formats classes or objects, the highest score first.
fn names(row: &[Class]) -> String {
    let class = |class: &Class| {
        let score = class.score.map_or("?".to_owned(), |score| format!("{score:.3}"));
        let place = class.bounding_box.as_ref().map(|place| format!(" at {}", place.text()));
        let detail = class.entity.as_ref().map_or(score, |entity| entity.text.clone());
        format!("{} {detail}{}", class.label, place.unwrap_or_default())
    };
    match row {
        [] => "nothing".to_owned(),
        row => row.iter().map(class).collect::<Vec<_>>().join(", "),
    }
}

/// Returns the text in an output of the workload `language`: a completion, an extracted answer, or
/// entities with their labels.
fn text_of(output: &[u8]) -> Option<(String, Value)> {
    let json: Value = serde_json::from_slice(output).ok()?;
    let text = |value: &Value| Some(value["text"].as_str()?.to_owned());
    let shown = match &json {
        Value::Array(entities) if !entities.is_empty() => {
            let entity =
                |entity: &Value| Some(format!("{} {}", entity["label"].as_str()?, text(entity)?));
            entities.iter().map(entity).collect::<Option<Vec<_>>>()?.join(", ")
        }
        Value::Object(fields) if !fields.contains_key("outputs") => {
            let passage = || Some(json["answer"].as_str()?.to_owned());
            whole_text(&json)
                .map(str::to_owned)
                .or_else(passage)
                .unwrap_or_else(|| json.to_string())
        }
        _ => return None,
    };
    Some((shown, json))
}

impl Output {
    /// Formats name, type, shape and the first elements.
    fn text(&self) -> String {
        let shape: Vec<String> = self.shape.iter().map(ToString::to_string).collect();
        let first: Vec<String> =
            self.data.iter().take(ELEMENTS_SHOWN).map(ToString::to_string).collect();
        let more = if self.data.len() > ELEMENTS_SHOWN { " ..." } else { "" };
        format!("{} {} {}: {}{more}", self.name, self.datatype, shape.join("x"), first.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_has_the_name_of_its_input() {
        for (file, extension, expected) in [
            ("cat.jpg", "json", "out/cat.jpg.json"),
            ("x.npy", "npy", "out/x.npy"),
            ("x.NPY", "npy", "out/x.NPY"),
            ("x.npy", "npz", "out/x.npy.npz"),
            ("-", "json", "out/answer.json"),
        ] {
            assert_eq!(path(&Path::new("out").join(file), extension), Path::new(expected));
        }
    }

    #[test]
    fn each_output_format_has_a_line_for_the_terminal() {
        let file = Path::new("a.png");
        let classes =
            br#"[{"label":"seven","index":7,"score":0.9871},{"label":"one","index":1,"score":null}]
"#;
        assert_eq!(ModelOutput::parse(classes).unwrap().text(file), "a.png  seven 0.987, one ?\n");
        let objects =
            br#"[{"label":"cat","index":0,"score":0.9,"box":{"xmin":3,"ymin":0,"xmax":9,"ymax":4}}]
"#;
        let text = ModelOutput::parse(objects).unwrap().text(file);
        assert_eq!(text, "a.png  cat 0.900 at 3,0,6x4\n");
        let objects = br#"{"model_name":"model","outputs":[],"classes":[[]]}"#;
        assert_eq!(ModelOutput::parse(objects).unwrap().text(file), "a.png  nothing\n");
        let entities = br#"{"outputs":[],"classes":[[
            {"label":"PER","score":0.9,"text":"Anna","start":0,"end":4}]]}"#;
        assert_eq!(ModelOutput::parse(entities).unwrap().text(file), "a.png  PER Anna\n");
        let tensors = br#"{"model_name":"model","outputs":[
            {"name":"y","datatype":"FP32","shape":[1,9],"data":[1,2,3,4,5,6,7,8,9]}]}"#;
        let text = ModelOutput::parse(tensors).unwrap().text(file);
        assert_eq!(text, "a.png  y FP32 1x9: 1 2 3 4 5 6 7 8 ...\n");
        assert!(ModelOutput::parse(b"\x93NUMPY").is_err());
    }
}
