//! Tables and lists on standard output. A terminal gets headers and aligned columns; scripts depend
//! on the lines that go into a pipe.

use std::io::{self, IsTerminal as _};

use anstyle::Style;
use serde_json::Value;
use unicode_width::UnicodeWidthStr as _;

use crate::base::text::printable;
use crate::color::{style_of, styled};
use crate::terminal::{ExitStatus, print, print_one};

/// Most rows of a list that are held for alignment. Further rows begin another table.
const ROWS_MAX: usize = 1000;

/// Most padding of a cell on a terminal, so that one long text does not widen all rows.
const WIDTH_MAX: usize = 80;

/// Title of a column, and the kind of its cells.
#[derive(Clone, Copy)]
pub enum Heading<'a> {
    Text(&'a str),
    /// Aligned to the right.
    Number(&'a str),
    /// In the colour of a verdict.
    Status(&'a str),
}

/// Formats a table, with control characters escaped. Columns are aligned by display width on a
/// terminal, and by the number of characters in a pipe.
pub fn aligned(headings: &[Heading<'_>], rows: &[Vec<String>]) -> String {
    use Heading::{Number, Status, Text};

    let stdout = io::stdout();
    let is_terminal = stdout.is_terminal();
    let measure = |cell: &String| {
        if is_terminal { printable(cell).width().min(WIDTH_MAX) } else { cell.chars().count() }
    };
    let titles: Vec<String> = headings
        .iter()
        .map(|&(Text(title) | Number(title) | Status(title))| title.into())
        .collect();
    let rows = std::iter::once(&titles).chain(rows);
    let width = |column: usize| rows.clone().filter_map(|row| row.get(column)).map(measure).max();
    let widths: Vec<usize> = (0..titles.len()).filter_map(width).collect();
    let mut text = String::new();
    for (index, row) in rows.enumerate() {
        let cells = row.iter().zip(headings).zip(&widths).map(|((cell, heading), width)| {
            let style = match heading {
                _ if index == 0 => Style::new().bold(),
                Status(_) => style_of(cell),
                Text(_) | Number(_) => Style::new(),
            };
            let shown = styled(&stdout, style, &printable(cell));
            let padding = " ".repeat(width - measure(cell));
            if matches!(heading, Number(_)) { padding + &shown } else { shown + &padding }
        });
        text += cells.collect::<Vec<_>>().join("  ").trim_end();
        text.push('\n');
    }
    text
}

/// Prints a list: as JSON, as lines into a pipe, or as a table on a terminal.
pub struct ListWriter {
    headings: &'static [Heading<'static>],
    rows: Vec<Vec<String>>,
    json: bool,
    is_table: bool,
}

impl ListWriter {
    pub fn new(json: bool, headings: &'static [Heading<'static>]) -> Self {
        Self { headings, rows: Vec::new(), json, is_table: is_table(json) }
    }

    /// Adds an entry in each of its three forms.
    pub fn add(&mut self, object: &Value, line: &str, cells: Vec<String>) -> anyhow::Result<()> {
        if self.is_table {
            self.add_row(cells)
        } else {
            print_one(self.json, object, line).map(drop)
        }
    }

    /// Adds an entry, for a caller that has checked `is_table`.
    pub fn add_row(&mut self, cells: Vec<String>) -> anyhow::Result<()> {
        self.rows.push(cells);
        if self.rows.len() < ROWS_MAX { Ok(()) } else { self.flush() }
    }

    pub fn finish(mut self) -> anyhow::Result<ExitStatus> {
        self.flush().map(|()| ExitStatus::Done)
    }

    fn flush(&mut self) -> anyhow::Result<()> {
        let rows = std::mem::take(&mut self.rows);
        if rows.is_empty() { Ok(()) } else { print(aligned(self.headings, &rows).as_bytes()) }
    }
}

impl Drop for ListWriter {
    /// Shows the entries that came before an error.
    fn drop(&mut self) {
        let _ = self.flush();
    }
}

/// Returns true if lists are printed as tables.
pub fn is_table(json: bool) -> bool {
    !json && io::stdout().is_terminal()
}
