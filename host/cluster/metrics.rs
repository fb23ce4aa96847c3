//! Metrics of the cluster.

use compute_interface::metrics::{register, register_counter, register_gauge};
use prometheus::Registry;

use super::{ClusterCounts, Coordinator};

compute_interface::metrics! {
    CLUSTER_CONNECTED: Gauge "node_cluster_connected" [],
        "1 if the node is connected to the server of its cluster; absent without a cluster, as the \
        next five";
    CLUSTER_MEMBERS: Gauge "node_cluster_members" ["owner"], "members, by owner";
    CLUSTER_WAITING: Gauge "node_cluster_waiting" [], "slices that wait for a member";
    CLUSTER_RUNS: Counter "node_cluster_runs_total" ["result"],
        "runs on members, by result: `proved`, `deadline`, or `failed`";
    CLUSTER_AUDITS: Counter "node_cluster_audits_total" ["result"],
        "results that this node audited, by result: `true` or `false`";
    CLUSTER_EXPELLED: Gauge "node_cluster_expelled" [], "expelled owners";
}

impl Coordinator {
    /// Registers the metrics of the cluster.
    pub fn read_metrics(&self, registry: &Registry) {
        read(self, registry);
    }
}

fn read(cluster: &Coordinator, registry: &Registry) {
    let status = cluster.status();
    let connected = f64::from(u8::from(status.server_version.is_some()));
    register_gauge(registry, &CLUSTER_CONNECTED, [(&[], connected)]);
    let waiting: u64 = status.waiting.iter().map(|waiting| waiting.slices).sum();
    register_gauge(registry, &CLUSTER_WAITING, [(&[], waiting as f64)]);
    register_gauge(registry, &CLUSTER_EXPELLED, [(&[], status.expelled.len() as f64)]);
    let members = CLUSTER_MEMBERS.gauge();
    for member in &status.members {
        members.with_label_values(&[&member.id.owner.to_string()]).inc();
    }
    register(registry, members);
    let ClusterCounts { proved, deadline, failed, audited_true, audited_false } = cluster.counts();
    register_counter(
        registry,
        &CLUSTER_RUNS,
        [(&["proved"], proved), (&["deadline"], deadline), (&["failed"], failed)],
    );
    register_counter(
        registry,
        &CLUSTER_AUDITS,
        [(&["true"], audited_true), (&["false"], audited_false)],
    );
}
