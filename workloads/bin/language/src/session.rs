//! A session: the options and the loaded model, which then processes slices.

use std::path::Path;

use hf_model::assets;
use hf_model::config::Config;
use hf_model::tokenizer::VOCABULARY_MISMATCH;
use hf_settings::Task;
use runtime::Failure;

use crate::generator::{Generator, LanguageModel};
use crate::gguf::Gguf;
use crate::options::{Format, Options};
use crate::pipeline::{LastTokenEmbedder, Pipeline};
use crate::table::Table;
use crate::task_options;
use crate::transcriber::Transcriber;

/// Number of table rows in one encoder batch.
const BATCH_ROWS: usize = 16;

/// Each added cell of a row whose input is invalid. Spreadsheets and pandas read it as missing.
const NO_OUTPUT: &str = "#N/A";

#[derive(Debug)]
pub struct Session {
    options: Options,
    model: Model,
}

/// A loaded model.
#[derive(Debug)]
enum Model {
    Generator(Box<Generator>),
    Transcriber(Box<Transcriber>),
    Pipeline(Box<Pipeline>),
    Embedder(Box<LastTokenEmbedder>),
}

impl Session {
    pub fn prepare(arguments: &[String], assets: &Path) -> Result<Self, Failure> {
        let options = Options::parse(arguments)?;
        let generator = |model| Model::Generator(Generator::new(model, assets).into());
        if let Some(file) = Gguf::open(assets)? {
            if Pipeline::is_in(&file) {
                task_options::check(Task::Embedding, arguments, &options)?;
                let model = match file.architecture == LastTokenEmbedder::ARCHITECTURE {
                    true => Model::Embedder(LastTokenEmbedder::load(assets, file)?.into()),
                    false => Model::Pipeline(Pipeline::of_gguf(assets, file)?.into()),
                };
                return Ok(Self { options, model });
            }
            task_options::check(Task::Generation, arguments, &options)?;
            return Ok(Self { options, model: generator(LanguageModel::of_gguf(assets, file)?) });
        }
        let task = assets::check(assets, hf_settings::check)?;
        task_options::check(task, arguments, &options)?;
        let config = Config::load(assets)?;
        let model = match task {
            Task::Generation => generator(LanguageModel::load(assets, &config)?),
            Task::Transcription => {
                Model::Transcriber(Transcriber::load(assets, &config, &options)?.into())
            }
            _ => Model::Pipeline(Pipeline::load(assets, &config, task, &options)?.into()),
        };
        Ok(Self { options, model })
    }

    /// Runs the model on a slice, and streams the output to `emit`.
    pub fn run(
        &self,
        slice: Vec<u8>,
        mut emit: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let options = &self.options;
        let (columns, encoding) = (&options.columns, options.encoding.as_deref());
        if options.lines {
            return self.run_table(&Table::from_lines(&slice, encoding)?, emit);
        }
        if !columns.is_empty() {
            return self.run_table(&Table::parse(&slice, encoding, columns)?, emit);
        }
        let emit_text = |chunk: &str| emit(chunk.as_bytes());
        match &self.model {
            Model::Generator(generator) => generator.run(&slice, options, emit_text),
            Model::Transcriber(transcriber) => transcriber.run(slice, options, emit_text),
            Model::Pipeline(pipeline) => emit(&pipeline.run(&slice, options)?),
            Model::Embedder(embedder) => emit(&embedder.run(&slice, options)?),
        }
    }

    /// Runs the model on each row, and writes the table with the outputs in additional columns.
    fn run_table(
        &self,
        table: &Table,
        mut emit: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let options = &self.options;
        let columns = self.columns(options.columns.len().max(1))?;
        let texts: Vec<_> = table.texts().collect();
        match (&self.model, options.format) {
            (Model::Pipeline(model), Format::Npy) => return emit(&model.embedding_matrix(&texts)?),
            (Model::Embedder(model), Format::Npy) => return emit(&model.embedding_matrix(&texts)?),
            _ => {}
        }
        emit(&table.header(&columns)?)?;
        let batch_rows = if let Model::Pipeline(_) = self.model { BATCH_ROWS } else { 1 };
        let mut index = 0;
        for rows in texts.chunks(batch_rows) {
            let inputs: Vec<&[&str]> = rows.iter().flatten().map(Vec::as_slice).collect();
            let mut outputs = self.cells(&inputs, columns.len())?.into_iter();
            for texts in rows {
                let output = texts.as_ref().and_then(|_| outputs.next());
                let cells = output.unwrap_or_else(|| vec![String::new(); columns.len()]);
                emit(&table.row(index, &cells)?)?;
                index += 1;
            }
        }
        Ok(())
    }

    /// Returns the names of the output columns for this number of input columns.
    fn columns(&self, texts: usize) -> Result<Vec<String>, Failure> {
        match &self.model {
            Model::Pipeline(pipeline) => pipeline.columns(texts),
            Model::Embedder(_) if texts == 1 => Ok(vec!["vector".into()]),
            _ if texts == 1 => Ok(vec!["answer".into()]),
            _ => Err(Failure::usage("this model takes one input column; give `column=` once")),
        }
    }

    /// Returns the `width` output cells of each row.
    fn cells(&self, rows: &[&[&str]], width: usize) -> Result<Vec<Vec<String>>, Failure> {
        let outputs = match &self.model {
            Model::Pipeline(pipeline) => pipeline.cells(rows),
            Model::Embedder(embedder) => embedder.cells(rows),
            Model::Generator(generator) => {
                let output = |texts: &&[&str]| generator.complete(texts[0], &self.options);
                rows.iter().map(|texts| output(texts).map(|output| vec![output])).collect()
            }
            Model::Transcriber(_) => vec![],
        };
        let cells = |output| match output {
            Err(Failure::Input(reason)) if !reason.starts_with(VOCABULARY_MISMATCH) => {
                eprintln!("note: a row has no output: {reason}");
                Ok(vec![NO_OUTPUT.into(); width])
            }
            cells => cells,
        };
        outputs.into_iter().map(cells).collect()
    }
}
