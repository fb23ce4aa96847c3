//! The ends of the records in a text file. Proofs name the parts between them, so these rules must
//! never change: `docs/split.md` states them.

use std::fmt;
use std::fs::File;
use std::io;
use std::num::NonZeroU16;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::ensure;
use clap::ValueEnum;
use memchr::{memchr, memchr_iter, memrchr};
use serde::{Deserialize, Serialize};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

/// Code units that are read at once. The first of them decide how a file is read.
const WINDOW_UNITS: u64 = 64 << 10;

/// Code units of the first read for a single record.
const RECORD_UNITS: u64 = 256;

/// Records of a table that are compared with its header.
const COMPARED_RECORDS: usize = 10;

/// Delimiters of CSV. Among equally frequent ones, the last is taken.
const DELIMITERS: [u8; 4] = *b"|\t;,";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum RecordFormat {
    /// Each line is a record, as in JSON Lines
    Lines,
    /// Fields may be quoted, and have one of the usual delimiters
    Csv,
    /// The same, with tabs
    Tsv,
    /// Like csv, and a backslash escapes the next character, as in Spark and MySQL
    Escaped,
    /// Each record has this number of lines. Users state it by an option of its own.
    #[value(skip)]
    #[serde(rename = "record_lines")]
    LineGroups(NonZeroU16),
}

impl PartialSchema for RecordFormat {
    fn schema() -> RefOr<Schema> {
        let names = Self::value_variants().iter().map(Self::to_string);
        ObjectBuilder::new().schema_type(Type::String).enum_values(Some(names)).into()
    }
}

impl ToSchema for RecordFormat {}

impl RecordFormat {
    pub const FASTQ: Self = Self::LineGroups(NonZeroU16::new(4).unwrap());

    pub const fn is_table(self) -> bool {
        matches!(self, Self::Csv | Self::Tsv | Self::Escaped)
    }

    /// Returns the number of line ends outside quotes that a record has.
    pub fn record_lines(self) -> u64 {
        if let Self::LineGroups(lines) = self { lines.get().into() } else { 1 }
    }

    /// Returns the format that the name of a file suggests.
    pub fn of(file: &Path) -> Self {
        let name = file.to_string_lossy().to_ascii_lowercase();
        let name = Path::new(name.strip_suffix(".gz").unwrap_or(&name));
        match name.extension().and_then(|extension| extension.to_str()) {
            Some("csv") => Self::Csv,
            Some("tsv") => Self::Tsv,
            Some("fastq" | "fq") => Self::FASTQ,
            _ => Self::Lines,
        }
    }
}

impl fmt::Display for RecordFormat {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to_possible_value() {
            Some(value) => to.write_str(value.get_name()),
            None => write!(to, "records of {} lines", self.record_lines()),
        }
    }
}

/// The way to cut a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRule {
    pub format: RecordFormat,
    /// Lines that each part repeats. By default that is the header of a table, and else nothing.
    pub header_lines: Option<u16>,
}

impl RecordRule {
    pub const LINES: Self = Self { format: RecordFormat::Lines, header_lines: None };
}

/// The parts of a rule that the user has stated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleChoice {
    pub records: Option<RecordFormat>,
    pub header_lines: Option<u16>,
}

impl RuleChoice {
    /// Returns whether the user has stated anything, and so answers for the cut.
    pub const fn is_stated(self) -> bool {
        self.records.is_some() || self.header_lines.is_some()
    }

    /// Returns the rule for a file, whatever its content.
    pub fn by_name(self, name: &str) -> RecordRule {
        let format = self.records.unwrap_or_else(|| RecordFormat::of(Path::new(name)));
        RecordRule { format, header_lines: self.header_lines }
    }
}

/// A text file. Positions count code units, of which UTF-16 has one in two bytes.
pub struct RecordFile<'a> {
    file: &'a File,
    /// Decodes a code unit of UTF-16; `None` for encodings in which ASCII has single bytes.
    utf16: Option<fn([u8; 2]) -> u16>,
    units: u64,
    /// The position behind the byte order mark.
    text_start: u64,
    /// LF, or CR in a file of classic Mac OS.
    line_end: u8,
    /// `None` if quotes have no meaning.
    delimiter: Option<u8>,
    is_escaped: bool,
    record_lines: u64,
    /// The end of what each part repeats.
    header_end: u64,
}

/// The meaning of a quote at a position.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Quoting {
    /// A quote begins a quoted field, or continues the one that a quote has just ended.
    MayOpen,
    /// A quote is a character of an unquoted field.
    Unquoted,
    Quoted,
}

impl<'a> RecordFile<'a> {
    pub fn open(file: &'a File, rule: RecordRule) -> anyhow::Result<Self> {
        let (units, line_end) = (file.metadata()?.len(), b'\n');
        let mut text = Self {
            file,
            utf16: None,
            units,
            text_start: 0,
            line_end,
            delimiter: None,
            is_escaped: rule.format == RecordFormat::Escaped,
            record_lines: 1,
            header_end: 0,
        };
        match text.window(0)?[..] {
            [0xef, 0xbb, 0xbf, ..] => text.text_start = 3,
            [0xff, 0xfe, ..] => text.utf16 = Some(u16::from_le_bytes),
            [0xfe, 0xff, ..] => text.utf16 = Some(u16::from_be_bytes),
            _ => {}
        }
        if text.utf16.is_some() {
            (text.units, text.text_start, text.header_end) = (units / 2, 1, 1);
        }
        let head = text.window(text.text_start)?;
        ensure!(
            !head.contains(&0),
            "it is not text in UTF-8, in an 8-bit encoding, or in UTF-16 with a byte order mark; \
            decompress or convert it first"
        );
        let is_table = rule.format.is_table();
        if head.contains(&b'\r') && !head.contains(&b'\n') {
            text.line_end = b'\r';
        }
        // The last line of a table's header is a record, which may have quotes.
        let plain_lines =
            rule.header_lines.map_or(0, |lines| lines.saturating_sub(is_table.into()));
        let mut start = text.text_start;
        for _ in 0..plain_lines {
            start = text.end_of_records(start, 0)?;
            text.header_end = start;
        }
        if is_table {
            let mut head = text.window(start)?;
            if text.is_escaped {
                mask_escaped(&mut head, &mut false);
            }
            start += text.read_dialect(&head, rule)?;
            if rule.header_lines != Some(0) {
                text.header_end = text.end_of_records(start, 0)?;
            }
        }
        text.record_lines = rule.format.record_lines();
        Ok(text)
    }

    /// Takes the delimiter and the line end from the first record. Returns the length of what
    /// precedes it: empty lines, and Excel's line `sep=;`.
    fn read_dialect(&mut self, head: &[u8], rule: RecordRule) -> anyhow::Result<u64> {
        let (stated, rest) = match head {
            [b's', b'e', b'p', b'=', stated, b'\r' | b'\n', rest @ ..]
            | [b'"', b's', b'e', b'p', b'=', stated, b'"', b'\r' | b'\n', rest @ ..] => {
                (Some(*stated), rest)
            }
            _ => ((rule.format == RecordFormat::Tsv).then_some(b'\t'), head),
        };
        let rest = without_empty_lines(rest);
        let (first, mut later) = delimiters_of_record(rest);
        if let [b'\r', next, ..] = later {
            self.line_end = if *next == b'\n' { b'\n' } else { b'\r' };
        }
        let count = |found: &[u8], delimiter| found.iter().filter(|it| **it == delimiter).count();
        let commonest = |found: &[u8]| DELIMITERS.into_iter().max_by_key(|it| count(found, *it));
        self.delimiter = stated.or_else(|| commonest(&first));
        // A title has fewer values than the table below it.
        for _ in 0..if rule.header_lines.is_none() { COMPARED_RECORDS } else { 0 } {
            let found;
            (found, later) = delimiters_of_record(without_empty_lines(later));
            let delimiter = if first.is_empty() { commonest(&found) } else { self.delimiter };
            ensure!(
                stated.or(delimiter).is_none_or(|it| count(&found, it) <= count(&first, it)),
                "its first line has fewer values than a later one; give the number of lines up to \
                and with the header by --header-lines (`header_lines` in a request)"
            );
        }
        Ok((head.len() - rest.len()) as u64)
    }

    const fn unit_bytes(&self) -> u64 {
        if self.utf16.is_some() { 2 } else { 1 }
    }

    /// Returns the number of bytes at the start of the file with which each part begins.
    pub const fn header_bytes(&self) -> u64 {
        self.header_end * self.unit_bytes()
    }

    pub const fn delimiter(&self) -> Option<u8> {
        self.delimiter
    }

    pub const fn line_end(&self) -> u8 {
        self.line_end
    }

    /// Returns the number of the line that has this byte, from 1.
    pub fn line_at(&self, byte: u64) -> io::Result<u64> {
        Ok(self.line_ends_in(0..byte)? + 1)
    }

    /// Returns the number of lines in these bytes. The last one needs no line end.
    pub fn lines_in(&self, bytes: Range<u64>) -> io::Result<u64> {
        Ok(self.line_ends_in(bytes.start..bytes.end.saturating_sub(self.unit_bytes()))? + 1)
    }

    fn line_ends_in(&self, bytes: Range<u64>) -> io::Result<u64> {
        let mut ends = 0;
        for start in bytes.clone().step_by(WINDOW_UNITS as usize) {
            let text = self.read(start..bytes.end.min(start + WINDOW_UNITS))?;
            ends += memchr_iter(self.line_end, &text).count() as u64;
        }
        Ok(ends)
    }

    /// Returns the byte at which the last of the records in these bytes begins.
    pub fn start_of_last_record(&self, records: &Range<u64>) -> io::Result<u64> {
        let start = (records.start / self.unit_bytes()).max(self.text_start);
        let end = records.end / self.unit_bytes();
        let found = self.end_of_records(start, end.saturating_sub(start + 1))?;
        Ok(if found < end { found } else { start } * self.unit_bytes())
    }

    /// Returns the end of the part whose records begin at byte `start`, and which has at most
    /// `bytes_max` bytes with the header. A part has at least one record.
    pub fn end_of_part(&self, start: u64, bytes_max: u64) -> io::Result<Option<u64>> {
        let start = (start / self.unit_bytes()).max(self.text_start);
        let units_max =
            (bytes_max / self.unit_bytes()).saturating_sub(self.header_end.max(self.text_start));
        let end = self.end_of_records(start, units_max)?;
        Ok((end < self.units).then(|| end * self.unit_bytes()))
    }

    /// Returns the end of the last record within `units_max` of `start`, or else of the first one.
    fn end_of_records(&self, start: u64, units_max: u64) -> io::Result<u64> {
        let limit = start.saturating_add(units_max);
        if limit >= self.units {
            return Ok(self.units);
        }
        let (mut at, mut quoting, mut last_end) = (start, Quoting::MayOpen, None);
        let mut follows_backslash = false;
        let mut lines = 0_u64;
        while at < self.units && (at < limit || last_end.is_none()) {
            let is_beyond = at >= limit;
            let units = if is_beyond { RECORD_UNITS + at - limit } else { limit - at };
            let mut window = self.units_at(at, units.min(WINDOW_UNITS))?;
            if self.is_escaped {
                mask_escaped(&mut window, &mut follows_backslash);
            }
            self.each_unquoted(&window, &mut quoting, |offset, text| {
                let mut ends = memchr_iter(self.line_end, text).filter(|_| {
                    lines += 1;
                    lines.is_multiple_of(self.record_lines)
                });
                let end = match is_beyond {
                    true => ends.next().filter(|_| last_end.is_none()),
                    false if self.record_lines == 1 => memrchr(self.line_end, text),
                    false => ends.max(),
                };
                last_end = end.map(|end| at + (offset + end + 1) as u64).or(last_end);
            });
            at += window.len() as u64;
        }
        Ok(last_end.unwrap_or(self.units))
    }

    /// Passes each run of units outside quotes to `visit`, with its offset.
    fn each_unquoted(
        &self,
        window: &[u8],
        quoting: &mut Quoting,
        mut visit: impl FnMut(usize, &[u8]),
    ) {
        let Some(delimiter) = self.delimiter else { return visit(0, window) };
        let mut offset = 0;
        while offset < window.len() {
            let quote = memchr(b'"', &window[offset..]);
            let text = &window[offset..quote.map_or(window.len(), |quote| offset + quote)];
            if let (Some(last), false) = (text.last(), *quoting == Quoting::Quoted) {
                visit(offset, text);
                let begins_field = *last == delimiter || *last == self.line_end;
                *quoting = if begins_field { Quoting::MayOpen } else { Quoting::Unquoted };
            }
            *quoting = match (quote, *quoting) {
                (Some(_), Quoting::MayOpen) => Quoting::Quoted,
                (Some(_), Quoting::Quoted) => Quoting::MayOpen,
                (_, same) => same,
            };
            offset += text.len() + 1;
        }
    }

    /// Reads the start of the text, behind its byte order mark.
    pub fn head(&self, units_max: u64) -> io::Result<Vec<u8>> {
        self.units_at(self.text_start, units_max)
    }

    /// Reads the units in a range of bytes.
    pub fn read(&self, bytes: Range<u64>) -> io::Result<Vec<u8>> {
        let units = bytes.end.saturating_sub(bytes.start) / self.unit_bytes();
        self.units_at(bytes.start / self.unit_bytes(), units)
    }

    fn window(&self, at: u64) -> io::Result<Vec<u8>> {
        self.units_at(at, WINDOW_UNITS)
    }

    /// Reads some units as bytes. In UTF-16, each unit beyond a byte becomes 255.
    fn units_at(&self, at: u64, units_max: u64) -> io::Result<Vec<u8>> {
        let units = self.units.saturating_sub(at).min(units_max);
        let mut bytes = vec![0; (units * self.unit_bytes()) as usize];
        self.file.read_exact_at(&mut bytes, at * self.unit_bytes())?;
        let Some(decode) = self.utf16 else { return Ok(bytes) };
        let units = bytes.as_chunks().0.iter();
        Ok(units.map(|unit| u8::try_from(decode(*unit)).unwrap_or(u8::MAX)).collect())
    }
}

/// Replaces each unit that a backslash escapes by `_`. The flag carries over to the next window.
pub fn mask_escaped(window: &mut [u8], follows_backslash: &mut bool) {
    for unit in window {
        if *follows_backslash {
            *unit = b'_';
        }
        *follows_backslash = *unit == b'\\';
    }
}

fn without_empty_lines(text: &[u8]) -> &[u8] {
    &text[text.iter().take_while(|unit| matches!(unit, b'\r' | b'\n')).count()..]
}

/// Returns the possible delimiters of the first record that a value follows, and the text from its
/// line end on.
fn delimiters_of_record(text: &[u8]) -> (Vec<u8>, &[u8]) {
    let (mut is_quoted, mut found) = (false, Vec::new());
    for (index, unit) in text.iter().enumerate() {
        match unit {
            _ if is_quoted => is_quoted = *unit != b'"',
            b'\r' | b'\n' => return (found, &text[index..]),
            _ if DELIMITERS.contains(unit) => {}
            _ => {
                let before = text[..index].last();
                let delimiter = before.filter(|before| DELIMITERS.contains(before));
                is_quoted =
                    *unit == b'"' && (delimiter.is_some() || before.is_none_or(|it| *it == b'"'));
                found.extend(delimiter);
            }
        }
    }
    (found, &[])
}
