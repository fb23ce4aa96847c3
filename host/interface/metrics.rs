//! Metrics: how a subject declares and registers its own, and the counters of the HTTP service.
//!
//! Label values are fixed at compile time, or bounded in number, so that a client cannot create
//! time series.

mod token_counters;

use std::time::Duration;

use prometheus::core::Collector;
use prometheus::{GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, Opts, Registry};

pub(crate) use self::token_counters::TokenCounters;
use crate::base::tenant::Tenant;

/// Prometheus type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

impl MetricKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct MetricFamily {
    pub name: &'static str,
    pub kind: MetricKind,
    pub labels: &'static [&'static str],
    pub meaning: &'static str,
}

/// Declares metrics as constants, and `TABLE` with all of them. docs/metrics.md documents them.
#[macro_export]
macro_rules! metrics {
    ($($constant:ident: $kind:ident $name:literal $labels:expr, $meaning:literal;)*) => {
        $(pub const $constant: $crate::metrics::MetricFamily = $crate::metrics::MetricFamily {
            name: $name,
            kind: $crate::metrics::MetricKind::$kind,
            labels: &$labels,
            meaning: $meaning,
        };)*

        /// All metrics of this subject.
        pub static TABLE: &[$crate::metrics::MetricFamily] = &[$($constant),*];
    };
}

metrics! {
    REQUESTS: Counter "node_http_requests_total" ["route", "method", "status"],
        "requests, by the pattern of the path and the class of the status";
    REQUEST_SECONDS: Histogram "node_http_request_duration_seconds" ["route", "method"],
        "time from the head of a request to the head of its response";
    BUSY: Counter "node_http_too_many_requests_total" ["route"], "requests answered with 429";
    CONNECTIONS_REFUSED: Counter "node_connections_refused_total" [],
        "connections closed at once because their address had as many as one address may have";
    TOKEN_RUNS: Counter "node_token_runs_total" ["token"],
        "runs of guests, by the token that requested them; `owner` for the node's owner, `other` \
        beyond 1,000 tokens";
    TOKEN_GAS: Counter "node_token_gas_total" ["token"],
        "gas granted to the runs of a token, also to runs whose caller left";
    TOKEN_BYTES: Counter "node_token_bytes_total" ["token"],
        "bytes of slices that were read and hashed for the requests of a token";
    TOKEN_REFUSALS: Counter "node_token_refusals_total" ["token", "status"],
        "requests of a token that were refused: with 429, with 503, or with another status from \
        400 on";
}

/// Panic message for an entry that Prometheus rejects; a test builds all entries.
const VALID: &str = "the table has only valid metrics";

impl MetricFamily {
    pub fn counter(&self) -> IntCounterVec {
        IntCounterVec::new(self.options(), self.labels).expect(VALID)
    }

    pub fn gauge(&self) -> GaugeVec {
        GaugeVec::new(self.options(), self.labels).expect(VALID)
    }

    /// Builds a histogram with these upper bounds, in ascending order. Prometheus computes a
    /// quantile as if the values in a bucket were spread evenly, so no bound is more than five
    /// times the one before it.
    pub fn histogram(&self, bounds: &[f64]) -> HistogramVec {
        let is_narrow = bounds.windows(2).all(|pair| pair[1] / pair[0] < 5.000_001);
        debug_assert!(is_narrow, "{} has a wide bucket", self.name);
        let options = HistogramOpts::from(self.options()).buckets(bounds.to_vec());
        HistogramVec::new(options, self.labels).expect(VALID)
    }

    fn options(&self) -> Opts {
        Opts::new(self.name, self.meaning)
    }
}

/// Registers a counter with these values, each with its labels.
pub fn register_counter<const N: usize>(
    registry: &Registry,
    family: &MetricFamily,
    values: [(&[&str], u64); N],
) {
    let counter = family.counter();
    for (labels, value) in values {
        counter.with_label_values(labels).inc_by(value);
    }
    register(registry, counter);
}

/// Registers a gauge with these values, each with its labels.
pub fn register_gauge<const N: usize>(
    registry: &Registry,
    family: &MetricFamily,
    values: [(&[&str], f64); N],
) {
    let gauge = family.gauge();
    for (labels, value) in values {
        gauge.with_label_values(labels).set(value);
    }
    register(registry, gauge);
}

/// Registers a collector that stays.
pub fn registered<C: Collector + Clone + 'static>(registry: &Registry, collector: C) -> C {
    register(registry, collector.clone());
    collector
}

/// Registers a collector.
///
/// # Panics
/// If a metric of the same name is there already.
pub fn register(registry: &Registry, collector: impl Collector + 'static) {
    registry.register(Box::new(collector)).expect("each metric is registered once");
}

/// From a health check to a slice whose client waits for the result.
const REQUEST_BOUNDS: [f64; 17] = [
    0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 60.0, 300.0,
    900.0, 3_600.0,
];

/// An HTTP request and its response.
#[derive(Clone, Copy, Debug)]
pub struct HttpExchange {
    /// Pattern of the route.
    pub route: &'static str,
    pub method: &'static str,
    pub status: u16,
    pub duration: Duration,
}

/// Counters of the HTTP service.
pub struct HttpMetrics {
    requests: IntCounterVec,
    request_seconds: HistogramVec,
    busy: IntCounterVec,
    connections_refused: IntCounterVec,
    pub tokens: TokenCounters,
}

impl HttpMetrics {
    pub fn new(registry: &Registry) -> Self {
        let metrics = Self {
            requests: registered(registry, REQUESTS.counter()),
            request_seconds: registered(registry, REQUEST_SECONDS.histogram(&REQUEST_BOUNDS)),
            busy: registered(registry, BUSY.counter()),
            connections_refused: registered(registry, CONNECTIONS_REFUSED.counter()),
            tokens: TokenCounters::new(registry),
        };
        // Creates this series at zero: an increase from a missing series would not be visible.
        metrics.connections_refused.with_label_values::<&str>(&[]);
        metrics
    }

    /// Counts a request that was answered.
    pub fn request(&self, exchange: &HttpExchange) {
        let HttpExchange { route, method, status, duration } = *exchange;
        self.requests.with_label_values(&[route, method, class(status)]).inc();
        self.request_seconds.with_label_values(&[route, method]).observe(duration.as_secs_f64());
        if status == 429 {
            self.busy.with_label_values(&[route]).inc();
        }
    }

    /// Counts the response to a request of a token.
    pub fn answer(&self, tenant: &Tenant, status: u16) {
        self.tokens.answer(tenant, status);
    }

    /// Counts a connection that was refused because its address has too many.
    pub(crate) fn connection_refused(&self) {
        self.connections_refused.with_label_values::<&str>(&[]).inc();
    }
}

const fn class(status: u16) -> &'static str {
    match status {
        100..=199 => "1xx",
        200..=299 => "2xx",
        300..=399 => "3xx",
        400..=499 => "4xx",
        _ => "5xx",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dashboards_find_the_bounds_that_they_name() {
        let former =
            [0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 10.0, 60.0, 3_600.0];
        assert!(former.iter().all(|bound| REQUEST_BOUNDS.contains(bound)));
    }
}
