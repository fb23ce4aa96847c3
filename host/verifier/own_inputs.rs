//! `OwnInputs`: the files for which a buyer expects results.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::directory::names_of;
use crate::evidence::{Evidence, EvidenceKind};
use crate::files::{FileIndex, blob_at, candidates, stem_of};
use compute_files::RealPaths;
use compute_files::inputs::{InputFile, InputFilter, NoInputs, WantedFiles, path_ends, sources_of};
use compute_proof::Blob;

pub struct OwnInputs {
    pub(crate) top: PathBuf,
    pub(crate) filter: InputFilter,
    pub(crate) index: FileIndex,
    names: HashSet<OsString>,
    /// The files by their paths below `top`, in lower case.
    places: HashMap<PathBuf, PathBuf>,
    /// The files without a result, by their absolute paths.
    waiting: BTreeMap<PathBuf, PathBuf>,
    directories: RealPaths,
}

impl OwnInputs {
    pub fn below(top: &Path, filter: &InputFilter) -> anyhow::Result<Self> {
        top.metadata().with_context(|| format!("cannot read the inputs `{}`", top.display()))?;
        let files = candidates(top, filter)?;
        let expected = match filter.search(&[top.to_owned()], WantedFiles::All) {
            // All files are hidden.
            Err(error) if error.is::<NoInputs>() => sources_of(&files),
            list => {
                let list = list?;
                list.print_notes();
                // No result is checked against the files in a linked directory.
                let links = list.left_out.directory_links.iter().map(PathBuf::from);
                sources_of(&list.files).into_iter().chain(links).collect()
            }
        };
        let names = files.iter().filter_map(|file| file.below.file_name()).map(OsStr::to_owned);
        let place = |file: &InputFile| (lower_case(&file.below), file.source.clone());
        let directories = RealPaths::default();
        let waiting = expected.into_iter().map(|it| Ok((directories.entry(&it)?, it)));
        Ok(Self {
            top: top.to_owned(),
            filter: filter.clone(),
            index: FileIndex::of(sources_of(&files)),
            names: names.collect(),
            places: files.iter().map(place).collect(),
            waiting: waiting.collect::<anyhow::Result<_>>()?,
            directories,
        })
    }

    pub fn without_result(&self) -> impl Iterator<Item = &PathBuf> {
        self.waiting.values()
    }

    /// Stops expecting a result for a file, or for those below a directory.
    pub(crate) fn remove(&mut self, path: &Path) {
        let Ok(path) = self.directories.entry(path) else { return };
        let below = self.waiting.range(path.clone()..).map(|(file, _)| file.clone());
        for file in below.take_while(|file| file.starts_with(&path)).collect::<Vec<_>>() {
            self.waiting.remove(&file);
        }
    }

    /// Removes the inputs of a confirmed result, and returns whether all of them are the buyer's.
    /// Fails if a pack names one of the buyer's files, and has other bytes.
    pub(crate) fn add_result(
        &mut self,
        evidence: &Evidence,
        pack: Option<&Path>,
    ) -> anyhow::Result<bool> {
        let (inputs, stem) = (&evidence.files.inputs, stem_of(&evidence.files.proof));
        let read: Vec<(&PathBuf, Blob)> = match (&evidence.kind, evidence.jobs.first()) {
            (EvidenceKind::Job { .. } | EvidenceKind::Video { .. }, Some(first)) => {
                vec![(inputs.first().unwrap_or(&stem), first.proof.job().input)]
            }
            _ => inputs.iter().map(|it| Ok((it, blob_at(it)?))).collect::<anyhow::Result<_>>()?,
        };
        let pack = pack.map(|pack| stem_of(&pack.with_extension("")));
        let mut is_own = true;
        for (input, blob) in &read {
            let found = self.index.find(*blob).to_vec();
            let of_result = [&stem].into_iter().chain(&pack).filter(|_| read.len() == 1);
            let labels: Vec<&PathBuf> = of_result.chain([*input]).collect();
            let like = |label: &Path| {
                found.iter().find(|file| names_of(file).any(|it| names_of(label).any(|l| l == it)))
            };
            for label in labels.iter().filter(|_| pack.is_some()) {
                let name = label.file_name().unwrap_or_default();
                ensure!(
                    !self.names.contains(name) || like(label).is_some(),
                    "it is named after your input `{}`, and has read another file",
                    name.display()
                );
            }
            labels.iter().try_for_each(|label| self.check_place(label, &found))?;
            // Of several files with the same bytes, each needs its own result.
            let rank = |file: &&PathBuf| {
                let exact = labels.iter().position(|label| label.file_name() == file.file_name());
                let is_waiting =
                    self.directories.entry(file).is_ok_and(|it| self.waiting.contains_key(&it));
                (exact.unwrap_or(labels.len()), !is_waiting, *file != *input)
            };
            match found.iter().min_by_key(rank) {
                Some(file) => self.remove(file),
                None => is_own = false,
            }
        }
        Ok(is_own)
    }

    /// Fails if a result such as `out/jan/a` has read other inputs than `jan/a`, which exists.
    fn check_place(&self, label: &Path, read: &[PathBuf]) -> anyhow::Result<()> {
        let absolute = |file| self.directories.entry(file);
        // Among the inputs, an output would be taken for one.
        if read.is_empty() || absolute(label)?.starts_with(absolute(&self.top)?) {
            return Ok(());
        }
        let label = lower_case(label);
        let mut ends = path_ends(&label);
        let Some((place, namesake)) = ends.find_map(|end| self.places.get_key_value(&end)) else {
            return Ok(());
        };
        // A conversion changes the extension.
        let stem = place.with_extension("");
        ensure!(
            read.iter().any(|file| lower_case(file).with_extension("").ends_with(&stem)),
            "it is named after your input `{}`, and has read `{}`",
            namesake.display(),
            read[0].display()
        );
        Ok(())
    }
}

fn lower_case(path: &Path) -> PathBuf {
    path.to_string_lossy().to_lowercase().into()
}
