//! Output of a module's report: its facts, its refusals, its nearest limits, and where its gas
//! goes.

use std::path::Path;

use serde_json::{Value, json};

use super::{print_error, printable};
use compute_base::text::short_list;
use compute_jobs::modules::library::missing_import_warning;
use compute_rerun::{Profile, ProfileEntry};
use compute_sandbox::Rule::UnknownImport;
use compute_sandbox::{ComponentSummary, GateLimits, GateReport, LIMITS, Limit, Refusal};

/// Number of limits shown: those that the module comes nearest to.
const NEAREST: usize = 4;

/// Formats the whole report for people.
pub fn text(file: &Path, report: &GateReport, limits: &GateLimits) -> String {
    let refused = match report.refusals.len() {
        0 => "admitted".to_owned(),
        1 => "refused, by 1 rule".to_owned(),
        more => format!("refused, by {more} rules"),
    };
    let mut text = format!("{}: {refused}\n", printable(&file.to_string_lossy()));
    for alike in by_remedy(report) {
        for line in lines_of(&alike) {
            text.push_str(&format!("  [{}] {line}\n", alike[0].code()));
        }
        text.push_str(&format!("    {}\n", report.remedy(alike[0])));
    }
    for import in &report.missing_imports {
        let warning = missing_import_warning(import);
        text.push_str(&format!("  warning: {}\n", printable(&warning)));
    }
    // The advice has named the functions of a library.
    let functions = report.functions.iter().filter(|_| report.refusals.is_empty());
    let functions = functions.map(|function| ("function", function.clone()));
    for (name, value) in facts(report, limits).into_iter().chain(functions) {
        text.push_str(&format!("{name:<11}{}\n", printable(&value)));
    }
    text
}

/// Returns a line for each refusal. The unknown imports from one module share theirs.
fn lines_of(refusals: &[&Refusal]) -> Vec<String> {
    let mut lines: Vec<(&Refusal, usize)> = Vec::new();
    for refusal in refusals {
        let is_alike = |(first, _): &&mut (&Refusal, _)| match (&first.rule, &refusal.rule) {
            (UnknownImport { module, .. }, UnknownImport { module: other, .. }) => module == other,
            _ => false,
        };
        match lines.iter_mut().find(is_alike) {
            Some((_, more)) => *more += 1,
            None => lines.push((refusal, 0)),
        }
    }
    let line = |(first, more): (&Refusal, usize)| match more {
        0 => first.to_string(),
        _ => format!("{first}, and {more} more from there"),
    };
    lines.into_iter().map(line).collect()
}

/// Returns the measurements of a module, each with its label.
pub fn facts(report: &GateReport, limits: &GateLimits) -> Vec<(&'static str, String)> {
    let memory = report.memory_pages.map_or_else(
        || "none".to_owned(),
        |(pages, max)| {
            let max =
                max.map_or_else(|| "to what the job allows".to_owned(), |max| format!("to {max}"));
            format!("{pages} pages of 64 KiB, may grow {max}")
        },
    );
    let imports: Vec<String> =
        report.imports.iter().map(|(module, name)| format!("{module}.{name}")).collect();
    let features =
        report.features.as_ref().map_or_else(|| "unknown".to_owned(), |features| list(features));
    let floats = match report.float_free {
        None => "unknown",
        Some(true) => "none",
        Some(false) => "used",
    };
    vec![
        ("digest", report.digest.to_string()),
        ("kind", report.kind.name().to_owned()),
        (
            "size",
            format!(
                "{} bytes, of which code {}, data {}",
                report.bytes, report.code_bytes, report.data_bytes
            ),
        ),
        ("memory", memory),
        ("imports", list(&imports)),
        ("exports", list(&report.exports)),
        ("features", features),
        ("floats", floats.to_owned()),
        ("nearest", list(&nearest(report, limits))),
    ]
}

/// Joins the first items with commas, and counts the others.
pub fn list<T: AsRef<str>>(items: &[T]) -> String {
    const SHOWN_MAX: usize = 20;
    match items.len() {
        0 => "none".to_owned(),
        total => short_list(items.iter().take(SHOWN_MAX).map(AsRef::as_ref), total),
    }
}

/// Returns the limits of which the module uses the largest fraction.
fn nearest(report: &GateReport, limits: &GateLimits) -> Vec<String> {
    let part = |limit: &Limit| report.used.of(limit.name) as f64 / limits.of(limit.name) as f64;
    // A limit of one, such as one memory or one table, is always used fully or not at all.
    let mut by_part: Vec<&Limit> =
        LIMITS.iter().filter(|limit| limits.of(limit.name) > 1).collect();
    by_part.sort_by(|one, other| part(other).total_cmp(&part(one)));
    let shown = |limit: &&Limit| {
        format!("{} {} of {}", limit.key, report.used.of(limit.name), limits.of(limit.name))
    };
    by_part.iter().take(NEAREST).map(shown).collect()
}

/// Formats the whole report for programs.
pub fn json(file: &Path, report: &GateReport) -> Value {
    let mut object = json!({ "file": file.to_string_lossy() });
    if let (Value::Object(object), Value::Object(report)) = (&mut object, report.to_json()) {
        object.extend(report);
    }
    object
}

/// Adds the functions and the missing imports of a component to a module's record.
pub fn add_summary(object: &mut Value, summary: &ComponentSummary) {
    if *summary != ComponentSummary::default() {
        object["functions"] = json!(summary.functions);
        object["missing_imports"] = json!(summary.missing_imports);
    }
}

/// Groups the refusals that have one remedy, in the order of their first ones.
fn by_remedy(report: &GateReport) -> Vec<Vec<&Refusal>> {
    let mut groups: Vec<Vec<&Refusal>> = Vec::new();
    for refusal in &report.refusals {
        let is_alike =
            |first: &Refusal| first.code() == refusal.code() && first.hint() == refusal.hint();
        match groups.iter_mut().find(|group| is_alike(group[0])) {
            Some(group) => group.push(refusal),
            None => groups.push(vec![refusal]),
        }
    }
    groups
}

/// Returns a code and a message for each remedy that the module needs.
pub fn refusal_messages(report: &GateReport) -> impl Iterator<Item = (&'static str, String)> {
    by_remedy(report).into_iter().map(|alike| {
        let others = match alike.len() - 1 {
            0 => String::new(),
            count => format!(" ({count} more of this kind)"),
        };
        (alike[0].code(), format!("{}{others}; {}", alike[0], report.remedy(alike[0])))
    })
}

pub fn print_refusals(file: &Path, report: &GateReport) {
    for (code, message) in refusal_messages(report) {
        print_error("error", &format_args!("`{}` is refused [{code}]: {message}", file.display()));
    }
}

/// Formats the functions that used the most gas, each with its gas and its percentage.
pub fn profile_text(profile: &Profile, top: usize) -> String {
    let mut text = String::new();
    let mut line = |gas: u64, what: &str| {
        let share = gas as f64 * 100.0 / profile.gas.max(1) as f64;
        text.push_str(&format!("{gas:>16}  {share:>5.1} %  {what}\n"));
    };
    for part in profile.parts.iter().take(top) {
        line(part.gas, &printable(&what(&part.what)));
    }
    let rest = profile.parts.get(top..).unwrap_or_default();
    if !rest.is_empty() {
        line(rest.iter().map(|part| part.gas).sum(), &format!("{} more", rest.len()));
    }
    line(profile.gas, &format!("in all; {}", profile.outcome));
    text
}

fn what(what: &ProfileEntry) -> String {
    match what {
        ProfileEntry::Function(index, Some(name)) => format!("{name} (function {index})"),
        ProfileEntry::Function(index, None) => format!("function {index}"),
        ProfileEntry::Bulk(name) => (*name).to_owned(),
        ProfileEntry::Host(name, calls) => format!("{name}, {calls} host calls"),
        ProfileEntry::Start => "the start: memory, segments and tables".to_owned(),
        ProfileEntry::Forfeited => "forfeited".to_owned(),
    }
}

/// Returns all parts, the most expensive first.
pub fn profile_json(profile: &Profile) -> Value {
    let parts = profile.parts.iter().map(|part| {
        let gas = part.gas;
        match &part.what {
            ProfileEntry::Function(index, name) => {
                json!({ "gas": gas, "function": index, "name": name })
            }
            ProfileEntry::Bulk(name) => json!({ "gas": gas, "bulk": name }),
            ProfileEntry::Host(name, calls) => json!({ "gas": gas, "host": name, "calls": calls }),
            ProfileEntry::Start => json!({ "gas": gas, "start": true }),
            ProfileEntry::Forfeited => json!({ "gas": gas, "forfeited": true }),
        }
    });
    let (outcome, parts) = (profile.outcome.code().0, parts.collect::<Vec<_>>());
    json!({ "gas": profile.gas, "outcome": outcome, "parts": parts })
}
