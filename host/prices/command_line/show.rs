//! Formats the price board's responses for people.

use std::time::Duration;

use super::PriceResponse;
use crate::base::time::timestamp;
use crate::{Band, Bands, Quantile, RecordedOffer};
use compute_interface::table::Heading::{Number, Text};
use compute_interface::table::aligned;

pub fn text(response: &PriceResponse) -> String {
    match response {
        PriceResponse::Recorded(RecordedOffer { offer, samples, providers }) => {
            let by = if *providers == 1 {
                "1 provider".to_owned()
            } else {
                format!("{providers} providers")
            };
            format!(
                "{} by {} in `{}`; offers there: {samples}, by {by}",
                offer.price, offer.provider, offer.lane
            )
        }
        PriceResponse::Bands(bands) => table(bands),
        PriceResponse::Suggestion(suggestion) => suggestion.to_string(),
        PriceResponse::Offer(offer) => {
            format!("{}  {:>16}  {}", timestamp(offer.time_ms), offer.price, offer.provider)
        }
    }
}

/// Formats offers for a terminal.
pub fn history(responses: &[PriceResponse]) -> String {
    let rows = responses.iter().filter_map(|response| {
        let PriceResponse::Offer(offer) = response else { return None };
        Some(vec![timestamp(offer.time_ms), offer.price.to_string(), offer.provider.to_string()])
    });
    aligned(&[Text("time"), Number("price"), Text("provider")], &rows.collect::<Vec<_>>())
}

fn table(bands: &Bands) -> String {
    let mut text = format!("{}: {}", bands.lane, bands.basis());
    if let (Some(oldest_ms), Some(newest_ms)) = (bands.oldest_age_ms, bands.newest_age_ms) {
        text.push_str(&format!(
            "\nmade {} to {} ago, the last {} count",
            age(oldest_ms),
            age(newest_ms),
            bands.window
        ));
    }
    for Band { quantile, price, exact } in
        [&bands.p25, &bands.median, &bands.p75].into_iter().flatten().chain(&bands.others)
    {
        let name =
            if *quantile == Quantile::MEDIAN { "median".to_owned() } else { quantile.to_string() };
        let exact = if exact.denominator() == 1 { String::new() } else { format!("  ({exact})") };
        text.push_str(&format!("\n  {name:<12}{price:>16}{exact}"));
    }
    text
}

/// Formats an age to the minute; below one minute, to the second.
fn age(ms: u64) -> String {
    let seconds = ms / 1_000;
    let shown = if seconds < 60 { seconds } else { seconds - seconds % 60 };
    humantime::format_duration(Duration::from_secs(shown)).to_string()
}
