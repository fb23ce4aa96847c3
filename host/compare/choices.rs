//! The open choices, as a comparison treats them and as its report names them.

use compute_sandbox::examine::{Choice, Choices, Variation};

use crate::guest::{ComparedGuest, HiddenInputs};

/// Several guests must agree with each other under these. The others have events that differ from
/// guest to guest, so each guest is compared only with itself.
pub const SHARED: Choices =
    Choices::of(&[Choice::Seed, Choice::Time, Choice::Listing, Choice::Nan]);

/// All hosts agree on these, and another build does not. A guest that depends on one of them may
/// change with any other choice too. The earlier ones explain the later.
pub const OF_BUILD: Choices = Choices::of(&[Choice::Stack, Choice::Heap, Choice::Addresses]);

/// The choices that an option of `run` sets.
pub const OF_OPTIONS: Choices = Choices::of(&[Choice::Seed, Choice::Time]);

/// The words for a choice.
pub struct ChoiceWords {
    /// Follows "depends on".
    pub noun: &'static str,
    /// Precedes the place of an event.
    pub verb: &'static str,
    /// The function of WASI that has the event, for a guest whose code shows no place.
    pub call: Option<&'static str>,
}

impl ChoiceWords {
    pub const fn of(choice: Choice) -> Self {
        let (noun, verb, call) = match choice {
            Choice::Seed => ("the seed", "random bytes drawn", Some("random_get")),
            Choice::Time => ("the time", "read", Some("clock_time_get")),
            Choice::Listing => ("the order of a directory's entries", "listed", Some("fd_readdir")),
            Choice::Reads => ("short reads of standard input", "read", Some("fd_read")),
            Choice::Writes => ("short writes to standard output", "written", Some("fd_write")),
            Choice::Metadata => ("inodes or file times", "queried", Some("filestat_get")),
            Choice::Clock => ("the clock's speed or resolution", "read", Some("clock_time_get")),
            Choice::Nan => ("the sign of a NaN", "computed", None),
            Choice::Stack => ("uninitialised stack memory", "reserved", None),
            Choice::Heap => ("uninitialised heap memory", "allocated", None),
            Choice::Addresses => ("the addresses of heap blocks", "allocated", None),
        };
        Self { noun, verb, call }
    }
}

/// Returns the names of the choices, separated by commas.
pub fn names_of(choices: Choices) -> String {
    Vec::from_iter(choices.iter().map(Choice::name)).join(", ")
}

/// Returns the way in which a variation sets a choice, such as `--seed 1`.
pub fn setting_of(choice: Choice, variation: Variation, usual: HiddenInputs) -> String {
    let hidden = usual.varied(variation);
    let text = match choice {
        Choice::Seed => return format!("--seed {}", hidden.seed),
        Choice::Time => return format!("--time {}", hidden.time()),
        Choice::Listing => "reversed listings",
        Choice::Reads => "short reads",
        Choice::Writes => "short writes",
        Choice::Metadata => "other inodes and file times",
        Choice::Clock if variation.round == 0 => "a fast clock",
        Choice::Clock => "a coarse clock",
        Choice::Nan => "negative NaNs",
        Choice::Stack => "a filled stack",
        Choice::Heap => "a filled heap",
        Choice::Addresses => "other addresses",
    };
    text.to_owned()
}

impl ComparedGuest {
    /// Returns the choices that no run of this guest varies, and the reason.
    pub(crate) fn fixed_choices(&self) -> Option<(Choices, &'static str)> {
        if self.is_script {
            Some((Choices::OF_CODE, "the code is that of an interpreter"))
        } else if self.guest.module.is_component() {
            // The adapter takes each write for whole, and the linker moves the memory.
            Some((OF_BUILD | Choice::Writes.into(), "a component"))
        } else {
            None
        }
    }

    /// Returns the part of `choices` that a run of this guest may vary.
    pub(crate) fn variable(&self, choices: Choices) -> Choices {
        self.fixed_choices().map_or(choices, |(fixed, _)| choices - fixed)
    }
}
