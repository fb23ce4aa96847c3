//! The command line as it was called: the program's name in each text, the data directory that
//! belongs to the name, and the arguments.

use std::env;
use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::StyledStr;
use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _};
use compute_base::program::{self, NODE, named};
use compute_commands::EXEC_ERROR;
use compute_commands::deferred::deferring;
use compute_interface::terminal::{ExitStatus, print_error};

use super::detached::DetachedValue;
use super::{Cli, habits, help, nodejs, suggestion, url_paths};

/// Data directory of `node`, below the current one.
const LOCAL_DATA: &str = "node-data";
/// Data directory of an installed program, below that of the user's programs (XDG Base Directory
/// Specification).
const HOME_DATA: &str = "compute-node";

const HOME_HELP: &str = "Directory of the node's config, state and cache [default: `node-data` if \
    it exists here, or else `~/.local/share/compute-node`]";

/// Parses the command line. An empty environment variable counts as unset.
pub fn parse() -> Cli {
    program::called_as(&env::args_os().next().unwrap_or_default());
    let words = Vec::from_iter(env::args_os());
    let mut detached = Vec::new();
    let matches = deferring(completed, || {
        let mut command = without_empty_settings(command());
        let matches = command.try_get_matches_from_mut(&words);
        matches.inspect(|matches| detached = DetachedValue::all(&command, matches, &words))
    });
    if let Ok(Err(error)) = matches.as_ref().map(|matches| url_paths::refuse(NODE, matches)) {
        print_error("error", &error);
        std::process::exit(error_code().into());
    }
    let parsed = matches.and_then(|matches| Cli::from_arg_matches(&matches));
    let parsed = parsed.unwrap_or_else(|mut error| {
        if !habits::improve(&mut error) {
            nodejs::hand_over(&error);
            suggestion::improve(&mut error, command);
        }
        if !error.use_stderr() {
            error.exit();
        }
        let _ = error.print();
        std::process::exit(error_code().into())
    });
    Cli { detached, ..parsed }
}

/// Returns the exit code for an error of the node. Under `exec`, the usual one is a guest's.
pub fn error_code() -> u8 {
    let is_exec = habits::called_command().is_some_and(|name| name == "exec");
    if is_exec { EXEC_ERROR } else { ExitStatus::Error as u8 }
}

fn without_empty_settings(command: Command) -> Command {
    let is_empty = |name: &OsStr| env::var_os(name).is_some_and(|value| value.is_empty());
    let unset = |arg: Arg| match arg.get_env() {
        Some(name) if is_empty(name) => arg.env(None),
        _ => arg,
    };
    command.mut_args(unset).mut_subcommands(without_empty_settings)
}

/// Completes the definition of a command that is called.
fn completed(command: Command) -> Command {
    let is_named = program::name() == NODE;
    without_empty_settings(if is_named { command } else { with_name(command) })
}

/// Returns the definition of the command line, for its help, man pages and completions, too.
pub fn command() -> Command {
    let command = help::with_overview(Cli::command());
    if program::name() == NODE {
        return command;
    }
    let data_dir = |arg: Arg| arg.help(HOME_HELP).hide_default_value(true);
    with_name(command.name(program::name()).mut_arg("data_dir", data_dir))
}

/// Returns the definition without its hidden commands, which `clap_complete` would offer.
pub fn shown_command() -> Command {
    let all = command();
    let shown = all.get_subcommands().filter(|command| !command.is_hide_set());
    Command::new(program::name())
        .version(env!("CARGO_PKG_VERSION"))
        .args(all.get_arguments())
        .subcommands(shown)
}

/// Puts the program's name into the texts of a command and of all below it.
fn with_name(mut command: Command) -> Command {
    let renamed = |text: &StyledStr| named(&text.to_string()).into_owned();
    if let Some(text) = command.get_about().map(renamed) {
        command = command.about(text);
    }
    if let Some(text) = command.get_long_about().map(renamed) {
        command = command.long_about(text);
    }
    if let Some(text) = command.get_after_help().map(renamed) {
        command = command.after_help(text);
    }
    if let Some(text) = command.get_after_long_help().map(renamed) {
        command = command.after_long_help(text);
    }
    let with_name_in_help = |mut arg: Arg| {
        if let Some(text) = arg.get_help().map(renamed) {
            arg = arg.help(text);
        }
        if let Some(text) = arg.get_long_help().map(renamed) {
            arg = arg.long_help(text);
        }
        arg
    };
    command.mut_args(with_name_in_help).mut_subcommands(with_name)
}

/// Returns the data directory for a command that names none. An installed program finds its data
/// from every directory.
pub fn default_data_dir() -> PathBuf {
    let local = PathBuf::from(LOCAL_DATA);
    if program::name() == NODE || local.is_dir() {
        return local;
    }
    let absolute =
        |name: &str| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let shared = || Some(absolute("HOME")?.join(".local/share"));
    absolute("XDG_DATA_HOME").or_else(shared).map_or(local, |data| data.join(HOME_DATA))
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;
    use std::num::NonZero;
    use std::time::Duration;

    use super::*;

    /// Options whose values are times, or that no command about a guest defines.
    const OTHERS: [&str; 5] = ["time_unix_ms", "timeout_ms", "from", "until", "max"];

    /// Adds each option of `command` that takes a number or a duration, with its text format.
    fn quantities(command: &Command, found: &mut Vec<(Arg, &'static str)>) {
        let numbers = [
            TypeId::of::<u8>(),
            TypeId::of::<u32>(),
            TypeId::of::<u64>(),
            TypeId::of::<usize>(),
            TypeId::of::<NonZero<u8>>(),
            TypeId::of::<NonZero<u32>>(),
            TypeId::of::<NonZero<u64>>(),
        ];
        for arg in command.get_arguments().filter(|arg| !OTHERS.contains(&arg.get_id().as_str())) {
            let id = arg.get_value_parser().type_id();
            if numbers.iter().any(|number| id == *number) {
                found.push((arg.clone(), " 0_1 "));
            } else if id == TypeId::of::<Duration>() {
                found.push((arg.clone(), " 5 s "));
            }
        }
        let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
        shown.for_each(|command| quantities(command, found));
    }

    #[test]
    fn each_option_takes_the_forms_of_its_quantity() {
        let mut found = Vec::new();
        quantities(&Cli::command(), &mut found);
        assert!(found.len() >= 20, "only {} options are found", found.len());
        for (arg, text) in found {
            let parser = arg.get_value_parser().clone();
            let command = Command::new("node").arg(Arg::new("value").value_parser(parser));
            let parsed = command.try_get_matches_from(["node", text]);
            let id = arg.get_id();
            assert!(parsed.is_ok(), "parse `{id}` by `quantity`: {}", parsed.unwrap_err());
        }
    }
}
