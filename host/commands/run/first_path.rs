//! The first path of `node run` as its program.

use std::path::{Path, PathBuf};

use anyhow::bail;

use super::RunArgs;
use crate::program::{self, NamedProgram, ProgramLanguage};
use crate::{guest, print_error};
use compute_agents::known::KnownProgram;
use compute_files::inputs::WantedFiles;
use compute_jobs::job::Workload;
use compute_remote::Session;

impl RunArgs {
    /// Returns the program, if the command has one, and the paths of the inputs.
    pub(super) fn program(
        &self,
        session: &Session,
    ) -> anyhow::Result<(Option<NamedProgram>, &[PathBuf])> {
        let of_options = [
            (ProgramLanguage::Python, self.python.clone()),
            (ProgramLanguage::JavaScript, self.javascript.clone()),
            (ProgramLanguage::WebAssembly, self.module.clone().map(PathBuf::from)),
        ];
        let named = |(language, path): (_, Option<_>)| Some(NamedProgram { language, path: path? });
        if let Some(program) = of_options.into_iter().find_map(named) {
            return Ok((Some(program), &self.paths));
        }
        let program = self.first_program(session)?;
        let paths = &self.paths[usize::from(program.is_some())..];
        Ok((program, paths))
    }

    /// Returns the first path, if it is a program.
    fn first_program(&self, session: &Session) -> anyhow::Result<Option<NamedProgram>> {
        let Some(first) = self.paths.first().filter(|_| self.workload.is_none()) else {
            return Ok(None);
        };
        let Some(language) = language_of(first, session)? else {
            let is_misplaced = |path: &&PathBuf| {
                Workload::of_file(path).is_none() && ProgramLanguage::of(path).is_some()
            };
            if let Some(path) = self.paths.iter().find(is_misplaced) {
                note_slice(path, "to run it, name it first");
            } else if let Some(key) = program::module_key(first)
                && first.extension().is_none()
                && self.paths.len() > 1
                && self.paths[1..].iter().all(|path| path.exists() || path == Path::new("-"))
            {
                let stored = session.node.modules()?;
                let guess = guest::corrected_command(&key, &stored);
                print_error("note", &format_args!("{}{guess}", guest::no_module(&key, &stored)));
            }
            return Ok(None);
        };
        if first.exists() && self.names_select_workloads() {
            let option = language.option();
            note_slice(first, &format!("its name selects a workload; to run it, use {option}"));
            return Ok(None);
        }
        if let Some(second) = self.paths.get(1)
            && ProgramLanguage::of(second) == Some(language)
        {
            note_slice(second, "only the first path is a program");
        }
        let path = match language {
            ProgramLanguage::WebAssembly => program::as_module(first.clone(), session),
            ProgramLanguage::Python | ProgramLanguage::JavaScript => first.clone(),
        };
        Ok(Some(NamedProgram { language, path }))
    }

    /// Returns whether the command works with all its paths as slices.
    fn names_select_workloads(&self) -> bool {
        let needs_program = self.split.is_given()
            || self.lists.is_given()
            || self.call.invoke.is_some()
            || self.call.driver.is_some()
            || self.runtime.is_some()
            || self.id.is_some() && self.paths.len() > 1;
        let selects = |path: &PathBuf| Workload::of_file(path).is_some();
        let slices = || self.filter.search(&self.paths, WantedFiles::SLICES);
        !needs_program
            && self.paths.first().is_some_and(selects)
            && slices().is_ok_and(|all| all.files.iter().all(|file| selects(&file.source)))
    }
}

fn language_of(path: &Path, session: &Session) -> anyhow::Result<Option<ProgramLanguage>> {
    let language = ProgramLanguage::of(path);
    let (None, Some(key)) = (language, program::module_key(path)) else { return Ok(language) };
    if KnownProgram::named(&key.to_string()).is_some() {
        bail!("`{key}` is an interpreter; name only the script, as in `node run SCRIPT FILE`");
    }
    let is_module = session.remote.is_some() || program::is_stored(&key, session);
    Ok(is_module.then_some(ProgramLanguage::WebAssembly))
}

fn note_slice(path: &Path, why: &str) {
    print_error("note", &format_args!("`{}` is taken as a slice: {why}", path.display()));
}
