//! Metrics of the price board.

use compute_interface::metrics::{MetricFamily, register};
use prometheus::Registry;

use super::{Band, Bands, Lane, LoadResult, SharedBoard};

compute_interface::metrics! {
    BAND_P25: Gauge "price_band_p25" ["lane"], "first quartile of the prices that count in a lane";
    BAND_MEDIAN: Gauge "price_band_median" ["lane"], "median of the prices that count in a lane";
    BAND_P75: Gauge "price_band_p75" ["lane"], "third quartile of the prices that count in a lane";
    BAND_SAMPLES: Gauge "price_band_samples" ["lane"], "offers that count in a lane";
    BAND_PROVIDERS: Gauge "price_band_providers" ["lane"],
        "providers of the offers that count in a lane";
    BOARD_LOADS: Counter "price_board_load_total" ["result"],
        "loads of the price board's file, by result";
}

/// Limit on modules whose bands are exported: those with the newest offers. Each takes five lines
/// of text and five time series, and the providers choose the modules.
const MODULE_LANES_MAX: usize = 16;

impl SharedBoard {
    /// Registers the metrics of the board, as they are at `now_ms`.
    pub fn read_metrics(&self, now_ms: u64, registry: &Registry) {
        read(self, now_ms, registry);
    }
}

fn read(board: &SharedBoard, now_ms: u64, registry: &Registry) {
    // A series for each result: an increase from a missing one would not be visible.
    let loaded = board.loaded().name();
    let loads = BOARD_LOADS.counter();
    for result in LoadResult::NAMES {
        loads.with_label_values(&[result]).inc_by(u64::from(result == loaded));
    }
    register(registry, loads);
    let exported: Vec<(String, Bands)> = exported_bands(board, now_ms)
        .into_iter()
        .map(|bands| (bands.lane.to_string(), bands))
        .collect();
    type Value = fn(&Bands) -> Option<f64>;
    let values: [(MetricFamily, Value); 5] = [
        (BAND_P25, |bands| price(bands.p25)),
        (BAND_MEDIAN, |bands| price(bands.median)),
        (BAND_P75, |bands| price(bands.p75)),
        (BAND_SAMPLES, |bands| Some(bands.samples as f64)),
        (BAND_PROVIDERS, |bands| Some(bands.providers as f64)),
    ];
    for (family, value) in values {
        let gauge = family.gauge();
        for (lane, bands) in &exported {
            if let Some(value) = value(bands) {
                gauge.with_label_values(&[lane]).set(value);
            }
        }
        register(registry, gauge);
    }
}

fn price(band: Option<Band>) -> Option<f64> {
    // No price is above 2^53 - 1, so each is exact as a binary64.
    band.map(|band| band.price as f64)
}

/// Returns the bands of the built-in lanes, and of the others with enough offers, those with the
/// newest offers.
fn exported_bands(prices: &SharedBoard, now_ms: u64) -> Vec<Bands> {
    let mut exported: Vec<Bands> = [Lane::All, Lane::Transcode, Lane::Inference]
        .map(|lane| prices.bands(lane, &[], now_ms))
        .into();
    let lanes = prices.lanes(now_ms).into_iter().filter(Lane::is_evictable);
    let mut modules: Vec<Bands> = lanes
        .map(|lane| prices.bands(lane, &[], now_ms))
        .filter(|bands| !bands.insufficient)
        .collect();
    modules.sort_by_key(|bands| (bands.newest_age_ms, bands.lane));
    modules.truncate(MODULE_LANES_MAX);
    exported.extend(modules);
    exported
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Digest;
    use crate::{Offer, Price, ProviderName, Settings};

    fn offer(board: &SharedBoard, lane: Lane, providers: u64, time_ms: u64) {
        for i in 0..5 {
            let provider: ProviderName = format!("p{}", i % providers).parse().unwrap();
            board.record(&Offer { price: Price::new(10 + i).unwrap(), lane, provider, time_ms });
        }
    }

    fn module(number: u64) -> Lane {
        Lane::Module(Digest::of(&number.to_le_bytes()))
    }

    /// Each provider can offer for any module.
    #[test]
    fn only_the_newest_module_lanes_are_exported() {
        const FLOOD: u64 = 200;
        let directory = tempfile::tempdir().unwrap();
        let (board, _) = SharedBoard::open(directory.path().join("board"), &Settings::default(), 0);
        for number in 0..FLOOD {
            offer(&board, module(number), 3, number);
        }
        // This lane is newer, but has too few offers for bands.
        offer(&board, module(FLOOD), 2, FLOOD);
        let exported: Vec<Lane> =
            exported_bands(&board, FLOOD).iter().map(|bands| bands.lane).collect();
        let newest = (0..MODULE_LANES_MAX as u64).map(|age| module(FLOOD - 1 - age));
        let expected: Vec<Lane> =
            [Lane::All, Lane::Transcode, Lane::Inference].into_iter().chain(newest).collect();
        assert_eq!(exported, expected);
    }
}
