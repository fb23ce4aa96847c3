//! Suggestions for a mistyped command. Those of clap miss swapped letters in a short word, such as
//! `rnu`, and include the commands for child processes.

use std::env;

use clap::error::{ContextKind, ContextValue};
use clap::{Command, Error};
use compute_base::text::nearest_word;

/// Replaces the suggestions in an error about an unknown command. `define` returns all commands.
pub fn improve(error: &mut Error, define: impl FnOnce() -> Command) {
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand).cloned()
    else {
        return;
    };
    let program = define();
    let before = env::args_os().skip(1).take_while(|word| *word != *typed);
    let parent =
        before.fold(&program, |parent, word| parent.find_subcommand(word).unwrap_or(parent));
    // The only hidden group is `compute`, which users may type.
    let is_offered = |command: &&Command| !command.is_hide_set() || command.has_subcommands();
    let offered = || parent.get_subcommands().filter(is_offered).map(Command::get_name);

    let nearest = nearest_word(&typed, offered());
    let mut names = match (nearest, error.remove(ContextKind::SuggestedSubcommand)) {
        (Some(name), _) => vec![name.to_owned()],
        (None, Some(ContextValue::Strings(names))) => names,
        (None, _) => Vec::new(),
    };
    names.retain(|name| offered().any(|offered| offered == name));
    if !names.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
    }
}
