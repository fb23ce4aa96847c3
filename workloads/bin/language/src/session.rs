//! One job: its arguments and assets, the prepared model, and the answer to a slice.

use std::path::Path;

use crate::analyst::Analyst;
use crate::config::Config;
use crate::failure::Failure;
use crate::request::{Form, Request};
use crate::speech::Listener;
use crate::table::Table;
use crate::writer::Writer;

const MODELS: &str = "it runs Llama, Qwen2, Qwen3, GPT-2, T5, Whisper, BERT, DistilBERT, RoBERTa \
     and MPNet; for others, export the model to ONNX, and use the workload `onnx`";

/// Rows of a table whose texts are read together.
const ROWS_TOGETHER: usize = 16;

#[derive(Debug)]
pub struct Session {
    request: Request,
    model: Model,
}

/// A prepared model, by what it does.
#[derive(Debug)]
enum Model {
    Writer(Writer),
    Listener(Listener),
    Analyst(Analyst),
}

impl Model {
    /// Returns the forms in which it answers.
    fn forms(&self) -> &'static [Form] {
        match self {
            Self::Writer(_) => &[Form::Text, Form::Json],
            Self::Listener(_) => &[Form::Text, Form::Json, Form::Srt, Form::Vtt],
            Self::Analyst(analyst) if analyst.makes_vectors() => {
                &[Form::Text, Form::Json, Form::Npy]
            }
            Self::Analyst(_) => &[Form::Text, Form::Json],
        }
    }
}

impl Session {
    pub fn prepare(arguments: &[String], assets: &Path) -> Result<Self, Failure> {
        let request = Request::parse(arguments)?;
        let config = Config::read(assets)?;
        let model = match config.text("model_type") {
            "llama" | "mistral" | "qwen2" | "qwen3" | "gpt2" | "t5" | "mt5" => {
                Model::Writer(Writer::read(assets, &config)?)
            }
            "whisper" => Model::Listener(Listener::read(assets, &config, &request)?),
            "bert" | "distilbert" | "roberta" | "xlm-roberta" | "camembert" | "mpnet" => {
                Model::Analyst(Analyst::read(assets, &config, &request)?)
            }
            other => {
                return Err(Failure::Request(format!(
                    "this program does not run models of the type `{other}`; {MODELS}"
                )));
            }
        };
        let is_writer = matches!(model, Model::Writer(_));
        if (request.check || request.perplexity) && !is_writer {
            return Err(Failure::Request(
                "`check` and `perplexity` are for models that write answers; leave them out".into(),
            ));
        }
        let forms = model.forms();
        if !forms.contains(&request.form) {
            return Err(Failure::Request(format!(
                "this model has no answer of the form {:?}; it has {forms:?}",
                request.form
            )));
        }
        Ok(Self { request, model })
    }

    /// Passes the answer to `put`, in pieces.
    pub fn answer(
        &self,
        slice: Vec<u8>,
        mut put: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let request = &self.request;
        let (columns, encoding) = (&request.columns, request.encoding.as_deref());
        if request.lines {
            return self.answer_table(&Table::of_lines(&slice, encoding)?, put);
        }
        if !columns.is_empty() {
            return self.answer_table(&Table::read(&slice, encoding, columns)?, put);
        }
        let put_text = |piece: &str| put(piece.as_bytes());
        match &self.model {
            Model::Writer(writer) => writer.answer(&slice, request, put_text),
            Model::Listener(listener) => listener.answer(slice, request, put_text),
            Model::Analyst(analyst) => analyst.answer(&slice, request, put),
        }
    }
    /// Answers the texts of each row, and writes the table with the answers in further columns.
    fn answer_table(
        &self,
        table: &Table,
        mut put: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let request = &self.request;
        let columns = self.columns(request.columns.len().max(1))?;
        let texts: Vec<_> = table.texts().collect();
        if let (Model::Analyst(analyst), Form::Npy) = (&self.model, request.form) {
            return put(&analyst.matrix(&texts)?);
        }
        put(&table.head(&columns)?)?;
        let together = if let Model::Analyst(_) = self.model { ROWS_TOGETHER } else { 1 };
        let mut index = 0;
        for rows in texts.chunks(together) {
            let asked: Vec<&[&str]> = rows.iter().flatten().map(Vec::as_slice).collect();
            let mut answers = self.cells(&asked)?.into_iter();
            for texts in rows {
                let answer = texts.as_ref().and_then(|_| answers.next());
                let cells = answer.unwrap_or_else(|| vec![String::new(); columns.len()]);
                put(&table.row(index, &cells)?)?;
                index += 1;
            }
        }
        Ok(())
    }

    /// Returns the names of the columns that a table gets, whose rows have so many texts.
    fn columns(&self, texts: usize) -> Result<Vec<String>, Failure> {
        match &self.model {
            Model::Analyst(analyst) => analyst.columns(texts),
            Model::Writer(_) if texts == 1 => Ok(vec!["answer".into()]),
            Model::Writer(_) => Err(Failure::Request(
                "this model answers the texts of one column; name only one".into(),
            )),
            Model::Listener(_) => Err(Failure::Request(
                "this model hears speech, and reads no table; leave `column` and `lines` out"
                    .into(),
            )),
        }
    }

    /// Returns the cells of the new columns for each row. A text that the model cannot take has
    /// none.
    fn cells(&self, rows: &[&[&str]]) -> Result<Vec<Vec<String>>, Failure> {
        let answers = match &self.model {
            Model::Analyst(analyst) => analyst.cells(rows),
            Model::Writer(writer) => {
                let answer = |texts: &&[&str]| writer.answer_in_words(texts[0], &self.request);
                rows.iter().map(|texts| answer(texts).map(|answer| vec![answer])).collect()
            }
            Model::Listener(_) => vec![],
        };
        let cells = |answer| match answer {
            Err(Failure::Slice(reason)) => {
                eprintln!("note: a row has no answer: {reason}");
                Ok(vec![])
            }
            cells => cells,
        };
        answers.into_iter().map(cells).collect()
    }
}
