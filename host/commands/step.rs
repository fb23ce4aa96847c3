//! `JobStep`: the program of a job with its inputs, and the choice of a Python for a script.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use crate::driver::DriverArgs;
use compute_agents::known::{KnownProgram, PYTHON, QUICKJS};
use compute_agents::{Runtimes, StoredRuntime, python_data};
use compute_files::assets::read_asset;
use compute_files::job_inputs::JobInputArgs;
use compute_jobs::modules::ModuleName;
use compute_remote::Session;
use compute_runner::RunResult;
use compute_sandbox::OutputSource;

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

    /// Turns a script into an asset of its interpreter.
    pub fn of_script(interpreter: &str, script: &Path, mut inputs: JobInputArgs) -> Self {
        inputs.add_script(script, if interpreter == QUICKJS { &["--std"] } else { &[] });
        Self {
            script: Some(script.to_owned()),
            ..Self::of_module(Some(interpreter.into()), inputs)
        }
    }

    /// Does the same for a runtime. `output` applies unless the user has chosen one.
    pub fn of_runtime(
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

/// Returns the runtime `named`, or else the one that suits a script; `None` for plain Python.
pub fn runtime_for(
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
