//! Describes a cut, and finds the reasons why a job may not give the result of a single run.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{bail, ensure};

use crate::cut::{CutInputs, InputPart, SplitInput};
use crate::dialect::{Dialect, TableHead, TableRow, has_unpaired};
use crate::header::HeaderGuess;
use crate::proof::{LENGTHS_ASSET, SplitProof};
use crate::records::{RecordFile, RecordFormat, RecordRule, RuleChoice};
use crate::survey::{HEAD_UNITS, TextSurvey, sequence_mark};

/// Longest record whose fields are counted.
const RECORD_BYTES_MAX: u64 = 1 << 20;

/// Bytes at each end of an output that are inspected.
const EDGE_BYTES: u64 = 4 << 10;

const UNCLEAR_HEADER: &str = "it is unclear where its header ends, so each part may repeat or lose \
    a record; state that by --header-lines (`header_lines` in a request)";

const OPTIONS: &str = "--records or --record-lines, and --header-lines (`records`, \
    `record_lines` and `header_lines` in a request)";

/// The evidence for a guessed header, besides the content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HeaderEvidence {
    None,
    /// Each cut of a sample gives the result of one run.
    Sample,
}

impl CutInputs {
    /// Returns one line on how an input is cut; `None` if it has no rule.
    pub fn summary(&self, input: usize) -> anyhow::Result<Option<String>> {
        let Some(rule) = self.inputs[input].rule else { return Ok(None) };
        let how = describe(&File::open(&self.inputs[input].path)?, rule)?;
        Ok(Some(format!("`{}` is cut as {how}", self.inputs[input].name)))
    }

    /// Compares the cut of each input with its content, and returns the warnings. Fails instead if
    /// a guessed cut may break, repeat or lose a record.
    pub fn check(&self, choice: RuleChoice, header: HeaderEvidence) -> anyhow::Result<Vec<String>> {
        let mut warnings = Vec::new();
        if choice.records == Some(RecordFormat::Lines) {
            return Ok(warnings);
        }
        for parts in self.parts.chunk_by(|one, next| one.input == next.input) {
            let SplitInput { name, path, rule, .. } = &self.inputs[parts[0].input];
            let Some(rule) = *rule else { continue };
            let file = File::open(path)?;
            let mut found = Vec::from_iter(end_warning(&file, rule, &parts[parts.len() - 1])?);
            let mut doubts = Vec::new();
            if parts.len() > 1 {
                let survey = TextSurvey::of(&file, choice.by_name(name))?;
                // A stated format says nothing about the header.
                ensure!(
                    header == HeaderEvidence::Sample
                        || !is_header_unclear(name, rule, choice, &survey),
                    "cannot split `{name}`: {UNCLEAR_HEADER}"
                );
                found.extend(rule_warning(&file, name, rule, choice, &survey)?);
                doubts.extend(sequence_warning(&file, rule, parts)?);
                if let Some(table) = &survey.table {
                    doubts.extend(cut_warning(&file, rule, parts, table)?);
                }
            }
            if let Some(doubt) = doubts.first().filter(|_| !choice.is_stated()) {
                bail!("cannot split `{name}`: {doubt}");
            }
            warnings.extend(found.iter().chain(&doubts).map(|it| format!("`{name}`: {it}")));
        }
        Ok(warnings)
    }
}

fn is_header_unclear(
    name: &str,
    rule: RecordRule,
    choice: RuleChoice,
    survey: &TextSurvey,
) -> bool {
    let is_guessed = rule != choice.by_name(name);
    choice.header_lines.is_none()
        && (survey.header == HeaderGuess::Doubtful
            || survey.header == HeaderGuess::Unknown && is_guessed)
}

fn describe(file: &File, rule: RecordRule) -> anyhow::Result<String> {
    let text = RecordFile::open(file, rule)?;
    let delimiter = text.delimiter().map(|it| format!(" delimiter `{}`,", it.escape_ascii()));
    let header = match text.line_at(text.header_bytes())? - 1 {
        0 => "no header".to_owned(),
        1 => "a header of 1 line".to_owned(),
        lines => format!("a header of {lines} lines"),
    };
    let format = match rule.format {
        RecordFormat::LineGroups(_) => rule.format.to_string(),
        named => format!("`{named}`"),
    };
    Ok(format!("{format},{} with {header}", delimiter.unwrap_or_default()))
}

fn rule_warning(
    file: &File,
    name: &str,
    rule: RecordRule,
    choice: RuleChoice,
    survey: &TextSurvey,
) -> anyhow::Result<Option<String>> {
    let used = describe(file, rule)?;
    let found = describe(file, survey.rule).unwrap_or_else(|_| used.clone());
    let is_guessed = rule != choice.by_name(name);
    let why = if choice.records.is_some() && choice.header_lines.is_some() {
        return Ok(None);
    } else if used != found {
        format!("it is cut as {used}, but its content suggests {found}")
    } else if is_guessed && Path::new(name).extension().is_some() {
        format!("its content suggests {found}, which is unusual for its extension")
    } else {
        return Ok(None);
    };
    Ok(Some(format!("{why}; state the cut by {OPTIONS}")))
}

/// Counts the lines of the last record. Empty lines may follow a whole one.
fn end_warning(file: &File, rule: RecordRule, last: &InputPart) -> anyhow::Result<Option<String>> {
    let wanted = rule.format.record_lines();
    if wanted == 1 {
        return Ok(None);
    }
    let text = RecordFile::open(file, rule)?;
    let Range { start, end } = text.start_of_last_record(&last.records)?..last.records.end;
    let is_blank = text.read(start..end.min(start + RECORD_BYTES_MAX))?.trim_ascii().is_empty();
    let lines = text.lines_in(start..end)?;
    Ok((lines < wanted && !is_blank).then(|| {
        format!(
            "it ends within a record, after {lines} of {wanted} lines; if it is not truncated, \
            state the cut by {OPTIONS}"
        )
    }))
}

/// Checks that each part of FASTA or FASTQ begins with a record, which can exceed any sample.
fn sequence_warning(
    file: &File,
    rule: RecordRule,
    parts: &[InputPart],
) -> anyhow::Result<Option<String>> {
    let text = RecordFile::open(file, rule)?;
    let Some(mark) = sequence_mark(&text.head(HEAD_UNITS)?) else { return Ok(None) };
    for cut in parts[1..].iter().map(|part| part.records.start) {
        if text.read(cut..cut + EDGE_BYTES)?.trim_ascii().first().is_some_and(|it| *it != mark) {
            return Ok(Some(format!(
                "the cut before line {} is inside a record that begins with `{}`; give all \
                records the same number of lines, and state it by --record-lines (`record_lines` \
                in a request), or use `--records lines` if the guest needs no whole records",
                text.line_at(cut)?,
                char::from(mark)
            )));
        }
    }
    Ok(None)
}

/// Compares the records on both sides of each cut with those at the start of the table.
fn cut_warning(
    file: &File,
    rule: RecordRule,
    parts: &[InputPart],
    table: &TableHead,
) -> anyhow::Result<Option<String>> {
    let text = RecordFile::open(file, rule)?;
    let dialect = Dialect { is_escaped: rule.format == RecordFormat::Escaped, ..table.dialect };
    let row = |record: Range<u64>| -> io::Result<_> {
        let is_short = record.end.saturating_sub(record.start) <= RECORD_BYTES_MAX;
        Ok(if is_short { dialect.rows(&text.read(record)?).pop() } else { None })
    };
    // The lines of a log only resemble records.
    let counts_fields = rule.format.is_table();
    let first_width = table.rows.first().map_or(0, |row| row.fields.len());
    let width = if table.is_regular() { table.width } else { first_width };
    let is_uneven = |row: &&TableRow| row.fields.len() != width && !row.text.starts_with('#');
    for (part, next) in parts.iter().zip(&parts[1..]) {
        let cut = part.records.end;
        let before = row(text.start_of_last_record(&part.records)?..cut)?;
        let after = row(cut..text.end_of_part(cut, 0)?.unwrap_or(next.records.end))?;
        let uneven = before.iter().chain(&after).find(is_uneven).filter(|_| counts_fields);
        let why = match (uneven, &before, &after) {
            (Some(row), ..) => {
                format!("the number of fields beside it is {}, not {width}", row.fields.len())
            }
            (_, Some(before), Some(after)) if share_a_field(before, after, dialect) => {
                "a quote opens before it and closes after it".to_owned()
            }
            _ => continue,
        };
        return Ok(Some(format!(
            "the cut before line {} may be inside a record: {why}; state the format: `--records \
            csv` expects double quotes right after the delimiter, `--records escaped` also \
            backslash escapes, and `--records lines` ignores quotes",
            text.line_at(cut)?
        )));
    }
    Ok(None)
}

/// Returns whether a quoted field seems to begin in one record and to end in the next.
fn share_a_field(before: &TableRow, after: &TableRow, dialect: Dialect) -> bool {
    let delimiter = char::from(dialect.delimiter);
    ['"', '\''].into_iter().any(|quote| {
        let opens = before.text.split(delimiter).any(|it| it.trim_start().starts_with(quote));
        let closes = after.text.split(delimiter).any(|it| it.ends_with(quote));
        let has_no_pair = |row: &TableRow| {
            let escaped = format!("\\{quote}");
            // In a field with double quotes, an apostrophe is text.
            (quote == '"' || !row.text.contains('"'))
                && has_unpaired(&row.text.replace(&escaped, ""), quote)
        };
        opens && closes && has_no_pair(before) && has_unpaired(&after.text, quote)
    })
}

/// Inspects the places where the outputs of the parts meet in the file `joined`.
pub fn output_warnings(proof: &SplitProof, joined: &Path) -> io::Result<Vec<String>> {
    let file = File::open(joined)?;
    let read = |range: Range<u64>| {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
    };
    let start_of = |it: &Range<u64>| read(it.start..it.end.min(it.start + EDGE_BYTES));
    let mut outputs: Vec<Range<u64>> = Vec::new();
    for bytes in proof.parts.iter().map(|part| part.output().bytes).filter(|bytes| *bytes > 0) {
        let start = outputs.last().map_or(0, |last| last.end);
        outputs.push(start..start + bytes);
    }
    let longest = outputs.iter().max_by_key(|output| output.end - output.start);
    let Some(longest) = longest.map(start_of).transpose()? else {
        let warning = "no part has an output; the output is standard output, unless \
            `--output-from file:NAME` (`output` in a request) names a file that the guest writes";
        // The result of a reference workload is a digest in its proof.
        let has_no_result = proof.parts.iter().all(|it| it.proof() == Some(it.output().blake3));
        return Ok(has_no_result.then(|| warning.to_owned()).into_iter().collect());
    };

    let header = header_of(&longest).filter(|_| proof.reduce.is_none() && outputs.len() > 1);
    let mut repeats_header = header.is_some();
    let mut run_together = false;
    let mut are_text = true;
    for output in &outputs {
        let start = start_of(output)?;
        are_text &= is_text(&start);
        repeats_header &= header.is_some_and(|header| start.starts_with(header));
        let byte_before = read(output.start.saturating_sub(1)..output.start)?;
        run_together |= !byte_before.trim_ascii().is_empty();
    }
    let names_lengths = |text: &Vec<u8>| String::from_utf8_lossy(text).contains(LENGTHS_ASSET);
    let mut warnings = Vec::new();
    if are_text && run_together && !proof.texts.iter().any(names_lengths) {
        warnings.push(format!(
            "the output of a part has no line end, so it runs into the next one; print a newline, \
            or let a reduce step separate the outputs by `/assets/{LENGTHS_ASSET}`"
        ));
    }
    if are_text && repeats_header {
        let warning = "the outputs of all parts begin with the same line; if that is a header, \
            the result has it once for each part, and a reduce step can remove the others";
        warnings.push(warning.to_owned());
    }
    Ok(warnings)
}

/// Returns the first line of an output, if it has words, and other lines follow that differ.
fn header_of(output: &[u8]) -> Option<&[u8]> {
    let mut lines = output.split_inclusive(|byte| *byte == b'\n');
    let first = lines.next().filter(|first| first.len() < output.len())?;
    (first.iter().any(u8::is_ascii_alphabetic) && lines.all(|line| line != first)).then_some(first)
}

/// Returns whether bytes are text in UTF-8 or in an 8-bit encoding.
pub fn is_text(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| !byte.is_ascii_control() || byte.is_ascii_whitespace())
}

#[cfg(test)]
mod tests;
