//! The paths of `node compare`: guests first, and then inputs.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use super::CompareArgs;
use super::reviewed::has_kept_builds;
use crate::program::{self, ProgramLanguage};
use compute_agents::known::KnownProgram;
use compute_base::node_files::NodeFiles;
use compute_compare::ComparedInput;
use compute_files::Spool;
use compute_files::earlier_results::skip_results;
use compute_files::inputs::{InputFile, InputFilter, NoInputs, WantedFiles};
use compute_files::left_out::LeftOutGroup;
use compute_files::result_names::result_names;
use compute_jobs::job::Workload;
use compute_remote::Session;
use compute_rerun::SliceSource;

const REMEDY: &str = "name each guest with --guest, and all paths are inputs";

impl CompareArgs {
    /// Moves the leading programs to `guests`, unless the options have named these.
    pub(super) fn take_guests(&mut self, session: &Session) -> anyhow::Result<()> {
        let is_program = |path: &&PathBuf| is_program(path, session);
        if !self.guests.is_empty() {
            return Ok(());
        }
        let leading = self.paths.iter().take_while(is_program).count();
        let (guests, inputs) = self.paths.split_at(leading);
        if let ([], [first, ..]) = (guests, inputs) {
            let first = first.display();
            bail!("`{first}` is neither a program nor a stored module; name the guests first");
        }
        ensure!(
            !inputs.is_empty() || self.lists.is_given(),
            "all paths are programs; add an input, such as an empty file, or {REMEDY}"
        );
        // A stored module `new`, and a file of that name.
        let has_namesake = |path: &&PathBuf| {
            let key = path.to_str().and_then(|name| name.parse().ok());
            inputs.len() > 1 && key.is_some_and(|key| program::is_stored(&key, session))
        };
        let unclear = inputs.iter().find(is_program).or(inputs.iter().take(1).find(has_namesake));
        if let Some(path) = unclear.or(like_an_input(guests, inputs)) {
            bail!("`{}` could be a guest or an input; {REMEDY}", path.display());
        }
        for path in self.paths.drain(..leading) {
            if let Some(key) = program::module_key(&path)
                && KnownProgram::named(&key.to_string()).is_some()
            {
                bail!("`{key}` is an interpreter; name only the script, or {REMEDY}");
            }
            self.guests.push(program::as_module(path, session));
        }
        Ok(())
    }

    /// Also returns the entries of the named directories that are no inputs.
    pub(super) fn inputs(
        &self,
        session: &Session,
        spool: &mut Spool,
    ) -> anyhow::Result<(Vec<ComparedInput>, Vec<LeftOutGroup>)> {
        let named = self.lists.named(&self.paths)?;
        let mut list = self.filter.search(&named, WantedFiles::SlicesOrAll)?;
        list.files.retain(|file| !has_kept_builds(&file.source));
        list.left_out.hidden.retain(|path| !has_kept_builds(path.as_ref()));
        list.print_notes();
        let mut files = list.files;
        ensure!(!files.is_empty(), "no input is named; add a file or a directory");
        if let Some(expected) = &self.expected {
            skip_results(&mut files, &named, expected)?;
        }
        let bytes_max = session.node.config()?.slice_bytes_max;
        let node_files = NodeFiles::default();
        let mut inputs = Vec::new();
        for (result_name, file) in result_names(&files)?.into_iter().zip(files) {
            let name = &file.source;
            let path = match spool.copy_of(name, bytes_max)? {
                Some(copy) => copy,
                None if name == Path::new("/dev/null") => spool.empty()?,
                None => {
                    // A path such as `/dev/stdin` means another file in the guest's process.
                    let file = node_files.check_path(name).and_then(|()| name.canonicalize());
                    file.with_context(|| format!("cannot open input `{}`", name.display()))?
                }
            };
            inputs.push(ComparedInput { file, result_name, slice: SliceSource::File(path) });
        }
        Ok((inputs, list.left_out.groups()))
    }
}

pub fn real_path(input: &ComparedInput) -> Option<&PathBuf> {
    match &input.slice {
        SliceSource::File(path) => Some(path),
        SliceSource::Bytes(_) => None,
    }
}

/// Returns the inputs of a directory that may be empty.
pub fn files_below(directory: &Path) -> anyhow::Result<Vec<ComparedInput>> {
    let files = match InputFilter::default().search(&[directory.to_owned()], WantedFiles::All) {
        Err(error) if error.is::<NoInputs>() => Vec::new(),
        list => {
            let mut list = list?;
            // Both `.gitkeep` and the kept builds belong here, and `--hidden` does not apply.
            list.left_out.hidden.retain(|path| Path::new(path).is_dir());
            list.print_notes();
            list.files
        }
    };
    let input = |file: InputFile| {
        let path = file.source.canonicalize();
        let path = path.with_context(|| format!("cannot open `{}`", file.source.display()))?;
        Ok(ComparedInput { result_name: file.below.clone(), slice: SliceSource::File(path), file })
    };
    files.into_iter().map(input).collect()
}

fn is_program(path: &Path, session: &Session) -> bool {
    ProgramLanguage::of(path).is_some()
        || program::module_key(path).is_some_and(|key| {
            program::is_stored(&key, session) || Workload::named(&key.to_string()).is_some()
        })
}

/// Returns the last of the leading programs, if it may be the first file of a pattern of inputs.
fn like_an_input<'a>(guests: &'a [PathBuf], inputs: &[PathBuf]) -> Option<&'a PathBuf> {
    let ([first, middle @ .., last], [input, ..]) = (guests, inputs) else { return None };
    let directory = last.parent().filter(|it| !it.as_os_str().is_empty());
    // `lint.wasm src/a.py src/b.txt`
    let is_among_inputs =
        directory.is_some() && directory == input.parent() && directory != first.parent();
    // `old.wasm new.wasm a.py b.txt`
    let is_script =
        |path| ProgramLanguage::of(path).is_some_and(|it| it != ProgramLanguage::WebAssembly);
    let follows_modules = !middle.is_empty() && !is_script(first) && is_script(last);
    (!input.is_dir() && (is_among_inputs || follows_modules)).then_some(last)
}
