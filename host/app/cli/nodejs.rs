//! Node.js, which has a program `node` too. With this one first on the PATH, scripts and tools of
//! Node.js still start `node`, so their commands go to the next `node` there.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{self, Command};

use clap::Subcommand as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use compute_base::program::{self, NODE};
use compute_commands::nodejs::{all_on_path, id};

use super::{ExitStatus, NodeCommand, print_error};

/// Extensions that Node.js adds to the name of a script.
const SCRIPTS: [&str; 4] = ["js", "cjs", "mjs", "json"];

/// Starts Node.js in place of this process if only Node.js understands the command line. Returns if
/// the command line is a mistake in one of this program.
pub fn hand_over(error: &clap::Error) {
    let arguments: Vec<OsString> = env::args_os().skip(1).collect();
    let is_for_nodejs = arguments.first().is_some_and(|first| is_refused(error, first));
    if program::name() != NODE || !is_for_nodejs {
        return;
    }
    let failure = match next_on_path(&env::var_os("PATH").unwrap_or_default()) {
        Some(next) => {
            let error = Command::new(&next).arg0(NODE).args(arguments).exec();
            format!("cannot start `{}`: {error}", next.display())
        }
        None => "this `node` runs WebAssembly and is not Node.js, which is not on the PATH; \
            `node --help` lists the commands"
            .to_owned(),
    };
    print_error("error", &failure);
    process::exit(ExitStatus::Error as i32);
}

/// Returns whether the error is about the first argument, and that is an option or a script.
fn is_refused(error: &clap::Error, first: &OsStr) -> bool {
    let context = match error.kind() {
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => return false,
    };
    let Some(ContextValue::String(refused)) = error.get(context) else { return false };
    let first = first.to_string_lossy();
    match first.starts_with('-') {
        // `-pe` is refused for its `-p`, and `--eval=1` for `--eval`.
        true => first.starts_with(refused.as_str()),
        false => first == *refused && !NodeCommand::has_subcommand(&first) && is_script(&first),
    }
}

/// Returns whether an argument is a script, and not a misspelt command.
fn is_script(word: &str) -> bool {
    let has_file = || SCRIPTS.iter().any(|end| Path::new(&format!("{word}.{end}")).exists());
    word == "inspect" || word.contains(['/', '.']) || Path::new(word).exists() || has_file()
}

/// Returns the first `node` behind this program on the PATH. Several copies of this program hand
/// over in the order of the PATH, so that each does so once.
fn next_on_path(path: &OsStr) -> Option<PathBuf> {
    let programs = all_on_path(path);
    let own = fs::metadata("/proc/self/exe").ok().map(|metadata| id(&metadata));
    let behind = programs.iter().position(|(_, id)| Some(*id) == own).map_or(0, |at| at + 1);
    programs.into_iter().nth(behind).map(|(program, _)| program)
}
