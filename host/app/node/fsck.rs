//! Checks of all stores of a data directory, and their repair. A check changes nothing, and needs
//! no lock.

use std::collections::HashSet;
use std::fmt::Display;

use compute_agents::Runtimes;
use compute_base::private_file::judged_as_owner_of;
use compute_base::storage::{DatabaseFiles, StorageError, if_exists};
use compute_courier::store::{CourierStore, CourierStoreError};
use compute_market::Market;
use compute_media::VideoWork;
use compute_runner::ProofStore;
use compute_split::{SplitWork, tasks};
use compute_tasks::queue::TaskStoreError;
use compute_tasks::slice_tasks::TaskStore;

use super::{DataDir, LockedDataDir, NodeError, OpenNotice, Queues, open_prices};
use crate::config::Config;

/// The databases in the state directory.
pub const DATABASES: [&str; 3] = ["proofs", "accepted/queue", "courier/queue"];

#[derive(Default)]
pub struct StoreFindings {
    pub problems: Vec<String>,
    /// Why stores could not be checked. This is no sign of damage.
    pub unchecked: Vec<String>,
}

/// Returns the damaged objects of a store, or an error if it cannot be read to its end.
type StoreCheck<'a> = &'a dyn Fn() -> anyhow::Result<Vec<String>>;

impl DataDir {
    /// Returns the lost files, and the damage of the ledger and of the databases' logs.
    pub(crate) fn check_logs(&self) -> Vec<String> {
        let check = || {
            let databases = DATABASES.map(|name| self.state().join(name));
            // Missing proofs start empty.
            let databases = databases.iter().filter(|it| it.exists() || !it.ends_with("proofs"));
            let mut problems =
                texts(databases.filter_map(|it| DatabaseFiles(it).check_log().err()));
            problems.extend(self.check_required());
            Ok(problems)
        };
        confirmed(&check).unwrap_or_else(|error| texts([error]))
    }

    /// Fails if this user may not read the state, so that no check takes that for damage.
    pub(crate) fn check_readable(&self) -> Result<(), NodeError> {
        if_exists(self.state().read_dir()).map(drop).map_err(|cause| self.unfit(cause))
    }

    /// Returns these problems too, and each stored file that does not match its digest.
    pub(crate) fn check_stores(&self) -> StoreFindings {
        let path = |name| self.state().join(name);
        let config = self.config();
        let mut found =
            StoreFindings { problems: texts(config.as_ref().err()), ..Default::default() };
        let config = config.unwrap_or_default();
        let inbox = config.courier.inbox.as_ref().map(|inbox| self.path().join(inbox));
        let checks: [StoreCheck; 9] = [
            &|| Ok(self.check_required()),
            &|| Ok(ProofStore::inspect(&path("proofs")).map(|()| Vec::new())?),
            &|| Ok(texts(TaskStore::inspect(&path("accepted"))?)),
            &|| Ok(texts(tasks::inspect::<VideoWork>(&path("film-tasks"))?)),
            &|| Ok(texts(tasks::inspect::<SplitWork>(&path("split-tasks"))?)),
            &|| Ok(CourierStore::inspect(&self.state(), inbox.as_deref())?),
            &|| Ok(texts(compute_courier::check_peers(&self.state()).err())),
            &|| self.check_programs(&config),
            &|| {
                Ok(texts(compute_prices::inspect(
                    &self.path().join(&config.prices.file),
                    &config.prices,
                )))
            },
        ];
        for check in checks {
            match judged_as_owner_of(&self.state(), || confirmed(check)) {
                Ok(problems) => found.problems.extend(problems),
                Err(error) if is_unchecked(&error) => found.unchecked.extend(texts([error])),
                Err(error) => found.problems.extend(texts([error])),
            }
        }
        found
    }

    fn check_required(&self) -> Vec<String> {
        // A missing or empty config is among the lost files.
        let has_config = self.config_file().metadata().is_ok_and(|file| file.len() > 0);
        let config = self.read_config().ok().filter(|_| has_config);
        let problems = [
            texts(self.check_entries().err()),
            texts(self.lost_files()),
            texts(config.and_then(|config| self.check_tokens(&config).err())),
            texts(self.keyring().owners().err()),
            texts(Market::inspect(&self.ledger()).err()),
        ];
        problems.concat()
    }

    /// Checks modules, runtimes and models.
    fn check_programs(&self, config: &Config) -> anyhow::Result<Vec<String>> {
        let (modules, models) = (self.modules(config), self.models(config));
        let runtimes = Runtimes::in_state(&self.state());
        let problems = [
            texts(modules.list()?.iter().filter_map(|module| modules.read(&module.digest).err())),
            texts(modules.list()?.into_iter().filter_map(|module| module.record.err())),
            modules.damaged_names()?,
            texts(
                runtimes.list()?.iter().filter_map(|(_, runtime)| runtimes.root_of(runtime).err()),
            ),
            texts(models.list()?.iter().filter_map(|model| models.assets(model).err())),
        ];
        Ok(problems.concat())
    }
}

impl LockedDataDir {
    /// Rebuilds the courier's store if it is damaged, and opens the others, which repair
    /// themselves. Returns the courier's repairs and losses.
    pub(crate) fn repair(
        self,
        notify: fn(OpenNotice),
    ) -> anyhow::Result<(Vec<String>, Vec<String>)> {
        let directory = self.directory.clone();
        let node = self.open_node(None, notify)?;
        let of_courier = CourierStore::repair(&directory.state().join("courier"))?;
        node.runner.store().map(|proofs| proofs.open_table()).transpose()?;
        open_prices(&directory, &node.config, &notify);
        Queues::open(&directory, &node, node.config.capacity(None), 0)?;
        Ok(of_courier)
    }
}

/// Returns the problems that two checks find. A running node can remove a file during one.
fn confirmed(check: StoreCheck) -> anyhow::Result<Vec<String>> {
    let mut first: Option<HashSet<String>> = check().ok().map(HashSet::from_iter);
    if first.as_ref().is_some_and(HashSet::is_empty) {
        return Ok(Vec::new());
    }
    let is_repeated = |problem: &String| first.as_mut().is_none_or(|first| first.remove(problem));
    Ok(check()?.into_iter().filter(is_repeated).collect())
}

fn is_unchecked(error: &anyhow::Error) -> bool {
    let cause = match (error.downcast_ref(), error.downcast_ref()) {
        (Some(TaskStoreError::Storage(cause)), _)
        | (_, Some(CourierStoreError::Storage(cause))) => Some(cause),
        _ => error.downcast_ref(),
    };
    matches!(cause, Some(StorageError::Unchecked { .. }))
}

fn texts(problems: impl IntoIterator<Item = impl Display>) -> Vec<String> {
    problems.into_iter().map(|problem| format!("{problem:#}")).collect()
}
