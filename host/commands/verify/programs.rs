//! Programs among the paths of `node verify`.

use std::path::{Path, PathBuf};

use anyhow::{anyhow, bail, ensure};

use super::VerifyArgs;
use super::beside::hint_at_proof;
use crate::print_error;
use crate::program::{self, ProgramLanguage};
use crate::step::JobStep;
use compute_agents::known::QUICKJS;
use compute_remote::Session;
use compute_verifier::{COMPARE_WITH_RESULTS, PathKind};

/// Remedy for a user who names guests and inputs, but no proof.
const COMPARE_ON_INPUTS: &str =
    "to compare guests without a proof, use `node compare GUEST... INPUTS`";

impl VerifyArgs {
    /// Moves the programs to their options. The paths after a proof are always its inputs, and a
    /// single path is never a program.
    pub(super) fn take_programs(&mut self, session: &Session) -> anyhow::Result<()> {
        let [first, second, ..] = self.paths.as_slice() else { return Ok(()) };
        if is_proof(first) {
            return Ok(());
        }
        let is_module = |path: &PathBuf| {
            ProgramLanguage::of(path) == Some(ProgramLanguage::WebAssembly)
                || program::module_key(path).is_some_and(|key| program::is_stored(&key, session))
        };
        let leading = self.paths.iter().take_while(|path| is_module(path)).count();
        let Some((subject, rest)) = self.paths[leading..].split_first() else {
            bail!(
                "all paths are modules; also name a slice or a proof, or use --module for guests"
            );
        };
        // Such as `old.py new.py results` and `port.wasm reference.py data.txt`.
        let is_program = |path: &PathBuf| ProgramLanguage::of(path).is_some() || is_module(path);
        let programs = self.paths.iter().take_while(|path| is_program(path)).count();
        if programs > leading.max(1) && programs < self.paths.len() {
            bail!(
                "the script `{}` cannot be verified together with another guest; \
                {COMPARE_ON_INPUTS}; {COMPARE_WITH_RESULTS}",
                subject.display()
            );
        }
        // A pipe can be read only once, and may have a proof.
        let is_slice = subject.is_file() && !is_proof(subject) && rest.iter().all(is_module);
        let guests = self.proof.job.modules.len() + leading + rest.len();
        let modules: Vec<PathBuf> = match ProgramLanguage::of(first) {
            _ if is_slice && guests > 1 => self.paths.extract_if(.., |it| is_module(it)).collect(),
            _ if leading > 0 => self.paths.drain(..leading).collect(),
            Some(language) => return self.take_script(language),
            // A damaged proof of a run on a module must not pass as a slice.
            None if is_slice => {
                let name = second.display();
                print_error("note", &format_args!("to run `{name}` as the guest, name it first"));
                return Ok(());
            }
            None => return Ok(()),
        };
        let modules = modules.into_iter().map(|path| program::as_module(path, session).into());
        self.proof.job.modules.extend(modules);
        self.proof.job.has_guests_as_paths = true;
        Ok(())
    }

    /// Adds a remedy if the first path is no proof: the proof beside it, or `compare` for a guest.
    pub(super) fn without_proof(&self, error: anyhow::Error) -> anyhow::Error {
        if let Some(hint) = hint_at_proof(&self.paths[0]) {
            return anyhow!("{error:#}; {hint}");
        }
        if self.proof.job.modules.is_empty() && self.proof.python.is_none() {
            return error;
        }
        anyhow!("{error:#}; {COMPARE_ON_INPUTS}")
    }

    fn take_script(&mut self, language: ProgramLanguage) -> anyhow::Result<()> {
        let script = self.paths.remove(0);
        let name = script.display();
        ensure!(self.proof.python.is_none(), "`{name}` and --python are two scripts; name one");
        ensure!(
            !self.paths[0].is_file() || is_proof(&self.paths[0]),
            "a script is verified against its proof; run it with --out DIR, and then use `node \
            verify {name} PROOF FILE`; {COMPARE_ON_INPUTS}"
        );
        if language == ProgramLanguage::Python {
            self.proof.python = Some(script);
        } else {
            let inputs = &mut self.proof.job.inputs;
            *inputs = JobStep::of_script(QUICKJS, &script, inputs.clone()).inputs;
            self.proof.job.modules.push(QUICKJS.into());
        }
        Ok(())
    }
}

fn is_proof(path: &Path) -> bool {
    (path.is_file() || path.is_dir()) && PathKind::of(path) != PathKind::Other
}
