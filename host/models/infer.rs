//! `node infer`: runs a model on input files, with the workload `onnx` or `language`.

mod output;
mod terminal_stream;
mod reporter;
mod remote_model;

use std::path::PathBuf;

use anyhow::bail;
use clap::Args;

use self::remote_model::RemoteModel;
use self::reporter::InferReporter;
use crate::format::ModelUse;
use crate::hub::HubName;
use crate::model::{self, Model};
use crate::store::Models;
use crate::transformers::ModelKind;
use compute_base::quantity::counts;
use compute_files::inputs::{AUDIO_EXTENSIONS, InputFile, InputFilter, WantedFiles, sources_of};
use compute_files::result_names::ResultPlaces;
use compute_files::{FileLists, NewFiles, Spool};
use compute_interface::terminal::ExitStatus;
use compute_jobs::job::LimitsChoice;
use compute_remote::{BatchArgs, LocalName, Session, batch_files};
use compute_runner::batch::{BatchAsset, BatchJob, BatchRequest};

/// Extensions of the inputs in a directory, for an ONNX model without a tokenizer.
const ONNX_INPUTS: &[&str] = &[
    "npy", "npz", "json", "jpg", "jpeg", "jpe", "jfif", "png", "webp", "gif", "bmp", "qoi", "tif",
    "tiff", "heic", "heif", "hif",
];

/// The same for an ONNX model with a tokenizer.
const ONNX_TEXT_INPUTS: &[&str] = &["txt", "md", "npy", "npz"];

/// The same for a text model of the workload `language`.
const LANGUAGE_INPUTS: &[&str] = &["txt", "md", "json"];

/// Extensions of the tables in a directory.
const TABLES: &[&str] = &["csv", "tsv", "txt"];

/// Options that only the workload `onnx` has, by their beginnings.
const ONNX_OPTIONS: [&str; 5] = ["text ", "softmax", "shape=", "output=npz", "describe"];

/// Most notes of one command: more would hide the outputs. `--json` has all.
const NOTES_MAX: usize = 20;

#[derive(Args)]
pub struct InferArgs {
    /// The model: a GGUF or ONNX file, a Hugging Face model folder, the name of a stored model, or
    /// a name on the Hugging Face Hub such as `openai/whisper-tiny`, `OWNER/NAME:Q4_K_M` or
    /// `OWNER/NAME@REVISION`, which is downloaded once; with --on,
    /// also the name of a model that the remote has stored
    #[arg(value_name = "MODEL")]
    model: PathBuf,
    /// Inputs (`-` is standard input): prompts or other text, audio, images, tensors (.npy, .npz)
    /// or JSON; or directories, which are searched recursively
    #[arg(value_name = "FILE|DIR")]
    #[arg(required_unless_present_any = ["describe", "files_from", "files0_from"])]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    lists: FileLists,
    #[command(flatten)]
    filter: InputFilter,
    /// Print the inputs and outputs of an ONNX model instead
    #[arg(long, conflicts_with_all = ["paths", "files_from", "files0_from", "out", "top"])]
    #[arg(conflicts_with_all = ["hidden", "exclude"])]
    describe: bool,
    /// Print the N classes with the highest scores
    #[arg(long, value_name = "N", value_parser = counts::<u32>(1..=u32::MAX.into()))]
    top: Option<u32>,
    /// Run the model on this column of each row of a table; name two for models that take a text
    /// pair. The outputs are appended as further columns
    #[arg(long = "column", value_name = "NAME", conflicts_with_all = ["describe", "top"])]
    columns: Vec<String>,
    /// Run the model on each line of a text, and write a table
    #[arg(long, conflicts_with_all = ["columns", "describe", "top"])]
    lines: bool,
    /// Class labels, one per line or in JSON [default: those in the model]
    #[arg(long, value_name = "FILE")]
    labels: Option<PathBuf>,
    /// The file `tokenizer.json` of a model that reads text [default: the one in its folder]
    #[arg(long, value_name = "FILE")]
    tokenizer: Option<PathBuf>,
    /// An argument for the workload, such as `softmax` or `image 224x224 imagenet`; see
    /// docs/models.md
    #[arg(long = "arg", value_name = "TEXT")]
    args: Vec<String>,
    /// Write each output to DIR, as the input's name with the extension of the output format
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Also write the proof of each output, as the output's name followed by `.proof`
    #[arg(long, requires = "out")]
    proof: bool,
    #[command(flatten)]
    limits: LimitsChoice,
    #[command(flatten)]
    batch: BatchArgs,
}

pub const INFER_EXAMPLES: &str = "\
Examples:
  node infer HuggingFaceTB/SmolLM2-135M-Instruct prompt.txt
  node infer model.gguf prompt.txt
  node infer openai/whisper-tiny speech.mp3 --arg srt --out text
  node infer distilbert/distilbert-base-uncased-finetuned-sst-2-english reviews.csv \
    --column review --out rated
  node infer net.onnx --describe
  node infer digits.onnx seven.png
  node infer resnet.onnx photos/ --arg 'image imagenet' --labels names.txt --top 3
  node infer vad.onnx audio/*.npz --out speech
  node infer all-MiniLM-L6-v2/ notes/*.txt --out embeddings

Images are auto-oriented and resized to the model's input. Tensors are read in NumPy's formats, or
in the JSON of KServe and Triton. Text needs the model's tokenizer.json.
Exit codes: 0 all done, 1 the model failed on an input, 2 an error, 130 interrupted.";

pub fn infer(args: &InferArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    args.check_order()?;
    if args.out.as_deref().is_some_and(|out| out.as_os_str() == "-") {
        bail!("--out takes a directory, not `-`; omit it to print the outputs, or use --json");
    }
    let (model, on_remote) = args.model(session)?;
    let extensions = match model.kind {
        _ if args.is_table() => TABLES,
        Some(ModelKind::Transcriber) => AUDIO_EXTENSIONS,
        Some(_) => LANGUAGE_INPUTS,
        None if model.has_tokenizer() => ONNX_TEXT_INPUTS,
        None => ONNX_INPUTS,
    };
    let mut spool = Spool::default();
    let wanted = WantedFiles::WithExtension(extensions);
    let found = match args.describe {
        true => vec![InputFile::named(&spool.empty()?)],
        false => args.filter.select(&args.lists.named(&args.paths)?, wanted)?,
    };
    let files = sources_of(&found);
    if args.is_table() && args.out.is_none() && files.len() > 1 {
        bail!("several tables need a directory; name one with --out");
    }
    if args.is_subtitles() && args.out.is_none() && !args.batch.json && files.len() > 1 {
        bail!("the subtitles of several files need a directory; name one with --out");
    }
    let places = args.out.as_ref().map(|out| ResultPlaces::prepare(out, &found, output::paths));
    let places = places.transpose()?;
    let read = files.iter().chain(model.assets.iter().map(|(_, path)| path)).map(PathBuf::as_path);
    let new_files =
        NewFiles::new(session.made_files(), read, "choose another directory with --out")
            .below(found.iter().filter_map(InputFile::named_directory));
    let mut reporter = InferReporter::new(args, files.len(), places, new_files, &model);
    reporter.check_places(&files)?;
    let mut inputs = batch_files(&files, session.node.config()?.slice_bytes_max, &mut spool)?;
    for (input, file) in inputs.iter_mut().zip(&files) {
        input.known_output = reporter.existing(file).map(|(_, digest)| digest);
    }
    let mut assets = Vec::new();
    for (name, path) in &model.assets {
        match on_remote.as_ref().filter(|_| path.as_os_str().is_empty()) {
            Some(remote) => assets.extend(
                remote.source_of(name).map(|source| BatchAsset { name: name.clone(), source }),
            ),
            None => assets.extend(compute_remote::assets([(&**name, &**path)].into_iter(), None)?),
        }
    }
    let job = BatchJob::of_workload(model.module, &args.arguments());
    let mut request = BatchRequest::new(BatchJob { assets, limits: args.limits, ..job }, inputs);
    request.options.is_streamed = reporter.stream.is_some();
    compute_remote::execute(session, &args.batch, request, &mut spool, &mut reporter)
}

impl InferArgs {
    /// Rejects an input in the position of the model.
    fn check_order(&self) -> anyhow::Result<()> {
        let is_model = |path: &&PathBuf| {
            let extension = path.extension().unwrap_or_default();
            ["onnx", "gguf"].iter().any(|known| extension.eq_ignore_ascii_case(known))
        };
        match self.paths.iter().find(is_model) {
            Some(model) if !is_model(&&self.model) && !self.model.is_dir() => bail!(
                "`{}` is not a model file, and `{}` is one; name the model first, then the inputs",
                self.model.display(),
                model.display()
            ),
            _ => Ok(()),
        }
    }

    const fn is_table(&self) -> bool {
        self.lines || !self.columns.is_empty()
    }

    fn is_subtitles(&self) -> bool {
        output::is_subtitles(&self.args)
    }

    fn is_plain_text(&self) -> bool {
        self.args
            .iter()
            .rfind(|one| one.starts_with("output="))
            .is_some_and(|it| it == "output=text")
    }

    /// Returns the arguments for the guest.
    fn arguments(&self) -> Vec<String> {
        let mut arguments = self.args.clone();
        arguments.extend(self.top.map(|top| format!("top={top}")));
        arguments.extend(self.columns.iter().map(|name| format!("column={name}")));
        arguments.extend(self.lines.then(|| "lines".to_owned()));
        if self.describe {
            arguments.push("describe".to_owned());
        } else if self.is_table() || self.is_subtitles() && !self.batch.json {
            // The output is printed as it is. A table stays one, whatever the format for a row is.
        } else if self.out.is_none() && !arguments.iter().any(|one| one.starts_with("output=")) {
            // The terminal shows only text.
            arguments.push("output=json".to_owned());
        }
        arguments
    }

    fn model_use(&self) -> ModelUse {
        let is_of_onnx = |one: &String| ONNX_OPTIONS.iter().any(|option| one.starts_with(option));
        let is_tensor =
            |path: &PathBuf| path.extension().is_some_and(|it| it == "npy" || it == "npz");
        if self.labels.is_some()
            || self.arguments().iter().any(is_of_onnx)
            || self.paths.iter().any(is_tensor)
        {
            ModelUse::PreferOnnx
        } else if self.tokenizer.is_some() {
            ModelUse::OtherTokenizer
        } else if self.is_table() {
            ModelUse::Tables
        } else {
            ModelUse::Any
        }
    }

    /// Finds the model. A file with an option of its own replaces the one in the model's folder.
    fn model(&self, session: &Session) -> anyhow::Result<(Model, Option<RemoteModel>)> {
        let stored = Models::of(session)?;
        let is_on_hub = HubName::of(&self.model).is_some();
        let name = self.model.to_string_lossy().into_owned();
        let record = (!model::is_local(&self.model)).then(|| stored.find(&name));
        if let (Some(Ok(record)), Some(remote)) = (&record, &session.remote) {
            let files = record.files.iter().map(|file| file.digest).collect();
            remote.require_same(LocalName::Model { name, files });
        }
        let missing = record.and_then(Result::err);
        let asks_remote = missing.is_some() && session.remote.is_some();
        let on_remote =
            match (asks_remote.then(|| RemoteModel::find(&self.model, session)), missing) {
                (Some(Ok(remote)), _) => Some(remote),
                _ if is_on_hub || self.model.exists() => None,
                (Some(Err(error)), _) => bail!("{}; {error}", model::not_found(&self.model)),
                (None, Some(error)) => bail!("{}; {error}", model::not_found(&self.model)),
                (None, None) => None,
            };
        let find = || Model::find_for(&self.model, self.model_use());
        let mut model = match &on_remote {
            Some(remote) => remote.model()?,
            None => Model::stored(&self.model, &stored).map_or_else(find, Ok)?,
        };
        if self.labels.is_some() && model.kind.is_some() {
            bail!("--labels needs a model in ONNX; this one has its labels in `config.json`");
        }
        let assets = &mut model.assets;
        for (name, file) in [("tokenizer", &self.tokenizer), ("labels", &self.labels)] {
            if let Some(file) = file {
                assets.retain(|(known, _)| known != name);
                assets.push((name.to_owned(), file.clone()));
            }
        }
        Ok((model, on_remote))
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::*;

    #[test]
    fn subtitles_are_printed_in_their_own_format() {
        for (options, expected) in [
            ("--arg srt", "srt"),
            ("--arg vtt --arg language=de", "vtt"),
            ("--arg output=srt --json", "srt"),
            ("--arg srt --json", "json"),
            ("--arg language=de", "json"),
        ] {
            let line = format!("infer speech talk.opus {options}");
            let matches =
                InferArgs::augment_args(Command::new("infer")).get_matches_from(line.split(' '));
            let arguments = InferArgs::from_arg_matches(&matches).unwrap().arguments();
            assert_eq!(output::extension_of_format(&arguments), expected, "{options}");
        }
    }
}
