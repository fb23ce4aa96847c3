//! Words that follow an option whose optional value needs `=`, as in `--search 1000`. The parser
//! takes such a word for the next argument, which may be right: `--shrink inputs/`.

use std::ffi::OsString;
use std::path::Path;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use compute_interface::terminal::print_error;

/// A word that would be a valid value of the option before it.
pub struct DetachedValue {
    /// The option, with its dashes.
    pub option: String,
    pub word: OsString,
}

impl DetachedValue {
    /// Finds the detached values among the `words` that `command` has parsed.
    pub fn all(command: &Command, matches: &ArgMatches, words: &[OsString]) -> Vec<Self> {
        if let Some((name, matches)) = matches.subcommand() {
            let called = command.find_subcommand(name);
            return called.map_or_else(Vec::new, |called| Self::all(called, matches, words));
        }
        let is_given = |arg: &&Arg| {
            matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine)
        };
        let options = command.get_arguments().filter(|arg| arg.is_require_equals_set());
        options.filter(is_given).filter_map(|arg| Self::after(arg, words)).collect()
    }

    fn after(arg: &Arg, words: &[OsString]) -> Option<Self> {
        let option = format!("--{}", arg.get_long()?);
        let before_files = words.iter().take_while(|word| *word != "--");
        let word = before_files.skip_while(|word| **word != *option).nth(1)?;
        let value = Arg::new("value").value_parser(arg.get_value_parser().clone());
        let parser = Command::new("value").no_binary_name(true).arg(value);
        let is_value = word != "-" && parser.try_get_matches_from([word]).is_ok();
        is_value.then(|| Self { option, word: word.clone() })
    }

    /// Names the form with `=` after a command has failed, unless the word can be an input.
    pub fn print_hint(&self) {
        let Self { option, word } = self;
        let path = Path::new(word);
        let is_empty_directory = path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        if !path.exists() || is_empty_directory {
            let word = word.display();
            let note = format!(
                "`{word}` is not taken as the value of {option}; for that, write `{option}={word}`"
            );
            print_error("note", &note);
        }
    }
}
