//! Open choices: what WASI, WebAssembly or a compiler leaves open, and a job pins. A [`Variation`]
//! chooses otherwise, to find out whether a result depends on that. No proof names a variation.

use std::ops::{BitAnd, BitOr, Sub};

use serde::{Deserialize, Serialize};

/// The dates of the rounds, in milliseconds since 1970.
const DATES_MS: [u64; 4] = [
    // 2029-06-14T10:23:17.123Z: office hours, and each field differs from the default time.
    1_876_126_997_123,
    // 2032-02-29T17:41:38.456Z: a leap day.
    1_961_689_298_456,
    // 2036-12-31T23:59:58.789Z: day 366, in the first week of the next year.
    2_114_380_798_789,
    // 2038-01-19T03:14:09Z: beyond a 32-bit `time_t`.
    2_147_483_649_000,
];

/// A kind of open choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Choice {
    Seed,
    Time,
    Listing,
    Reads,
    Writes,
    Metadata,
    Clock,
    Nan,
    Stack,
    Heap,
    Addresses,
}

impl Choice {
    pub const ALL: [Self; 11] = [
        Self::Seed,
        Self::Time,
        Self::Listing,
        Self::Reads,
        Self::Writes,
        Self::Metadata,
        Self::Clock,
        Self::Nan,
        Self::Stack,
        Self::Heap,
        Self::Addresses,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Seed => "seed",
            Self::Time => "time",
            Self::Listing => "listing",
            Self::Reads => "reads",
            Self::Writes => "writes",
            Self::Metadata => "metadata",
            Self::Clock => "clock",
            Self::Nan => "nan",
            Self::Stack => "stack",
            Self::Heap => "heap",
            Self::Addresses => "addresses",
        }
    }

    /// Returns the number of other ways in which it is chosen, one in each round.
    pub const fn rounds(self) -> u8 {
        match self {
            // The order of a small hash map changes with only some seeds.
            Self::Seed => 8,
            Self::Time => DATES_MS.len() as u8,
            Self::Metadata | Self::Clock => 2,
            _ => 1,
        }
    }

    /// Returns the export names of the globals by which a module varies a choice of
    /// [`Choices::OF_CODE`]: the count of its events, the first varied event, and the event that
    /// traps. Each is an `i64`.
    pub fn global_names(self) -> [String; 3] {
        ["events", "first", "stop"].map(|role| ["compute_", self.name(), "_", role].concat())
    }
}

/// A set of choices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choices(u16);

impl Choices {
    pub const ALL: Self = Self::of(&Choice::ALL);
    /// The choices that a guest makes without a host call. Only rewritten code varies them.
    pub const OF_CODE: Self =
        Self::of(&[Choice::Nan, Choice::Stack, Choice::Heap, Choice::Addresses]);

    pub const fn of(mut choices: &[Choice]) -> Self {
        let mut bits = 0;
        while let [first, rest @ ..] = choices {
            bits |= 1 << *first as u8;
            choices = rest;
        }
        Self(bits)
    }

    pub const fn contains(self, choice: Choice) -> bool {
        self.0 >> choice as u8 & 1 == 1
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the choice if there is exactly one.
    pub fn only(self) -> Option<Choice> {
        self.iter().next().filter(|_| self.0.is_power_of_two())
    }

    pub fn iter(self) -> impl Iterator<Item = Choice> {
        Choice::ALL.into_iter().filter(move |choice| self.contains(*choice))
    }
}

impl From<Choice> for Choices {
    fn from(choice: Choice) -> Self {
        Self::of(&[choice])
    }
}

impl FromIterator<Choice> for Choices {
    fn from_iter<I: IntoIterator<Item = Choice>>(choices: I) -> Self {
        choices.into_iter().fold(Self::default(), |all, choice| all | choice.into())
    }
}

impl BitOr for Choices {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Choices {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Choices {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// All that a run chooses otherwise than its job. The default varies nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variation {
    pub choices: Choices,
    /// Selects the way in which each choice is varied; see [`Choice::rounds`].
    pub round: u8,
    pub focus: Option<VariationFocus>,
}

/// Narrows a variation, to find the event that matters. An *event* is one use of a choice, such as
/// a listing. The events of each choice are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VariationFocus {
    pub choice: Choice,
    /// The earlier events of this choice are not varied.
    pub first_event: u64,
    pub stop: Option<VariationStop>,
}

/// The point at which a run traps, so that a backtrace shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VariationStop {
    FirstEvent,
    /// The write of the byte of standard output at this offset.
    OutputByte(u64),
}

impl Variation {
    /// Returns the first event of `choice` that is varied; `u64::MAX` for none.
    pub fn first_event(&self, choice: Choice) -> u64 {
        match self.focus {
            _ if !self.choices.contains(choice) => u64::MAX,
            Some(focus) if focus.choice == choice => focus.first_event,
            _ => 0,
        }
    }

    /// Returns the event of `choice` at which the run traps; `u64::MAX` for none.
    pub fn stop_event(&self, choice: Choice) -> u64 {
        match self.focus {
            Some(focus @ VariationFocus { stop: Some(VariationStop::FirstEvent), .. })
                if focus.choice == choice =>
            {
                focus.first_event
            }
            _ => u64::MAX,
        }
    }

    pub fn varies_code(&self) -> bool {
        !(self.choices & Choices::OF_CODE).is_empty()
    }

    /// Returns the seed that stands in for that of the job.
    pub const fn seed(&self, seed: u64) -> u64 {
        if self.choices.contains(Choice::Seed) {
            seed.wrapping_add(1 + self.round as u64)
        } else {
            seed
        }
    }

    /// Returns the time that stands in for that of the job.
    pub const fn time_unix_ms(&self, time_unix_ms: u64) -> u64 {
        if self.choices.contains(Choice::Time) {
            DATES_MS[self.round as usize % DATES_MS.len()]
        } else {
            time_unix_ms
        }
    }
}

/// The number of events of each choice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventCounts([u64; Choice::ALL.len()]);

impl EventCounts {
    pub const fn of(&self, choice: Choice) -> u64 {
        self.0[choice as usize]
    }

    pub const fn add(&mut self, choice: Choice, events: u64) {
        self.0[choice as usize] = self.of(choice).saturating_add(events);
    }

    /// Returns the choices that have an event.
    pub fn met(&self) -> Choices {
        Choice::ALL.into_iter().filter(|choice| self.of(*choice) > 0).collect()
    }
}
