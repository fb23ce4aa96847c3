//! The web UI's section about prices: the bands of each lane, and a plot of the offers.

mod plot;

use maud::{Html, html};

use compute_interface::figures::{ago, count, counted, short};

use super::{Band, Bands, Lane, SharedBoard};

/// Limit on shown lanes: the built-in ones, then the first modules.
const LANES_MAX: usize = 20;

/// Limit on plotted offers. More dots could not be distinguished, and the quartiles are computed
/// again for each offer.
const PLOTTED_MAX: usize = 300;

impl SharedBoard {
    /// Renders the section, as it is at `now_ms`.
    pub fn page(&self, now_ms: u64) -> Html {
        render(self, now_ms)
    }
}

fn render(board: &SharedBoard, now_ms: u64) -> Html {
    let lanes = board.lanes(now_ms);
    if lanes.is_empty() {
        return html! { p .none { "No offer has come in the last 60 hours." } };
    }
    let offers = board.history(Lane::All, PLOTTED_MAX, now_ms).into_iter();
    let offers: Vec<(u64, u64)> =
        offers.map(|offer| (offer.time_ms, offer.price.units())).collect();
    let more = lanes.len().saturating_sub(LANES_MAX) as u64;
    html! {
        table .stacks {
            caption {
                "Quartiles of the last offers"
                @if more > 0 { "; " (counted(more, "more lane")) " not shown" }
            }
            thead {
                tr {
                    th scope="col" { "Lane" }
                    th scope="col" .number { "Lower quartile" }
                    th scope="col" .number { "Median" }
                    th scope="col" .number { "Upper quartile" }
                    th scope="col" { "Basis" }
                    th scope="col" { "Newest" }
                }
            }
            tbody {
                @for lane in lanes.into_iter().take(LANES_MAX) {
                    (row(&board.bands(lane, &[], now_ms), now_ms))
                }
            }
        }
        @if !offers.is_empty() { (plot::figure(&offers, now_ms)) }
    }
}

fn row(bands: &Bands, now_ms: u64) -> Html {
    let price = |band: Option<Band>| band.map_or_else(|| "–".to_owned(), |band| count(band.price));
    html! {
        tr data-key=(bands.lane) {
            th scope="row" {
                @match bands.lane {
                    Lane::Module(digest) => { "module " (short(&digest.to_string())) }
                    lane => (lane),
                }
            }
            td data-label="Lower quartile" .number { (price(bands.p25)) }
            td data-label="Median" .number { (price(bands.median)) }
            td data-label="Upper quartile" .number { (price(bands.p75)) }
            td data-label="Basis" { (bands.basis()) }
            td data-label="Newest" {
                @if let Some(age_ms) = bands.newest_age_ms {
                    (ago(now_ms.saturating_sub(age_ms), now_ms))
                }
            }
        }
    }
}
