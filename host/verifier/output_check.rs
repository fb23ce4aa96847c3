//! `OutputCheck`: compares the files that were found with the output of their job.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use crate::files::{blob_at, has_digest, is_system_path, walk};
use crate::outputs::{FoundOutputs, OutputPlace, TreeFiles, normal_path, tree_at};
use crate::report::{CheckedPart, PartRole, PartStatus, VerifyReport, fault};
use compute_layout::Verdict;

pub struct OutputCheck<'a> {
    found: &'a FoundOutputs<'a>,
    /// The checks so far.
    report: &'a VerifyReport,
    /// The files of the tree that the user has.
    seen: BTreeSet<&'a PathBuf>,
    parts: Vec<CheckedPart>,
}

impl<'a> OutputCheck<'a> {
    pub fn run(found: &'a FoundOutputs, report: &'a VerifyReport) -> Vec<CheckedPart> {
        let mut check = Self { found, report, seen: BTreeSet::new(), parts: Vec::new() };
        for (path, place) in &found.files {
            let verdict = check.compare(path, place);
            check.add(path, verdict);
        }
        for path in &found.others {
            check.parts.push(CheckedPart::uncovered(path, PartStatus::Skipped));
        }
        check.end()
    }

    fn add(&mut self, path: &Path, verdict: anyhow::Result<Verdict>) {
        let verdict = verdict.unwrap_or_else(fault);
        self.parts.push(CheckedPart::of_file(PartRole::Output, path, verdict));
    }

    fn verdict(&self, path: &Path, matches: bool) -> Verdict {
        if matches {
            return Verdict::Agree;
        }
        let path = path.display();
        let is_true = self.report.has(PartRole::Run, PartStatus::Confirmed);
        Verdict::Disagree(match (is_true, self.found.are_beside) {
            (true, true) => format!("the proof is true, but `{path}` beside it is not its output"),
            (false, true) => format!("`{path}` beside the proof is not its output"),
            (_, false) => format!("`{path}` is not what the program has written"),
        })
    }

    fn compare(&mut self, path: &Path, place: &'a OutputPlace) -> anyhow::Result<Verdict> {
        let FoundOutputs { proof, tree, .. } = self.found;
        let matches = match (place, tree) {
            (OutputPlace::Whole, _) => {
                self.seen.extend(tree.iter().flat_map(TreeFiles::keys));
                has_digest(path, proof.output().blake3)?
            }
            (OutputPlace::Directory, Some(tree)) => return self.directory(path, tree),
            (OutputPlace::Directory, None) => walk(path)?.is_empty() && proof.output().bytes == 0,
            (_, None) => return Ok(needs_rerun(path)),
            (OutputPlace::InTree(name), Some(tree)) => {
                self.seen.insert(name);
                tree.get(name).map_or(Ok(false), |digest| has_digest(path, *digest))?
            }
            (OutputPlace::AnyInTree, Some(tree)) => {
                let digest = blob_at(path)?.blake3;
                let name = tree.keys().find(|name| tree[*name] == digest);
                self.seen.extend(name);
                name.is_some()
            }
        };
        Ok(self.verdict(path, matches))
    }

    /// Compares each file below `top`, and returns the verdict on the directory as a whole.
    fn directory(&mut self, top: &Path, tree: &'a TreeFiles) -> anyhow::Result<Verdict> {
        self.seen.extend(tree.keys());
        let proven: HashMap<_, _> = tree.keys().map(|name| (normal_path(name), name)).collect();
        let mut missing = tree.clone();
        let mut is_renamed = false;
        for (mut name, kind) in walk(top)?.into_iter().filter(|(_, kind)| !kind.is_dir()) {
            let path = top.join(&name);
            if !tree.contains_key(&name)
                && let Some(proven) = proven.get(&normal_path(&name))
            {
                name.clone_from(proven);
                is_renamed = true;
            }
            let matches = match missing.remove(&name) {
                None if is_system_path(&name) => {
                    self.parts.push(CheckedPart::uncovered(&path, PartStatus::Skipped));
                    continue;
                }
                Some(digest) if kind.is_file() => has_digest(&path, digest),
                _ => Ok(false),
            };
            self.add(&path, matches.map(|matches| self.verdict(&path, matches)));
        }
        let is_whole = tree_at(self.found.proof, top)?.is_some();
        let is_refuted = self.parts.iter().any(|part| part.status == PartStatus::Refuted);
        Ok(match (missing.keys().next(), top.display()) {
            (Some(name), top) => {
                Verdict::Disagree(format!("`{top}` lacks the output `{}`", name.display()))
            }
            _ if is_whole || is_refuted => self.verdict(top, is_whole),
            // The proven names have mixed spellings, and a rerun lists only files.
            (None, top) if is_renamed => {
                let why = format!("the empty directories of `{top}`");
                self.parts.push(CheckedPart::new(PartRole::Link, PartStatus::Skipped, why));
                Verdict::Agree
            }
            (None, top) => Verdict::NotComparable(format!(
                "`{top}` has the proven files, but an empty directory is added or missing"
            )),
        })
    }

    /// Lists the outputs that the user does not have.
    fn end(mut self) -> Vec<CheckedPart> {
        if !self.parts.iter().any(|part| part.role == PartRole::Output) {
            self.parts.push(none_held(self.found.proof.output().bytes));
            return self.parts;
        }
        let names = self.found.tree.iter().flat_map(TreeFiles::keys);
        for name in names.filter(|name| !self.seen.contains(*name)) {
            let why = format!("the output `{}` is not here", name.display());
            self.parts.push(CheckedPart::new(PartRole::Output, PartStatus::Absent, why));
        }
        self.parts
    }
}

/// Returns the status of an output of `bytes`, of which the user has no file.
pub fn none_held(bytes: u64) -> CheckedPart {
    let (status, detail) = match bytes {
        0 => (PartStatus::Confirmed, "there is none"),
        _ => (PartStatus::Absent, "no output is beside the proof; name it by --output"),
    };
    CheckedPart::new(PartRole::Output, status, detail)
}

fn needs_rerun(path: &Path) -> Verdict {
    Verdict::Unverifiable(format!(
        "`{}` is one of several outputs, of which one is changed or missing; `node verify` on its \
        default engine tells which",
        path.display()
    ))
}
