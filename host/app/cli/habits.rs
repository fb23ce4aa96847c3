//! Command lines in the manner of other runtimes, such as `node run tool.wasm -l`. Their errors
//! get a hint.

use std::env;
use std::ffi::OsString;
use std::path::Path;

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use compute_base::program::named;
use compute_interface::terminal::print_error;

const HINT: &str = "to give a program its own arguments, use `node exec PROGRAM ARG`, with `--dir \
    DIR` before the program for its files; to run it on slices, use `node run PROGRAM SLICE --arg \
    ARG`";

/// Returns the name of the command among the words of this process.
pub fn called_command() -> Option<OsString> {
    let mut words = env::args_os().skip(1);
    loop {
        match words.next()? {
            word if word == "--data-dir" => drop(words.next()),
            word if word == "compute" || word.as_encoded_bytes().starts_with(b"-") => {}
            command => return Some(command),
        }
    }
}

/// Adds the hint to an error of the parser if it applies, and returns whether it does.
pub fn improve(error: &mut Error) -> bool {
    let name = called_command().unwrap_or_default();
    let is_module = Path::new(&name).extension().is_some_and(|it| it == "wasm" || it == "wat");
    let applies = match error.kind() {
        ErrorKind::InvalidSubcommand => is_module,
        ErrorKind::UnknownArgument => name == "run",
        _ => false,
    };
    if applies {
        // The parser's own tip is `--`, which makes a word an input.
        let tips = vec![named(HINT).to_string().into()];
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    applies
}

/// Prints the hint after a `run` has missed a file behind `--`.
pub fn after_failure() {
    let mut files = env::args_os().skip_while(|word| word != "--").skip(1);
    if called_command().is_some_and(|name| name == "run")
        && files.any(|file| file != "-" && !Path::new(&file).exists())
    {
        print_error("note", &HINT);
    }
}
