//! Output of a matrix of runs.

use serde_json::{Value, json};

use super::printable;
use compute_compare::{Cell, Matrix};
use compute_interface::table::Heading::{Number, Text};
use compute_interface::table::{aligned, is_table};
use compute_rerun::EngineResult;
use compute_sandbox::EngineKind;

/// Formats the matrix. In a pipe, it has one row for each guest and one column for each engine.
pub fn text(matrix: &Matrix, engines: &[EngineKind]) -> String {
    if is_table(false) {
        return narrow_text(matrix, engines);
    }
    let names: Vec<String> = engines.iter().map(ToString::to_string).collect();
    let headings: Vec<_> =
        std::iter::once("").chain(names.iter().map(String::as_str)).map(Text).collect();
    let rows = matrix.guests.iter().enumerate().map(|(index, name)| {
        let cells =
            engines.iter().map(|engine| matrix.cell(index, *engine).map_or_else(String::new, cell));
        std::iter::once(printable(name)).chain(cells).collect()
    });
    aligned(&headings, &rows.collect::<Vec<_>>())
}

/// Formats the matrix with one row for each cell.
fn narrow_text(matrix: &Matrix, engines: &[EngineKind]) -> String {
    let mut rows = Vec::new();
    for (index, name) in matrix.guests.iter().enumerate() {
        for cell in engines.iter().filter_map(|engine| matrix.cell(index, *engine)) {
            let mut row = vec![name.clone(), cell.engine.to_string()];
            row.extend(figures(cell).map_or_else(|| vec!["failed".to_owned()], Vec::from));
            rows.push(row);
        }
    }
    aligned(&[Text("guest"), Text("engine"), Text("result"), Number("gas"), Number("time")], &rows)
}

pub fn cell(cell: &Cell) -> String {
    let Some([came_to, gas, time]) = figures(cell) else { return "failed".to_owned() };
    format!("{came_to} {gas} gas {time}")
}

/// Formats the result of a cell, its gas, and its median time.
pub fn figures(cell: &Cell) -> Option<[String; 3]> {
    let found = cell.first()?;
    let came_to = match found.proof {
        Some(proof) => proof.to_string()[..8].to_owned(),
        None => found.outcome().map_or("?", |outcome| outcome.code().0).to_owned(),
    };
    let ms = cell.duration_us().unwrap_or(0) as f64 / 1000.0;
    Some([came_to, found.gas.to_string(), format!("{ms:.1} ms")])
}

pub fn json(matrix: &Matrix, engines: &[EngineKind]) -> Value {
    let guests = matrix.guests.iter().enumerate().map(|(index, name)| {
        let cells =
            engines.iter().filter_map(|engine| Some(cell_json(matrix.cell(index, *engine)?)));
        json!({ "guest": name, "engines": cells.collect::<Vec<_>>() })
    });
    json!({
        "agree": matrix.agrees(),
        "guests": guests.collect::<Vec<_>>(),
        "disagreements": matrix.disagreements,
        "failures": matrix.failures,
    })
}

fn cell_json(cell: &Cell) -> Value {
    let runs = cell.answers.iter().map(|answer| match answer {
        EngineResult::Failed { code, message } => {
            json!({ "error": { "code": code, "message": message } })
        }
        EngineResult::Beyond(_) | EngineResult::OtherSlice(_) => {
            json!({ "error": { "code": "no_answer" } })
        }
        EngineResult::Found(found) => {
            let (code, failure) = found.outcome().map_or(("?", None), |outcome| outcome.code());
            json!({
                "outcome": { "code": code, "failure": failure },
                "proof": found.proof,
                "output": found.output,
                "gas": found.gas,
                "memory_bytes": found.memory_bytes,
                "duration_us": found.duration_us,
                "checkpoints": found.trace,
            })
        }
    });
    json!({ "engine": cell.engine.full_name(), "runs": runs.collect::<Vec<_>>() })
}
