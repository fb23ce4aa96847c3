//! `node compute infer`: questions in, the answers of a model out, by the workload `onnx` or
//! `language`.

mod output;
mod terminal_stream;
mod reporter;

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;

use self::reporter::InferReporter;
use crate::command_line::ModelDir;
use crate::model::Model;
use crate::store::Models;
use crate::transformers::ModelKind;
use compute_base::quantity::counts;
use compute_batch::FileLists;
use compute_batch::NewFiles;
use compute_batch::Spool;
use compute_batch::files;
use compute_batch::{self as batch, BatchArgs};
use compute_interface::terminal::ExitStatus;
use compute_slices::batch::BatchRequest;

/// Endings of the questions in a directory.
const QUESTIONS: &[&str] = &[
    "npy", "npz", "json", "jpg", "jpeg", "jpe", "jfif", "png", "webp", "gif", "bmp", "qoi", "tif",
    "tiff", "heic", "heif", "hif",
];

/// Endings of the questions in a directory, for a model that reads text.
const TEXTS: &[&str] = &["txt", "md", "npy", "npz"];

/// Endings of the questions in a directory, for a model of text that is not in ONNX.
const WORDS: &[&str] = &["txt", "md", "json"];

/// Endings of the tables in a directory.
const TABLES: &[&str] = &["csv", "tsv", "txt"];

/// Most notes of one command: more would hide the answers. `--json` has all.
const NOTES_MAX: usize = 20;

#[derive(Args)]
pub struct InferArgs {
    /// The model: a file in the format ONNX, or a folder as a model hub has it, or its name there,
    /// such as `openai/whisper-tiny`, which is fetched once, or that of a stored model
    #[arg(value_name = "MODEL")]
    model: PathBuf,
    /// Questions (`-` is standard input): texts, audio, images, tensors (.npy, .npz) or JSON; or
    /// directories: all questions below them
    #[arg(value_name = "FILE|DIR")]
    #[arg(required_unless_present_any = ["describe", "files_from", "files0_from"])]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    lists: FileLists,
    /// Print the inputs and outputs of the model instead
    #[arg(long, conflicts_with_all = ["paths", "files_from", "files0_from", "out", "top"])]
    describe: bool,
    /// Answer with the N best classes
    #[arg(long, value_name = "N", value_parser = counts::<u32>(1..=u32::MAX.into()))]
    top: Option<u32>,
    /// Answer each row of a table by its texts in this column; two for models that read a pair. The
    /// table comes back with the answers in further columns
    #[arg(long = "column", value_name = "NAME", conflicts_with_all = ["describe", "top"])]
    columns: Vec<String>,
    /// Answer each line of a text, and write a table
    #[arg(long, conflicts_with_all = ["columns", "describe", "top"])]
    lines: bool,
    /// Names of the classes, one a line or in JSON [default: those in the model]
    #[arg(long, value_name = "FILE")]
    labels: Option<PathBuf>,
    /// The file `tokenizer.json` of a model that reads text [default: the one in its folder]
    #[arg(long, value_name = "FILE")]
    tokenizer: Option<PathBuf>,
    /// A statement for the workload, such as `softmax` or `image 224x224 imagenet`; docs/models.md
    /// has all
    #[arg(long = "arg", value_name = "TEXT")]
    args: Vec<String>,
    /// Write each answer to DIR, as the question's name with the answer's ending
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Also write the proof of each answer, as the answer's name followed by `.proof`
    #[arg(long, requires = "out")]
    proof: bool,
    #[command(flatten)]
    batch: BatchArgs,
}

pub const INFER_EXAMPLES: &str = "\
Examples:
  node compute infer HuggingFaceTB/SmolLM2-135M-Instruct question.txt
  node compute infer openai/whisper-tiny talk.mp3 --arg srt --out text
  node compute infer distilbert/distilbert-base-uncased-finetuned-sst-2-english reviews.csv \
    --column review --out rated
  node compute infer net.onnx --describe
  node compute infer digits.onnx seven.png
  node compute infer resnet.onnx photos/ --arg 'image imagenet' --labels names.txt --top 3
  node compute infer vad.onnx audio/*.npz --out speech
  node compute infer all-MiniLM-L6-v2/ notes/*.txt --out vectors

Images are turned upright and scaled to the model's input. Tensors are read as numpy saves them,
or in the JSON of KServe and Triton. Texts need the model's tokenizer.json.

Exit codes: 0 all done, 1 a question has no answer, 2 an error, 130 interrupted.";

pub fn infer(args: &InferArgs, data_dir: &dyn ModelDir) -> anyhow::Result<ExitStatus> {
    args.check_order()?;
    let model = args.model(&data_dir.models()?)?;
    let endings = match model.kind {
        _ if args.is_table() => TABLES,
        Some(ModelKind::Transcriber) => files::AUDIO_EXTENSIONS,
        Some(_) => WORDS,
        None if model.assets.iter().any(|(name, _)| name == "tokenizer") => TEXTS,
        None => QUESTIONS,
    };
    let mut spool = Spool::default();
    let files = match args.describe {
        true => vec![spool.empty()?],
        false => files::expand(&args.lists.named(&args.paths)?, endings)?,
    };
    if args.is_table() && args.out.is_none() && files.len() > 1 {
        bail!("several tables need a directory; name one with --out");
    }
    if let Some(out) = &args.out {
        std::fs::create_dir_all(out)
            .with_context(|| format!("cannot make the directory `{}`", out.display()))?;
        files::check_distinct(&files, files::is_case_sensitive(out)?)?;
    }
    let read = files.iter().chain(model.assets.iter().map(|(_, path)| path)).map(PathBuf::as_path);
    let new_files =
        NewFiles::new(data_dir.made_files(), read, "choose another directory with --out");
    let mut reporter = InferReporter::new(args, files.len(), new_files, &model);
    let mut questions = spool.batch(&files, data_dir.config()?.slice_bytes_max)?;
    for (question, file) in questions.iter_mut().zip(&files) {
        question.known_output = reporter.existing(file).map(|(_, digest)| digest);
    }
    let assets = model.assets.iter().map(|(name, path)| (name.as_str(), path.as_path()));
    let request = BatchRequest {
        assets: batch::assets(assets)?,
        no_cache: args.batch.no_cache,
        is_streamed: reporter.live.is_some(),
        ..batch::of_workload(model.module, questions, &args.statements())
    };
    batch::execute(data_dir, args.batch.jobs, request, &mut spool, &mut reporter)
}

impl InferArgs {
    /// Refuses a question in the place of the model.
    fn check_order(&self) -> anyhow::Result<()> {
        let is_model = |path: &&PathBuf| {
            path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("onnx"))
        };
        match self.paths.iter().find(is_model) {
            Some(model) if !is_model(&&self.model) && !self.model.is_dir() => bail!(
                "`{}` is no .onnx file, and `{}` is one; name the model first, then the questions",
                self.model.display(),
                model.display()
            ),
            _ => Ok(()),
        }
    }

    const fn is_table(&self) -> bool {
        self.lines || !self.columns.is_empty()
    }

    /// Returns the statements for the guest.
    fn statements(&self) -> Vec<String> {
        let mut statements = self.args.clone();
        statements.extend(self.top.map(|top| format!("top={top}")));
        statements.extend(self.columns.iter().map(|name| format!("column={name}")));
        statements.extend(self.lines.then(|| "lines".to_owned()));
        if self.describe {
            statements.push("describe".to_owned());
        } else if self.is_table() {
            // The answer is a table, whatever the form of one answer is.
        } else if self.out.is_none() && !statements.iter().any(|one| one.starts_with("output=")) {
            // The terminal shows only text.
            statements.push("output=json".to_owned());
        }
        statements
    }

    /// Finds the model. A file with an option of its own replaces the one in the model's folder.
    fn model(&self, stored: &Models) -> anyhow::Result<Model> {
        let find = || match self.is_table() {
            true => Model::for_tables(&self.model),
            false => Model::find(&self.model),
        };
        let mut model = Model::stored(&self.model, stored).map_or_else(find, Ok)?;
        let assets = &mut model.assets;
        for (name, file) in [("tokenizer", &self.tokenizer), ("labels", &self.labels)] {
            if let Some(file) = file {
                assets.retain(|(known, _)| known != name);
                assets.push((name.to_owned(), file.clone()));
            }
        }
        Ok(model)
    }
}
