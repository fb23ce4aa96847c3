//! `CutSample`: the start of an input, and cuts of it that show whether a result depends on them.

use std::fs::File;
use std::io;
use std::ops::Range;

use tempfile::NamedTempFile;

use crate::cut::{CutInputs, SplitInput, recipe_of};
use crate::records::RecordFile;

/// Start of the note for a job of several parts that ran without a sample.
pub const NO_SAMPLE: &str = "the steps are not tested on a sample";

/// Bytes that a sample should have: a ninth of the input, within these bounds.
const WANTED_BYTES: Range<u64> = (3 << 10)..(56 << 10);

/// A sample ends early at this length, or at that of [`RECORDS_MIN`] parts.
const BYTES_MAX: u64 = 256 << 10;

/// Records that three adjacent cuts need.
const RECORDS_MIN: usize = 4;

/// Multiples of the usual numbers of lines that a guest reads as one record. A sample of such a
/// length ends with a whole record, so a strict parser accepts it.
const LONG_PERIOD: usize = 120;
const PERIOD: usize = 12;

/// Parts that follow the first one in a fine cut.
const LATER_PARTS: usize = 4;

pub struct CutSample {
    pub input: usize,
    file: File,
    /// The end of the header and of each record, in bytes.
    ends: Vec<u64>,
}

impl CutInputs {
    /// Returns a sample of the longest input that is cut, or else of the longest one; `None` if
    /// that has no rule, or only one record.
    pub fn sample(&self) -> anyhow::Result<Option<CutSample>> {
        let last = self.parts.iter().max_by_key(|it| (!it.is_whole, it.records.end));
        let Some(last) = last else { return Ok(None) };
        let SplitInput { path, rule: Some(rule), .. } = &self.inputs[last.input] else {
            return Ok(None);
        };
        let file = File::open(path)?;
        let text = RecordFile::open(&file, *rule)?;
        let length = last.records.end;
        let wanted = (length / 9).clamp(WANTED_BYTES.start, WANTED_BYTES.end);
        let bytes_max = self.part_bytes.saturating_mul(RECORDS_MIN as u64).min(BYTES_MAX);
        let mut end = text.header_bytes();
        let mut ends = vec![end];
        while end < length {
            let records = ends.len() - 1;
            if end - ends[0] >= wanted && records.is_multiple_of(LONG_PERIOD) {
                break;
            }
            if end - ends[0] >= bytes_max && records >= RECORDS_MIN {
                ends.truncate(whole_periods(records) + 1);
                break;
            }
            end = text.end_of_part(end, 0)?.unwrap_or(length);
            ends.push(end);
        }
        Ok((ends.len() > 2).then_some(CutSample { input: last.input, file, ends }))
    }
}

impl CutSample {
    pub fn whole(&self) -> io::Result<NamedTempFile> {
        self.slice(0..self.ends.len() - 1)
    }

    /// Returns the parts of each cut.
    pub fn cuts(&self) -> impl Iterator<Item = io::Result<Vec<NamedTempFile>>> {
        cuts_of(self.ends.len() - 1)
            .map(|parts| parts.into_iter().map(|it| self.slice(it)).collect())
    }

    fn slice(&self, records: Range<usize>) -> io::Result<NamedTempFile> {
        let mut slice = NamedTempFile::new()?;
        let bytes = self.ends[records.start]..self.ends[records.end];
        recipe_of(self.ends[0], &bytes).write(&self.file, &mut slice).map(|_| slice)
    }
}

/// Rounds down to a multiple of [`PERIOD`], unless nothing would be left.
const fn whole_periods(records: usize) -> usize {
    if records < PERIOD { records } else { records / PERIOD * PERIOD }
}

/// Returns the records in each part of each cut.
///
/// The parts are unequal, to expose a mean of means. The cuts begin at three adjacent records,
/// because both sides of an empty line are between paragraphs. Two cuts go on, one and two records
/// later in the period each time, because the errors of two parts can cancel in a count.
fn cuts_of(records: usize) -> impl Iterator<Item = Vec<Range<usize>>> {
    let first = whole_periods(records * 2 / 7).max(1);
    let period = if records - first < LATER_PARTS * PERIOD { 0 } else { PERIOD };
    (first..records).zip([records, period + 1, period + 2]).map(move |(start, step)| {
        let inner = (start..records).step_by(step).take(LATER_PARTS);
        let starts = [0].into_iter().chain(inner.clone());
        starts.zip(inner.chain([records])).map(|(start, end)| start..end).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_count_of_records_of_several_lines_passes_all_cuts() {
        for lines in 2..=4 {
            for (counted, length) in (0..lines).flat_map(|it| (6..250).map(move |all| (it, all))) {
                let count = |part: Range<usize>| (counted..part.len()).step_by(lines).count();
                let mut sums = cuts_of(length).map(|it| it.into_iter().map(count).sum::<usize>());
                assert!(sums.any(|it| it != count(0..length)), "{counted} of {lines} in {length}");
            }
        }
    }
}
