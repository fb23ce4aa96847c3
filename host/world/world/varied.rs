//! The world under a [`Variation`](crate::choice::Variation): counts the events of the host's
//! choices, and has the other answer to each.

use super::World;
use super::directory::Inode;
use super::file_time::FileTime;
use crate::choice::{Choice, VariationStop};

/// The start of a stream that is never cut. Small guests rely on that for answers such as `yes`.
const WHOLE_BYTES: u64 = 16;

/// Time that passes before each reading of a fast clock.
const FAST_TICK_NS: u64 = 1_000_000_000;
/// The resolution of a coarse clock, about that of Windows.
const COARSE_NS: u64 = 16_000_000;

/// The distance between the times of two files. Each field of a time of day changes with it.
const FILE_AGE_STEP_NS: u64 = 3_661_001_001_001;
/// The age of an old file: 397 days. Each field of a date changes with it.
const OLD_FILE_AGE_NS: u64 = 397 * 86_400_000_000_000;

impl World {
    /// Counts an event, and returns whether it is varied.
    pub(crate) fn meet(&mut self, choice: Choice) -> bool {
        self.events.add(choice, 1);
        self.is_varied(choice)
    }

    /// Returns whether the last event was varied.
    pub(crate) fn is_varied(&self, choice: Choice) -> bool {
        self.events.of(choice).saturating_sub(1) >= self.start.variation.first_event(choice)
    }

    /// Returns whether the run has reached the stop of its variation.
    pub(crate) fn is_at_stop(&self, output_bytes: u64) -> bool {
        self.start.variation.focus.is_some_and(|focus| match focus.stop {
            None => false,
            Some(VariationStop::FirstEvent) => self.events.of(focus.choice) > focus.first_event,
            Some(VariationStop::OutputByte(offset)) => output_bytes > offset,
        })
    }

    /// Returns the length of a short read or write, where `bytes` at `position` are possible.
    pub(crate) fn short_length(
        &mut self,
        choice: Choice,
        position: u64,
        bytes: u64,
    ) -> Option<u64> {
        let short = bytes.div_ceil(2).max(WHOLE_BYTES.saturating_sub(position));
        (short < bytes && self.meet(choice)).then_some(short)
    }

    /// Counts a reading of a clock, and returns the time since the start that it shows. The clock
    /// of the first round is fast, and that of the second is coarse.
    pub(super) fn read_elapsed_ns(&mut self) -> u64 {
        if self.meet(Choice::Clock) && self.start.variation.round == 0 {
            self.elapse(FAST_TICK_NS);
        }
        self.elapsed_ns - self.coarse_resolution_ns().map_or(0, |step| self.elapsed_ns % step)
    }

    pub(crate) fn coarse_resolution_ns(&self) -> Option<u64> {
        (self.is_varied(Choice::Clock) && self.start.variation.round > 0).then_some(COARSE_NS)
    }

    /// Returns a time of a file as the program learns it. Varied, the files of the job have
    /// distinct ages: old ones that grow with the inode in the first round, and young ones that
    /// fall in the second.
    pub(crate) fn read_file_time(&mut self, inode: Inode, time: FileTime) -> u64 {
        let is_of_job = inode <= self.last_job_inode && matches!(time, FileTime::SinceStart(0));
        // The time of the program's own change is a reading of the clock.
        if !is_of_job && matches!(time, FileTime::SinceStart(_)) {
            self.meet(Choice::Time);
        }
        let ns = self.read_time(time);
        if !is_of_job || !self.is_varied(Choice::Metadata) {
            return ns;
        }
        let (youngest_ns, steps) = match self.start.variation.round {
            0 => (OLD_FILE_AGE_NS, inode),
            _ => (0, self.last_job_inode + 1 - inode),
        };
        ns.saturating_sub(youngest_ns).saturating_sub(steps.saturating_mul(FILE_AGE_STEP_NS))
    }

    /// Returns the bits that are inverted in each inode that the program learns. That reverses the
    /// order of the inodes, and keeps them distinct and within 32 bits.
    pub(crate) fn inode_mask(&self) -> u64 {
        if self.is_varied(Choice::Metadata) { i32::MAX as u64 } else { 0 }
    }
}
