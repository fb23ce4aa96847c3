//! `JobStep`: a program with its inputs, from which `run`, `exec` and `compare` build their job.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::driver::DriverArgs;
use crate::program::{NamedProgram, ProgramLanguage, as_module};
use crate::runtime::limits as runtime_limits;
use compute_agents::known::{KnownProgram, PYTHON, QUICKJS};
use compute_agents::{Runtimes, StoredRuntime, python_data};
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_files::Spool;
use compute_files::assets::read_asset;
use compute_files::job_inputs::JobInputArgs;
use compute_jobs::job::{Allowance, Asset, JobSpec, RunSettings, Workload, built_in};
use compute_jobs::modules::ModuleName;
use compute_remote::Session;
use compute_rerun::{JobInputs, SliceSource};
use compute_runner::RunResult;
use compute_runner::batch::{BatchJob, GuestSource};
use compute_sandbox::limits::Limits;
use compute_sandbox::process::PROCESS_ASSETS;
use compute_sandbox::{OutputSource, WorldSettings};

#[derive(Clone)]
pub struct JobStep {
    pub module: Option<OsString>,
    pub driver: DriverArgs,
    pub inputs: JobInputArgs,
    pub script: Option<PathBuf>,
    /// The runtime whose module this is. Its root tree is not among the inputs.
    pub runtime: Option<StoredRuntime>,
}

impl JobStep {
    pub fn of_module(module: Option<OsString>, inputs: JobInputArgs) -> Self {
        Self { module, driver: DriverArgs::default(), inputs, script: None, runtime: None }
    }

    /// Returns the step of a module or a script. For Python, `runtime` is the user's choice, and
    /// `output` applies unless the user has chosen one.
    pub fn of_program(
        program: &NamedProgram,
        inputs: JobInputArgs,
        runtime: Option<&ModuleName>,
        output: OutputSource,
        session: &Session,
    ) -> anyhow::Result<Self> {
        let path = &program.path;
        Ok(match program.language {
            ProgramLanguage::WebAssembly => Self::of_module(Some(path.into()), inputs),
            ProgramLanguage::JavaScript => Self::of_script(QUICKJS, path, inputs),
            ProgramLanguage::Python => match runtime_for(path, &inputs, runtime, session)? {
                Some(runtime) => Self::of_runtime(runtime, path, inputs, output),
                None => Self::of_script(PYTHON, path, inputs),
            },
        })
    }

    /// Returns the step of a process. If its directories have the script at `seen_at`, that finds
    /// the modules beside it.
    pub fn of_process(
        program: &Path,
        seen_at: Option<PathBuf>,
        mut inputs: JobInputArgs,
        session: &Session,
    ) -> Self {
        let module: PathBuf = match ProgramLanguage::of(program) {
            Some(ProgramLanguage::WebAssembly) | None => as_module(program.to_owned(), session),
            Some(language) => {
                let interpreter =
                    if language == ProgramLanguage::Python { PYTHON } else { QUICKJS };
                let script = seen_at
                    .unwrap_or_else(|| Path::new(PROCESS_ASSETS).join(inputs.add_file(program)));
                inputs.prepend_script(&Path::new("/").join(script), options_of(interpreter));
                interpreter.into()
            }
        };
        // As under wasmtime, the first argument is the name of the module's file.
        inputs.prepend_arg(module.file_name().unwrap_or_default());
        Self::of_module(Some(module.into()), inputs)
    }

    /// Turns a script into an asset of its interpreter.
    pub fn of_script(interpreter: &str, script: &Path, mut inputs: JobInputArgs) -> Self {
        inputs.add_script(script, options_of(interpreter));
        Self {
            script: Some(script.to_owned()),
            ..Self::of_module(Some(interpreter.into()), inputs)
        }
    }

    /// Does the same for a runtime. `output` applies unless the user has chosen one.
    fn of_runtime(
        runtime: StoredRuntime,
        script: &Path,
        mut inputs: JobInputArgs,
        output: OutputSource,
    ) -> Self {
        let output = inputs.world.output.get_or_insert(output).to_string();
        runtime.script_args(&output).rev().for_each(|arg| inputs.prepend_arg(arg));
        inputs.add_main(script);
        let module = Some(runtime.module.to_string().into());
        Self {
            script: Some(script.to_owned()),
            runtime: Some(runtime),
            ..Self::of_module(module, inputs)
        }
    }

    /// Returns the job that `guest` runs for this step. Packs the root tree.
    pub fn job(
        &self,
        guest: GuestSource,
        name: &str,
        session: &Session,
    ) -> anyhow::Result<BatchJob> {
        let inputs = &self.inputs;
        let mut job = BatchJob {
            args: Binary(inputs.joined()),
            assets: compute_remote::assets(inputs.assets(), inputs.tree_filter.as_ref())?,
            limits: inputs.limits,
            world: inputs.world.or(WorldSettings::default()),
            ..BatchJob::new(guest, name)
        };
        if let Some(runtime) = &self.runtime {
            job.assets.push(Runtimes::in_state(&session.state).root_source(runtime));
            job.limits = runtime_limits(job.limits, session)?;
        }
        Ok(job)
    }

    /// Returns the paths of the assets and of the module.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        self.inputs.assets().map(|(_, path)| path).chain(self.module.as_ref().map(Path::new))
    }

    /// Returns the same step with another source of its output.
    pub fn with_output(&self, output: OutputSource) -> Self {
        let mut step = self.clone();
        if let Some(runtime) = &self.runtime {
            let source = output.to_string();
            let mut args: Vec<_> = runtime.script_args(&source).map(OsString::from).collect();
            let joined = self.inputs.joined();
            let own = joined.split(|byte| *byte == 0).skip(args.len());
            args.extend(own.map(|arg| OsString::from_vec(arg.to_vec())));
            step.inputs = self.inputs.with_args(args);
        }
        step.inputs.world.output = Some(output);
        step
    }

    /// Returns whether the guest sees each input under the name of its file.
    pub fn sees_file_names(&self) -> bool {
        self.runtime.is_some() && self.inputs.world.input_name.is_none()
    }

    /// Returns whether the script or an argument contains a text.
    pub fn mentions(&self, text: &str) -> bool {
        self.script.as_deref().is_some_and(|script| text_of(script).contains(text))
            || String::from_utf8_lossy(&self.inputs.joined()).contains(text)
    }
}

/// Reads the assets of a job for runs of `module` that nobody signs. Returns the settings that the
/// node would give it, and the timeout.
pub fn read_job(
    job: &BatchJob,
    module: Digest,
    session: &Session,
) -> anyhow::Result<(RunSettings, u64)> {
    let config = session.node.config()?;
    let Allowance { limits, timeout_ms } = job.limits.or(match built_in(&module) {
        Some(_) => config.of_built_in,
        None => Allowance { limits: config.limits, timeout_ms: config.timeout_ms },
    });
    let settings = read_settings(job, limits, session)?;
    settings.check()?;
    Ok((JobSpec { workload: Workload::Stored(module), settings }.completed().settings, timeout_ms))
}

/// Builds the inputs of a job: the slice in `file` with its arguments. Data from a pipe is copied
/// into `spool`.
pub fn job_inputs(
    args: &JobInputArgs,
    file: &Path,
    session: &Session,
    spool: &mut Spool,
) -> anyhow::Result<JobInputs> {
    let config = session.node.config()?;
    let job = JobStep::of_module(None, args.clone()).job(GuestSource::FromFileName, "", session)?;
    let settings = read_settings(&job, args.limits.limits_or(config.limits), session)?;
    let copy = spool.copy_of(file, config.slice_bytes_max)?;
    let allowed = if copy.is_some() { Ok(()) } else { NodeFiles::default().check_path(file) };
    let file = std::path::absolute(copy.as_deref().unwrap_or(file))
        .with_context(|| format!("cannot find `{}`", file.display()))?;
    std::fs::metadata(&file)
        .and(allowed)
        .with_context(|| format!("cannot open slice `{}`", file.display()))?;
    Ok(JobInputs { slice: SliceSource::File(file), settings, timeout_ms: args.limits.timeout_ms })
}

fn read_settings(job: &BatchJob, limits: Limits, session: &Session) -> anyhow::Result<RunSettings> {
    let assets = read_assets(job, &Runtimes::in_state(&session.state))?;
    Ok(RunSettings { args: job.args.0[..].into(), assets, limits, world: job.world.clone().into() })
}

pub fn read_assets(job: &BatchJob, runtimes: &Runtimes) -> anyhow::Result<Vec<Asset>> {
    let nodes = NodeFiles::default();
    job.assets.iter().map(|asset| Ok(asset.clone().read(runtimes, &nodes)?)).collect()
}

/// Returns the options that precede a script.
fn options_of(interpreter: &str) -> &'static [&'static str] {
    if interpreter == QUICKJS { &["--std"] } else { &[] }
}

/// Returns the runtime `named`, or else the one that suits a script; `None` for plain Python.
fn runtime_for(
    script: &Path,
    inputs: &JobInputArgs,
    named: Option<&ModuleName>,
    session: &Session,
) -> anyhow::Result<Option<StoredRuntime>> {
    let runtimes = Runtimes::in_state(&session.state);
    let default = python_data::NAME.parse()?;
    let runtime = match named {
        Some(name) => Some(runtimes.find(name)?),
        None if inputs.root().is_some() || suits_plain_python(script, session)? => None,
        None => runtimes.get(&default)?,
    };
    if let Some(runtime) = &runtime {
        runtime.check_choice(named.unwrap_or(&default))?;
    }
    Ok(runtime)
}

/// Returns whether `python` is stored, and the script imports no package that it lacks.
fn suits_plain_python(script: &Path, session: &Session) -> anyhow::Result<bool> {
    let is_stored = session.node.modules()?.find(&PYTHON.parse()?).is_ok();
    Ok(is_stored && !imports_data_package(&text_of(script)))
}

/// Returns the text of a script, or nothing for a pipe, which can be read only once.
fn text_of(script: &Path) -> String {
    let text = script.is_file().then(|| read_asset("script", script).ok()).flatten();
    String::from_utf8_lossy(&text.unwrap_or_default()).into_owned()
}

fn imports_data_package(script: &str) -> bool {
    let is_package = |module: &str| {
        let top = module.trim_start().split(['.', ' ', '\t', '#']).next().unwrap_or_default();
        python_data::NEWEST.packages.contains(&top)
    };
    script.split(['\n', '\r', ';', '\u{feff}']).any(|statement| {
        match statement.trim().split_once(char::is_whitespace) {
            Some(("import", modules)) => modules.split(',').any(is_package),
            Some(("from", module)) => is_package(module),
            _ => false,
        }
    })
}

/// Returns the remedy for a script that has failed because plain Python lacks a package.
pub fn remedy_for(result: &RunResult) -> Option<String> {
    KnownProgram::of_digest(&result.proof.job().module).filter(|known| known.name == PYTHON)?;
    let reason = (!result.outcome.is_done()).then(|| result.reason())?;
    let package =
        reason.strip_prefix("ModuleNotFoundError: No module named '")?.strip_suffix('\'')?;
    python_data::NEWEST.packages.contains(&package).then(|| {
        format!(
            "the runtime `python-data` has {package}; fetch it with `node module get python-data`, \
            and add `--runtime python-data`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_import_of_a_package_counts() {
        for script in [
            "import numpy as np",
            "\u{feff}import sys, pandas\r\n",
            "def f():\n    from scipy.stats import norm",
            "import os; import matplotlib.pyplot as plt",
        ] {
            assert!(imports_data_package(script), "{script}");
        }
        for script in
            ["# import numpy", "print('pandas')", "import numpyish", "from os import yaml"]
        {
            assert!(!imports_data_package(script), "{script}");
        }
    }
}
