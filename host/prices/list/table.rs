//! Lists of offers in CSV (RFC 4180), as spreadsheets save them: with any separator, a title above
//! the columns' names, further columns, and prices in the notation of a country.

use std::fmt;
use std::str::FromStr;

use super::price_text::{PriceText, is_currency};
use super::{LISTED_OFFERS_MAX, ListedOffer, NotAList};
use crate::offer::Price;

/// Columns of a list, which are the fields of an offer in JSON.
const COLUMNS: [&str; 3] = ["price", "lane", "provider"];

/// Separators of columns. The earlier one is tried first.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// Separator that no text has, for a list with one column: there, a comma is a part of the price.
const NO_SEPARATOR: u8 = 0x1f;

/// Rows above the names of the columns, such as a title and a date.
const TITLE_ROWS_MAX: usize = 100;

/// Words beside the name of a column that do not change its meaning, as in `Price per unit (EUR)`.
const FILLERS: [&str; 4] = ["in", "per", "unit", "name"];

/// The offers of a table, and its columns that are not used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OfferTable {
    pub offers: Vec<ListedOffer>,
    pub unused_columns: Vec<String>,
}

/// The row with the names of the columns.
struct TableHeader {
    separator: u8,
    /// Rows before and including this one.
    rows: usize,
    names: Vec<String>,
    /// Positions of [`COLUMNS`].
    positions: [Option<usize>; 3],
}

pub fn parse(text: &str) -> Result<OfferTable, NotAList> {
    // Some programs write the separator for Excel. The columns show it anyway.
    let marked = text.starts_with("sep=").then(|| text.find('\n').unwrap_or(text.len()));
    let text = &text[marked.unwrap_or(0)..];
    let header = TableHeader::find(text)?;
    let mut rows = Vec::new();
    for row in reader(text, header.separator).into_records().skip(header.rows) {
        let row = row.map_err(|error| NotAList(error.to_string()))?;
        if row.iter().all(|cell| unquoted(cell).is_empty()) {
            continue;
        }
        let line = row.position().map_or(0, |position| line_of(text, position));
        if rows.len() == LISTED_OFFERS_MAX {
            return Err(NotAList::too_many());
        }
        let (has, expected) = (row.len(), header.names.len());
        if has < expected || row.iter().skip(expected).any(|cell| !unquoted(cell).is_empty()) {
            return Err(NotAList(format!(
                "line {line}: it has {has} columns, and the line with their names has {expected}; a \
                value with a separator needs quotation marks"
            )));
        }
        rows.push((line, row));
    }
    offers(&rows, &header)
}

/// Returns the line of a row, from 1 on. The reader counts empty lines as a part of the next row.
fn line_of(text: &str, position: &csv::Position) -> u64 {
    let rest = text.as_bytes().iter().skip(position.byte() as usize);
    position.line() + rest.take_while(|byte| **byte == b'\n').count() as u64
}

fn offers(rows: &[(u64, csv::StringRecord)], header: &TableHeader) -> Result<OfferTable, NotAList> {
    let [prices, lanes, providers] = header.positions;
    fn cell(row: &csv::StringRecord, position: Option<usize>) -> Option<&str> {
        Some(unquoted(row.get(position?)?)).filter(|text| !text.is_empty())
    }
    let amounts: Vec<PriceText<'_>> =
        rows.iter().map(|(_, row)| PriceText::new(cell(row, prices).unwrap_or_default())).collect();
    let mut marks = amounts.iter().filter_map(PriceText::decimal_mark);
    let mark = marks.next().filter(|first| marks.all(|mark| mark == *first));
    let mut currencies = amounts.iter().map(|amount| amount.currency).filter(|it| !it.is_empty());
    let currency = currencies.next().unwrap_or_default();
    let mut offers = Vec::with_capacity(rows.len());
    for ((line, row), amount) in rows.iter().zip(&amounts) {
        let text = cell(row, prices).unwrap_or_default();
        if !["", currency].contains(&amount.currency) {
            let message =
                format!("the list has prices in {currency}, too; make a list of each currency");
            return Err(refused(*line, text, &message));
        }
        let price: Price = amount.price(mark).map_err(|error| refused(*line, text, &error))?;
        offers.push(ListedOffer {
            price,
            lane: cell(row, lanes).map(|text| name(*line, text)).transpose()?,
            provider: cell(row, providers).map(|text| name(*line, text)).transpose()?,
        });
    }
    let is_unused = |(position, name): &(usize, &String)| {
        !name.is_empty() && !header.positions.contains(&Some(*position))
    };
    let unused = header.names.iter().enumerate().filter(is_unused);
    Ok(OfferTable { offers, unused_columns: unused.map(|(_, name)| name.clone()).collect() })
}

impl TableHeader {
    /// Finds the row with the names, with the separator that shows the most columns.
    fn find(text: &str) -> Result<Self, NotAList> {
        let found = SEPARATORS.iter().filter_map(|separator| Self::find_with(*separator, text));
        let count = |header: &Self| (header.positions.iter().flatten().count(), header.names.len());
        let best = found.reduce(|best, next| if count(&next) > count(&best) { next } else { best });
        let Some(header) = best else {
            let known = COLUMNS.join("`, `");
            let message =
                format!("no line names the columns, which are `{known}`; `price` is needed");
            return Err(NotAList(message));
        };
        for known in COLUMNS {
            if header.names.iter().filter(|name| is_column(name, known)).count() > 1 {
                let message = format!("the column `{known}` is there twice; remove or rename one");
                return Err(NotAList(message));
            }
        }
        match header.names.len() {
            1 => Ok(Self { separator: NO_SEPARATOR, ..header }),
            _ => Ok(header),
        }
    }

    /// Returns the first row that names the price. If the next one does so, too, the first is a
    /// title.
    fn find_with(separator: u8, text: &str) -> Option<Self> {
        let rows = reader(text, separator).into_records().take(TITLE_ROWS_MAX).enumerate();
        let filled = rows.filter_map(|(above, row)| {
            let names: Vec<String> =
                row.ok()?.iter().map(|name| unquoted(name).to_owned()).collect();
            names.iter().any(|name| !name.is_empty()).then_some((above, names))
        });
        let position =
            |names: &[String], known| names.iter().position(|name| is_column(name, known));
        let mut from_price = filled.skip_while(|(_, names)| position(names, COLUMNS[0]).is_none());
        let (first, next) = (from_price.next()?, from_price.next());
        let next = next.filter(|(_, names)| position(names, COLUMNS[0]).is_some());
        let (above, names) = next.unwrap_or(first);
        let positions = COLUMNS.map(|known| position(&names, known));
        Some(Self { separator, rows: above + 1, names, positions })
    }
}

/// Returns whether `name` is this column, such as `Price`, `prices` or `Price (EUR)`.
fn is_column(name: &str, known: &str) -> bool {
    let name = name.to_lowercase();
    let words = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let mut words = words.filter(|word| !FILLERS.contains(word) && !is_currency(word));
    words.next().is_some_and(|word| word.strip_suffix('s').unwrap_or(word) == known)
        && words.next().is_none()
}

fn reader(text: &str, separator: u8) -> csv::Reader<&[u8]> {
    csv::ReaderBuilder::new()
        .delimiter(separator)
        .trim(csv::Trim::All)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes())
}

/// Removes quotation marks that follow a space, which the format does not treat as such. No value
/// has one of its own.
fn unquoted(text: &str) -> &str {
    text.trim_matches('"').trim()
}

/// Parses a name. Names are lowercase, so the case in a spreadsheet is ignored.
fn name<T: FromStr<Err: fmt::Display>>(line: u64, text: &str) -> Result<T, NotAList> {
    text.to_lowercase().parse().map_err(|error| refused(line, text, &error))
}

fn refused(line: u64, text: &str, reason: &dyn fmt::Display) -> NotAList {
    NotAList(format!("line {line}: {text:?}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the prices, lanes and providers of a table.
    fn read(text: &str) -> Vec<(u64, String, String)> {
        let table = parse(text).unwrap_or_else(|error| panic!("{text:?}: {error}"));
        let text = |name: Option<String>| name.unwrap_or_default();
        let row = |offer: ListedOffer| {
            let provider = offer.provider.map(|name| name.to_string());
            (offer.price.units(), text(offer.lane.map(|lane| lane.to_string())), text(provider))
        };
        table.offers.into_iter().map(row).collect()
    }

    #[test]
    fn a_table_is_read_as_spreadsheets_save_it() {
        let expected = [
            (1_350, "transcode".to_owned(), "anna".to_owned()),
            (120, "inference".to_owned(), "bob".to_owned()),
        ];
        for text in [
            "price,lane,provider\n1350,transcode,anna\n120,inference,bob\n",
            "Offers of May\n\nprice,lane,provider\n1350,transcode,anna\n120,inference,bob\n",
            "Prices,,\nprice,lane,provider\n1350,transcode,anna\n120,inference,bob\n",
            "Date,Price (EUR),Lane,Provider name,Note\n1.5.,\"1,350.00\",TRANSCODE,Anna,\n,120.00,Inference,Bob,new\n",
            "Preise; Mai\nLane;Price;Provider\ntranscode;1.350,00 €;anna\ninference;120,00 €;bob;;\n",
            "PRICE\tLANE\tPROVIDER\n1'350\ttranscode\tanna\n \t\t\n120\tinference\tbob",
            "sep=|\nprice|lane|provider\n\"1,350\"|transcode|anna\n120.0|inference|bob",
            "prices; lanes; providers\n\"1 350\"; \"transcode\"; \"anna\"\n$120; inference; bob",
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
        let german = read("Price\n1.350,00\n\"2.000,00\"\n");
        assert_eq!(german.iter().map(|row| row.0).collect::<Vec<_>>(), [1_350, 2_000]);
    }

    #[test]
    fn columns_without_a_use_are_named() {
        let table = parse("date,price,seller,\nmonday,1,anna,\n").unwrap();
        assert_eq!(table.unused_columns, ["date", "seller"]);
    }

    #[test]
    fn a_row_that_is_not_clear_is_named_with_its_line() {
        for (text, start) in [
            ("price\n\n\n1,350\n", "line 4: \"1,350\": it can mean 1350 or a fraction; write 1350"),
            ("title\nprice;lane\n1.350;all\n", "line 3: \"1.350\": it can mean 1350"),
            ("price\n1.350,00\n1,350.00\n1,350\n", "line 4: \"1,350\": it can mean"),
            ("price\n€1\n$1\n", "line 3: \"$1\": the list has prices in EUR, too"),
            (
                "price,lane\n1,350,all\n",
                "line 2: it has 3 columns, and the line with their names has 2",
            ),
            ("price,lane\n1\n", "line 2: it has 1 columns"),
            ("price,lane\n1,all\n,Total\n", "line 3: \"\": a price is a whole number"),
            ("price,Price (EUR)\n1,2\n", "the column `price` is there twice"),
            ("prize\n1\n", "no line names the columns"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.starts_with(start), "{text}: {error}");
        }
    }
}
