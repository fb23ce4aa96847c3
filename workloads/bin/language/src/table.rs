//! CSV input and output. The output is the input table with additional columns.

mod encoding;
mod quotes;

use csv::{ReaderBuilder, StringRecord, Terminator, Writer, WriterBuilder};
use runtime::Failure;

/// Candidate delimiters. The first occurs in no text, and stands for a single column.
const DELIMITERS: [u8; 5] = [NO_DELIMITER, b',', b';', b'\t', b'|'];
const NO_DELIMITER: u8 = 0x1f;

/// Rows that are searched for the header. A spreadsheet can have a title above it.
const SNIFFED_ROWS: usize = 50;

/// Maximum number of column names in an error message.
const NAMES_SHOWN: usize = 20;

/// The CSV dialect of the input, which the output keeps.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Dialect {
    delimiter: u8,
    is_crlf: bool,
    /// Whether the output starts with a byte order mark, by which Excel recognizes UTF-8.
    has_bom: bool,
}

#[derive(Debug)]
pub struct Table {
    dialect: Dialect,
    rows: Vec<StringRecord>,
    /// Index of the first data row. With a header, the row before it has the column names.
    first: usize,
    has_header: bool,
    /// Number of columns.
    width: usize,
    /// Indices of the input columns.
    indices: Vec<usize>,
}

impl Table {
    /// Parses a table, and finds the input columns by name or by 1-based number.
    pub fn parse(slice: &[u8], encoding: Option<&str>, names: &[String]) -> Result<Self, Failure> {
        let (text, has_bom) = encoding::decode(slice, encoding)?;
        let tables =
            DELIMITERS.map(|by| (by, rows(&text, by).take(SNIFFED_ROWS).collect::<Vec<_>>()));
        let Some((width, delimiter, first, indices)) =
            layout_by_number(names, &tables).or_else(|| layout_by_name(names, &tables))
        else {
            return Err(missing(names, &tables));
        };
        let dialect = Dialect { delimiter, is_crlf: text.contains("\r\n"), has_bom };
        let rows = rows(&quotes::repair(&text, delimiter), delimiter).collect();
        let has_header = first > 0;
        let table = Self { dialect, rows, first, has_header, width, indices };
        table.check()?;
        Ok(table)
    }

    /// Returns a table of one column, with one row for each non-empty line.
    pub fn from_lines(slice: &[u8], encoding: Option<&str>) -> Result<Self, Failure> {
        let (text, has_bom) = encoding::decode(slice, encoding)?;
        let lines = text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
        let rows = std::iter::once("text").chain(lines).map(|line| StringRecord::from(vec![line]));
        let dialect = Dialect { delimiter: NO_DELIMITER, is_crlf: text.contains("\r\n"), has_bom };
        let (rows, indices) = (rows.collect(), vec![0]);
        Ok(Self { dialect, rows, first: 1, has_header: true, width: 1, indices })
    }

    /// Checks that no row is longer than the header, or consists of several.
    fn check(&self) -> Result<(), Failure> {
        quotes::check_joined(&self.rows[self.first..], self.dialect.delimiter, self.width)?;
        let is_long =
            |row: &&StringRecord| row.iter().skip(self.width).any(|cell| !cell.is_empty());
        let Some(row) = self.rows[self.first..].iter().find(is_long) else { return Ok(()) };
        let line = row.position().map_or(0, csv::Position::line);
        Err(Failure::Input(format!(
            "line {line} of the table has {} fields, but {} are expected; quote fields that \
             contain `{}`",
            row.len(),
            self.width,
            char::from(self.dialect.delimiter)
        )))
    }

    /// Returns the input texts of each data row, or `None` if one of them is empty.
    pub fn texts(&self) -> impl Iterator<Item = Option<Vec<&str>>> {
        self.rows[self.first..].iter().map(|row| {
            let texts = self.indices.iter().map(|index| row.get(*index).map(str::trim));
            texts.map(|text| text.filter(|text| !text.is_empty())).collect()
        })
    }

    /// Returns the rows up to the header, with the names of the new columns appended.
    pub fn header(&self, new: &[String]) -> Result<Vec<u8>, Failure> {
        let mut header = if self.dialect.has_bom { encoding::BOM.to_vec() } else { vec![] };
        for (at, row) in self.rows[..self.first].iter().enumerate() {
            if at + 1 < self.first || !self.has_header {
                header.extend(self.dialect.line(row.iter())?);
                continue;
            }
            let is_taken = |name: &String| row.iter().any(|own| own.trim() == name);
            let prefix = if new.iter().any(is_taken) { "model_" } else { "" };
            let new: Vec<String> = new.iter().map(|name| format!("{prefix}{name}")).collect();
            header.extend(self.extended_row(row, &new)?);
        }
        Ok(header)
    }

    /// Returns a data row with the new cells appended.
    pub fn row(&self, index: usize, new: &[String]) -> Result<Vec<u8>, Failure> {
        self.extended_row(&self.rows[self.first + index], new)
    }

    fn extended_row(&self, row: &StringRecord, new: &[String]) -> Result<Vec<u8>, Failure> {
        let cells = row.iter().chain(std::iter::repeat("")).take(self.width);
        self.dialect.line(cells.chain(new.iter().map(String::as_str)))
    }
}

impl Dialect {
    fn line<'a>(self, cells: impl Iterator<Item = &'a str>) -> Result<Vec<u8>, Failure> {
        let failed = |error: String| Failure::Input(format!("cannot write a row: {error}"));
        let delimiter = if self.delimiter == NO_DELIMITER { b',' } else { self.delimiter };
        let terminator = if self.is_crlf { Terminator::CRLF } else { Terminator::Any(b'\n') };
        let mut writer: Writer<Vec<u8>> =
            WriterBuilder::new().delimiter(delimiter).terminator(terminator).from_writer(vec![]);
        writer.write_record(cells).map_err(|error| failed(error.to_string()))?;
        writer.into_inner().map_err(|error| failed(error.to_string()))
    }
}

fn rows(text: &str, delimiter: u8) -> impl Iterator<Item = StringRecord> {
    let mut reader = ReaderBuilder::new();
    let reader = reader.delimiter(delimiter).has_headers(false).flexible(true);
    // The text is valid UTF-8 in memory, so reading cannot fail.
    reader.from_reader(text.as_bytes()).into_records().map_while(Result::ok)
}

/// Returns the index of each name in a row, if the row has all of them.
fn column_indices(row: &StringRecord, names: &[String]) -> Option<Vec<usize>> {
    let index = |name: &String| {
        let is = |cell: &str| cell.trim() == name;
        let is_like = |cell: &str| cell.trim().to_lowercase() == name.to_lowercase();
        row.iter().position(is).or_else(|| row.iter().position(is_like))
    };
    names.iter().map(index).collect()
}

/// The number of columns, the delimiter, the index of the first data row, and the indices of the
/// input columns.
type TableLayout = (usize, u8, usize, Vec<usize>);

/// Finds the header. The right delimiter splits it into the most fields.
fn layout_by_name(names: &[String], tables: &[(u8, Vec<StringRecord>)]) -> Option<TableLayout> {
    let layouts = tables.iter().filter_map(|(delimiter, rows)| {
        let mut each = rows.iter().enumerate();
        let (at, indices) = each.find_map(|(at, row)| Some((at, column_indices(row, names)?)))?;
        Some((rows[at].len(), *delimiter, at + 1, indices))
    });
    layouts.reduce(|best, other| if other.0 > best.0 { other } else { best })
}

/// Treats the names as column numbers of a table without a header.
fn layout_by_number(names: &[String], tables: &[(u8, Vec<StringRecord>)]) -> Option<TableLayout> {
    let index = |name: &String| name.parse::<usize>().ok()?.checked_sub(1);
    let indices: Vec<usize> = names.iter().map(index).collect::<Option<_>>()?;
    let width = |rows: &[StringRecord]| rows.iter().map(StringRecord::len).min().unwrap_or(0);
    let widths = tables.iter().map(|(delimiter, rows)| (width(rows), *delimiter));
    let best = widths.reduce(|best, other| if other.0 > best.0 { other } else { best });
    let (width, delimiter) = best?;
    indices.iter().all(|index| *index < width).then_some((width, delimiter, 0, indices))
}

fn missing(names: &[String], tables: &[(u8, Vec<StringRecord>)]) -> Failure {
    let first = tables.iter().filter_map(|(_, rows)| rows.first());
    let Some(row) = first.max_by_key(|row| row.len()) else {
        return Failure::input("the table is empty");
    };
    let lacks = |name: &&String| column_indices(row, &[(*name).clone()]).is_none();
    let name = names.iter().find(lacks).map_or("", String::as_str);
    let present: Vec<&str> = row.iter().take(NAMES_SHOWN).map(str::trim).collect();
    Failure::Input(format!(
        "the table has no column `{name}`; its first row has {}; use one of these names or a \
         column number",
        present.join(", ")
    ))
}
