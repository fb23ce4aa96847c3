//! `node model`: the models that requests can name.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Subcommand;
use indicatif::HumanBytes;
use serde_json::{Value, json};

use crate::gguf;
use crate::model::Model;
use crate::store::{ModelName, ModelRecord, ModelTask, Models, NewModel, bytes_of};
use crate::transformers::ModelKind;
use crate::trial;
use compute_base::time::system_clock;
use compute_interface::table::Heading::{Number, Text};
use compute_interface::table::ListWriter;
use compute_interface::terminal::{ExitStatus, note_missing_node, print_one};
use compute_remote::Session;

#[derive(Subcommand)]
pub enum ModelCommand {
    /// Store a model; download it first if it is on the Hugging Face Hub
    Add {
        /// The model, as for `node infer`: a file, a folder, or its name on the Hugging Face Hub
        #[arg(value_name = "MODEL")]
        model: PathBuf,
        /// Name for the model [default: that on the Hub, or that of the file or folder]
        #[arg(long, value_name = "NAME")]
        name: Option<ModelName>,
    },
    /// List the stored models
    List,
    /// Remove a stored model, and the files that no other one has
    Remove {
        /// The name of the stored model
        #[arg(value_name = "NAME")]
        name: String,
    },
}

pub const MODEL_EXAMPLES: &str = "\
Examples:
  node model add HuggingFaceTB/SmolLM2-135M-Instruct --name chat
  node model add Qwen/Qwen3-8B-GGUF:Q4_K_M
  node model add models/resnet.onnx
  node infer chat prompt.txt
  node model remove chat

OpenAI-compatible clients can use stored models over HTTP; see docs/openai.md.

Exit codes: 0 done, 2 an error.";

pub fn main(command: ModelCommand, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let models = Models::of(session)?;
    match command {
        ModelCommand::Add { model, name } => add(session, &model, name, json),
        ModelCommand::List => {
            note_missing_node(&session.state);
            let mut table = ListWriter::new(json, &[Number("size"), Text("name")]);
            for record in models.list()? {
                let size = HumanBytes(bytes_of(&record)).to_string();
                let line = format!("{size:>12}  {}", record.name);
                table.add(&object(&record), &line, vec![size, record.name.to_string()])?;
            }
            table.finish()
        }
        ModelCommand::Remove { name } => {
            let record = models.remove(&name)?;
            print_one(json, &object(&record), &format!("removed {}", record.name))
        }
    }
}

fn add(
    session: &Session,
    model: &Path,
    name: Option<ModelName>,
    json: bool,
) -> anyhow::Result<ExitStatus> {
    let models = Models::of(session)?.with_reserve(session.node.create()?);
    let name = match name {
        Some(name) => name,
        None => name_of(model)?,
    };
    let mut found = Model::find(model)?;
    found.check_files()?;
    if found.is_gguf() {
        let context = || format!("cannot run `{}`", model.display());
        found.kind = Some(trial::run(&found, session).with_context(context)?);
    }
    let task = match found.kind {
        Some(ModelKind::Generator) => ModelTask::Generate,
        Some(ModelKind::Transcriber) => ModelTask::Transcribe,
        Some(ModelKind::Encoder) => ModelTask::Encode,
        None if found.has_tokenizer() => ModelTask::Encode,
        None => ModelTask::Other,
    };
    let workload = found.module.name.to_owned();
    let new = NewModel { name, workload, task, files: found.assets };
    let record = models.add(new, system_clock())?;
    let size = HumanBytes(bytes_of(&record));
    print_one(json, &object(&record), &format!("stored {} ({size})", record.name))
}

/// Returns the name of a model: as it is on the Hub, or that of its file or folder.
fn name_of(model: &Path) -> anyhow::Result<ModelName> {
    // A file in the Hub's cache is a link to one that is named by its checksum.
    let is_resolved = model.exists() && !gguf::is_file(model);
    let path = if is_resolved { model.canonicalize()? } else { model.to_owned() };
    let name = if model.exists() { path.file_stem().unwrap_or_default() } else { path.as_os_str() };
    name.to_string_lossy().parse().with_context(|| {
        format!("`{}` gives no name for a model; choose one with --name", model.display())
    })
}

fn object(record: &ModelRecord) -> Value {
    json!({
        "name": record.name,
        "workload": record.workload,
        "task": record.task,
        "bytes": bytes_of(record),
        "added_unix_ms": record.added_unix_ms,
        "files": record.files,
    })
}
