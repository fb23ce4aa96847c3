//! `node verify DIR`: checks the proofs in a directory, or a sample of them.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::json;

use super::inputs::inputs_of;
use super::recheck::{changed_completion, claimed_guest, show};
use super::{ProofChecker, ShownVerdict, split};
use crate::{ExitStatus, print_error, print_one, proof};
use compute_base::digest::Digest;
use compute_batch::{Spool, files};
use compute_media::VideoProof;
use compute_proof::Blob;
use compute_slices::verify::{AnswerCheck, NamedGuest, Verdict};
use compute_split::SplitProof;

/// Most completions that one process checks, with one prefix cache.
const ANSWERS_MAX: usize = 64;

/// Checks each chosen proof with its input, which is somewhere below `inputs`.
pub fn verify(
    checker: &ProofChecker,
    proofs: &[PathBuf],
    inputs: &Path,
) -> anyhow::Result<ExitStatus> {
    let args = checker.args;
    let mut index = FileIndex::of(inputs, "input")?;
    let answers = args.answer.as_deref().filter(|path| path.is_dir());
    let mut answers = answers.map(|path| FileIndex::of(path, "completion")).transpose()?;
    let all = || (0..proofs.len()).collect();
    let chosen = args.sample.map_or_else(all, |size| size.choose(proofs.len()));
    let chosen: Vec<&Path> = chosen.iter().map(|number| &*proofs[*number]).collect();
    let groups = chosen.chunks(if answers.is_some() { ANSWERS_MAX } else { 1 });
    let verdicts = groups.flat_map(|paths| match &mut answers {
        Some(answers) => check_answers(checker, paths, &mut index, answers),
        None => vec![check(checker, paths[0], &mut index)],
    });
    let mut end = ExitStatus::Done;
    let mut agreeing = 0;
    for (path, checked) in chosen.iter().zip(verdicts) {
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

fn check(
    checker: &ProofChecker,
    path: &Path,
    inputs: &mut FileIndex,
) -> anyhow::Result<ShownVerdict> {
    if SplitProof::CONTAINER.is_at(path) {
        return split::check(checker, path, &[split::input_in(inputs.directory, path)], None);
    }
    let proof =
        if VideoProof::is_at(path) { VideoProof::read(path)?.split } else { proof::read(path)?? };
    checker.check(path, &inputs.find(proof.job().input)?)
}

/// Checks the completions of some proofs together, and returns a result for each.
fn check_answers(
    checker: &ProofChecker,
    paths: &[&Path],
    prompts: &mut FileIndex,
    answers: &mut FileIndex,
) -> Vec<anyhow::Result<ShownVerdict>> {
    let ProofChecker { args, session, model, verifier, .. } = checker;
    let spool = &mut Spool::default();
    let mut checks = Vec::new();
    let prepare = |path: &&Path| {
        let proof = proof::read(path)??;
        let prompt = prompts.find(proof.job().input)?;
        let answer = answers.find(proof.output()).and_then(|it| files::read_asset("answer", &it));
        if answer.is_err()
            && let Some(verdict) = changed_completion(&proof, path)?
        {
            return Ok((proof, Err(verdict)));
        }
        let guest = NamedGuest::new(&*proof.job().workload, claimed_guest(checker, &proof)?);
        let inputs = inputs_of(&proof, &prompt, &args.job.inputs, model.as_ref(), session, spool)?;
        let number = AnswerCheck::new(&proof, &guest, &inputs, answer?).map(|check| {
            checks.push(check);
            checks.len() - 1
        });
        Ok((proof, number.map_err(Verdict::NotComparable)))
    };
    let prepared: Vec<anyhow::Result<_>> = paths.iter().map(prepare).collect();
    let verdicts = AnswerCheck::run_all(verifier, &checks);
    let shown = paths.iter().zip(prepared).map(|(path, prepared)| {
        let (proof, number) = prepared?;
        let verdict = number.map_or_else(|early| early, |number| verdicts[number].clone());
        show(checker, &proof, path, None, verdict)
    });
    shown.collect()
}

/// Files by their content. Only those with the length of a wanted one are hashed.
struct FileIndex<'a> {
    directory: &'a Path,
    /// The name of such a file in messages.
    role: &'static str,
    unread: HashMap<u64, Vec<PathBuf>>,
    hashed: HashMap<Digest, PathBuf>,
}

impl<'a> FileIndex<'a> {
    fn of(directory: &'a Path, role: &'static str) -> anyhow::Result<Self> {
        let mut unread: HashMap<u64, Vec<PathBuf>> = HashMap::new();
        for file in files::expand(&[directory.to_owned()], files::ANY)? {
            if let Ok(metadata) = file.metadata() {
                unread.entry(metadata.len()).or_default().push(file);
            }
        }
        Ok(Self { directory, role, unread, hashed: HashMap::new() })
    }

    fn find(&mut self, blob: Blob) -> anyhow::Result<PathBuf> {
        let role = self.role;
        let directory = self.directory.display();
        let remedy = || {
            format!("its {role} is not found in `{directory}`; name the directory of the {role}s")
        };
        while !self.hashed.contains_key(&blob.blake3) {
            let file = self.unread.get_mut(&blob.bytes).and_then(Vec::pop).with_context(remedy)?;
            self.hashed.extend(proof::digest_at(&file).ok().map(|digest| (digest, file)));
        }
        Ok(self.hashed[&blob.blake3].clone())
    }
}
