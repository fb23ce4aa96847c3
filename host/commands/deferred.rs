//! `Deferred`: the options of a command, defined only if the command is called. There are hundreds
//! of options, and to define them all takes longer than a short command.

use std::cell::Cell;

use clap::{ArgMatches, Args, Command, Error, FromArgMatches, Subcommand};

/// The options or the subcommands `T` of a command.
pub struct Deferred<T>(pub T);

/// Changes the definition of a command.
type Finish = fn(Command) -> Command;

thread_local! {
    /// Present while a command line is parsed. Without it, all is defined at once, because help
    /// pages and completions need all.
    static FINISH: Cell<Option<Finish>> = const { Cell::new(None) };
}

/// Calls `parse`, and meanwhile defers definitions. `finish` completes each of them.
pub fn deferring<R>(finish: Finish, parse: impl FnOnce() -> R) -> R {
    FINISH.set(Some(finish));
    let parsed = parse();
    FINISH.set(None);
    parsed
}

/// Adds definitions to `command`, now or when it is called. `define` is `add` and [`completed`].
fn add(command: Command, add: Finish, define: Finish) -> Command {
    if FINISH.get().is_some() { command.defer(define) } else { add(command) }
}

/// Adds definitions to a command that is called.
fn completed(command: Command, add: Finish) -> Command {
    let (about, long_about) = (command.get_about().cloned(), command.get_long_about().cloned());
    let after_help = command.get_after_help().cloned();
    let mut command = add(command);
    // Texts about the command itself replace those about the type of its options.
    if let Some(about) = about {
        command = command.about(about).long_about(None);
    }
    if let Some(about) = long_about {
        command = command.long_about(about);
    }
    if let Some(help) = after_help {
        command = command.after_help(help);
    }
    match FINISH.get() {
        Some(finish) => finish(command),
        None => command,
    }
}

impl<T: FromArgMatches> FromArgMatches for Deferred<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        T::from_arg_matches(matches).map(Self)
    }

    fn from_arg_matches_mut(matches: &mut ArgMatches) -> Result<Self, Error> {
        T::from_arg_matches_mut(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.0.update_from_arg_matches(matches)
    }
}

impl<T: Args> Args for Deferred<T> {
    fn augment_args(command: Command) -> Command {
        add(command, T::augment_args, |command| completed(command, T::augment_args))
    }

    fn augment_args_for_update(command: Command) -> Command {
        T::augment_args_for_update(command)
    }
}

impl<T: Subcommand> Subcommand for Deferred<T> {
    fn augment_subcommands(command: Command) -> Command {
        add(command, T::augment_subcommands, |command| completed(command, T::augment_subcommands))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        T::augment_subcommands_for_update(command)
    }

    fn has_subcommand(name: &str) -> bool {
        T::has_subcommand(name)
    }
}
