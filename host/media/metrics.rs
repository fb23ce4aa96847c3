//! Metrics of the films of clients.

use compute_interface::metrics::{register_counter, register_gauge};
use prometheus::Registry;

use super::queue::{FilmQueue, FilmStats};

compute_interface::metrics! {
    FILMS: Gauge "node_films" ["state"],
        "films of clients by state: `waiting`, or `running` while they are converted";
    FILM_BYTES: Gauge "node_films_bytes" [],
        "bytes of these films, of their parts, and of those being sent";
    FINISHED_BYTES: Gauge "node_films_finished_bytes" [],
        "bytes of the converted films that are kept for clients, and of their proofs";
    FRAMES: Counter "node_film_frames_total" [],
        "frames that were converted for clients";
}

impl FilmQueue {
    /// Registers the present figures.
    pub fn read_metrics(&self, registry: &Registry) {
        let FilmStats { waiting, running, bytes, finished_bytes, frames } = self.stats();
        let films = [(&["waiting"][..], waiting as f64), (&["running"], running as f64)];
        register_gauge(registry, &FILMS, films);
        register_gauge(registry, &FILM_BYTES, [(&[], bytes as f64)]);
        register_gauge(registry, &FINISHED_BYTES, [(&[], finished_bytes as f64)]);
        register_counter(registry, &FRAMES, [(&[], frames)]);
    }
}
