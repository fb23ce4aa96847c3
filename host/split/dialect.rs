//! Guesses the dialect of a table from its start. A guess only chooses the rule that a proof
//! records, so no verifier needs it, and it may change.

use std::collections::BTreeMap;

use crate::records::mask_escaped;

/// Records from which the dialect is guessed.
const ROWS_MAX: usize = 1_000;

/// Among delimiters that fit equally, the last is taken: a comma may be a decimal separator.
const DELIMITERS: [u8; 4] = *b",|;\t";

#[derive(Clone, Copy)]
pub struct Dialect {
    pub delimiter: u8,
    /// Whether a backslash escapes the next character.
    pub is_escaped: bool,
}

/// A record with its trimmed fields.
pub struct TableRow {
    /// Position in the text.
    pub start: usize,
    pub text: String,
    pub fields: Vec<String>,
}

/// The first records of a text, read in one dialect.
pub struct TableHead {
    pub dialect: Dialect,
    pub rows: Vec<TableRow>,
    /// The most frequent number of fields.
    pub width: usize,
}

impl Dialect {
    /// Returns the first records of a text, without empty lines.
    pub fn rows(self, text: &[u8]) -> Vec<TableRow> {
        let mut text = text.to_vec();
        if self.is_escaped {
            mask_escaped(&mut text, &mut false);
        }
        let mut builder = csv::ReaderBuilder::new();
        builder.delimiter(self.delimiter).has_headers(false).flexible(true);
        let mut reader = builder.from_reader(&text[..]);
        let mut record = csv::ByteRecord::new();
        let mut rows = Vec::new();
        let mut start = 0;
        while rows.len() < ROWS_MAX && reader.read_byte_record(&mut record).unwrap_or(false) {
            let end = reader.position().byte() as usize;
            start += text[start..end].iter().take_while(|unit| b"\r\n".contains(unit)).count();
            // Spaces align columns.
            let fields = record.iter().filter(|field| self.delimiter != b' ' || !field.is_empty());
            let fields = fields.map(trimmed).collect();
            rows.push(TableRow { start, text: trimmed(&text[start..end]), fields });
            start = end;
        }
        rows.retain(|row| !row.text.is_empty());
        rows
    }
}

impl TableHead {
    /// Reads a text in the dialect that fits it best.
    pub fn guess(text: &[u8]) -> Self {
        let found = DELIMITERS.into_iter().filter(|it| *it == b',' || text.contains(it));
        let (regular, others): (Vec<_>, Vec<_>) =
            found.map(|it| Self::with_delimiter(text, it)).partition(Self::is_regular);
        let first_width = |table: &Self| table.rows.first().map_or(0, |row| row.fields.len());
        let regular = regular.into_iter().max_by_key(|it| it.fitting() * ROWS_MAX / it.rows.len());
        let ragged = others.into_iter().filter(|it| first_width(it) > 1).max_by_key(first_width);
        let is_aligned = |table: &Self| table.is_regular() && first_width(table) == table.width;
        let aligned = || Some(Self::with_delimiter(text, b' ')).filter(is_aligned);
        regular.or(ragged).or_else(aligned).unwrap_or_else(|| Self::with_delimiter(text, b','))
    }

    fn with_delimiter(text: &[u8], delimiter: u8) -> Self {
        let plain = Self::of(text, Dialect { delimiter, is_escaped: false });
        if !text.contains(&b'\\') {
            return plain;
        }
        let escaped = Self::of(text, Dialect { delimiter, is_escaped: true });
        if escaped.is_regular() && escaped.faults() < plain.faults() { escaped } else { plain }
    }

    fn of(text: &[u8], dialect: Dialect) -> Self {
        let rows = dialect.rows(text);
        let mut counts = BTreeMap::<usize, usize>::new();
        rows.iter().for_each(|row| *counts.entry(row.fields.len()).or_default() += 1);
        let commonest = counts.into_iter().max_by_key(|(_, count)| *count);
        Self { dialect, rows, width: commonest.map_or(0, |(width, _)| width) }
    }

    /// Returns whether most records have the same number of fields, and more than one.
    pub fn is_regular(&self) -> bool {
        self.width > 1 && self.fitting() > 1 && is_most(self.fitting(), self.rows.len())
    }

    pub fn has_multiline_fields(&self) -> bool {
        self.rows.iter().any(|row| row.text.contains(['\r', '\n']))
    }

    fn fitting(&self) -> usize {
        self.rows.iter().filter(|row| row.fields.len() == self.width).count()
    }

    /// Counts the signs of a wrong dialect: uneven records, and unpaired quotes.
    fn faults(&self) -> usize {
        let unpaired = self.rows.iter().filter(|row| has_unpaired(&row.text, '"'));
        self.rows.len() - self.fitting() + unpaired.count()
    }
}

/// Returns whether `some` are at least four fifths of `all`, and not none.
pub const fn is_most(some: usize, all: usize) -> bool {
    some > 0 && some * 5 >= all * 4
}

pub fn has_unpaired(text: &str, quote: char) -> bool {
    text.matches(quote).count() % 2 == 1
}

fn trimmed(text: &[u8]) -> String {
    String::from_utf8_lossy(text.trim_ascii()).into_owned()
}
