//! `HostedSessions`: the sessions of a serving node's tokens, in temporary directories.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tempfile::TempDir;

use crate::agent::SessionAgent;
use crate::catalog::ListedSession;
use crate::journal::Journal;
use crate::session::PythonSession;
use crate::workspace::Workspace;
use compute_base::digest::Digest;
use compute_base::shares::{Pool, Share};
use compute_base::tenant::Tenant;
use compute_base::walk::entries_below;
use compute_interface::pools::ServicePools;
use compute_interface::problem::HttpProblem;

/// Time after its last use at which a session may be removed.
const IDLE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Most sessions of all tokens.
const SESSIONS_MAX: u64 = 1_024;

/// Most clients that a session remembers. A forgotten one counts as new.
const AGENTS_MAX: usize = 64;

/// Disk space of each file besides its content.
const ENTRY_BYTES: u64 = 4 << 10;

type SessionKey = (Tenant, String);

pub struct HostedSessions {
    sessions: Mutex<HashMap<SessionKey, (Arc<HostedSession>, Instant)>>,
    slots: Pool<Tenant>,
}

pub struct HostedSession {
    pub session: PythonSession,
    /// The least recently used one is first.
    agents: Mutex<Vec<(Digest, SessionAgent)>>,
    directory: TempDir,
    disk: Mutex<Share<Tenant>>,
    _slot: Share<Tenant>,
}

impl Default for HostedSessions {
    fn default() -> Self {
        Self { sessions: Mutex::default(), slots: Pool::new(SESSIONS_MAX) }
    }
}

impl HostedSessions {
    pub fn find(&self, key: &SessionKey) -> Option<Arc<HostedSession>> {
        let mut sessions = self.sessions.lock();
        let (session, used) = sessions.get_mut(key)?;
        *used = Instant::now();
        Some(session.clone())
    }

    /// Returns a session, which is created if needed. May wait for the disk.
    pub fn open(
        &self,
        key: SessionKey,
        pools: &ServicePools,
    ) -> Result<Arc<HostedSession>, HttpProblem> {
        if let Some(session) = self.find(&key) {
            return Ok(session);
        }
        let is_idle = |_: &_, (_, used): &mut (_, Instant)| used.elapsed() > IDLE_MAX;
        // Their files are removed without the lock.
        let idle: Vec<_> = self.sessions.lock().extract_if(is_idle).collect();
        drop(idle);
        let slot = self.slots.reserve(&key.0, 1)?;
        let directory = fs::create_dir_all(&pools.directory);
        let directory =
            directory.and_then(|()| TempDir::new_in(&pools.directory)).map_err(of_disk)?;
        let session = Arc::new(HostedSession {
            session: PythonSession::of(Workspace::hosted(directory.path()).map_err(of_disk)?),
            agents: Mutex::default(),
            directory,
            disk: Mutex::new(pools.spool.reserve(&key.0, 0)?),
            _slot: slot,
        });
        Ok(self.sessions.lock().entry(key).or_insert((session, Instant::now())).0.clone())
    }

    /// Returns the sessions of some tokens. That does not count as a use.
    pub fn list(&self, is_wanted: impl Fn(&Tenant) -> bool) -> Vec<ListedSession> {
        let sessions = self.sessions.lock();
        let wanted = sessions.iter().filter(|((tenant, _), _)| is_wanted(tenant));
        let listed = wanted.map(|((tenant, name), (hosted, _))| ListedSession {
            tenant: tenant.clone(),
            id: name.clone(),
            directory: None,
            journal: Journal::at(hosted.path()),
        });
        listed.collect()
    }

    pub fn remove(&self, key: &SessionKey) -> Option<Arc<HostedSession>> {
        self.sessions.lock().remove(key).map(|(session, _)| session)
    }
}

impl HostedSession {
    pub fn agent(&self, client: Digest) -> SessionAgent {
        let mut agents = self.agents.lock();
        let known = agents.iter().position(|(id, _)| *id == client);
        let agent = known.map(|index| agents.remove(index).1).unwrap_or_default();
        if agents.len() == AGENTS_MAX {
            agents.remove(0);
        }
        agents.push((client, agent.clone()));
        agent
    }

    /// Counts the files, and `more` bytes, towards the token's share of the spool. So a token can
    /// exceed its share by the files of one step.
    pub fn reserve(&self, more: u64) -> anyhow::Result<()> {
        let bytes: u64 = self.entries()?.iter().map(|(_, it)| ENTRY_BYTES + it.len()).sum();
        anyhow::ensure!(
            self.disk.lock().grow_to(bytes + more).is_ok(),
            "the sessions of this token exceed its share of `serve.spool_bytes_max`; remove one \
            with `DELETE /v1/sessions/NAME`"
        );
        Ok(())
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns all files and directories, also those of the journal, each after its directory.
    pub fn entries(&self) -> io::Result<Vec<(PathBuf, fs::Metadata)>> {
        let mut entries = Vec::new();
        for entry in entries_below(self.path()) {
            let entry = entry?;
            let path = entry.path().strip_prefix(self.path()).map_err(io::Error::other)?;
            entries.push((path.to_owned(), entry.path().symlink_metadata()?));
        }
        Ok(entries)
    }
}

pub fn of_disk(error: impl Into<anyhow::Error>) -> HttpProblem {
    HttpProblem::of_host("storage_failed", &*error.into())
}
