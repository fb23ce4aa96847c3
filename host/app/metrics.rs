//! Metrics of a node: gathers those of all subjects for a scrape, and adds the node's own. `scrape`
//! reads figures that outlive the process; the counters here begin at zero.

mod table;
mod scrape;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use compute_interface::metrics::{HttpMetrics, register_counter, register_gauge};
pub use compute_interface::metrics::{MetricFamily, MetricKind};
use compute_interface::tls::Tls;
use compute_tasks::metrics::SliceMetrics;
use prometheus::{Encoder as _, Registry, TextEncoder};

pub use self::scrape::{ScrapeError, ScrapeSources};

pub const CONTENT_TYPE: &str = prometheus::TEXT_FORMAT;

/// All metrics of a node. docs/metrics.md documents them.
pub static TABLE: LazyLock<Vec<MetricFamily>> = LazyLock::new(|| {
    let tables = [
        compute_tasks::metrics::TABLE,
        table::TABLE,
        compute_media::METRICS,
        compute_split::METRICS,
        compute_interface::metrics::TABLE,
        compute_cluster::METRICS,
        compute_prices::METRICS,
        compute_courier::METRICS,
    ];
    tables.concat()
});

/// Counters of this process.
pub struct Metrics {
    start_ms: u64,
    /// Registry of all counters of this process.
    registry: Registry,
    pub slices: SliceMetrics,
    pub http: Arc<HttpMetrics>,
    /// Returns the number of dropped log lines.
    log_dropped: Box<dyn Fn() -> u64 + Send + Sync>,
    tls: Option<Tls>,
}

impl Metrics {
    /// Creates the counters. `start_ms` is the start of the service, in milliseconds since
    /// 1970-01-01 UTC.
    ///
    /// # Panics
    /// If Prometheus rejects an entry of the table; a test builds all of them.
    pub fn new(
        start_ms: u64,
        log_dropped: impl Fn() -> u64 + Send + Sync + 'static,
        tls: Option<Tls>,
    ) -> Self {
        let registry = Registry::new();
        Self {
            start_ms,
            slices: SliceMetrics::new(&registry),
            http: Arc::new(HttpMetrics::new(&registry)),
            log_dropped: Box::new(log_dropped),
            tls,
            registry,
        }
    }

    /// Returns the text for a scrape. Reads the stores, so call it where blocking is allowed.
    pub fn text(&self, sources: &ScrapeSources<'_>) -> Result<String, ScrapeError> {
        let registry = Registry::new();
        self.read(&registry);
        self.slices.read(sources.slices, &registry)?;
        sources.read(&registry)?;
        let mut text = Vec::new();
        let mut families = [self.registry.gather(), registry.gather()].concat();
        families.sort_by(|one, other| one.name().cmp(other.name()));
        let encoded = TextEncoder::new().encode(&families, &mut text);
        debug_assert!(encoded.is_ok(), "writing to memory does not fail");
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    /// Adds the figures that are read at each scrape.
    fn read(&self, registry: &Registry) {
        register_counter(registry, &table::LOG_DROPPED, [(&[], (self.log_dropped)())]);
        register_gauge(
            registry,
            &table::START,
            [(&[], Duration::from_millis(self.start_ms).as_secs_f64())],
        );
        if let Some(end) = self.tls.as_ref().and_then(Tls::certificate_end_seconds) {
            register_gauge(registry, &table::CERTIFICATE_END, [(&[], end as f64)]);
        }
        register_gauge(registry, &table::BUILD, [(&[env!("CARGO_PKG_VERSION")], 1.0)]);
    }
}
