//! A copy of a data directory, also of one that is in use.
//!
//! Passes copy the files that have changed, until one finds none. The copy then has the files of
//! one moment, as a kill would leave them, and each store opens such files whole. The node pauses
//! its writes during the last passes, so that such a moment comes.

mod stamps;
mod mirror;
mod manifest;

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use compute_base::node_files::BACKUP_MANIFEST;
use compute_base::pause::{PAUSE_MAX, pause_writes};
use compute_base::private_file;
use compute_base::storage::{Amount, if_exists};

use self::manifest::{ExpectedContent, ManifestWriter};
use self::mirror::Mirror;
use super::DataDir;
use super::fsck::DATABASES;
use super::required::UNFINISHED_BACKUP;

/// Files that the node builds again, deliveries that it has not acknowledged, private recorded
/// calls, and previews and open write-backs, each of which may be written only once.
const LEFT_OUT: [&str; 7] = [
    "recordings",
    "ledger.index",
    "turns",
    "previews",
    "write-backs",
    "proofs.names",
    "courier/partial",
];

const CONFIG: &str = "config.toml";

/// The second of these passes copies what has changed during the long first one.
const PASSES_BEFORE_PAUSE: usize = 2;

pub struct BackupSummary {
    pub files: u64,
    pub bytes: u64,
    pub paused: Duration,
    /// Files that the config names, and that the copy lacks.
    pub omitted: Vec<PathBuf>,
}

impl DataDir {
    pub(crate) fn back_up(&self, to: &Path) -> anyhow::Result<BackupSummary> {
        self.check_complete()?;
        let config = self.config()?;
        // The journal comes first: a save moves its offers to the board.
        let board = [config.prices.file.with_extension("journal"), config.prices.file];
        let tls = config.serve.tls_certificate.into_iter().chain(config.serve.tls_key);
        let (tls, missing): (Vec<_>, _) = tls.partition(|file| self.path().join(file).exists());
        let (inside, outside): (Vec<_>, _) =
            board.into_iter().chain(tls.clone()).partition(|path| {
                path.components()
                    .all(|name| matches!(name, Component::Normal(_) | Component::CurDir))
            });
        self.prepare_backup(to)?;

        let mut others = Mirror::new(self.path(), to, inside, Vec::new())?;
        others.pass()?;
        let indexes = DATABASES.map(|name| format!("state/{name}/index"));
        let left_out = LEFT_OUT.map(|name| format!("state/{name}")).into_iter().chain(indexes);
        let roots = vec![CONFIG.into(), "state".into()];
        let mut state = Mirror::new(self.path(), to, roots, left_out.map(PathBuf::from).collect())?;
        let paused = self.copy_until_unchanged(&mut state)?;

        others.sync()?;
        state.sync()?;
        // The config may name a file twice, or one in `state`.
        let mut beside: BTreeSet<_> = others.files()?.collect::<Result<_, _>>()?;
        beside.retain(|path| !path.starts_with("state"));
        let copied = write_manifest(to, state.files()?.chain(beside.into_iter().map(Ok)), &tls)?;
        fs::remove_file(to.join(UNFINISHED_BACKUP))?;
        private_file::sync_directory(to)?;
        Ok(BackupSummary {
            files: copied.entries,
            bytes: copied.bytes,
            paused,
            omitted: [outside, missing].concat(),
        })
    }

    /// Returns the length of the pause.
    fn copy_until_unchanged(&self, state: &mut Mirror) -> anyhow::Result<Duration> {
        for _ in 0..PASSES_BEFORE_PAUSE {
            if !state.pass()? {
                return Ok(Duration::ZERO);
            }
        }
        let _pause = if_exists(pause_writes(&self.state())).context("cannot pause the node")?;
        let start = Instant::now();
        while state.pass()? {
            ensure!(
                start.elapsed() < PAUSE_MAX,
                "its files have not stopped changing for {} s; try again, or stop the node first",
                PAUSE_MAX.as_secs()
            );
        }
        Ok(start.elapsed())
    }

    /// Leaves a private directory that is marked as unfinished.
    fn prepare_backup(&self, to: &Path) -> anyhow::Result<()> {
        let existing =
            to.ancestors().find_map(|above| Path::new(".").join(above).canonicalize().ok());
        let state = self.state().canonicalize()?;
        ensure!(
            !existing.is_some_and(|above| above.starts_with(state)),
            "it is inside the node's `state`; name another directory"
        );
        private_file::make_directory(to)?;
        let marker = to.join(UNFINISHED_BACKUP);
        if marker.exists() {
            if_exists(fs::remove_dir_all(to.join("state")))?;
        } else {
            // A new volume has this directory.
            let is_empty =
                fs::read_dir(to)?.all(|it| it.is_ok_and(|it| it.file_name() == "lost+found"));
            ensure!(is_empty, "it is not empty; name a new directory");
        }
        private_file::check_owner(to)?;
        fs::set_permissions(to, Permissions::from_mode(0o700))?;
        private_file::check_directory(to)?;
        Ok(private_file::replace(&marker, b"")?)
    }
}

/// Lists the copied `files` in the backup `to`. Returns their amount, with the manifest.
fn write_manifest(
    to: &Path,
    files: impl Iterator<Item = io::Result<PathBuf>>,
    tls: &[PathBuf],
) -> io::Result<Amount> {
    let (mut manifest, mut copied) = (ManifestWriter::new_in(to)?, Amount::default());
    for name in files {
        let name = name?;
        let path = to.join(&name);
        let bytes = path.metadata()?.len();
        let content = if name == Path::new(CONFIG) {
            ExpectedContent::Text(fs::read(path)?)
        } else if tls.contains(&name) {
            ExpectedContent::Any
        } else {
            ExpectedContent::Bytes(bytes)
        };
        manifest.add(&name, &content)?;
        copied = copied.and(Amount { entries: 1, bytes });
    }
    let bytes = manifest.finish(&to.join(BACKUP_MANIFEST))?;
    Ok(copied.and(Amount { entries: 1, bytes }))
}
