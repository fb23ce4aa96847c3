//! Metrics of the node itself.

compute_interface::metrics! {
    LOG_DROPPED: Counter "node_log_dropped_lines_total" [],
        "log lines dropped because their reader did not read them in time";
    STORE_READY: Gauge "node_store_ready" ["store"],
        "1 if the store accepts writes, or else 0; the stores are those of `/readyz`";
    STORE_REBUILDS: Counter "node_store_rebuilds_total" ["store"],
        "rebuilds of a database's index or log, after a crash or a fault of the disk";
    DISK_FREE: Gauge "node_disk_free_bytes" ["directory"],
        "free space of each disk that has data of the node, by a directory on it";
    DISK_RESERVED: Gauge "node_disk_reserved_bytes" ["directory"],
        "free space that new work must leave on the disk";
    CERTIFICATE_END: Gauge "node_certificate_end_time_seconds" [],
        "time at which the TLS certificate expires, in seconds since 1970-01-01 UTC; absent \
        without TLS";
    START: Gauge "node_start_time_seconds" [],
        "time at which this process began to serve, in seconds since 1970-01-01 UTC";
    BUILD: Gauge "node_build_info" ["version"], "1, with the version as a label";
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::{MetricKind, TABLE};

    #[test]
    fn each_metric_is_valid_and_has_its_own_name() {
        let names: BTreeSet<&str> = TABLE.iter().map(|family| family.name).collect();
        assert_eq!(names.len(), TABLE.len());
        for family in TABLE.iter() {
            match family.kind {
                MetricKind::Counter => drop(family.counter()),
                MetricKind::Gauge => drop(family.gauge()),
                MetricKind::Histogram => drop(family.histogram(&[1.0])),
            }
            assert_eq!(
                family.kind == MetricKind::Counter,
                family.name.ends_with("_total"),
                "{}",
                family.name
            );
        }
    }
}
