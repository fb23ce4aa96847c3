//! Statements and monthly bills as CSV, for spreadsheets.

use std::ops::RangeBounds;

use compute_base::time::timestamp;

use super::AccountStatement;
use crate::month::MonthlyBill;

/// Without it, Excel does not read UTF-8.
pub const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

const HEADER: [&str; 16] = [
    "entry",
    "time",
    "kind",
    "amount",
    "balance",
    "other_account",
    "reference",
    "token",
    "slice_id",
    "claim",
    "lane",
    "gas",
    "bytes",
    "receipt",
    "credit",
    "account",
];

/// Returns a row for each entry, after the header if `has_header`.
pub fn to_csv(statement: &AccountStatement, has_header: bool) -> csv::Result<Vec<u8>> {
    csv_between(statement, has_header, &..)
}

/// Like [`to_csv`], for the entries whose time in milliseconds since 1970 is in `period`.
pub fn csv_between(
    statement: &AccountStatement,
    has_header: bool,
    period: &impl RangeBounds<u64>,
) -> csv::Result<Vec<u8>> {
    let mut rows = csv::Writer::from_writer(Vec::new());
    if has_header {
        rows.write_record(HEADER)?;
    }
    let account = &statement.account;
    for (link, entry) in statement.linked() {
        if !period.contains(&entry.time_unix_ms) {
            continue;
        }
        let (run, work, carried) = (entry.run.as_ref(), entry.work, entry.carried.as_ref());
        let shown = |value: Option<String>| value.unwrap_or_default();
        rows.write_record([
            link.entries.to_string(),
            timestamp(entry.time_unix_ms),
            entry.kind.name().to_owned(),
            entry.change_of(account).to_string(),
            link.balance.to_string(),
            if entry.from == *account { &entry.to } else { &entry.from }.to_string(),
            shown(entry.reference.as_deref().map(as_text)),
            shown(run.map(|run| as_text(&run.token))),
            shown(run.map(|run| as_text(&run.slice_id))),
            shown(run.and_then(|run| run.claim).or(entry.refuted).map(|claim| claim.to_string())),
            shown(run.map(|run| as_text(&run.lane))),
            shown(run.map(|run| run.gas).or(work.map(|work| work.gas)).map(|gas| gas.to_string())),
            shown(run.map(|run| run.bytes).or(carried.map(|it| it.bytes)).map(|it| it.to_string())),
            shown(carried.and_then(|carried| carried.receipt.as_deref().map(as_text))),
            shown(carried.map(|carried| carried.credit.to_string())),
            account.to_string(),
        ])?;
    }
    finish(rows)
}

/// Returns the lines of a bill, between rows with its opening and its closing balance.
pub fn bill_as_csv(bill: &MonthlyBill) -> csv::Result<Vec<u8>> {
    let mut rows = csv::WriterBuilder::new().has_headers(false).from_writer(Vec::new());
    rows.write_record(["month", "account", "unit", "kind", "work", "token", "entries", "amount"])?;
    let shared = (&bill.month, &bill.account, as_text(&bill.unit));
    rows.serialize((&shared, "opening_balance", "", "", "", bill.opening))?;
    for line in &bill.lines {
        let [work, token] = [&line.work, &line.token].map(|text| as_text(text));
        rows.serialize((&shared, line.kind, work, token, line.entries, line.amount))?;
    }
    rows.serialize((&shared, "closing_balance", "", "", "", bill.closing))?;
    finish(rows).map(marked)
}

/// Adds the byte order mark, if the text needs one.
pub fn marked(text: Vec<u8>) -> Vec<u8> {
    if text.is_ascii() { text } else { [BYTE_ORDER_MARK, &text].concat() }
}

fn finish(rows: csv::Writer<Vec<u8>>) -> csv::Result<Vec<u8>> {
    rows.into_inner().map_err(|error| error.into_error().into())
}

/// Puts an apostrophe before text that a spreadsheet would evaluate as a formula. Depending on its
/// locale, a spreadsheet also begins a cell after a semicolon, a tab or a line break.
fn as_text(text: &str) -> String {
    let cell = |cell: &str| {
        let start = cell.trim_start_matches(|it: char| it.is_whitespace() || it == '"');
        let is_formula = start.starts_with(['=', '+', '-', '@']);
        if is_formula { format!("'{cell}") } else { cell.to_owned() }
    };
    text.split_inclusive([';', '\t', '\r', '\n']).map(cell).collect()
}
