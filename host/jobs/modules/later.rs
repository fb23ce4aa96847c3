//! Compilation for later commands, in a process of its own: a command of half a second does not
//! wait for a compiler that takes five.

use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::Builder;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_sandbox::{CodeTier, ModuleOrigin};

use super::{Modules, ModulesError};
use crate::job::{Tenant, Workload, WorkloadGuest, built_in};

/// Hidden subcommand that compiles the module from standard input, and leaves its code in the data
/// directory by [`Modules::compile_for_later`].
pub const LATER_COMMAND: &str = "compile-for-later";

/// If this variable is not empty, a built-in module or a runtime waits for better code like any
/// other. It is for data directories that are thrown away, such as those of tests.
const NO_EAGER_VARIABLE: &str = "NODE_NO_EAGER_COMPILE";

/// Time after which another command starts the compiler for a built-in module again, because the
/// first one may have been killed. A compiler that always fails costs no more than one try in it.
const ATTEMPT_PAUSE: Duration = Duration::from_secs(600);

/// The way to start a process that compiles for later commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaterCompiler {
    /// This very program.
    pub program: PathBuf,
    pub data_dir: PathBuf,
}

impl LaterCompiler {
    /// Returns whether a module that is likely to run often is compiled before it has cost as much.
    pub fn is_eager() -> bool {
        std::env::var_os(NO_EAGER_VARIABLE).is_none_or(|value| value.is_empty())
    }

    /// Starts the process, which may outlive this one. It has a process group of its own, so an
    /// interrupt from the terminal does not reach it.
    pub fn start(&self, wasm: &[u8]) -> io::Result<Child> {
        let mut module = tempfile::tempfile()?;
        module.write_all(wasm)?;
        module.rewind()?;
        let data_dir = std::path::absolute(&self.data_dir)?;
        Command::new(&self.program)
            .args(["--data-dir".as_ref(), data_dir.as_os_str(), LATER_COMMAND.as_ref()])
            .env_clear()
            .current_dir("/")
            .process_group(0)
            .stdin(module)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
    }
}

impl Modules {
    /// Compiles a module for later processes, unless they have its code. Runs nothing.
    pub fn compile_for_later(&self, wasm: Vec<u8>) -> Result<(), ModulesError> {
        let digest = Digest::of(&wasm);
        let tenant = Tenant::OWNER;
        let Some(name) = self.file_name(&digest, CodeTier::Optimised) else { return Ok(()) };
        let Some(files) = &self.code else { return Ok(()) };
        // Commands go on while one process compiles, and may soon have cost as much again.
        let Some(claim) = files.claim(&name) else { return Ok(()) };
        if files.read(&name, &tenant).is_none() {
            let prepared = self.compiler.prepare_from(origin_of(&digest), &self.gate, wasm)?;
            // The user may have removed the data directory meanwhile, or the module with the claim.
            if files.is_there() && claim.metadata().is_ok_and(|claim| claim.nlink() > 0) {
                files.store(&name, &prepared.code, &tenant);
            }
        }
        Ok(())
    }

    /// Returns whether this command starts the compiler at its first run. Only the first
    /// command with a built-in module does, because that module is likely to run again.
    pub(super) fn begin_eager_attempt(&self, module: &Digest) -> bool {
        if !LaterCompiler::is_eager() || built_in(module).is_none() {
            return false;
        }
        let code = self.code.as_ref().zip(self.file_name(module, CodeTier::Optimised));
        code.is_some_and(|(files, name)| files.begin_attempt(&name, ATTEMPT_PAUSE))
    }

    /// Starts [`Self::compile_for_later`] in a process of its own. If this process still runs when
    /// that one ends, its later runs use the code too.
    pub(super) fn start_later(
        self: &Arc<Self>,
        compiler: &LaterCompiler,
        workload: &Workload,
        tenant: &Tenant,
    ) -> Result<(), ModulesError> {
        let digest = workload.digest();
        let started = match workload.module() {
            WorkloadGuest::Admitted(module) => compiler.start(module.wasm()),
            WorkloadGuest::Stored(digest) => compiler.start(&self.store()?.read(&digest)?),
        };
        // Without the process, the same gas later leads to the next attempt.
        let Ok(mut process) = started else { return Ok(()) };
        let modules = Arc::downgrade(self);
        let tenant = tenant.clone();
        let wait = move || {
            let is_done = process.wait().is_ok_and(|status| status.success());
            if let Some(modules) = modules.upgrade().filter(|_| is_done) {
                modules.adopt_optimised(digest, &tenant);
            }
        };
        // Without the thread, only later processes use the code.
        let _ = Builder::new().name("later".to_owned()).spawn(wait);
        Ok(())
    }
}

/// Returns the origin of a module, which decides how long the compiler may take.
pub fn origin_of(module: &Digest) -> ModuleOrigin {
    built_in(module).map_or(ModuleOrigin::Stranger, |_| ModuleOrigin::Program)
}
