//! Amounts as people read them, and the typical work from which pages estimate costs.

use compute_jobs::job::Workload;
use compute_market::{Money, PriceList, Rates};
use maud::{Html, html};
use serde_json::{Map, Value, json};

/// Runs of a built-in workload that a person can imagine, with the sums that they have used.
pub struct TypicalWork {
    pub name: &'static str,
    workload: &'static str,
    runs: u64,
    gas: u64,
    bytes: u64,
}

pub const TYPICAL: [TypicalWork; 3] = [
    TypicalWork {
        name: "1,000 photos of 12 megapixels, to WebP of 800 pixels",
        workload: "image",
        runs: 1_000,
        gas: 800_000_000_000,
        bytes: 1_200_000_000,
    },
    TypicalWork {
        name: "An hour of MP3, to Opus",
        workload: "audio",
        runs: 1,
        gas: 1_300_000_000_000,
        bytes: 58_000_000,
    },
    TypicalWork {
        name: "A minute of 1080p video, to WebM of 720p",
        workload: "video",
        runs: 15,
        gas: 2_000_000_000_000,
        bytes: 40_000_000,
    },
];

impl TypicalWork {
    fn rates(&self, list: &PriceList) -> Rates {
        let workload = Workload::named(self.workload);
        workload.map_or(list.default, |workload| list.rates_of_module(workload.digest()))
    }

    pub fn cost(&self, list: &PriceList) -> Money {
        self.rates(list).of_runs(self.runs, self.gas, self.bytes)
    }
}

/// Returns for the scripts the price of a run in each lane, and for typical work that of a byte.
pub fn estimates(list: &PriceList) -> String {
    let lanes = list.rates().map(|(lane, rates)| (lane.to_owned(), json!({ "run": rates.run })));
    let typical = TYPICAL.iter().map(|work| {
        let rates = work.rates(list);
        let of_bytes = rates.charge(work.gas, work.bytes) - rates.run.money();
        let byte = of_bytes.nanos() as f64 / 1e9 / work.bytes as f64;
        (work.workload.to_owned(), json!({ "run": rates.run, "byte": byte }))
    });
    Value::Object(lanes.chain(typical).collect::<Map<_, _>>()).to_string()
}

/// Renders an amount in cents. The control of [`exact_control`] shows all its decimals instead.
pub fn money(amount: Money) -> Html {
    match amount.in_cents() {
        Money::ZERO if amount > Money::ZERO => rounded("<0.01", amount),
        Money::ZERO if amount < Money::ZERO => rounded("-<0.01", amount),
        cents => rounded(&cents.to_string(), amount),
    }
}

pub fn rounded(shown: &str, exact: Money) -> Html {
    match shown == exact.to_string() {
        true => html! { (shown) },
        false => html! { span .money title=(exact) { span { (shown) } } },
    }
}

pub fn exact_control() -> Html {
    html! { label .check { input #exact type="checkbox"; "Exact amounts" } }
}

/// Renders an amount as one of the large figures at the top of a page.
pub fn tile(name: &str, amount: Money, unit: &str) -> Html {
    html! { div { dt { (name) } dd { (money(amount)) " " span .note { (unit) } } } }
}
