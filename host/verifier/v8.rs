//! V8, the engine of Node.js and Chromium. It checks proofs by the package in `javascript/`, which
//! is a part of this program.

use std::ffi::{OsStr, OsString};
use std::io::Write as _;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context as _;
use flate2::write::GzDecoder;

use crate::nodejs;
use compute_jobs::export::{CHECKER, JAVASCRIPT_PACKAGE};
use compute_jobs::job::COPIED_BYTES_MAX;
use compute_layout::Verdict;
use compute_proof::SliceProof;
use compute_rerun::{JobInputs, SliceSource};
use compute_sandbox::deny_changes;
use compute_sandbox::mapped::read_whole;

pub const V8: &str = "v8";

/// Runs the job of `proof` in Node.js. `wasm` is its module in the binary format.
///
/// # Errors
///
/// Node.js is missing, or the files for it cannot be written.
pub fn recheck_in_v8(
    proof: &SliceProof,
    wasm: &[u8],
    inputs: &JobInputs,
) -> anyhow::Result<Verdict> {
    let bytes = inputs.settings.assets_bytes();
    if bytes > COPIED_BYTES_MAX {
        return Ok(Verdict::Unverifiable(format!(
            "{V8}: the assets have {bytes} bytes, and this engine takes {COPIED_BYTES_MAX}; use \
            another engine"
        )));
    }
    let nodejs = nodejs::first_on_path().context(
        "the engine `v8` needs Node.js, which is not on the PATH; install it, or leave `v8` out",
    )?;
    let folder = tempfile::tempdir().context("cannot create a folder for Node.js")?;
    let write = |name: &str, bytes: &[u8]| -> anyhow::Result<PathBuf> {
        let file = folder.path().join(name);
        std::fs::write(&file, bytes)
            .with_context(|| format!("cannot write `{}`", file.display()))?;
        Ok(file)
    };
    for (name, text) in JAVASCRIPT_PACKAGE {
        write(name, text.as_bytes())?;
    }
    let mut code = GzDecoder::new(Vec::new());
    code.write_all(CHECKER)?;
    write("verify.wasm", &code.finish()?)?;

    let mut files = vec![write("job.proof", &proof.to_bytes())?, write("job.wasm", wasm)?];
    files.push(match &inputs.slice {
        SliceSource::File(path) => path.clone(),
        SliceSource::Bytes(bytes) => write("job.slice", bytes)?,
    });
    for (index, asset) in inputs.settings.assets.iter().enumerate() {
        files.push(write(&format!("{index}.asset"), &read_whole(asset)?)?);
    }
    let options =
        [("--arg=", &*inputs.settings.args), ("--env=", &*inputs.settings.world.environment)];
    let options = options.into_iter().flat_map(|(option, values)| {
        let values = values.split(|byte| *byte == 0).filter(|_| !values.is_empty());
        values.map(|value| OsString::from_vec([option.as_bytes(), value].concat()))
    });
    let timeout = inputs.timeout_ms.map(|timeout| format!("--timeout={timeout}"));
    let mut command = Command::new(&nodejs);
    command.arg(folder.path().join("cli.js")).args(files).args(options).args(timeout);
    // A separate thread drops its privileges, and Node.js inherits the restrictions.
    let run = || deny_changes().and_then(|()| command.output());
    let ran = std::thread::scope(|scope| scope.spawn(run).join());
    let ran = ran.map_err(|_| anyhow::anyhow!("the thread of Node.js panicked"))?;
    let ran = ran.with_context(|| format!("cannot start `{}`", nodejs.display()))?;
    Ok(verdict(&String::from_utf8_lossy(&ran.stdout), OsStr::from_bytes(&ran.stderr)))
}

/// Returns the verdict that `cli.js` printed.
fn verdict(said: &str, errors: &OsStr) -> Verdict {
    match said.lines().next().unwrap_or_default().split_once(": ") {
        Some(("agree", _)) => Verdict::Agree,
        Some(("disagree", why)) => Verdict::Disagree(format!("{V8}: {why}")),
        Some(("not comparable", why)) => Verdict::NotComparable(why.to_owned()),
        Some((_, why)) => Verdict::Unverifiable(format!("{V8}: {why}")),
        None => Verdict::Unverifiable(format!("{V8}: {}", errors.to_string_lossy().trim_end())),
    }
}
