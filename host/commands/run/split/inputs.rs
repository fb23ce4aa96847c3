//! Turns the paths of a command into the cuts of its jobs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use tempfile::TempPath;

use super::SplitArgs;
use crate::step::JobStep;
use compute_base::digest::{Digest, Hasher};
use compute_base::node_files::NodeFiles;
use compute_base::storage::Reserve;
use compute_files::inputs::{InputFile, sources_of};
use compute_files::{NewFiles, ResultOrigin, Spool};
use compute_split::{CutInputs, RuleChoice, SplitInput, gunzip};

/// Space that decompressed inputs leave free.
const FREE_BYTES_MIN: u64 = 256 << 20;

/// A job of the command, and the file after which its results are named.
pub struct NamedCut {
    pub name: PathBuf,
    /// The files and directories of the job, as the user has named them.
    pub sources: Vec<PathBuf>,
    /// The files of the job, also those below the directories.
    pub files: Vec<PathBuf>,
    pub cut: Arc<CutInputs>,
}

impl NamedCut {
    pub fn origin<'a>(&'a self, new_files: &'a NewFiles) -> ResultOrigin<'a> {
        new_files.origin(self.sources.iter().map(PathBuf::as_path))
    }

    /// Fails if the proof at `result` belongs to other inputs.
    pub fn check_origin(&self, result: &Path, new_files: &NewFiles) -> anyhow::Result<()> {
        self.origin(new_files).check_by(result, || {
            let parts = (0..self.cut.parts.len()).map(|it| self.cut.write(it, &mut io::sink()));
            Some(content_of(parts.collect::<io::Result<Vec<_>>>().ok()?))
        })
    }
}

/// Returns the digest that stands for the content of a job's inputs, from those of its parts.
pub fn content_of(parts: impl IntoIterator<Item = Digest>) -> Digest {
    let mut hasher = Hasher::default();
    parts.into_iter().for_each(|part| hasher.update(part.as_bytes()));
    hasher.finish()
}

/// The contents of pipes and of gzip files, which are deleted on drop.
#[derive(Default)]
pub struct InputCopies {
    spool: Spool,
    decompressed: Vec<TempPath>,
    pub warnings: Vec<String>,
}

impl InputCopies {
    /// Cuts the files: into one job if their outputs are reduced, and otherwise into one for each.
    pub fn cut(
        &mut self,
        args: &SplitArgs,
        named: &[PathBuf],
        files: &[InputFile],
        map: &JobStep,
        out: &Path,
    ) -> anyhow::Result<Vec<NamedCut>> {
        let (nodes, results) = (NodeFiles::default(), out.canonicalize()?);
        for directory in named.iter().filter(|path| path.is_dir()) {
            ensure!(
                !results.starts_with(directory.canonicalize()?),
                "the results would become inputs in `{}`; choose another directory with --out",
                directory.display()
            );
        }
        let mut inputs = Vec::new();
        for file in files {
            let path = &file.source;
            let name = path.display().to_string();
            let copy = self.spool.copy_of(path, u64::MAX)?;
            if copy.is_none() {
                nodes.check_path(path).with_context(|| format!("cannot open slice `{name}`"))?;
            }
            let path = copy.unwrap_or_else(|| path.clone());
            let own_name =
                if args.split.is_some() { file.name_of_parts() } else { &file.guest_name };
            let guest_name = map.sees_file_names().then(|| own_name.to_owned());
            let mut input = SplitInput { name, path, guest_name, rule: None };
            if args.split.is_some() {
                let found = self.find_rule(&mut input, args.choice());
                found.with_context(|| format!("cannot split `{}`", input.name))?;
            }
            inputs.push(input);
        }
        let job = |name: PathBuf, inputs| {
            let (sources, files) = match args.reduce {
                Some(_) => (named.to_vec(), sources_of(files)),
                None => (vec![name.clone()], vec![name.clone()]),
            };
            let cut = CutInputs::of(inputs, args.split.unwrap_or(0))?.into();
            Ok(NamedCut { name, sources, files, cut })
        };
        match (&args.reduce, named) {
            (None, _) => files
                .iter()
                .zip(inputs)
                .map(|(file, it)| job(file.source.clone(), vec![it]))
                .collect(),
            (_, [only]) if only.file_name().is_none() => {
                Ok(vec![job(only.canonicalize()?, inputs)?])
            }
            (_, [only]) => Ok(vec![job(only.clone(), inputs)?]),
            (_, _) => Ok(vec![job("reduced".into(), inputs)?]),
        }
    }

    fn find_rule(&mut self, input: &mut SplitInput, choice: RuleChoice) -> anyhow::Result<()> {
        let directory = std::env::temp_dir();
        let reserve = Reserve::new(vec![directory.clone()], FREE_BYTES_MIN);
        let has_space = |_| reserve.check(0).context("its content needs more space in `TMPDIR`");
        if let Some(content) = gunzip(&input.path, &directory, has_space)? {
            self.warnings.extend(content.warning(&input.name));
            input.path = content.file.path().to_owned();
            self.decompressed.push(content.file.into_temp_path());
        }
        input.rule = Some(choice.by_content(&input.name, &input.path)?);
        Ok(())
    }
}

/// Cuts the inputs by the second guess of their rules, if that is another one.
pub fn second_cut(cut: &CutInputs, choice: RuleChoice) -> Option<CutInputs> {
    let mut inputs = cut.inputs.clone();
    for input in &mut inputs {
        input.rule = Some(choice.second_guess(&input.name, &input.path).ok()?);
    }
    let differs = inputs.iter().zip(&cut.inputs).any(|(new, old)| new.rule != old.rule);
    differs.then(|| CutInputs::of(inputs, cut.part_bytes).ok())?
}
