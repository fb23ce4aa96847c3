//! `ResultWalk`: checks any number of proofs and packs. Only one pack is on disk at a time.

use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};

use crate::batch::ProofEngines;
use crate::check::{CheckDepth, check};
use crate::directory::{CheckedProof, ProofDirectory};
use crate::discovery::{files_of_jobs, may_be_pack};
use crate::evidence::{Evidence, HeldFiles};
use crate::job_parts::{COMPARE_WITH_RESULTS, JobParts};
use crate::kinds::{is_response, proofs_in, unused_modules};
use crate::own_inputs::OwnInputs;
use crate::pack::{UnpackedFiles, unpack};
use crate::report::{CheckedPart, PartRole, PartStatus, VerifyReport};
use crate::rerun::Rerunner;
use crate::signers::Signers;
use crate::sniff::PathKind;
use compute_remote::SampleSize;
use compute_rerun::Verifier;

/// A proof or a directory of them, extracted if it is in a pack or a page.
pub struct OpenedResult {
    /// The path that the user knows.
    pub path: PathBuf,
    pub files: HeldFiles,
    pub parts: JobParts,
    pub unpacked: Option<UnpackedFiles>,
}

impl OpenedResult {
    /// A pack has its own files instead of the other `files`.
    pub fn open(files: HeldFiles, mut parts: JobParts) -> anyhow::Result<Self> {
        let path = files.proof.clone();
        let unpacked = match PathKind::of(&path) {
            kind @ (PathKind::Pack | PathKind::Page) => Some(unpack(&path, kind, &mut parts)?),
            _ => None,
        };
        let files = unpacked.as_ref().map_or(files, |unpacked| unpacked.files.clone());
        Ok(Self { path, files, parts, unpacked })
    }

    pub fn is_directory(&self) -> bool {
        PathKind::of(&self.files.proof) == PathKind::Directory
    }

    /// Returns whether the next path on a command line is another result, and not an input.
    pub fn is_followed_by_result(&self, next: &Path) -> bool {
        let proof = &self.files.proof;
        if next.is_dir() {
            let is_session = |path| PathKind::of(path) == PathKind::Proof && path.is_dir();
            let is_pack = self.unpacked.is_some() && may_be_pack(next);
            return is_pack || is_session(proof) && is_session(next);
        }
        let is_result = PathKind::of(next) == PathKind::Proof || may_be_pack(next);
        let is_input = || {
            let own = HeldFiles { proof: proof.clone(), ..HeldFiles::default() };
            let below = self.is_directory().then(|| ProofDirectory::of(&own).ok()).flatten();
            let proofs = below.map_or_else(|| vec![proof.clone()], |directory| directory.proofs);
            !files_of_jobs(&proofs, &[next.to_owned()]).is_empty()
        };
        let is_body = self.unpacked.is_none() && is_response(proof) && !is_response(next);
        is_result && !is_body && !is_input()
    }

    /// Replaces the temporary paths in a text by the names of their entries.
    pub fn with_names(&self, text: &str) -> String {
        self.unpacked.as_ref().map_or_else(|| text.to_owned(), |files| files.with_names(text))
    }

    /// Objects to each named module that none of these proofs uses.
    pub fn unused_modules(&self, proofs: &[PathBuf]) -> Vec<CheckedPart> {
        let mut parts = unused_modules(proofs, &self.parts);
        parts.iter_mut().for_each(|part| part.detail += &format!("; {COMPARE_WITH_RESULTS}"));
        parts
    }
}

pub struct CheckedResult<'a> {
    pub evidence: Evidence,
    pub report: VerifyReport,
    pub parts: &'a JobParts,
    pub unpacked: Option<&'a UnpackedFiles>,
    pub is_sampled: bool,
    /// Whether it has read a file that is not among the buyer's inputs.
    pub is_of_other_input: bool,
}

pub enum WalkEvent<'a> {
    Checked(Box<CheckedResult<'a>>),
    /// The file of a proof or a pack, and the reason.
    Unreadable(&'a Path, String),
    /// The parts of a directory that belong to no single proof.
    Rest(Vec<CheckedPart>),
}

#[derive(Clone, Copy)]
pub struct RerunOptions<'a> {
    pub verifier: &'a Verifier,
    pub engines: Option<&'a ProofEngines>,
    pub segments: Option<SampleSize>,
    /// A pack of one proof counts as a proof. A pack of many has its own sample.
    pub sample: Option<SampleSize>,
    pub answers: Option<&'a Path>,
}

impl<'a> RerunOptions<'a> {
    pub const fn rerunner(self, parts: &'a JobParts) -> Rerunner<'a> {
        let Self { verifier, engines, segments, .. } = self;
        Rerunner { parts, verifier, engines, sample: segments, step: None, on_refuted: None }
    }
}

pub struct ResultWalk<'a> {
    pub signers: &'a Signers,
    /// Each pack gets its own parts, so that none supplies a file to another.
    pub new_parts: &'a dyn Fn() -> anyhow::Result<JobParts>,
    /// `None` compares only the files.
    pub rerun: Option<RerunOptions<'a>>,
    pub own: Option<OwnInputs>,
    /// Gets each event with the name of its subject.
    pub each: &'a mut dyn FnMut(&str, WalkEvent) -> anyhow::Result<()>,
}

/// The state of a walk in one directory, pack or proof.
struct WalkLevel {
    is_nested: bool,
    is_sampled: bool,
}

impl ResultWalk<'_> {
    /// `listed` replaces the search for proofs in `source`.
    pub fn run(
        &mut self,
        source: &mut OpenedResult,
        listed: Option<ProofDirectory>,
    ) -> anyhow::Result<()> {
        let directory = listed.map_or_else(|| self.list(source), Ok)?;
        let mut unused = source.unused_modules(&directory.proofs);
        // Without packs, refuse before the reruns, whose many lines of `agree` would hide that.
        if unused.is_empty() || !directory.separate.is_empty() {
            let level = WalkLevel { is_nested: false, is_sampled: true };
            self.visit(source, directory, &level, &mut unused)?;
        }
        (self.each)(&source.path.to_string_lossy(), WalkEvent::Rest(unused))
    }

    fn list(&mut self, source: &OpenedResult) -> anyhow::Result<ProofDirectory> {
        let mut files = source.files.clone();
        let listed = match (source.is_directory(), &source.unpacked, &mut self.own) {
            (true, Some(_), _) => ProofDirectory::of(&files),
            (true, None, _) => ProofDirectory::with_packs(&files),
            (false, None, Some(own)) => {
                ProofDirectory::of_proofs(vec![files.proof], &own.top, &[], &own.filter)
            }
            // A page may lack its input.
            (false, _, Some(own)) if files.inputs.is_empty() && !files.proof.is_dir() => {
                let first = proofs_in(&files.proof).into_iter().flatten().next();
                let input = first.map(|proof| proof.job().input).filter(|input| input.bytes > 0);
                files.inputs.extend(input.and_then(|it| own.index.find(it).first().cloned()));
                Ok(ProofDirectory::of_one(files))
            }
            (false, ..) => Ok(ProofDirectory::of_one(files)),
        };
        listed.map_err(|error| anyhow!(source.with_names(&format!("{error:#}"))))
    }

    fn open(&mut self, path: &Path) -> anyhow::Result<(OpenedResult, ProofDirectory)> {
        let inputs = self.own.iter().map(|own| own.top.clone()).collect();
        let filter = self.own.as_ref().map(|own| own.filter.clone()).unwrap_or_default();
        let files = HeldFiles { proof: path.to_owned(), inputs, filter, outputs: Vec::new() };
        let source = OpenedResult::open(files, (self.new_parts)()?)?;
        ensure!(
            source.unpacked.is_some() || !path.exists() || !may_be_pack(path),
            "it is a pack that was damaged or archived again; extract it, or get the original file"
        );
        self.list(&source).map(|directory| (source, directory))
    }

    fn visit(
        &mut self,
        source: &mut OpenedResult,
        mut directory: ProofDirectory,
        level: &WalkLevel,
        unused: &mut Vec<CheckedPart>,
    ) -> anyhow::Result<()> {
        let (loose, is_one) = (directory.proofs.len(), directory.only.is_some());
        let sample = self.rerun.and_then(|rerun| rerun.sample).filter(|_| !is_one);
        let sample = sample.map(|size| size.choose(loose + directory.separate.len()));
        let is_chosen = |index| match &sample {
            Some(sample) => sample.contains(&index),
            None => level.is_sampled,
        };
        let OpenedResult { path: top, parts, unpacked, .. } = source;
        let (rerun, signers, parts) = (self.rerun, self.signers, &*parts);
        let needs_inputs = rerun.is_some() || self.own.is_some() || unpacked.is_some();
        let mut each = |path: &Path, is_sampled, mut checked: CheckedProof| {
            if let (Some(unpacked), Ok((evidence, report))) = (unpacked.as_mut(), &mut checked) {
                unpacked.cover(evidence, report);
                report.parts.extend(is_one.then(|| unpacked.uncovered()).into_iter().flatten());
            }
            let unpacked = unpacked.as_ref();
            let named = |text: &str| unpacked.map_or_else(|| text.into(), |it| it.with_names(text));
            let name = match named(&path.to_string_lossy()) {
                _ if is_one => top.display().to_string(),
                entry if level.is_nested && !top.is_dir() => format!("{}/{entry}", top.display()),
                name => name,
            };
            let pack = unpacked.map(|_| top.as_path());
            self.own.iter_mut().for_each(|own| own.remove(pack.unwrap_or(path)));
            let event = match checked {
                Err(error) => WalkEvent::Unreadable(path, named(&format!("{error:#}"))),
                Ok((evidence, mut report)) => WalkEvent::Checked(Box::new(CheckedResult {
                    is_of_other_input: !self.compare_inputs(&evidence, &mut report, pack),
                    evidence,
                    report,
                    parts,
                    unpacked,
                    is_sampled,
                })),
            };
            (self.each)(&name, event)
        };
        if let Some(rerun) = rerun {
            directory.check(signers, rerun.rerunner(parts), is_chosen, rerun.answers, each)?;
        } else {
            for path in directory.proofs.clone() {
                let evidence = match needs_inputs {
                    true => directory.read(&path, parts),
                    false => directory.read_outputs(&path, parts),
                };
                let checked = evidence.map(|evidence| {
                    let report = check(&evidence, signers, CheckDepth::Files);
                    directory.cover(&evidence, &report);
                    (evidence, report)
                });
                each(&path, true, checked)?;
            }
        }

        for (path, index) in directory.separate.iter().zip(loose..) {
            match self.open(path) {
                Ok((mut inner, listed)) => {
                    let still = inner.unused_modules(&listed.proofs);
                    unused.retain(|part| still.iter().any(|it| it.detail == part.detail));
                    let level = WalkLevel { is_nested: true, is_sampled: is_chosen(index) };
                    self.visit(&mut inner, listed, &level, unused)?;
                }
                Err(error) => {
                    let event = WalkEvent::Unreadable(path, format!("{error:#}"));
                    (self.each)(&path.to_string_lossy(), event)?;
                }
            }
        }
        let unpacked = source.unpacked.as_ref().filter(|_| !is_one);
        let mut rest = unpacked.map_or_else(|| directory.uncovered(), UnpackedFiles::uncovered);
        rest.iter_mut().for_each(|part| part.detail = source.with_names(&part.detail));
        (self.each)(&source.path.to_string_lossy(), WalkEvent::Rest(rest))
    }

    /// Returns false if a result has read a file that the buyer does not have.
    fn compare_inputs(
        &mut self,
        evidence: &Evidence,
        report: &mut VerifyReport,
        pack: Option<&Path>,
    ) -> bool {
        let Some(own) = &mut self.own else { return true };
        // Results may be in the directory of the inputs.
        let is_input = |file: &Path| evidence.files.inputs.iter().any(|input| input == file);
        report.covered().filter(|file| !is_input(file)).for_each(|file| own.remove(file));
        report.objection().is_some()
            || own.add_result(evidence, pack).unwrap_or_else(|error| {
                let why = format!("{error:#}");
                report.parts.push(CheckedPart::new(
                    PartRole::Input,
                    PartStatus::NotComparable,
                    why,
                ));
                true
            })
    }
}
