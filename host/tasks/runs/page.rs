//! Pages of the list of tasks and runs.

use std::collections::HashMap;
use std::iter::Peekable;
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_jobs::job::Tenant;
use compute_proof::SliceProof;
use compute_runner::NumberedProofs;

use super::module_filter::ModuleFilter;
use super::operations::{ListRuns, RunPage};
use super::position::{NotAPosition, RunPosition};
use super::queues::AnyQueue;
use super::summary::{RunState, RunSummary};
use super::{NodeRuns, RunsError};
use crate::queue::TaskId;

/// Default number of entries in a page.
const PAGE_RUNS: usize = 100;

/// Entries that one page may read from disk. A page whose filter admits few of them is short.
const READ_MAX: usize = 1_000;

/// Shortest prefix of a proof id. A shorter one would make prefixes of slice ids ambiguous.
pub const PROOF_ID_DIGITS_MIN: usize = 8;

/// An entry, with its number in its source.
struct ListEntry {
    number: u64,
    summary: RunSummary,
    module: Digest,
    tenant: Tenant,
    proof: Option<SliceProof>,
}

/// Entries in the order of falling numbers.
type ListSource<'a> = Box<dyn Iterator<Item = Result<ListEntry, RunsError>> + 'a>;

impl NodeRuns {
    /// Reads the tasks and runs of `tenant` that `list` asks for. Tasks that have not ended come
    /// first, then all else by time.
    pub fn page(&self, tenant: &Tenant, list: &ListRuns) -> Result<RunPage, RunsError> {
        self.page_of_tenants(std::slice::from_ref(tenant), list)
    }

    /// Reads one page of the tasks and runs of several tenants.
    pub fn page_of_tenants(
        &self,
        tenants: &[Tenant],
        list: &ListRuns,
    ) -> Result<RunPage, RunsError> {
        let Some(name) = &list.module else { return self.read_page(tenants, list, |_| true) };
        let filter = ModuleFilter::new(self.slices.runner(), tenants, name, list.is_isolated)?;
        let mut has_runs = false;
        let page = self.read_page(tenants, list, |entry| {
            let is_admitted = filter.admits(&entry.summary, &entry.module);
            has_runs |= is_admitted;
            is_admitted
        })?;
        // A name that was removed still has its runs. Any other unknown name is a mistake.
        if !has_runs && list.after.is_none() {
            filter.check_stored()?;
        }
        Ok(page)
    }

    fn read_page(
        &self,
        tenants: &[Tenant],
        list: &ListRuns,
        mut is_of_module: impl FnMut(&ListEntry) -> bool,
    ) -> Result<RunPage, RunsError> {
        let search = list.search.as_deref().map(str::to_lowercase);
        let mut searched = HashMap::new();
        self.check_kind(list)?;
        let mut position = list.after.clone().unwrap_or_else(|| self.position(u64::MAX));
        let mut sources: Vec<_> =
            self.sources(tenants, &position)?.into_iter().map(Iterator::peekable).collect();
        let may_have_ended = !matches!(list.state, Some(RunState::Waiting | RunState::Running));
        let mut runs = Vec::new();
        for _ in 0..READ_MAX {
            let next = next_source(&mut sources);
            let is_wanted = |(_, is_unfinished): &(usize, bool)| *is_unfinished || may_have_ended;
            let Some((index, _)) = next.filter(is_wanted) else {
                return Ok(RunPage { runs, next: None });
            };
            if runs.len() == list.max.unwrap_or(PAGE_RUNS) {
                break;
            }
            let Some(entry) = sources[index].next().transpose()? else { break };
            position.0[index] = entry.number;
            if is_of_module(&entry)
                && list.admits(&entry)
                && search.as_ref().is_none_or(|text| self.mentions(&entry, text, &mut searched))
            {
                runs.push(entry.summary);
            }
        }
        Ok(RunPage { runs, next: Some(position) })
    }

    /// Returns whether the file name or the arguments contain `text`, which is in lower case.
    /// `searched` has the results for the arguments so far.
    fn mentions(
        &self,
        entry: &ListEntry,
        text: &str,
        searched: &mut HashMap<Digest, bool>,
    ) -> bool {
        let contains = |own: &str| own.to_lowercase().contains(text);
        let search = |args: &Digest| {
            let parts = self.slices.runner().modules().parts();
            let args = parts.and_then(|parts| parts.text(&entry.tenant, args)).unwrap_or_default();
            contains(&String::from_utf8_lossy(&args).replace('\0', " "))
        };
        let args = entry.proof.as_ref().map(|proof| proof.job().args);
        entry.summary.file_name.as_deref().is_some_and(contains)
            || args.is_some_and(|args| *searched.entry(args).or_insert_with_key(search))
    }

    /// Returns the proofs of the tenants, newest first.
    pub fn newest_proofs<'a>(&'a self, tenants: &'a [Tenant]) -> impl NumberedProofs + 'a {
        let each = tenants.iter().map(|tenant| self.slices.runner().newest(tenant, u64::MAX));
        merged(each.collect(), |(number, _)| *number)
    }

    /// Returns the position after the tasks that have not ended.
    pub fn after_unfinished(&self) -> RunPosition {
        self.position(0)
    }

    /// Returns a position before all that has ended. The order is that of [`NodeRuns::sources`].
    fn position(&self, unfinished: u64) -> RunPosition {
        let of_queues = self.queues.iter().flat_map(|_| [unfinished, u64::MAX]);
        RunPosition(std::iter::once(u64::MAX).chain(of_queues).collect())
    }

    fn check_kind(&self, list: &ListRuns) -> Result<(), RunsError> {
        let kinds: Vec<&str> = self.queues.iter().map(|queue| queue.name()).collect();
        match list.kind.as_deref().filter(|kind| !kinds.contains(kind)) {
            Some(kind) => Err(RunsError::NoSuchKind(kind.to_owned(), kinds.join(", "))),
            None => Ok(()),
        }
    }

    /// Returns the runs, and then the unfinished and the ended tasks of each queue.
    fn sources<'a>(
        &'a self,
        tenants: &'a [Tenant],
        RunPosition(before): &RunPosition,
    ) -> Result<Vec<ListSource<'a>>, NotAPosition> {
        if before.len() != 1 + 2 * self.queues.len() {
            return Err(NotAPosition);
        }
        // All tenants share the numbers of a source.
        let of_all = |of_one: &dyn Fn(&'a Tenant) -> ListSource<'a>| -> ListSource<'a> {
            Box::new(merged(tenants.iter().map(of_one).collect(), |entry| entry.number))
        };
        let mut sources = vec![of_all(&|tenant| self.runs(tenant, before[0]))];
        for (queue, before) in self.queues.iter().zip(before[1..].chunks(2)) {
            sources.push(of_all(&|tenant| {
                let unfinished = tasks(queue, tenant, queue.unfinished(tenant, before[0]));
                // A task that has ended in the meantime is listed with the ended ones.
                Box::new(unfinished.filter(|entry| !matches!(entry, Ok(it) if it.has_ended())))
            }));
            sources.push(of_all(&|tenant| {
                let ended = tasks(queue, tenant, queue.ended(tenant, before[1], READ_MAX + 1));
                Box::new(ended.filter(|entry| !matches!(entry, Ok(it) if !it.has_ended())))
            }));
        }
        Ok(sources)
    }

    fn runs<'a>(&'a self, tenant: &'a Tenant, before: u64) -> ListSource<'a> {
        let runner = self.slices.runner();
        Box::new(runner.newest(tenant, before).map(move |run| {
            let (number, proof) = run?;
            // The log has the reason of a failure.
            let logged = match proof.outcome().is_done() {
                true => None,
                false => runner.logged(tenant, proof.slice_id())?,
            };
            let log = logged.map(|(_, log)| log).unwrap_or_default();
            let task = self.slices.store().task_of_run(tenant, proof.slice_id());
            let task = task.map(|task| task.to_string());
            let summary = RunSummary { task, ..self.summary(tenant, &proof, &log)? };
            let module = proof.job().module;
            Ok(ListEntry { number, summary, module, tenant: tenant.clone(), proof: Some(proof) })
        }))
    }
}

/// Merges sources of falling numbers. An error precedes all items.
fn merged<T, E>(
    sources: Vec<impl Iterator<Item = Result<T, E>>>,
    number: fn(&T) -> u64,
) -> impl Iterator<Item = Result<T, E>> {
    let mut sources: Vec<_> = sources.into_iter().map(Iterator::peekable).collect();
    std::iter::from_fn(move || {
        let heads = sources.iter_mut().filter_map(|source| {
            let head = source.peek()?.as_ref().map_or(u64::MAX, number);
            Some((head, source))
        });
        heads.max_by_key(|(head, _)| *head)?.1.next()
    })
}

fn tasks<'a>(
    queue: &'a Arc<dyn AnyQueue>,
    tenant: &'a Tenant,
    ids: Vec<(u64, TaskId)>,
) -> impl Iterator<Item = Result<ListEntry, RunsError>> + 'a {
    ids.into_iter().filter_map(move |(number, id)| {
        let task = queue.clone().find(tenant, &id).map_err(RunsError::from).transpose()?;
        Some(task.map(|task| ListEntry {
            number,
            summary: task.summary,
            module: task.module,
            tenant: tenant.clone(),
            proof: None,
        }))
    })
}

/// Returns the index of the source whose next entry comes first, and whether that is unfinished. An
/// error precedes all entries.
fn next_source(sources: &mut [Peekable<ListSource<'_>>]) -> Option<(usize, bool)> {
    let rank = |entry: &Result<ListEntry, _>| match entry {
        Ok(entry) => (!entry.has_ended(), entry.summary.started_unix_ms),
        Err(_) => (true, u64::MAX),
    };
    let heads = sources.iter_mut().enumerate();
    let ranks = heads.filter_map(|(index, source)| Some((index, rank(source.peek()?))));
    // Of equal entries, the first source wins.
    ranks
        .rev()
        .max_by_key(|(_, rank)| *rank)
        .map(|(index, (is_unfinished, _))| (index, is_unfinished))
}

impl ListEntry {
    /// The id of a proof is the digest of its claim.
    fn has_id_prefix(&self, prefix: &str) -> bool {
        let ids = [&self.summary.slice_id, &self.summary.task];
        let proof = self.proof.as_ref().filter(|_| prefix.len() >= PROOF_ID_DIGITS_MIN);
        ids.into_iter().flatten().any(|id| id.starts_with(prefix))
            || proof.is_some_and(|proof| proof.claim_digest().to_string().starts_with(prefix))
    }

    const fn has_ended(&self) -> bool {
        self.summary.outcome.is_some()
    }
}

impl ListRuns {
    /// Applies all filters but `module` and `search`.
    fn admits(&self, entry: &ListEntry) -> bool {
        let run = &entry.summary;
        !entry.proof.as_ref().is_some_and(SliceProof::asks_for_input)
            && self.kind.as_ref().is_none_or(|wanted| *wanted == run.kind)
            && self.state.is_none_or(|wanted| wanted == run.state)
            && self.failed.is_none_or(|wanted| wanted == run.is_unsuccessful())
            && (self.outcome.is_none() || self.outcome == run.outcome)
            && self.id.as_ref().is_none_or(|prefix| entry.has_id_prefix(prefix))
            && self.since_unix_ms.is_none_or(|since| since <= run.started_unix_ms)
            && self.until_unix_ms.is_none_or(|until| run.started_unix_ms <= until)
    }
}
