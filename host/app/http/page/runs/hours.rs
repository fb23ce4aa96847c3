//! Chart of the runs of the last hours: how many ended in each, how many failed, and how long they
//! took.

use compute_base::time::timestamp;
use compute_interface::chart::{ChartBar, bar_chart};
use compute_interface::figures::{count, counted, duration_us};
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::table;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::Tenant;
use compute_tasks::service::SliceService;
use maud::{Html, html};

const HOUR_MS: u64 = 3_600_000;
const HOURS: usize = 24;

/// Runs that one chart reads. It shows fewer hours if there are more.
const RUNS_MAX: usize = 1_000;

#[derive(Clone, Default)]
struct Hour {
    failed: u64,
    /// The duration of each run.
    durations_us: Vec<u64>,
}

/// Draws the hours of the clock, the oldest first.
pub fn figure(service: &SliceService, tenants: &[Tenant]) -> Result<Html, HttpProblem> {
    let first = (service.now_ms() / HOUR_MS).saturating_sub(HOURS as u64 - 1);
    let mut hours = vec![Hour::default(); HOURS];
    for proof in service.runs.newest_proofs(tenants).take(RUNS_MAX) {
        let (_, proof) = proof?;
        let observed = proof.observed();
        let Some(at) = (observed.started_unix_ms / HOUR_MS).checked_sub(first) else { break };
        let hour = &mut hours[(at as usize).min(HOURS - 1)];
        hour.failed += u64::from(!proof.outcome().is_done());
        hour.durations_us.push(observed.duration_us);
    }
    let (mut bars, mut rows, mut runs, mut failures) = (Vec::new(), Vec::new(), 0, 0);
    for (Hour { failed, mut durations_us }, hour) in hours.into_iter().zip(first..) {
        let (label, ended) = (timestamp(hour * HOUR_MS)[11..16].to_owned(), durations_us.len());
        if ended > 0 {
            let median = duration_us(*durations_us.select_nth_unstable(ended / 2).1);
            let row = [label.clone(), count(ended as u64), count(failed), median];
            rows.push(row.map(|text| html! { (text) }));
        }
        bars.push(ChartBar { label, value: ended as f64, failed: failed as f64 });
        (runs, failures) = (runs + ended, failures + failed);
    }
    if runs == 0 {
        return Ok(html! {});
    }
    let newest = if runs == RUNS_MAX { "the newest " } else { "" };
    let (runs, failures) = (counted(runs as u64, "run"), count(failures));
    let caption = format!("Runs per hour (UTC): {newest}{runs}, of which {failures} failed");
    let columns = [Text("Hour"), Number("Runs"), Number("Failed"), Number("Median duration")];
    Ok(bar_chart(&caption, &bars, &table("Hours with runs", columns, rows)))
}
