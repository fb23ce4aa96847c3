//! Tables of texts, as spreadsheets and programs save them. They come back with further columns.

mod encoding;

use csv::{ReaderBuilder, StringRecord, Terminator, Writer, WriterBuilder};

use crate::failure::Failure;

/// Characters between the cells of a row. The first one is in no text: then a row has one cell.
const SEPARATORS: [u8; 5] = [ALONE, b',', b';', b'\t', b'|'];
const ALONE: u8 = 0x1f;

/// Rows among which the one with the names is found. Spreadsheets can have a title above it.
const FIRST_ROWS: usize = 50;

/// Names that a message lists.
const NAMES_SHOWN: usize = 20;

/// How a table is written.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Form {
    separator: u8,
    /// Whether a row ends as on Windows.
    has_returns: bool,
    /// Whether the file begins with a mark by which spreadsheets know UTF-8.
    has_mark: bool,
}

#[derive(Debug)]
pub struct Table {
    form: Form,
    rows: Vec<StringRecord>,
    /// Rows before the first one with texts, and whether the last of these has the names.
    first: usize,
    has_names: bool,
    /// Cells of a whole row.
    width: usize,
    /// Places of the texts in a row.
    places: Vec<usize>,
}

impl Table {
    /// Reads a table, and finds the columns with these names. A number is the place of a column.
    pub fn read(slice: &[u8], encoding: Option<&str>, names: &[String]) -> Result<Self, Failure> {
        let (text, has_mark) = encoding::decode(slice, encoding)?;
        let tables =
            SEPARATORS.map(|by| (by, rows(&text, by).take(FIRST_ROWS).collect::<Vec<_>>()));
        let Some((width, separator, first, places)) =
            numbered(names, &tables).or_else(|| named(names, &tables))
        else {
            return Err(missing(names, &tables));
        };
        let form = Form { separator, has_returns: text.contains("\r\n"), has_mark };
        let (rows, has_names) = (rows(&text, separator).collect(), first > 0);
        let table = Self { form, rows, first, has_names, width, places };
        table.check()?;
        Ok(table)
    }

    /// Returns a table of one column, with a text in each line.
    pub fn of_lines(slice: &[u8], encoding: Option<&str>) -> Result<Self, Failure> {
        let (text, has_mark) = encoding::decode(slice, encoding)?;
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let rows = std::iter::once("text").chain(lines).map(|line| StringRecord::from(vec![line]));
        let form = Form { separator: ALONE, has_returns: text.contains("\r\n"), has_mark };
        let (rows, places) = (rows.collect(), vec![0]);
        Ok(Self { form, rows, first: 1, has_names: true, width: 1, places })
    }

    /// Checks that no row has more cells than there are names.
    fn check(&self) -> Result<(), Failure> {
        let is_long =
            |row: &&StringRecord| row.iter().skip(self.width).any(|cell| !cell.is_empty());
        let Some(row) = self.rows[self.first..].iter().find(is_long) else { return Ok(()) };
        let line = row.position().map_or(0, csv::Position::line);
        Err(Failure::Slice(format!(
            "line {line} of the table has {} cells, and not {}; put a text with `{}` in it between \
             quotation marks",
            row.len(),
            self.width,
            char::from(self.form.separator)
        )))
    }

    /// Returns the texts of each row that has any: in the order of the columns' names.
    pub fn texts(&self) -> impl Iterator<Item = Option<Vec<&str>>> {
        self.rows[self.first..].iter().map(|row| {
            let texts = self.places.iter().map(|place| row.get(*place).map(str::trim));
            texts.map(|text| text.filter(|text| !text.is_empty())).collect()
        })
    }

    /// Returns the beginning of the new table, up to the names with those of new columns.
    pub fn head(&self, new: &[String]) -> Result<Vec<u8>, Failure> {
        let mut head = if self.form.has_mark { encoding::MARK.to_vec() } else { vec![] };
        for (at, row) in self.rows[..self.first].iter().enumerate() {
            if at + 1 < self.first || !self.has_names {
                head.extend(self.form.line(row.iter())?);
                continue;
            }
            let is_taken = |name: &String| row.iter().any(|own| own.trim() == name);
            let prefix = if new.iter().any(is_taken) { "model_" } else { "" };
            let new: Vec<String> = new.iter().map(|name| format!("{prefix}{name}")).collect();
            head.extend(self.whole(row, &new)?);
        }
        Ok(head)
    }

    /// Returns a row with texts, and the cells of its new columns.
    pub fn row(&self, index: usize, new: &[String]) -> Result<Vec<u8>, Failure> {
        self.whole(&self.rows[self.first + index], new)
    }

    fn whole(&self, row: &StringRecord, new: &[String]) -> Result<Vec<u8>, Failure> {
        let cells = row.iter().chain(std::iter::repeat("")).take(self.width);
        self.form.line(cells.chain(new.iter().map(String::as_str)))
    }
}

impl Form {
    fn line<'a>(self, cells: impl Iterator<Item = &'a str>) -> Result<Vec<u8>, Failure> {
        let failed = |error: String| Failure::Slice(format!("a row cannot be written: {error}"));
        let separator = if self.separator == ALONE { b',' } else { self.separator };
        let ending = if self.has_returns { Terminator::CRLF } else { Terminator::Any(b'\n') };
        let mut writer: Writer<Vec<u8>> =
            WriterBuilder::new().delimiter(separator).terminator(ending).from_writer(vec![]);
        writer.write_record(cells).map_err(|error| failed(error.to_string()))?;
        writer.into_inner().map_err(|error| failed(error.to_string()))
    }
}

fn rows(text: &str, separator: u8) -> impl Iterator<Item = StringRecord> {
    let mut reader = ReaderBuilder::new();
    let reader = reader.delimiter(separator).has_headers(false).flexible(true);
    // The text is whole, and in UTF-8, so no row is an error.
    reader.from_reader(text.as_bytes()).into_records().map_while(Result::ok)
}

/// Returns the places of these names in a row, if it has all of them.
fn places(row: &StringRecord, names: &[String]) -> Option<Vec<usize>> {
    let place = |name: &String| {
        let is = |cell: &str| cell.trim() == name;
        let is_like = |cell: &str| cell.trim().to_lowercase() == name.to_lowercase();
        row.iter().position(is).or_else(|| row.iter().position(is_like))
    };
    names.iter().map(place).collect()
}

/// The cells of a whole row, their separator, the number of rows before the first one with texts,
/// and the places of the texts.
type Shape = (usize, u8, usize, Vec<usize>);

/// Finds the row with the names. The true separator makes the most cells of it.
fn named(names: &[String], tables: &[(u8, Vec<StringRecord>)]) -> Option<Shape> {
    let shapes = tables.iter().filter_map(|(separator, rows)| {
        let mut each = rows.iter().enumerate();
        let (at, places) = each.find_map(|(at, row)| Some((at, places(row, names)?)))?;
        Some((rows[at].len(), *separator, at + 1, places))
    });
    shapes.reduce(|best, other| if other.0 > best.0 { other } else { best })
}

/// Takes numbers as places. Each of the first rows then has so many cells.
fn numbered(names: &[String], tables: &[(u8, Vec<StringRecord>)]) -> Option<Shape> {
    let place = |name: &String| name.parse::<usize>().ok()?.checked_sub(1);
    let places: Vec<usize> = names.iter().map(place).collect::<Option<_>>()?;
    let width = |rows: &[StringRecord]| rows.iter().map(StringRecord::len).min().unwrap_or(0);
    let widths = tables.iter().map(|(separator, rows)| (width(rows), *separator));
    let best = widths.reduce(|best, other| if other.0 > best.0 { other } else { best });
    let (width, separator) = best?;
    places.iter().all(|place| *place < width).then_some((width, separator, 0, places))
}

fn missing(names: &[String], tables: &[(u8, Vec<StringRecord>)]) -> Failure {
    let first = tables.iter().filter_map(|(_, rows)| rows.first());
    let Some(row) = first.max_by_key(|row| row.len()) else {
        return Failure::Slice("the table is empty; write something in it".into());
    };
    let lacks = |name: &&String| places(row, &[(*name).clone()]).is_none();
    let name = names.iter().find(lacks).map_or("", String::as_str);
    let there: Vec<&str> = row.iter().take(NAMES_SHOWN).map(str::trim).collect();
    Failure::Slice(format!(
        "the table has no column `{name}`; its first row has {}; name one of these, or its number",
        there.join(", ")
    ))
}
