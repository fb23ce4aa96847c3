//! Configuration: the file `config.toml` in the data directory, checked once, when it is read.

mod allowance;
mod keys;
mod models;
mod numbers;
mod tokens;
mod file;

use std::collections::BTreeMap;
use std::io;
use std::num::NonZeroU8;
use std::path::{Path, PathBuf};

use compute_base::text::{NotText, decoded, explained};
use compute_cluster::StoreAddress;
use compute_courier::Settings;
use compute_interface::access::{Tokens, TokensError};
use compute_interface::settings::Serve;
use compute_jobs::job::{Allowance, OWNERS_MAX};
use compute_jobs::modules::Quota;
use compute_market::UnitPrice;
use compute_runner::Capacity;
use compute_runner::defaults::JOBS_MAX;
use compute_sandbox::isolation::Isolation;
use compute_sandbox::limits::Limits;
use compute_sandbox::{GateLimits, LIMITS};
use compute_split::tasks::PartsQuota;
use compute_tasks::slice_tasks::QueueLimits;
use serde::Deserialize;
use toml::de::DeTable;

pub use self::file::{ConfigFile, token_hashes};
use self::keys::{GATE, check_keys, span_start};
use self::models::ModelsConfig;
pub use self::tokens::{TokenEntry, account_name};

/// Default file of a new data directory: every key with its meaning, all commented out.
pub const COMMENTED: &str = include_str!("../../node-data/config.toml");

/// Largest config file. A larger file is refused unread.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    pub compute: ComputeConfig,
    pub limits: Limits,
    pub sandbox: SandboxConfig,
    pub results: ResultsConfig,
    pub store: Store,
    pub modules: ModulesConfig,
    pub models: ModelsConfig,
    pub queue: QueueLimits,
    #[serde(alias = "films")]
    pub videos: PartsQuota,
    pub splits: PartsQuota,
    pub serve: Serve,
    pub courier: Settings,
    pub prices: compute_prices::Settings,
    pub market: compute_market::Settings,
    pub cluster: ClusterConfig,
    pub gate: GateLimits,
    /// Tokens by name.
    pub tokens: BTreeMap<String, TokenEntry>,
    /// Limits of the built-in workloads, if the file changes any.
    #[serde(skip)]
    of_built_in: Option<Allowance>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ComputeConfig {
    pub jobs: Option<usize>,
    pub slice_bytes_max: u64,
    pub timeout_ms: u64,
    pub priority: GuestPriority,
}

/// CPU priority of the guests and compilers that a serving node or a member runs for others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GuestPriority {
    /// They yield to request handlers, and so to other programs too.
    Low,
    /// They have the priority of the node's process.
    Normal,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SandboxConfig {
    pub isolation: Isolation,
    /// Most bytes that waiting processes keep for their next runs.
    pub kept_bytes_max: Option<u64>,
    /// Most bytes that the long runs of a server use together.
    pub running_bytes_max: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ResultsConfig {
    pub entries_max: u64,
    pub bytes_max: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Store {
    pub proofs_max: u64,
    /// Limit of the cache of outputs; 0 turns it off.
    pub outputs_bytes_max: u64,
    /// Free disk space that new work must leave.
    pub reserve_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterConfig {
    /// One result in so many is audited; 0 audits none.
    pub audit_one_in: u64,
    /// Highest price for 10^9 gas at which members get work.
    pub price_max: Option<u64>,
    /// The worth of one unit of members' prices, in `market.unit`.
    pub price_unit: UnitPrice,
    /// Number of owners that must agree on a result, unless the request says otherwise.
    pub quorum: Option<NonZeroU8>,
    /// Largest quorum to which a request may raise its default.
    pub quorum_max: Option<NonZeroU8>,
    /// A bucket for long modules and assets.
    pub store: Option<StoreAddress>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ModulesConfig {
    pub modules_max: u64,
    pub bytes_max: u64,
    pub code_bytes_max: u64,
    /// Whether new modules are first compiled by the baseline compiler.
    pub tiering: bool,
}

/// Default timeout: the default gas at a high price of one nanosecond a unit, and a fifth more. The
/// timeout also bounds costs that gas does not cover, such as loads from memory in random order.
const TIMEOUT_MS: u64 = 120_000;

impl Default for ComputeConfig {
    fn default() -> Self {
        Self {
            jobs: None,
            slice_bytes_max: 64 << 30,
            timeout_ms: TIMEOUT_MS,
            priority: GuestPriority::Low,
        }
    }
}

impl Default for ResultsConfig {
    fn default() -> Self {
        Self { entries_max: Capacity::RESULTS_MAX, bytes_max: Capacity::RESULTS_BYTES_MAX }
    }
}

impl Default for Store {
    fn default() -> Self {
        Self { proofs_max: 100_000, outputs_bytes_max: 1 << 30, reserve_bytes: 64 << 20 }
    }
}

impl Default for ModulesConfig {
    fn default() -> Self {
        Self { modules_max: 10_000, bytes_max: 4 << 30, code_bytes_max: 4 << 30, tiering: true }
    }
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            audit_one_in: 100,
            price_max: None,
            price_unit: UnitPrice::ONE,
            quorum: None,
            quorum_max: None,
            store: None,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read `{}`: {cause}", path.display())]
    Read { path: PathBuf, cause: io::Error },
    #[error("{}:{line}: {message}", path.display())]
    Invalid { path: PathBuf, line: usize, message: String },
}

impl Config {
    /// Reads the file at `path`. A missing file means the defaults.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let failed = |cause| ConfigError::Read { path: path.to_owned(), cause };
        match std::fs::metadata(path) {
            Ok(metadata) if metadata.len() > FILE_BYTES_MAX => {
                return Err(failed(io::Error::other(format!(
                    "it is larger than {FILE_BYTES_MAX} bytes"
                ))));
            }
            Ok(metadata) if !metadata.is_file() => {
                return Err(failed(io::Error::other("it is not a regular file")));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            _ => {}
        }
        let invalid = |line, message| ConfigError::Invalid { path: path.to_owned(), line, message };
        let text = decoded(&std::fs::read(path).map_err(failed)?).map_err(|error| {
            let line = if let NotText::CodePage(line) = error { line } else { 1 };
            invalid(line, error.to_string())
        })?;
        // To read the comments takes longer than a small slice.
        if text == COMMENTED {
            return Ok(Self::default());
        }
        Self::parse(&text).map_err(|(line, message)| invalid(line, message))
    }

    /// Parses the text of a config. An error has the number of its line, from 1 on.
    fn parse(text: &str) -> Result<Self, (usize, String)> {
        let in_line = |text: &str, ConfigProblem { at, message }| (line_at(text, at), message);
        let text = numbers::in_digits(text).map_err(|problem| in_line(text, problem))?;
        Self::parse_digits(&text).map_err(|problem| in_line(&text, problem))
    }

    /// Parses a config whose numbers have no units.
    fn parse_digits(text: &str) -> Result<Self, ConfigProblem> {
        let toml = |error: toml::de::Error| ConfigProblem {
            at: error.span().map_or(0, |span| span.start),
            message: explained(&error.message().replace('\n', "; ")),
        };
        let table = DeTable::parse(text).map_err(|error| with_quotes_hint(text, toml(error)))?;
        check_keys(table.get_ref())?;
        let mut config: Self = toml::from_str(text).map_err(toml)?;
        config.of_built_in = config.set_for_built_in(table.get_ref());
        config.serve.isolate_tenants |= config.market.is_on();
        config.check(|table_name, key| span_start(table.get_ref(), table_name, key))?;
        Ok(config)
    }

    fn check(&self, at: impl Fn(&str, &str) -> usize) -> Result<(), ConfigProblem> {
        let within = |table, key, value: u64, max: u64| match value {
            value if (1..=max).contains(&value) => Ok(()),
            value => Err(ConfigProblem {
                at: at(table, key),
                message: format!("`{table}.{key}` is {value}; it must be from 1 to {max}"),
            }),
        };
        let i64_max = i64::MAX as u64;
        within("compute", "jobs", self.compute.jobs.unwrap_or(1) as u64, JOBS_MAX as u64)?;
        within("compute", "slice_bytes_max", self.compute.slice_bytes_max, i64_max)?;
        within("compute", "timeout_ms", self.compute.timeout_ms, i64_max)?;
        within("limits", "gas", self.limits.gas, i64_max)?;
        within("limits", "memory_bytes", self.limits.memory_bytes, Limits::MEMORY_BYTES_MAX)?;
        let kept = self.sandbox.kept_bytes_max.unwrap_or(1);
        within("sandbox", "kept_bytes_max", kept, i64_max)?;
        let running = self.sandbox.running_bytes_max.unwrap_or(1);
        within("sandbox", "running_bytes_max", running, i64_max)?;
        within("results", "entries_max", self.results.entries_max, i64_max)?;
        within("results", "bytes_max", self.results.bytes_max, i64_max)?;
        within("store", "proofs_max", self.store.proofs_max, i64_max)?;
        within("store", "reserve_bytes", self.store.reserve_bytes, i64_max)?;
        within("modules", "modules_max", self.modules.modules_max, i64_max)?;
        within("modules", "bytes_max", self.modules.bytes_max, i64_max)?;
        within("modules", "code_bytes_max", self.modules.code_bytes_max, i64_max)?;
        within("models", "bytes_max", self.models.bytes_max, i64_max)?;
        within("serve", "connections_max", self.serve.connections_max, Serve::CONNECTIONS_MAX)?;
        within("serve", "slice_bytes_max", self.serve.slice_bytes_max, i64_max)?;
        within(
            "serve",
            "body_memory_bytes_max",
            self.serve.body_memory_bytes_max,
            Serve::BODY_MEMORY_BYTES_MAX,
        )?;
        within("serve", "spool_bytes_max", self.serve.spool_bytes_max, i64_max)?;
        if self.serve.tls_certificate.is_some() != self.serve.tls_key.is_some() {
            let key = if self.serve.tls_key.is_some() { "tls_key" } else { "tls_certificate" };
            let message =
                "`serve.tls_certificate` and `serve.tls_key` must be set together".to_owned();
            return Err(ConfigProblem { at: at("serve", key), message });
        }
        if let Err(error) = self.tokens() {
            let at = error.token().map_or(0, |token| at("tokens", token));
            return Err(ConfigProblem { at, message: error.to_string() });
        }
        let of_market = |(key, message)| ConfigProblem { at: at("market", key), message };
        self.market.check().map_err(of_market)?;
        self.check_queues(&within)?;
        self.check_courier(&within)?;
        let quorum = self.cluster.quorum.map_or(1, NonZeroU8::get);
        within("cluster", "quorum", quorum.into(), OWNERS_MAX.into())?;
        for (name, token) in &self.tokens {
            token.policy.check().map_err(|error| ConfigProblem {
                at: at("tokens", name),
                message: format!("`tokens.{name}.policy`: {error}"),
            })?;
        }
        within(
            "prices",
            "window",
            self.prices.window,
            compute_prices::Settings::WINDOW_MAX as u64,
        )?;
        within("prices", "provider_share_percent", self.prices.provider_share_percent, 100)?;
        if !self.prices.has_valid_file() {
            let (at, file) = (at("prices", "file"), self.prices.file.display());
            return Err(ConfigProblem {
                at,
                message: format!("`prices.file` is `{file}`; its name must end in `.bin`"),
            });
        }
        LIMITS
            .iter()
            .try_for_each(|limit| within(GATE, limit.key, self.gate.of(limit.name), limit.highest))
    }

    /// Checks the limits of tasks.
    fn check_queues(
        &self,
        within: &impl Fn(&'static str, &'static str, u64, u64) -> Result<(), ConfigProblem>,
    ) -> Result<(), ConfigProblem> {
        let i64_max = i64::MAX as u64;
        within("queue", "entries_max", self.queue.entries_max, QueueLimits::ENTRIES_MAX)?;
        within("queue", "bytes_max", self.queue.bytes_max, i64_max)?;
        within("queue", "finished_max", self.queue.finished_max, QueueLimits::ENTRIES_MAX)?;
        within("queue", "outputs_bytes_max", self.queue.outputs_bytes_max, i64_max)?;
        for (table, quota) in [("videos", self.videos), ("splits", self.splits)] {
            within(table, "entries_max", quota.entries_max, PartsQuota::ENTRIES_MAX)?;
            within(table, "bytes_max", quota.bytes_max, i64_max)?;
            within(table, "finished_max", quota.finished_max, PartsQuota::ENTRIES_MAX)?;
            within(table, "finished_bytes_max", quota.finished_bytes_max, i64_max)?;
        }
        Ok(())
    }

    fn check_courier(
        &self,
        within: &impl Fn(&'static str, &'static str, u64, u64) -> Result<(), ConfigProblem>,
    ) -> Result<(), ConfigProblem> {
        let (courier, i64_max) = (&self.courier, i64::MAX as u64);
        within("courier", "bundle_bytes_max", courier.bundle_bytes_max, i64_max)?;
        within("courier", "pending_max", courier.pending_max, i64_max)?;
        within("courier", "pending_bytes_max", courier.pending_bytes_max, i64_max)?;
        within("courier", "received_max", courier.received_max, i64_max)?;
        within("courier", "received_bytes_max", courier.received_bytes_max, i64_max)?;
        within("courier", "expires_ms", courier.expires_ms.unwrap_or(1), i64_max)?;
        within("courier", "concurrency", courier.concurrency, Settings::CONCURRENCY_MAX)?;
        within("courier", "timeout_ms", courier.timeout_ms, i64_max)
    }

    /// Returns the quota of stored modules.
    pub const fn module_quota(&self) -> Quota {
        Quota { modules_max: self.modules.modules_max, bytes_max: self.modules.bytes_max }
    }

    /// Returns the configured tokens.
    pub fn tokens(&self) -> Result<Tokens, TokensError> {
        let tokens = self.tokens.iter().map(|(name, entry)| entry.token(name));
        Tokens::of(tokens.collect::<Result<_, _>>()?)
    }

    /// Returns the capacity of the runner; `jobs` overrides the file.
    pub fn capacity(&self, jobs: Option<usize>) -> Capacity {
        let machine = Capacity::of_this_machine();
        Capacity {
            jobs: jobs.or(self.compute.jobs).unwrap_or(machine.jobs),
            is_shared: false,
            results_max: self.results.entries_max,
            results_bytes_max: self.results.bytes_max,
        }
    }
}

/// Adds the remedy to a syntax error in a bare value, such as an address, a date or a path.
fn with_quotes_hint(text: &str, mut problem: ConfigProblem) -> ConfigProblem {
    let line = text.lines().nth(line_at(text, problem.at) - 1).unwrap_or_default();
    let setting = line.split(" #").next().and_then(|line| line.split_once('='));
    if let Some((key, value)) = setting.map(|(key, value)| (key.trim(), value.trim()))
        && !value.is_empty()
        && !value.contains(['"', '\'', '{'])
        && format!("value = {value}").parse::<toml::Table>().is_err()
        && !problem.message.contains("quoted")
    {
        problem.message += &format!("; string values must be quoted, also that of `{key}`");
    }
    problem
}

/// Returns the number of the line, from 1 on, that holds the byte `at`.
fn line_at(text: &str, at: usize) -> usize {
    text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1
}

/// An error, and its byte offset in the file.
#[derive(Debug)]
struct ConfigProblem {
    at: usize,
    message: String,
}

#[cfg(test)]
mod tests;
