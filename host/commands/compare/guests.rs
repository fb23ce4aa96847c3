//! The guests of `node compare`, each with the job that `run` would give it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};

use super::CompareArgs;
use crate::guest;
use crate::program::{NamedProgram, ProgramLanguage};
use crate::step::{JobStep, read_job};
use compute_base::text::shell_word;
use compute_compare::ComparedGuest;
use compute_files::Spool;
use compute_files::job_inputs::JobInputArgs;
use compute_jobs::job::Workload;
use compute_remote::Session;
use compute_rerun::{GuestReader, NamedGuest, Verifier};
use compute_runner::batch::GuestSource;
use compute_sandbox::OutputSource;

impl CompareArgs {
    pub(super) fn compared_guests(
        &self,
        verifier: &Verifier,
        session: &Session,
        spool: &mut Spool,
    ) -> anyhow::Result<Vec<ComparedGuest>> {
        let is_python = |path: &PathBuf| ProgramLanguage::of(path) == Some(ProgramLanguage::Python);
        ensure!(
            self.runtime.is_none() || self.guests.iter().any(is_python),
            "--runtime needs a Python script among the guests"
        );
        let mut job = self.job.clone();
        job.spool_assets(spool)?;
        let count = self.guests.len();
        if let Some((number, _)) = self.guest_args.iter().find(|it| !(1..=count).contains(&it.0)) {
            bail!("--guest-arg names guest {number}; the guests have the numbers 1 to {count}");
        }
        let steps = self.guests.iter().zip(1..);
        let steps =
            steps.map(|(path, number)| self.step(path, self.with_own_args(&job, number), session));
        let steps = steps.collect::<anyhow::Result<Vec<_>>>()?;
        ensure!(
            self.call.driver.is_none() || steps.iter().any(|step| step.script.is_none()),
            "--driver needs a library among the guests"
        );
        let reader = guest::caching_reader(session)?;
        let mut guests = Vec::new();
        for ((path, mut step), number) in self.guests.iter().zip(steps).zip(1..) {
            let (option, admitted) = admit(path, &step, &reader)?;
            let name = [self.name_of(path)].into_iter().chain(self.args_of(number).map(shell_word));
            let guest = NamedGuest { name: Vec::from_iter(name).join(" "), ..admitted };
            let mut options = vec![(option, OsString::from(path))];
            if let (Some(function), None) = (&self.call.invoke, &step.script) {
                guest::check_has_functions(guest.wasm(), &guest.name, function)?;
                step.inputs.prepend_arg(function);
                options.push(("--invoke", function.into()));
            }
            options.extend(step.driver.driver.clone().map(|driver| ("--driver", driver)));
            if let (Some(name), Some(_)) = (&self.runtime, &step.runtime) {
                options.push(("--runtime", name.to_string().into()));
            }
            options.extend(self.with_own_args(&self.job, number).options());
            if std::env::args_os().any(|arg| arg.as_encoded_bytes().starts_with(b"--data-dir")) {
                options.push(("--data-dir", session.data_dir().into()));
            }
            let job = step.job(GuestSource::Stored(guest.digest), &guest.name, session)?;
            let (settings, timeout_ms) = read_job(&job, guest.digest, session)?;
            let engine = match &self.engines {
                Some(engines) => engines.0[0],
                None => verifier.engine_for(&guest),
            };
            let timeout_ms = Some(timeout_ms);
            let sees_file_names = step.sees_file_names();
            guests.push(ComparedGuest {
                guest,
                settings,
                is_script: step.script.is_some(),
                sees_file_names,
                timeout_ms,
                engine,
                options,
            });
        }
        Ok(guests)
    }

    fn args_of(&self, guest: usize) -> impl Iterator<Item = &str> {
        self.guest_args.iter().filter(move |(number, _)| *number == guest).map(|(_, arg)| &**arg)
    }

    fn with_own_args(&self, job: &JobInputArgs, guest: usize) -> JobInputArgs {
        let mut job = job.clone();
        self.args_of(guest).for_each(|arg| job.append_arg(arg));
        job
    }

    fn step(&self, path: &Path, job: JobInputArgs, session: &Session) -> anyhow::Result<JobStep> {
        anyhow::ensure!(
            job.world.output != Some(OutputSource::Changes),
            "`compare` always compares the changed files; omit `--output-from changes`"
        );
        let (program, runtime) = (NamedProgram::of(path), self.runtime.as_ref());
        let step = JobStep::of_program(&program, job, runtime, OutputSource::Tree, session)?;
        Ok(if program.is_script() { step } else { JobStep { driver: self.call.clone(), ..step } })
    }

    /// Returns the file's name, or its path if another guest has that name.
    fn name_of(&self, path: &Path) -> String {
        let namesakes = self.guests.iter().filter(|it| it.file_name() == path.file_name());
        match (path.file_name(), namesakes.count()) {
            (Some(name), 1) => name.display().to_string(),
            _ => path.display().to_string(),
        }
    }
}

/// Returns the option of `run` that names the guest, and its module.
fn admit(
    path: &Path,
    step: &JobStep,
    reader: &GuestReader,
) -> anyhow::Result<(&'static str, NamedGuest)> {
    let module = step.module.as_deref().unwrap_or_default();
    if let Some(workload) = module.to_str().and_then(Workload::named)
        && guest::find(module, reader.stored()).is_err()
    {
        return Ok(("--workload", reader.guest_of_workload(&workload)?));
    }
    Ok((NamedProgram::of(path).language.option(), step.driver.admit(module, reader)?))
}
