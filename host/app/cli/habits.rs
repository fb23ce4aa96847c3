//! Command lines in the manner of other runtimes, such as `node run tool.wasm -l`. Their errors
//! show the commands that work.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, Error};
use compute_base::program;
use compute_base::text::{shell_line, shell_word};
use compute_interface::terminal::print_error;

/// Options of `run` whose value is the program.
const PROGRAM_OPTIONS: [&str; 3] = ["module", "python", "javascript"];

/// The words of a `run`, by their meaning.
#[derive(Default)]
struct RunLine {
    /// The words before `run`.
    before: Vec<OsString>,
    /// The options of `run`, as they were written; apart from them, one that names the program.
    own: Vec<OsString>,
    program_option: Vec<OsString>,
    /// The options that `exec` has too.
    shared: Vec<OsString>,
    program: Option<OsString>,
    inputs: Vec<OsString>,
    directories: Vec<OsString>,
    /// The values of `--arg`, and the words that are meant as such.
    named_args: Vec<OsString>,
    stray_args: Vec<OsString>,
}

/// Returns the index and the name of the command among the words of this process.
pub fn called_command() -> Option<(usize, OsString)> {
    let mut words = env::args_os().enumerate().skip(1);
    loop {
        match words.next()? {
            (_, word) if word == "--data-dir" => drop(words.next()),
            (_, word) if word == "compute" || word.as_encoded_bytes().starts_with(b"-") => {}
            command => return Some(command),
        }
    }
}

/// Adds the commands that work to an error of the parser, and returns whether there are any.
pub fn improve(error: &mut Error, define: impl FnOnce() -> Command) -> bool {
    let words = Vec::from_iter(env::args_os());
    let Some((at, name)) = called_command() else { return false };
    let is_module = Path::new(&name).extension().is_some_and(|it| it == "wasm" || it == "wat");
    let tips = match error.kind() {
        ErrorKind::InvalidSubcommand if is_module => {
            let mut line = RunLine { before: words[1..at].into(), ..RunLine::default() };
            (line.program, line.stray_args) = (Some(name), words[at + 1..].into());
            Vec::from_iter(line.as_exec().map(|exec| format!("to run a module, use `{exec}`")))
        }
        ErrorKind::UnknownArgument if name == "run" => {
            RunLine::read(&words, at, &define()).map(|line| line.tips()).unwrap_or_default()
        }
        _ => return false,
    };
    if tips.is_empty() {
        return false;
    }
    // The parser's own tip is `--`, which makes a word an input.
    let tips = tips.into_iter().map(Into::into).collect();
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    true
}

/// Shows the commands that work after a `run` has missed a file behind `--`.
pub fn after_failure(define: impl FnOnce() -> Command) {
    let words = Vec::from_iter(env::args_os());
    let mut files = words.iter().skip_while(|word| *word != "--").skip(1);
    if let Some((at, _)) = called_command().filter(|(_, name)| name == "run")
        && files.any(|file| file != "-" && !Path::new(file).exists())
        && let Some(line) = RunLine::read(&words, at, &define())
    {
        line.tips().iter().for_each(|tip| print_error("note", tip));
    }
}

impl RunLine {
    /// Sorts the words behind `words[at]`. An unknown option or `--` ends the inputs.
    fn read(words: &[OsString], at: usize, all: &Command) -> Option<Self> {
        let (run, exec) = (all.find_subcommand("run")?, all.find_subcommand("exec")?);
        let before = words[1..at].iter().filter(|word| *word != "compute").cloned().collect();
        let mut line = Self { before, ..Self::default() };
        let mut words = words[at + 1..].iter().cloned();
        let mut has_dashes = false;
        while let Some(word) = words.next() {
            let is_option = !has_dashes && word != "-" && word.as_encoded_bytes().starts_with(b"-");
            let known = [run, all, exec].into_iter().find_map(|it| option_in(it, &word));
            let known = known.filter(|(option, _)| is_option && is_of_run(option, run, all));
            if is_option && word == "--" {
                has_dashes = true;
            } else if let Some((option, attached)) = known {
                let needs_word = attached.is_none() && takes_next_word(option);
                let next = if needs_word { Some(words.next()?) } else { None };
                let written = Vec::from_iter([word].into_iter().chain(next.clone()));
                line.add_option(option.get_long()?, attached.or(next), written, exec);
            } else if line.program.is_none() && !is_option {
                line.program = Some(word);
            } else if is_option || has_dashes || !line.stray_args.is_empty() || !is_input(&word) {
                // An unknown option before the program is a mistake in one of `run`.
                line.program.as_ref()?;
                line.stray_args.push(word);
            } else {
                line.inputs.push(word);
            }
        }
        if !line.directories.is_empty() {
            line.program.get_or_insert_with(|| "PROGRAM".into());
        }
        Some(line)
    }

    fn add_option(
        &mut self,
        name: &str,
        value: Option<OsString>,
        written: Vec<OsString>,
        exec: &Command,
    ) {
        let is_shared = exec.get_arguments().any(|option| option.get_long() == Some(name));
        match name {
            "dir" => return self.directories.extend(value),
            "root" => {
                let mount = |root| [root, "/".into()].join(OsStr::new("::"));
                self.shared
                    .extend(value.into_iter().flat_map(|root| ["--dir".into(), mount(root)]));
            }
            "arg" => self.named_args.extend(value),
            "data-dir" => self.shared.extend_from_slice(&written),
            _ if PROGRAM_OPTIONS.contains(&name) => {
                self.inputs.splice(..0, std::mem::replace(&mut self.program, value));
                self.program_option = written;
                return;
            }
            _ if is_shared && value.is_none_or(|value| value != "-") => {
                self.shared.extend_from_slice(&written);
            }
            _ => {}
        }
        self.own.extend(written);
    }

    fn tips(&self) -> Vec<String> {
        let exec = self.as_exec().map(|exec| format!("to use the program as a tool, use `{exec}`"));
        let run = self.as_run().map(|run| format!("to run it on slices, use `{run}`"));
        exec.into_iter().chain(run).collect()
    }

    /// Returns the directories of the guest. It needs the current one if an argument is in that.
    fn directories(&self) -> Vec<OsString> {
        let is_here = |word: &OsString| Path::new(word).is_relative() && Path::new(word).exists();
        let has_any = !self.directories.is_empty() || self.shared.iter().any(|it| it == "--dir");
        match !has_any && self.stray_args.iter().any(is_here) {
            true => vec![".".into()],
            false => self.directories.clone(),
        }
    }

    fn as_exec(&self) -> Option<String> {
        let mut words = self.command("exec");
        words.extend(self.directories().into_iter().flat_map(|path| ["--dir".into(), path]));
        words.extend_from_slice(&self.shared);
        words.push(self.program.clone()?);
        words.extend(self.named_args.iter().chain(&self.stray_args).cloned());
        match &self.inputs[..] {
            [] => Some(shell_line(words)),
            [only] if only == "-" => Some(shell_line(words)),
            [only] if Path::new(only).is_file() => {
                Some(format!("{} < {}", shell_line(words), shell_word(only)))
            }
            _ => None,
        }
    }

    fn as_run(&self) -> Option<String> {
        let mut words = self.command("run");
        // Without an input, only the first path can name the program.
        match self.program_option.is_empty() || self.inputs.is_empty() {
            true => words.push(self.program.clone()?),
            false => words.extend_from_slice(&self.program_option),
        }
        words.extend(self.inputs.iter().chain(&self.own).cloned());
        match &self.directories()[..] {
            [] => {}
            [only] if only == "." => words.extend(["--root".into(), only.clone()]),
            _ => return None,
        }
        words.extend(self.stray_args.iter().flat_map(|arg| ["--arg".into(), arg.clone()]));
        Some(shell_line(words))
    }

    fn command(&self, name: &str) -> Vec<OsString> {
        [&[program::name().into()], &self.before[..], &[name.into()]].concat()
    }
}

/// Returns the option of a command that a word names, and the value within that word.
fn option_in<'a>(command: &'a Command, word: &OsStr) -> Option<(&'a Arg, Option<OsString>)> {
    let word = word.to_str()?;
    let (name, value) = word.split_once('=').map_or((word, None), |(name, it)| (name, Some(it)));
    let is_named = |option: &&Arg| {
        let longs =
            option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default());
        let mut names = longs.map(|long| format!("--{long}"));
        names.any(|it| it == name) || option.get_short().is_some_and(|it| format!("-{it}") == name)
    };
    Some((command.get_arguments().find(is_named)?, value.map(Into::into)))
}

/// Of the options that only `exec` has, `--dir` is the one that other runtimes have too.
fn is_of_run(option: &Arg, run: &Command, all: &Command) -> bool {
    let mut own = run.get_arguments().chain(all.get_arguments());
    option.get_long() == Some("dir") || own.any(|it| it.get_long() == option.get_long())
}

fn takes_next_word(option: &Arg) -> bool {
    option.get_action().takes_values()
        && option.get_num_args().is_none_or(|count| count.takes_values())
}

fn is_input(word: &OsStr) -> bool {
    word == "-" || Path::new(word).exists()
}
