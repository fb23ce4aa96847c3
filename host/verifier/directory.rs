//! `ProofDirectory`: many proofs, whose inputs are somewhere below another directory.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;

use crate::any_proof::AnyProof;
use crate::check::{CheckDepth, check_after_reruns, check_before_reruns};
use crate::evidence::{Evidence, HeldFiles};
use crate::files::{FileIndex, candidates, has_extension, stem_of};
use crate::job_parts::JobParts;
use crate::kinds::{is_response, proof_of_response, request_body_of};
use crate::outputs::{is_tree, may_be_input};
use crate::queue::{QueuedProof, rerun_all};
use crate::report::{CheckedPart, PartStatus, VerifyReport};
use crate::rerun::Rerunner;
use crate::signers::Signers;
use compute_agents::Journal;
use compute_base::node_files::NodeFiles;
use compute_files::inputs::{
    InputFile, InputFilter, WantedFiles, is_hidden, path_ends, sources_of,
};
use compute_layout::Verdict;
use compute_proof::CheckedSignatures;

/// Most completions that one process checks, with one prefix cache.
const ANSWERS_MAX: usize = 64;

pub type CheckedProof = anyhow::Result<(Evidence, VerifyReport)>;

/// A proof between the two halves of its check.
struct BegunCheck {
    path: PathBuf,
    is_chosen: bool,
    /// The file of its completion, and the verdict on that.
    score: Option<(PathBuf, Verdict)>,
    checked: CheckedProof,
}

#[derive(Default)]
pub struct ProofDirectory {
    /// Files of proofs and responses, and directories of sessions.
    pub proofs: Vec<PathBuf>,
    /// The packs, and other results that are opened one at a time.
    pub(crate) separate: Vec<PathBuf>,
    /// The files of the only proof, which replace the search for its input.
    pub(crate) only: Option<HeldFiles>,
    /// The other files, until a proof covers them.
    pub(crate) others: HashSet<PathBuf>,
    /// The names of all proofs.
    names: HashSet<OsString>,
    pub(crate) inputs: PathBuf,
    /// Further directories with inputs.
    more_inputs: Vec<PathBuf>,
    filter: InputFilter,
    index: FileIndex,
    /// The inputs by each end of their paths, such as `a.csv` and `jan/a.csv`.
    by_path_end: HashMap<PathBuf, PathBuf>,
    /// Reads the table of mounts once for all proofs.
    node_files: Mutex<NodeFiles>,
    signatures: CheckedSignatures,
}

impl ProofDirectory {
    /// Finds the proofs below `held.proof`.
    pub fn of(held: &HeldFiles) -> anyhow::Result<Self> {
        Self::search(held)?.unless_empty(&held.proof)
    }

    pub(crate) fn unless_empty(self, top: &Path) -> anyhow::Result<Self> {
        let is_empty = self.proofs.is_empty() && self.separate.is_empty();
        ensure!(!is_empty, "no file below `{}` is a `.proof` or a response", top.display());
        Ok(self)
    }

    pub(crate) fn search(held: &HeldFiles) -> anyhow::Result<Self> {
        let top = &held.proof;
        ensure!(
            held.inputs.len() <= 1 && held.outputs.is_empty(),
            "after the directory `{}`, name only that of the inputs",
            top.display()
        );
        let all = held.filter.for_results();
        let wanted = WantedFiles::WithExtension(&["proof"]);
        let (mut found, mut others) = match all.search(std::slice::from_ref(top), wanted) {
            Ok(list) => (sources_of(&list.files), list.others),
            // A directory of responses or packs has no such file.
            Err(error) => (Vec::new(), sources_of(&candidates(top, &all).or(Err(error))?)),
        };
        others.retain(|file| !is_hidden(file) || has_extension(file, "zip"));
        let is_signed = |file: &mut PathBuf| is_response(file) && proof_of_response(file).is_some();
        found.extend(others.extract_if(.., is_signed));
        let mut others = HashSet::from_iter(others);
        let mut proofs = Vec::new();
        for file in found {
            let above = || file.ancestors().skip(1).take_while(|it| it != top);
            let is_output =
                |it: &Path| has_extension(it, "output") && it.with_extension("proof").exists();
            let session = above().nth(1).filter(|it| Journal::of(it).is_some());
            match session.filter(|_| above().any(|it| it.ends_with(Journal::DIRECTORY))) {
                _ if above().any(is_output) => drop(others.insert(file)),
                Some(session) => proofs.push(session.to_owned()),
                None => proofs.push(file),
            }
        }
        proofs.dedup();
        let inputs = held.inputs.first().unwrap_or(top);
        Ok(Self { others, ..Self::of_proofs(proofs, inputs, &[], &held.filter)? })
    }

    pub fn of_proofs(
        proofs: Vec<PathBuf>,
        inputs: &Path,
        more_inputs: &[PathBuf],
        filter: &InputFilter,
    ) -> anyhow::Result<Self> {
        let stems: Vec<PathBuf> = proofs.iter().map(|proof| stem_of(proof)).collect();
        let names = stems.iter().flat_map(|stem| names_of(stem)).map(OsStr::to_owned).collect();
        let mut files = candidates(inputs, filter)?;
        for directory in more_inputs {
            files.extend(candidates(directory, filter)?);
        }
        // Of two files that fit a proof, an editor's hidden copy is the second choice.
        files.sort_by_cached_key(|it| {
            (it.below.ancestors().any(is_hidden), it.below.iter().count())
        });
        let mut by_path_end = HashMap::new();
        for InputFile { source, below, .. } in &files {
            for end in path_ends(below) {
                by_path_end.entry(end).or_insert_with(|| source.clone());
            }
        }
        Ok(Self {
            proofs,
            names,
            inputs: inputs.to_owned(),
            more_inputs: more_inputs.to_vec(),
            filter: filter.clone(),
            index: FileIndex::of(sources_of(&files)),
            by_path_end,
            ..Self::default()
        })
    }

    /// Takes the paths of a command line. Without `inputs`, each proof has its input beside it.
    pub fn of_results(
        mut separate: Vec<PathBuf>,
        inputs: Option<&Path>,
        filter: &InputFilter,
    ) -> anyhow::Result<Self> {
        let Some(inputs) = inputs else { return Ok(Self { separate, ..Self::default() }) };
        let is_loose =
            |path: &mut PathBuf| is_response(path) || AnyProof::read_signed(path).is_ok();
        let proofs = separate.extract_if(.., is_loose).collect();
        Ok(Self { separate, ..Self::of_proofs(proofs, inputs, &[], filter)? })
    }

    pub(crate) fn of_one(files: HeldFiles) -> Self {
        Self { proofs: vec![files.proof.clone()], only: Some(files), ..Self::default() }
    }

    /// Reads a proof with its outputs, and searches its input only if that could be taken for one.
    pub(crate) fn read_outputs(
        &mut self,
        path: &Path,
        parts: &JobParts,
    ) -> anyhow::Result<Evidence> {
        let Ok(proof) = AnyProof::read_signed(path) else { return self.read(path, parts) };
        let alone = || HeldFiles { proof: path.to_owned(), ..HeldFiles::default() };
        let (files, stem) = (self.only.clone().unwrap_or_else(alone), stem_of(path));
        let is_ambiguous = is_tree(proof.proof())
            || stem.metadata().is_ok_and(|it| it.len() == proof.proof().job().input.bytes);
        match is_ambiguous && !stem.with_added_extension("output").exists() {
            true => Evidence::with_files_beside(&proof, files, parts),
            false => Evidence::with_outputs_beside(&proof, files, parts),
        }
    }

    pub(crate) fn read(&mut self, path: &Path, parts: &JobParts) -> anyhow::Result<Evidence> {
        if let Some(files) = &self.only {
            return Evidence::read(files.clone(), parts);
        }
        let filter = self.filter.clone();
        let mut files = HeldFiles { proof: path.to_owned(), filter, ..HeldFiles::default() };
        let proof = AnyProof::read_among(path, &mut self.signatures);
        if proof.is_err() && (path.is_dir() || is_response(path)) {
            files.inputs.extend(request_body_of(path, &self.index));
            return Evidence::read(files, parts);
        }
        let (proof, stem) = (proof?, stem_of(path));
        let input = proof.proofs()[0].job().input;
        let namesake = path_ends(&stem).find_map(|end| self.by_path_end.get(&end));
        if let AnyProof::Split(split) = &proof {
            let name = stem.file_name().unwrap_or_default();
            let mut named =
                [&self.inputs].into_iter().chain(&self.more_inputs).map(|it| it.join(name));
            let whole =
                self.more_inputs.iter().find(|it| it.ends_with(name)).unwrap_or(&self.inputs);
            files.inputs.push(match namesake {
                Some(file) if split.reduce.is_none() => file.clone(),
                _ => named.find(|it| it.exists()).unwrap_or_else(|| whole.clone()),
            });
        } else if input.bytes > 0 {
            let mut found = self.index.find(input).to_vec();
            found.retain(|file| may_be_input(proof.proof(), path, file));
            let is_own =
                |file: &&PathBuf| names_of(file).any(|name| names_of(&stem).any(|own| own == name));
            let directory = self.inputs.display();
            let own =
                namesake.filter(|it| found.contains(it)).or_else(|| found.iter().find(is_own));
            let file = own.or(found.first()).with_context(|| {
                let or = if self.filter.needs_inputs() {
                    ", or remove the results of excluded ones"
                } else {
                    ""
                };
                let remedy = format!("name the directory of the inputs{or}");
                format!("its input is not found in `{directory}`; {remedy}")
            })?;
            // Two true results that have swapped their names are both false.
            ensure!(
                is_own(&file) || !names_of(file).any(|name| self.names.contains(name)),
                "it is the proof for `{}`, under another name",
                file.display()
            );
            files.inputs.push(file.clone());
        }
        Evidence::with_files_beside(&proof, files, parts)
    }

    /// Checks the files of all proofs, and the jobs of a sample. `answers` is a directory of
    /// completions. `each` gets each proof, and whether it is in the sample.
    pub(crate) fn check(
        &mut self,
        signers: &Signers,
        rerunner: Rerunner,
        is_chosen: impl Fn(usize) -> bool,
        answers: Option<&Path>,
        mut each: impl FnMut(&Path, bool, CheckedProof) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let proofs: Vec<_> = self.proofs.clone().into_iter().zip((0..).map(is_chosen)).collect();
        let mut answers = answers.map(|answers| index_of(answers, &self.filter)).transpose()?;
        let batches = proofs.chunks(if answers.is_some() { ANSWERS_MAX } else { 1 });
        // Reading runs ahead of the verdicts.
        let directory = RefCell::new(self);
        let begun = batches.flat_map(|batch| {
            directory.borrow_mut().begin_checks(batch, signers, rerunner, answers.as_mut())
        });
        rerun_all(rerunner, begun, |mut begun, reruns| {
            let depth = depth_of(begun.is_chosen, begun.score.as_ref(), rerunner);
            if let Ok((evidence, report)) = &mut begun.checked {
                check_after_reruns(evidence, depth, reruns, report);
                directory.borrow_mut().cover(evidence, report);
            }
            each(&begun.path, begun.is_chosen, begun.checked)
        })
    }

    /// Reads proofs, scores their completions together, and checks all that needs no rerun.
    fn begin_checks(
        &mut self,
        batch: &[(PathBuf, bool)],
        signers: &Signers,
        rerunner: Rerunner,
        mut answers: Option<&mut FileIndex>,
    ) -> Vec<BegunCheck> {
        let mut read = Vec::new();
        for (path, is_chosen) in batch {
            let evidence = self.read(path, rerunner.parts);
            let job = evidence.iter().flat_map(|it| &it.jobs).next().filter(|_| *is_chosen);
            let found = answers.as_mut().zip(job).map(|(all, job)| all.find(job.proof.output()));
            let answer = found.and_then(|files| files.first().cloned());
            read.push((evidence, answer));
        }
        let scored = read.iter().filter_map(|(it, answer)| it.as_ref().ok().zip(answer.as_deref()));
        let mut scores = rerunner.score(&scored.collect::<Vec<_>>()).into_iter();
        let mut begun = Vec::new();
        for ((path, is_chosen), (evidence, answer)) in batch.iter().cloned().zip(read) {
            let mut score = answer.and_then(|it| Some((it, scores.next()?)));
            if score.is_none() && is_chosen && answers.is_some() {
                let why = "its completion is not found; name their directory by --answer";
                score = Some((path.clone(), Verdict::Unverifiable(why.into())));
            }
            let depth = depth_of(is_chosen, score.as_ref(), rerunner);
            let checked = evidence.map(|evidence| {
                let report = check_before_reruns(&evidence, signers, &depth, &self.node_files);
                (evidence, report)
            });
            begun.push(BegunCheck { path, is_chosen, score, checked });
        }
        begun
    }

    pub(crate) fn cover(&mut self, evidence: &Evidence, report: &VerifyReport) {
        for file in report.covered().chain(evidence.records.iter().map(PathBuf::as_path)) {
            self.others.remove(file);
        }
    }

    /// Lists the files that no proof has covered. An output without its proof prevents `agree`.
    pub fn uncovered(&self) -> Vec<CheckedPart> {
        let is_orphan =
            |path: &Path| has_extension(path, "output") && !path.with_extension("proof").exists();
        let mut others: Vec<&PathBuf> = self.others.iter().collect();
        others.sort();
        let part = |file: &PathBuf| match file.ancestors().any(is_orphan) {
            true => CheckedPart::uncovered(file, PartStatus::Unverifiable),
            false => CheckedPart::uncovered(file, PartStatus::Skipped),
        };
        others.into_iter().map(part).collect()
    }
}

impl QueuedProof for BegunCheck {
    fn evidence(&self) -> Option<&Evidence> {
        self.checked.as_ref().ok().map(|(evidence, _)| evidence)
    }

    fn needs_rerun(&self) -> bool {
        let is_in_order = matches!(&self.checked, Ok((_, report)) if report.objection().is_none());
        self.is_chosen && self.score.is_none() && is_in_order
    }
}

fn depth_of<'a>(
    is_chosen: bool,
    score: Option<&'a (PathBuf, Verdict)>,
    rerunner: Rerunner<'a>,
) -> CheckDepth<'a> {
    match score {
        Some((answer, verdict)) => CheckDepth::Scored(answer, verdict.clone()),
        None if is_chosen => CheckDepth::Rerun(rerunner),
        None => CheckDepth::Files,
    }
}

fn index_of(directory: &Path, filter: &InputFilter) -> anyhow::Result<FileIndex> {
    Ok(FileIndex::of(sources_of(&candidates(directory, &filter.for_results())?)))
}

/// Returns the name of a file, with and without its extension.
pub fn names_of(file: &Path) -> impl Iterator<Item = &OsStr> {
    file.file_name().into_iter().chain(file.file_stem())
}
