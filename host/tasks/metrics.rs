//! Metrics of slices, tasks and modules. The counters begin at zero when the process starts.

mod modules;

use std::time::Duration;

use compute_interface::metrics::{MetricFamily, register_counter, register_gauge, registered};
use compute_jobs::modules::{ModuleEvent, ModuleView, Modules, StoredError};
use compute_runner::{CacheSource, Observation};
use compute_sandbox::Confinement;
use compute_sandbox::isolation::PoolCounts;
use prometheus::{HistogramVec, IntCounterVec, Registry};

use self::modules::ModuleCounters;
use crate::service::SliceService;

compute_interface::metrics! {
    SLICES: Counter "node_slices_total" ["workload", "outcome", "source"],
        "slices requested, by outcome: the code of the outcome, or of the error, whose source is \
        `none`";
    HOST_FAILURES: Counter "node_host_failures_total" ["code"],
        "slices that ended with a host error, by its code";
    MODULE_RUNS: Counter "node_module_runs_total" ["module", "name", "token", "result"],
        "runs by the digest of the module, by the token that ran it and its name for it, and by \
        result: `done` or `failed`; beyond 50 modules, `other` for all but ten of each token";
    MODULE_INFO: Gauge "node_module_info" ["module", "name"],
        "1, with the name of a module that `node_module_runs_total` shows";
    SLICE_SECONDS: Histogram "node_slice_duration_seconds" ["workload"],
        "time from the request for a slice that was run until its proof was stored, all waiting \
        included";
    GUEST_SECONDS: Histogram "node_guest_duration_seconds" ["workload"],
        "time that the guest itself ran";
    GAS: Histogram "node_slice_gas" ["workload"], "gas that a run used";
    CACHE_HITS: Counter "node_cache_hits_total" ["cache"],
        "results from memory, and from the proof store";
    CACHE_MISSES: Counter "node_cache_misses_total" [], "results for which a guest was run";
    GUESTS_RUNNING: Gauge "node_guests_running" [], "running guests";
    GUESTS_WAITING: Gauge "node_guests_waiting" [], "requests that wait to run";
    WAITING_JOBS: Gauge "node_waiting_jobs" [],
        "jobs that have no machine yet: requests, tasks, and the slices and parts not yet started";
    WORKERS: Gauge "node_workers" ["state"],
        "worker processes, by state: `running` or `idle`";
    WORKER_DEATHS: Counter "node_worker_deaths_total" [],
        "workers that died during a run";
    QUEUE_WAITING: Gauge "node_queue_waiting" [], "queued tasks";
    QUEUE_RUNNING: Gauge "node_queue_running" [], "tasks in progress";
    QUEUE_BYTES: Gauge "node_queue_bytes" [],
        "bytes of uploading, queued and running tasks";
    QUEUE_OUTPUT_BYTES: Gauge "node_queue_output_bytes" [],
        "bytes of stored task outputs";
    COMPILATIONS: Counter "node_compilations_total" ["result"],
        "modules passed to the compiler, by result: `compiled`, or the code of the error";
    COMPILE_SECONDS: Histogram "node_compile_duration_seconds" [],
        "time to compile one module, whatever the result";
    CONFINED: Gauge "node_compiler_confined" ["by"],
        "1 if the kernel confines the compiler by this mechanism, 0 if it cannot; absent until a \
        compiler has started";
    COMPILES_WAITING: Gauge "node_compiles_waiting" [], "modules that wait for a compiler";
    REFUSALS: Counter "node_gate_refusals_total" ["rule"],
        "modules refused by the gate, by the first rule that they broke";
    MODULES: Gauge "node_modules" [], "stored modules";
    MODULE_BYTES: Gauge "node_modules_bytes" [], "bytes of the stored modules";
    CACHE_BYTES: Gauge "node_cache_bytes" [],
        "bytes of compiled code in `cache/`, which `modules.code_bytes_max` limits";
}

// Upper bounds of buckets. Dashboards and alerts name bounds, so none is ever removed.

/// From 64 bytes in a cache to a guest that runs for an hour.
const SLICE_BOUNDS: [f64; 16] = [
    0.000_1, 0.000_5, 0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0,
    3_600.0,
];
/// From the host's base charges to more than any default.
const GAS_BOUNDS: [f64; 19] = [
    1e3, 3e3, 1e4, 3e4, 1e5, 3e5, 1e6, 3e6, 1e7, 3e7, 1e8, 3e8, 1e9, 3e9, 1e10, 3e10, 1e11, 3e11,
    1e12,
];
/// From some 3 ms, the start of the child alone, to a large module on a busy machine.
const COMPILE_BOUNDS: [f64; 14] =
    [0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3_600.0];

/// Source label of a request without a result.
const NO_SOURCE: &str = "none";

/// Codes of errors that the host causes, and neither the caller nor a shutdown.
const HOST_FAILURE_CODES: [&str; 10] = [
    "compiler_failed",
    "contradiction",
    "host_memory",
    "module_damaged",
    "module_store",
    "no_randomness",
    "not_reproduced",
    "sandbox",
    "store",
    "worker_failed",
];

/// Counters of this process.
pub struct SliceMetrics {
    slices: IntCounterVec,
    host_failures: IntCounterVec,
    modules: ModuleCounters,
    slice_seconds: HistogramVec,
    guest_seconds: HistogramVec,
    gas: HistogramVec,
    compilations: IntCounterVec,
    compile_seconds: HistogramVec,
    refusals: IntCounterVec,
}

impl SliceMetrics {
    pub fn new(registry: &Registry) -> Self {
        let counter = |family: &MetricFamily| registered(registry, family.counter());
        let histogram =
            |family: &MetricFamily, bounds: &[f64]| registered(registry, family.histogram(bounds));
        let metrics = Self {
            slices: counter(&SLICES),
            host_failures: counter(&HOST_FAILURES),
            modules: ModuleCounters::new(registry),
            slice_seconds: histogram(&SLICE_SECONDS, &SLICE_BOUNDS),
            guest_seconds: histogram(&GUEST_SECONDS, &SLICE_BOUNDS),
            gas: histogram(&GAS, &GAS_BOUNDS),
            compilations: counter(&COMPILATIONS),
            compile_seconds: histogram(&COMPILE_SECONDS, &COMPILE_BOUNDS),
            refusals: counter(&REFUSALS),
        };
        // Creates these series at zero: an increase from a missing series would not be visible.
        for code in HOST_FAILURE_CODES {
            metrics.host_failures.with_label_values(&[code]);
        }
        metrics.compile_seconds.with_label_values::<&str>(&[]);
        metrics
    }

    /// Counts a slice with its outcome, or with the error of the runner.
    pub fn slice(&self, observation: &Observation<'_>, modules: &Modules) {
        let Observation { workload, tenant, request, duration, result } = *observation;
        let (outcome, source) = match result {
            Ok(answer) => (answer.result.outcome.code().0, answer.source.name()),
            Err(error) => (error.code(), NO_SOURCE),
        };
        self.slices.with_label_values(&[workload, outcome, source]).inc();
        if result.is_err() && HOST_FAILURE_CODES.contains(&outcome) {
            self.host_failures.with_label_values(&[outcome]).inc();
        }
        if let Ok(answer) = result
            && answer.source == CacheSource::Run
        {
            let proof = &answer.result.proof;
            let guest = Duration::from_micros(proof.observed().duration_us);
            self.slice_seconds.with_label_values(&[workload]).observe(duration.as_secs_f64());
            self.guest_seconds.with_label_values(&[workload]).observe(guest.as_secs_f64());
            self.gas.with_label_values(&[workload]).observe(proof.claim().gas() as f64);
            let module = &proof.job().module;
            let name = || match (&request.slice.names().module, workload) {
                (Some(called), _) => Some(called.to_string()),
                (None, "module") => {
                    let view =
                        ModuleView { stored: modules.store().ok()?, tenant, is_isolated: true };
                    view.name_of(module)
                }
                (None, workload) => Some(workload.to_owned()),
            };
            self.modules.run(tenant, module, answer.result.outcome.is_done(), name);
        }
    }

    /// Counts an event of a module.
    pub fn module(&self, event: &ModuleEvent<'_>) {
        match event {
            ModuleEvent::Refused { rule } => self.refusals.with_label_values(&[*rule]).inc(),
            ModuleEvent::Compiled { duration, result } => {
                let result = result.map_or_else(|error| error.code(), |()| "compiled");
                self.compilations.with_label_values(&[result]).inc();
                self.compile_seconds.with_label_values::<&str>(&[]).observe(duration.as_secs_f64());
            }
        }
    }

    /// Registers the figures that are read from the parts of `service` at each scrape. May read the
    /// disk.
    pub fn read(&self, service: &SliceService, registry: &Registry) -> Result<(), StoredError> {
        let SliceService { runner, queue, .. } = service;
        let counts = runner.counts();
        let hits = [(&["memory"][..], counts.from_memory), (&["store"], counts.from_store)];
        register_counter(registry, &CACHE_HITS, hits);
        register_counter(registry, &CACHE_MISSES, [(&[], counts.runs)]);
        let depth = queue.depth();
        for (family, value) in [
            (GUESTS_RUNNING, runner.running().len() as u64),
            (GUESTS_WAITING, runner.waiting()),
            (WAITING_JOBS, runner.waiting_jobs()),
            (QUEUE_WAITING, depth.waiting),
            (QUEUE_RUNNING, depth.running),
            (QUEUE_BYTES, depth.bytes),
            (QUEUE_OUTPUT_BYTES, depth.output_bytes),
            (CACHE_BYTES, runner.modules().cache_bytes()),
        ] {
            register_gauge(registry, &family, [(&[], value as f64)]);
        }
        read_compiler(runner.modules(), registry);
        let stored = runner.modules().store().ok();
        self.modules.register(registry);
        if let Some(stored) = stored {
            let totals = stored.totals()?;
            register_gauge(registry, &MODULES, [(&[], totals.modules as f64)]);
            register_gauge(registry, &MODULE_BYTES, [(&[], totals.bytes as f64)]);
        }
        Ok(())
    }
}

fn read_compiler(modules: &Modules, registry: &Registry) {
    register_gauge(registry, &COMPILES_WAITING, [(&[], modules.waiting() as f64)]);
    if let Some(workers) = modules.workers() {
        let PoolCounts { running, idle, died, .. } = workers.counts();
        let values = [(&["running"][..], running as f64), (&["idle"], idle as f64)];
        register_gauge(registry, &WORKERS, values);
        register_counter(registry, &WORKER_DEATHS, [(&[], died)]);
    }
    if let Some(Confinement { seccomp, landlock }) = modules.confinement() {
        let value = |is_confined: bool| f64::from(u8::from(is_confined));
        let values = [(&["seccomp"][..], value(seccomp)), (&["landlock"], value(landlock))];
        register_gauge(registry, &CONFINED, values);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_of_the_host_is_documented() {
        let documented = include_str!("../../docs/outcomes.md");
        for code in HOST_FAILURE_CODES {
            assert!(documented.contains(&format!("\n| `{code}` | ")), "{code}");
        }
    }

    /// The bounds of the first release.
    #[test]
    fn dashboards_find_the_bounds_that_they_name() {
        let former: [(&[f64], &[f64]); 3] = [
            (
                &SLICE_BOUNDS,
                &[0.000_1, 0.000_5, 0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 10.0, 60.0, 3_600.0],
            ),
            (&GAS_BOUNDS, &[1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12]),
            (&COMPILE_BOUNDS, &[0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 60.0]),
        ];
        for (now, former) in former {
            assert!(former.iter().all(|bound| now.contains(bound)), "{now:?}");
        }
    }
}
