//! Statements as CSV, for spreadsheets.

use compute_base::time::timestamp;

use super::AccountStatement;

const HEADER: [&str; 13] = [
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
];

/// Returns a row for each entry, after the header if `has_header`.
pub fn to_csv(statement: &AccountStatement, has_header: bool) -> csv::Result<Vec<u8>> {
    let mut rows = csv::Writer::from_writer(Vec::new());
    if has_header {
        rows.write_record(HEADER)?;
    }
    let (account, mut link) = (&statement.account, statement.opening);
    for entry in &statement.entries {
        link = link.next(account, entry);
        let (run, work) = (entry.run.as_ref(), entry.work);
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
            shown(run.and_then(|run| Some(run.claim?.to_string()))),
            shown(run.map(|run| as_text(&run.lane))),
            shown(run.map(|run| run.gas).or(work.map(|work| work.gas)).map(|gas| gas.to_string())),
            shown(run.map(|run| run.bytes.to_string())),
        ])?;
    }
    rows.into_inner().map_err(|error| error.into_error().into())
}

/// Puts an apostrophe before text that a spreadsheet would evaluate as a formula.
fn as_text(text: &str) -> String {
    let is_formula =
        text.starts_with(['\t', '\r']) || text.trim_start().starts_with(['=', '+', '-', '@']);
    if is_formula { format!("'{text}") } else { text.to_owned() }
}
