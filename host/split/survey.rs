//! `TextSurvey`: the rule that the content of a file suggests.

use std::fs::File;
use std::path::Path;

use crate::dialect::{TableHead, TableRow, is_most};
use crate::header::HeaderGuess;
use crate::records::{RecordFile, RecordFormat, RecordRule, RuleChoice};
use compute_base::private_file::open_regular;

/// Code units that are surveyed: enough for long comments above a table, as in VCF.
pub const HEAD_UNITS: u64 = 1 << 20;

pub struct TextSurvey {
    pub rule: RecordRule,
    pub header: HeaderGuess,
    /// `None` if the file is no table.
    pub table: Option<TableHead>,
}

/// The comments, the empty lines and Excel's line `sep=;` at the start of a text.
#[derive(Default)]
struct LeadingComments<'a> {
    units: usize,
    /// Lines up to and with the last comment.
    lines: usize,
    last: &'a [u8],
}

impl RuleChoice {
    /// Returns the rule for the file at `path`. The content decides, unless the format is chosen.
    pub fn by_content(self, name: &str, path: &Path) -> anyhow::Result<RecordRule> {
        match self.records {
            Some(_) => Ok(self.by_name(name)),
            None => Ok(TextSurvey::of(&open_regular(path)?, self.by_name(name))?.rule),
        }
    }

    /// Returns the rule to try if that of the content does not suit the guest: the rule of the
    /// name, or else the opposite of an uncertain guess of the header.
    pub fn second_guess(self, name: &str, path: &Path) -> anyhow::Result<RecordRule> {
        let named = self.by_name(name);
        let TextSurvey { rule, header, .. } = TextSurvey::of(&open_regular(path)?, named)?;
        let header_lines = match header {
            _ if rule != named || self.records.is_some() || self.header_lines.is_some() => {
                return Ok(named);
            }
            _ if rule.format.record_lines() > 1 => None,
            HeaderGuess::Present => None,
            HeaderGuess::Absent => Some(1),
            HeaderGuess::Doubtful | HeaderGuess::Unknown => Some(0),
        };
        Ok(RecordRule { header_lines, ..named })
    }
}

impl TextSurvey {
    /// Reads the start of a file. The rule is `assumed`, as far as the content allows that.
    pub fn of(file: &File, assumed: RecordRule) -> anyhow::Result<Self> {
        let text = RecordFile::open(file, RecordRule::LINES)?;
        let head = text.head(HEAD_UNITS)?;
        let is_grouped = matches!(assumed.format, RecordFormat::LineGroups(_));
        if is_grouped || !assumed.format.is_table() && is_fastq(&head) {
            let format = if is_grouped { assumed.format } else { RecordFormat::FASTQ };
            let rule = RecordRule { format, ..assumed };
            return Ok(Self { rule, header: HeaderGuess::Absent, table: None });
        }
        let comments = LeadingComments::of(&head, text.line_end());
        let body = &head[comments.units..];
        let table = TableHead::guess(body);
        let (first, mut header) = find_header(&table);
        let is_named = assumed.format.is_table();
        let is_aligned = table.dialect.delimiter == b' ';
        let is_delimited = table.is_regular() && !is_aligned;
        if is_json(body) || !(is_named || is_delimited || header == HeaderGuess::Present) {
            let rule = RecordRule { format: RecordFormat::Lines, ..assumed };
            return Ok(Self { rule, header: HeaderGuess::Absent, table: None });
        }

        let last_comment = table.dialect.rows(comments.last).pop();
        let has_names_in_comment = last_comment.is_some_and(|it| it.fields.len() == table.width);
        if has_names_in_comment && is_delimited && header == HeaderGuess::Unknown {
            header = HeaderGuess::Absent;
        }
        let above = &head[..comments.units + table.rows.get(first).map_or(0, |row| row.start)];
        let lines = match header {
            HeaderGuess::Absent if is_named || has_names_in_comment => comments.lines,
            HeaderGuess::Absent => 0,
            _ => memchr::memchr_iter(text.line_end(), above).count() + 1,
        };
        let has_plain_header = header != HeaderGuess::Absent && first + comments.lines == 0;
        let needs_table = lines > 0 && assumed.header_lines.is_none() && !is_aligned;
        let format = match table.dialect.delimiter {
            _ if !(is_named || needs_table || table.has_multiline_fields()) => RecordFormat::Lines,
            _ if table.dialect.is_escaped => RecordFormat::Escaped,
            _ if is_named && !is_delimited => assumed.format,
            b'\t' if assumed.format != RecordFormat::Csv => RecordFormat::Tsv,
            _ => RecordFormat::Csv,
        };
        let is_default = match format {
            RecordFormat::Lines => lines == 0,
            _ => is_named && (has_plain_header || lines == 1),
        };
        let found = (!is_default).then(|| u16::try_from(lines).unwrap_or(u16::MAX));
        let rule = RecordRule { format, header_lines: assumed.header_lines.or(found) };
        Ok(Self { rule, header, table: (!is_aligned).then_some(table) })
    }
}

impl<'a> LeadingComments<'a> {
    fn of(head: &'a [u8], line_end: u8) -> Self {
        let mut comments = Self::default();
        for (number, line) in (1..).zip(head.split_inclusive(|unit| *unit == line_end)) {
            let is_hint = line.starts_with(b"sep=") || line.starts_with(b"\"sep=");
            if [&b"#"[..], b"//", b"% ", b"-- "].iter().any(|mark| line.starts_with(mark)) {
                comments.lines = number;
                comments.last = line;
            } else if !is_hint && !line.trim_ascii().is_empty() {
                return comments;
            }
            comments.units += line.len();
        }
        // Every line begins with the mark, so the mark is data.
        Self::default()
    }
}

/// Returns the index of the record that may be the header. A title can precede it.
fn find_header(table: &TableHead) -> (usize, HeaderGuess) {
    let guess = |index: usize| HeaderGuess::of(table.rows.get(index..).unwrap_or_default());
    let is_short = |row: &TableRow| table.is_regular() && row.fields.len() < table.width;
    let is_padded =
        |row: &TableRow| table.is_regular() && row.fields.iter().skip(1).all(String::is_empty);
    let titles = table.rows.iter().take_while(|row| is_short(row) || is_padded(row)).count();
    match guess(titles) {
        // A second line may have units.
        HeaderGuess::Present if guess(titles + 1) == HeaderGuess::Present => {
            (titles, HeaderGuess::Doubtful)
        }
        HeaderGuess::Present => (titles, HeaderGuess::Present),
        found if titles == 0 => (0, found),
        _ if guess(0) == HeaderGuess::Absent => (0, HeaderGuess::Absent),
        _ => (0, HeaderGuess::Doubtful),
    }
}

/// Returns whether a text begins with a FASTQ record of four lines (doi:10.1093/nar/gkp1137).
fn is_fastq(text: &[u8]) -> bool {
    let lines: Vec<_> = text.split(|unit| *unit == b'\n').take(4).collect();
    matches!(lines[..], [[b'@', ..], bases, [b'+', ..], scores] if bases.len() == scores.len())
}

/// Returns the first character of each record, if a text begins like FASTA or FASTQ.
pub fn sequence_mark(text: &[u8]) -> Option<u8> {
    let mark = text.first().filter(|mark| b">@".contains(mark))?;
    let letters = text.split(|unit| *unit == b'\n').nth(1)?.trim_ascii_end();
    let is_letter = |unit: &u8| unit.is_ascii_alphabetic() || b"*-".contains(unit);
    (!letters.is_empty() && letters.iter().all(is_letter)).then_some(*mark)
}

fn is_json(text: &[u8]) -> bool {
    let is_value = |line: &&[u8]| matches!(line, [b'{', .., b'}'] | [b'[', .., b']']);
    let lines = text.split(|unit| *unit == b'\n').map(<[u8]>::trim_ascii);
    let lines = lines.filter(|line| !line.is_empty());
    lines.clone().next().as_ref().is_some_and(is_value)
        && is_most(lines.clone().filter(is_value).count(), lines.count())
}
