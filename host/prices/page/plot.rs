//! Plot of offers over time, with the quartiles at the time of each offer.

use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::time::Duration;

use maud::{Html, html};

use compute_interface::figures::{count, counted, span};

use crate::bands::SAMPLES_MIN;
use crate::quantile::{Quantile, Rational};

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 240.0;

/// Space for the labels of the time below the plot, and for a digit of the prices beside it.
const LABEL_HEIGHT: f64 = 24.0;
const DIGIT_WIDTH: f64 = 9.0;

/// Free space above and right of the plot, and between an axis and its labels.
const GAP: f64 = 8.0;

/// Returns the figure. `offers` are pairs of time and price, the oldest first. The table next to
/// the plot has the same data for readers who do not see the plot. Classes select the colors,
/// which differ in light and dark mode.
pub fn figure(offers: &[(u64, u64)], now_ms: u64) -> Html {
    let prices = || offers.iter().map(|(_, price)| *price);
    let (lowest, highest) =
        (prices().min().unwrap_or_default(), prices().max().unwrap_or_default());
    let oldest_ms = offers.first().map_or(now_ms, |(time_ms, _)| *time_ms);
    let number = counted(offers.len() as u64, "offer");
    let label =
        format!("Prices of {number} over time, from {} to {}", count(lowest), count(highest));

    let left = GAP + DIGIT_WIDTH * count(highest).len() as f64;
    let (right, bottom) = (WIDTH - GAP, HEIGHT - LABEL_HEIGHT);
    let x = |time_ms: u64| scaled(time_ms, oldest_ms..=now_ms, left..=right);
    let y = |price: u64| scaled(price, lowest..=highest, bottom - GAP..=GAP);
    let steps = steps(offers, now_ms);
    let line =
        |quartile: usize| steps.iter().map(move |(at, prices)| (x(*at), y(prices[quartile])));
    html! {
        figure {
            svg .plot viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } role="img" aria-label=(label) {
                line .axis x1=(left) x2=(left) y1=(GAP) y2=(bottom) {}
                line .axis x1=(left) x2=(right) y1=(bottom) y2=(bottom) {}
                @for price in [lowest, highest] {
                    text .label x=(left - GAP) y=(y(price)) text-anchor="end"
                        dominant-baseline="middle" { (count(price)) }
                }
                text .label x=(left) y=(HEIGHT - GAP) {
                    (span(Duration::from_millis(now_ms.saturating_sub(oldest_ms)))) " ago"
                }
                text .label x=(right) y=(HEIGHT - GAP) text-anchor="end" { "now" }
                @if !steps.is_empty() {
                    polygon .band points=(points(line(0).chain(line(2).rev()))) {}
                    polyline .median points=(points(line(1))) {}
                }
                @for (time_ms, price) in offers {
                    circle .offer cx=(x(*time_ms)) cy=(y(*price)) r="2" {}
                }
            }
            figcaption .note {
                "The last " (number) " of all lanes. Each dot is an offer. The line is the median \
                of the offers up to that time, and the band is the range between their quartiles."
            }
        }
    }
}

/// Returns the position of a value, to a tenth of a pixel; the middle if all values are equal.
fn scaled(value: u64, values: RangeInclusive<u64>, pixels: RangeInclusive<f64>) -> f64 {
    let part = match values.end().saturating_sub(*values.start()) {
        0 => 0.5,
        span => value.saturating_sub(*values.start()) as f64 / span as f64,
    };
    ((pixels.start() + part * (pixels.end() - pixels.start())) * 10.0).round() / 10.0
}

fn points(pixels: impl Iterator<Item = (f64, f64)>) -> String {
    pixels.fold(String::new(), |mut points, (x, y)| {
        let _ = write!(points, "{x},{y} ");
        points
    })
}

/// Returns the quartiles after each offer, from the first at which there are enough offers. Each
/// has two points: it lasts until the next offer, and the last one until now.
fn steps(offers: &[(u64, u64)], now_ms: u64) -> Vec<(u64, [u64; 3])> {
    let mut sorted = Vec::new();
    let ends = offers.iter().skip(1).map(|(time_ms, _)| *time_ms).chain([now_ms]);
    let step = |((time_ms, price), end_ms): (&(u64, u64), u64)| {
        sorted.insert(sorted.partition_point(|other| other < price), *price);
        let price = |quartile: Quantile| quartile.of(&sorted).map_or(0, Rational::rounded);
        let prices = [Quantile::P25, Quantile::MEDIAN, Quantile::P75].map(price);
        [(*time_ms, prices), (end_ms.max(*time_ms), prices)]
    };
    offers.iter().zip(ends).map(step).skip(SAMPLES_MIN - 1).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quartiles_count_earlier_offers_and_last_until_the_next() {
        let offers: Vec<(u64, u64)> =
            [10, 50, 20, 40, 30, 1_000].iter().zip(1..).map(|(price, at)| (at, *price)).collect();
        let (fifth, sixth) = ([20, 30, 40], [22, 35, 48]);
        assert_eq!(steps(&offers, 9), [(5, fifth), (6, fifth), (6, sixth), (9, sixth)]);
        assert_eq!(steps(&offers, 0)[3], (6, sixth), "a clock may be set back");
        assert_eq!(steps(&offers[..4], 9), []);
    }

    #[test]
    fn any_offers_can_be_drawn() {
        let most = crate::Price::MAX;
        for offers in [&[][..], &[(5, 7)], &[(5, 7); 9], &[(0, 1), (u64::MAX, most)]] {
            for now_ms in [0, 10, u64::MAX] {
                let drawn = figure(offers, now_ms).into_string();
                assert_eq!(drawn.matches("<circle").count(), offers.len(), "{offers:?}");
                assert!(!drawn.contains("NaN") && !drawn.contains("inf"), "{drawn}");
            }
        }
    }
}
