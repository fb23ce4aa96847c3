//! Model test of increments: once a send has no receipt left, the inbox has each file of the
//! folder. No edit of the receiver is lost. After a lost inbox, the store may have a file.

mod pruning;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::ensure;
use compute_folders::{
    FolderCatalog, FolderMerge, FolderScan, IncrementPacker, MergeSite, ScanNote, restore,
};
use tempfile::TempDir;

use super::clock;
use crate::args::PruneArguments;
use crate::base::node_files::NodeFiles;
use crate::file_tree::PinnedDirectory;
use crate::increments::{FolderRecords, HeldFolder};
use crate::key::{NodeKey, Signer};
use crate::removable_media::{export, import};
use crate::store::tests::Random;
use crate::store::{CourierStore, ReceivedFolder};
use crate::*;

const SIDES: [&str; 2] = ["laptop", "office"];
const COPY: &str = "office/in/laptop/field";

const ALL: PruneArguments = PruneArguments {
    older_than: Duration::ZERO,
    peer: None,
    dry_run: false,
    versions: false,
    force: false,
};

struct EmptySite;

impl MergeSite for EmptySite {
    fn reserve(&mut self, _: u64) -> anyhow::Result<()> {
        Ok(())
    }

    fn create_kept(&mut self) -> anyhow::Result<PinnedDirectory> {
        anyhow::bail!("a new folder has no file to keep")
    }
}

struct FolderModel {
    nodes: Vec<Arc<Courier>>,
    root: TempDir,
    random: Random,
    sticks: Vec<PathBuf>,
    deletes: bool,
    /// The contents that the receiver has written, and those in its backup.
    edits: [BTreeSet<Vec<u8>>; 2],
    has_lost_inbox: bool,
}

fn files_in(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).into_iter().flatten().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        files.extend(files_in(&entry.path()).into_iter().map(|(path, it)| (name.join(path), it)));
        files.extend(fs::read(entry.path()).ok().map(|content| (name, content)));
    }
    files
}

fn remove(path: &Path) {
    drop(fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)));
}

impl FolderModel {
    fn new(seed: u64) -> Self {
        // Each merge syncs its whole file system.
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        fs::create_dir(root.path().join("field")).unwrap();
        let (random, deletes) = (Random(seed), seed.is_multiple_of(2));
        let mut model = Self {
            nodes: vec![],
            root,
            random,
            sticks: vec![],
            deletes,
            edits: Default::default(),
            has_lost_inbox: false,
        };
        model.restart(|_| ());
        for (at, other) in [(0, 1), (1, 0)] {
            let public_key = model.nodes[other].public_key();
            let peer = Peer { name: SIDES[other].parse().unwrap(), address: None, public_key };
            model.nodes[at].change_peers(|peers| peers.add(peer)).unwrap();
        }
        SIDES.iter().for_each(|side| model.copy(side, &format!("{side}.backup")));
        model
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    fn restart(&mut self, meanwhile: impl FnOnce(&Self)) {
        self.nodes.clear();
        meanwhile(self);
        for (side, secret) in SIDES.into_iter().zip(1..) {
            let state = self.path(side).join("data/state");
            let signer = Arc::new(Signer::new(NodeKey::from_secret([secret; 32])));
            let mut courier = Courier::open(&state, signer, Settings::default(), clock).unwrap();
            courier.set_inbox(self.path(side).join("in"), state, 0);
            self.nodes.push(Arc::new(courier));
        }
    }

    fn copy(&mut self, from: &str, to: &str) {
        self.restart(|model| {
            remove(&model.path(to));
            let paths = [from, to].map(|it| model.path(it));
            assert!(Command::new("cp").arg("-a").args(paths).status().unwrap().success());
        });
    }

    fn pick<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        items.into_iter().max_by_key(|_| self.random.below(u64::MAX))
    }

    fn noise(&mut self, bytes_max: u64) -> Vec<u8> {
        (0..self.random.below(bytes_max)).map(|_| self.random.below(256) as u8).collect()
    }

    /// Returns a path in the folder, and makes its directory.
    fn any_path(&mut self) -> PathBuf {
        let mut path = self.path("field");
        for _ in 0..=self.random.below(2) {
            drop(fs::remove_file(&path));
            fs::create_dir_all(&path).unwrap();
            path.push(self.random.below(4).to_string());
        }
        path
    }

    fn edit(&mut self) {
        let folder = self.path("field");
        let file = self.pick(files_in(&folder)).map(|(path, content)| (folder.join(path), content));
        match (self.random.below(8), file) {
            (0..=2, Some((path, mut content))) => {
                let at = content.len().min(self.random.below(100_000) as usize);
                let new = match self.random.below(4) {
                    0 => vec![0; self.random.below(300_000) as usize],
                    _ => self.noise(9_000),
                };
                content.splice(at..at, new);
                fs::write(path, content).unwrap();
            }
            (3, Some((path, _))) => drop(fs::rename(path, self.any_path())),
            (4, _) => remove(&self.any_path()),
            _ => {
                let path = self.any_path();
                remove(&path);
                fs::write(path, self.noise(60_000)).unwrap();
            }
        }
    }

    /// The command is killed at the step `kill_at`: before or after one of its increments.
    fn send(&self, kill_at: u64) {
        let (courier, to) = (&self.nodes[0], self.nodes[1].public_key());
        let (name, mut steps) = ("field/".parse().unwrap(), 0..kill_at);
        let catalog = FolderCatalog::open(&self.path("laptop/catalog")).unwrap();
        let sent = courier.begin_folder(&name, to, None).unwrap();
        let submit = &mut |mut increment: fs::File, span| {
            ensure!(steps.next().is_some(), "killed");
            let upload = courier.begin_send("me".parse()?, SIDES[1].parse().ok(), None)?;
            let file = SentFile { increment: Some(span), ..SentFile::default() };
            let (mut upload, mut bytes) = (upload.with_file(Some(name.clone()), file), vec![]);
            assert!(increment.read_to_end(&mut bytes)? <= 64 << 10);
            upload.write(&bytes)?;
            upload.finish()?;
            ensure!(steps.next().is_some(), "killed");
            Ok(())
        };
        let packer =
            IncrementPacker::new("field", catalog, sent, 64 << 10, self.root.path(), submit);
        let scan = FolderScan {
            root: &self.path("field"),
            excludes: &|_, _| false,
            deletes: self.deletes,
            nodes: &NodeFiles::default(),
            is_interrupted: &AtomicBool::new(false),
            packer: packer.unwrap(),
            on_note: &mut |_, note| assert!(!matches!(note, ScanNote::Unsent(_)), "{note:?}"),
        };
        scan.run().unwrap_or_else(|error| assert_eq!(error.to_string(), "killed"));
    }

    async fn new_stick(&mut self) -> PathBuf {
        let stick = self.path(&format!("stick-{}", self.sticks.len()));
        fs::create_dir(&stick).unwrap();
        export(&self.nodes[0], &stick, None, &mut drop, std::future::pending()).await.unwrap();
        self.sticks.push(stick.clone());
        stick
    }

    async fn step(&mut self) {
        let step = self.random.below(54);
        let at = self.random.below(2) as usize;
        println!("step {step} at {at}");
        let backup = format!("{}.backup", SIDES[at]);
        match step {
            0..=13 => self.edit(),
            14..=21 => self.send(u64::MAX),
            22 => {
                let kill_at = self.random.below(4);
                self.send(kill_at);
            }
            23..=27 => {
                let stick = self.new_stick().await;
                let pending =
                    self.nodes[0].store.receipts_in(wire::ReceiptState::Pending, None, 99);
                for lost in pending.unwrap().iter().filter(|_| self.random.below(3) == 0) {
                    let carrier = self.nodes[0].public_key().short();
                    fs::remove_file(stick.join(format!("{carrier}-{}.delivery", lost.id))).unwrap();
                }
                if at == 1 {
                    import(&self.nodes[1], &stick, &mut drop).await.unwrap();
                }
            }
            28..=35 => {
                let Some(stick) = self.pick(self.sticks.clone().into_iter().rev().take(5)) else {
                    return;
                };
                import(&self.nodes[at], &stick, &mut drop).await.unwrap();
            }
            36 | 37 => {
                self.copy(SIDES[at], &backup);
                self.edits[at] = self.edits[0].clone();
            }
            38 | 39 => {
                self.copy(&backup, SIDES[at]);
                self.edits[0] = self.edits[at].clone();
            }
            40 => self.damage(at == 0),
            41 | 44..=46 => self.prune(PruneArguments { versions: at == 0, ..ALL }),
            42 => {
                let Some((path, former)) = self.pick(files_in(&self.path(COPY))) else { return };
                let edit = format!("edit {}", self.random.below(u64::MAX)).into_bytes();
                fs::write(self.path(COPY).join(path), &edit).unwrap();
                self.edits[0].remove(&former);
                self.edits[0].insert(edit);
            }
            43 => {
                self.check().await;
                self.restart(|model| {
                    let store = model.path(SIDES[at]).join("data/state/courier");
                    remove(&store.join("queue"));
                    CourierStore::fsck(&store).unwrap();
                });
            }
            47 => {
                self.has_lost_inbox = true;
                remove(&self.path("office/in"));
                self.edits[0].clear();
            }
            // The store and the inbox are restored from different times.
            48 | 49 => {
                let part = ["data", "in"][at];
                fs::create_dir_all(self.path("office.backup").join(part)).unwrap();
                self.copy(&format!("office.backup/{part}"), &format!("office/{part}"));
                self.edits[0] = self.edits[at].clone();
                self.has_lost_inbox |= part == "in";
            }
            _ => self.check().await,
        }
    }

    fn prune(&self, arguments: PruneArguments) {
        self.nodes[1].store.check(|| false).unwrap();
        prune::prune(&self.nodes[1], arguments, drop).unwrap();
    }

    /// Removes a stored increment, or flips a bit of it.
    fn damage(&mut self, removes: bool) {
        let stored = self.nodes[1].store.received_list(None, usize::MAX).unwrap();
        let Some((.., received)) = self.pick(stored) else { return };
        let path = self.nodes[1].store.received_path(&received.bundle);
        let Ok(mut bytes) = fs::read(&path) else { return };
        let at = self.random.below(bytes.len() as u64) as usize;
        bytes[at] ^= 1;
        if removes { remove(&path) } else { fs::write(path, bytes).unwrap() }
    }

    /// One exchange finds a loss, and the next repairs it. That may reveal hidden damage.
    async fn check(&mut self) {
        if self.has_lost_inbox {
            self.nodes[1].store.check(|| false).unwrap();
        }
        for round in 1.. {
            assert!(round <= 4, "the folder is not repaired");
            if self.exchange().await {
                break;
            }
        }
        let copy = files_in(&self.path(COPY));
        let saved = if self.has_lost_inbox { self.saved() } else { BTreeMap::new() };
        for (path, content) in files_in(&self.path("field")) {
            let is_right = |found: &Vec<u8>| *found == content || self.edits[0].contains(found);
            assert!(
                [&copy, &saved].iter().any(|it| it.get(&path).is_some_and(is_right)),
                "{path:?}"
            );
        }
        let all = files_in(&self.path("office/in")).into_values().collect();
        assert!(self.edits[0].is_subset(&all), "an edit is lost");
    }

    /// Sends the folder by stick, and returns whether no receipt is left.
    async fn exchange(&mut self) -> bool {
        self.send(u64::MAX);
        let stick = self.new_stick().await;
        for node in self.nodes.iter().rev() {
            import(node, &stick, &mut |event| println!("{event:?}")).await.unwrap();
        }
        self.nodes[0].tally().pending + self.nodes[0].tally().dead == 0
    }

    /// Returns the files that `courier save` writes for the newest increment.
    fn saved(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let file = wire::CourierFileId::of_name(&"field/".parse().unwrap());
        let folder = ReceivedFolder { carrier: self.nodes[0].public_key(), file };
        let inbox = self.nodes[1].open_inbox().unwrap().unwrap();
        let to = tempfile::tempdir_in(self.root.path()).unwrap();
        let [above, staging] = ["", "staging"].map(|it| to.path().join(it));
        let [above, staging] = [above, staging].map(|it| PinnedDirectory::create_all(&it).unwrap());
        let save = |held: &mut HeldFolder<'_>| {
            inbox.attach(held)?;
            let FolderRecords { increments, history, .. } = &mut *held.records;
            let newest = history.manifest(*increments.keys().next_back().unwrap()).unwrap();
            let site = &mut EmptySite;
            let mut merge = FolderMerge::new(history, &above, "field", &staging, site);
            restore(&mut merge, &newest, |_, _| Ok(())).unwrap();
            Ok(())
        };
        self.nodes[1].with_folder(folder, None, save).unwrap();
        files_in(&to.path().join("field"))
    }
}

fn seeds() -> std::ops::RangeInclusive<u64> {
    1..=if std::env::var("FULL_TESTS").is_ok_and(|it| it == "1") { 100 } else { 4 }
}

#[tokio::test]
async fn the_inbox_ends_with_each_file_of_the_folder() {
    for seed in seeds() {
        println!("seed {seed}");
        let mut model = FolderModel::new(seed);
        for _ in 0..120 {
            model.step().await;
        }
        model.check().await;
    }
}
