//! `node verify DIR`: checks the proofs in a directory, or a sample of them.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::json;

use super::{ProofChecker, ShownVerdict, split};
use crate::{ExitStatus, print_error, print_one, proof};
use compute_base::digest::Digest;
use compute_batch::files;
use compute_media::VideoProof;
use compute_proof::Blob;
use compute_split::SplitProof;

/// Checks each chosen proof with its input, which is somewhere below `inputs`.
pub fn verify(
    checker: &ProofChecker,
    proofs: &[PathBuf],
    inputs: &Path,
) -> anyhow::Result<ExitStatus> {
    let args = checker.args;
    let mut index = InputIndex::of(files::expand(&[inputs.to_owned()], files::ANY)?);
    let all = || (0..proofs.len()).collect();
    let chosen = args.sample.map_or_else(all, |size| size.choose(proofs.len()));
    let mut end = ExitStatus::Done;
    let mut agreeing = 0;
    for path in chosen.iter().map(|number| &proofs[*number]) {
        let checked = match SplitProof::CONTAINER.is_at(path) {
            true => split::check(checker, path, &[split::input_in(inputs, path)], None),
            false => input_of(path).and_then(|blob| {
                let remedy = || {
                    let inputs = inputs.display();
                    format!(
                        "its input is not found in `{inputs}`; name the directory of the inputs"
                    )
                };
                checker.check(path, &index.find(blob).with_context(remedy)?)
            }),
        };
        let ShownVerdict { status, mut object, line } = checked.unwrap_or_else(|error| {
            let why = format!("{error:#}");
            let object = json!({ "verdict": "unverifiable", "why": why });
            ShownVerdict { status: ExitStatus::Error, object, line: format!("unverifiable: {why}") }
        });
        object["file"] = json!(path.to_string_lossy());
        print_one(args.json, &object, &format!("{}: {line}", path.display()))?;
        agreeing += usize::from(status == ExitStatus::Done);
        // A refuted proof matters more than one that could not be checked.
        end =
            if [end, status].contains(&ExitStatus::No) { ExitStatus::No } else { end.max(status) };
    }
    let checked = chosen.len();
    let all = proofs.len();
    print_error("note", &format_args!("checked {checked} of {all} proofs; {agreeing} agree"));
    Ok(end)
}

fn input_of(path: &Path) -> anyhow::Result<Blob> {
    let proof =
        if VideoProof::is_at(path) { VideoProof::read(path)?.split } else { proof::read(path)?? };
    Ok(proof.job().input)
}

/// Files by their content. Only those with the length of an input are hashed.
struct InputIndex {
    unread: HashMap<u64, Vec<PathBuf>>,
    hashed: HashMap<Digest, PathBuf>,
}

impl InputIndex {
    fn of(files: Vec<PathBuf>) -> Self {
        let mut unread: HashMap<u64, Vec<PathBuf>> = HashMap::new();
        for file in files {
            if let Ok(metadata) = file.metadata() {
                unread.entry(metadata.len()).or_default().push(file);
            }
        }
        Self { unread, hashed: HashMap::new() }
    }

    fn find(&mut self, blob: Blob) -> Option<PathBuf> {
        while !self.hashed.contains_key(&blob.blake3) {
            let file = self.unread.get_mut(&blob.bytes)?.pop()?;
            self.hashed.extend(proof::digest_at(&file).ok().map(|digest| (digest, file)));
        }
        self.hashed.get(&blob.blake3).cloned()
    }
}
