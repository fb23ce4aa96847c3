//! Modes of moved files. Where a guest only reports a removal and a new file, the source is
//! inferred. Of several possible sources, a file gets only the permissions that all have.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io::Read as _;

use rustix::fs::{FileType, OFlags};

use super::access::{FileAccess, SHARED_BITS};
use super::handles::TargetHandles;
use super::plan::{NewContents, PathChange, WritePlan, name_of, parents};
use compute_base::digest::Digest;
use compute_view::session::StepFile;

/// Bytes at the start of a file by which it is recognised after an edit.
const PREFIX_BYTES: usize = 64;

const SHARED_READ_BITS: u32 = 0o044;

/// Returns the starts that the source of an edited content can have had, the longest first.
fn prefixes_of(content: &[u8]) -> impl Iterator<Item = &[u8]> {
    (1..=content.len().min(PREFIX_BYTES)).rev().map(|end| &content[..end])
}

/// Evidence that a file is the source of another.
#[derive(PartialEq, Eq, Hash)]
enum MoveClue<'a> {
    ContentTimeAndName(Digest, Option<u64>, &'a str),
    ContentAndTime(Digest, Option<u64>),
    Content(Digest),
    Name(&'a str),
    Prefix(Vec<u8>),
}

/// The paths that share a clue, with their common permissions.
#[derive(Default)]
struct MoveSources<'a> {
    paths: Vec<&'a str>,
    access: Option<FileAccess>,
    /// A source that is gone may have been private.
    has_unknown: bool,
}

impl<'a> MoveSources<'a> {
    fn add(&mut self, path: &'a str, access: Option<FileAccess>) {
        self.paths.push(path);
        self.has_unknown |= access.is_none();
        let known = self.access.take().into_iter().chain(access);
        self.access = known.reduce(|common, next| common.common_with(&next));
    }

    /// Returns the permissions that a file with this access must lack.
    fn withheld_from(&self, other: Option<&FileAccess>) -> u32 {
        match (&self.access, other) {
            _ if self.has_unknown => SHARED_BITS,
            (Some(own), Some(other)) => !own.mode_as(other) & SHARED_BITS,
            (own, _) => own.as_ref().map_or(0, FileAccess::withheld),
        }
    }

    fn pass_to(&self, change: &mut PathChange) {
        change.access.take_if(|_| self.access.is_some());
        self.suggest_to(change);
    }

    /// Does the same on weak evidence. An existing file gets no new permission, and loses only
    /// those of the users who cannot read a source.
    fn suggest_to(&self, change: &mut PathChange) {
        let exists = change.access.is_some();
        change.access = change.access.take().or_else(|| self.access.clone());
        change.withheld = self.withheld_from(change.access.as_ref());
        if exists {
            let unread = change.withheld & SHARED_READ_BITS;
            change.withheld = unread | unread >> 1 | unread >> 2;
        }
    }
}

/// Pairs of a source and its destination.
type PathMoves = BTreeSet<(String, String)>;

impl TargetHandles<'_> {
    /// Chooses the mode and the owner of each new content. `files` are those before the plan.
    pub fn choose_modes(
        &self,
        plan: &mut WritePlan,
        files: &[StepFile],
        contents: &NewContents<'_>,
    ) {
        for (path, change) in plan.changes.iter_mut().filter(|(_, it)| it.before.is_some()) {
            change.former_access = self.access_of(path);
            change.access = change.former_access.clone();
        }
        let mut moves = follow_known_moves(plan);
        moves.extend(follow_moves(plan, files));
        self.follow_edits(plan, contents, &mut moves);
        self.follow_copies(plan, files);
        self.follow_directories(plan, files, &moves);
    }

    pub fn access_of(&self, path: &str) -> Option<FileAccess> {
        let entry = self.entry(path).ok()??;
        let kind = if path.ends_with('/') { FileType::Directory } else { FileType::RegularFile };
        entry.status().filter(|found| found.kind() == kind)?;
        FileAccess::of(&entry.open(OFlags::RDONLY).ok()?).ok()
    }

    /// Returns nothing if the content cannot be read.
    fn prefix_of(&self, digest: Option<Digest>, new: &NewContents<'_>) -> Vec<u8> {
        let mut prefix = Vec::new();
        if let Some(Ok(content)) = digest.map(|it| new.open(&it, self)) {
            let _ = content.take(PREFIX_BYTES as u64).read_to_end(&mut prefix);
        }
        prefix
    }

    /// Treats each removed file whose content is gone as possibly moved and edited.
    fn follow_edits(&self, plan: &mut WritePlan, new: &NewContents<'_>, moves: &mut PathMoves) {
        let files: Vec<_> = plan.changed_files().map(|(a, b)| (a.clone(), b.clone())).collect();
        let mut all = MoveSources::default();
        let mut sources: HashMap<_, MoveSources<'_>> = HashMap::new();
        for (path, change) in &files {
            if change.before.is_some()
                && !change.is_source
                && (change.after.is_none() || change.is_destination)
            {
                all.add(path, change.former_access.clone());
                let prefix = self.prefix_of(change.before, new);
                for clue in [MoveClue::Name(name_of(path)), MoveClue::Prefix(prefix)] {
                    sources.entry(clue).or_default().add(path, change.former_access.clone());
                }
            }
        }
        for (path, _) in files.iter().filter(|(_, it)| it.after.is_some() && !it.is_destination) {
            let Some(change) = plan.changes.get_mut(path) else { continue };
            let prefix = self.prefix_of(change.after, new);
            let prefixes = prefixes_of(&prefix).map(|it| MoveClue::Prefix(it.into()));
            match prefixes.chain([MoveClue::Name(name_of(path))]).find_map(|it| sources.get(&it)) {
                Some(found) => {
                    found.suggest_to(change);
                    moves.insert((found.paths[0].to_owned(), path.clone()));
                }
                None if change.before.is_none() => change.withheld = all.withheld_from(None),
                None => {}
            }
        }
    }

    /// Keeps a new copy as private as its original, as `shutil.copy` does.
    fn follow_copies(&self, plan: &mut WritePlan, files: &[StepFile]) {
        let mut withheld: HashMap<_, u32> = plan.changes.values().map(|it| (it.after, 0)).collect();
        for file in files.iter().filter(|it| it.bytes > 0) {
            if let Some(bits) = withheld.get_mut(&Some(file.blake3)) {
                *bits |= self.access_of(&file.path).map_or(0, |it| it.withheld());
            }
        }
        // The original may have been edited first.
        for change in plan.changes.values().filter(|it| it.after != Some(Digest::of(b""))) {
            let bits = change.former_access.as_ref().map_or(0, FileAccess::withheld);
            *withheld.entry(change.after).or_default() |= bits;
        }
        for change in plan.changes.values_mut().filter(|it| it.before.is_none()) {
            change.withheld |= if change.is_destination { 0 } else { withheld[&change.after] };
        }
    }

    /// A directory has moved if all its files have left it.
    fn follow_directories(&self, plan: &mut WritePlan, files: &[StepFile], moves: &PathMoves) {
        let stays =
            |it: &&StepFile| !it.path.ends_with('/') && !plan.changes.contains_key(&it.path);
        let kept: HashSet<_> =
            files.iter().filter(stays).flat_map(|it| parents(&it.path)).collect();
        let pairs = moves.iter().flat_map(|(from, to)| parents(from).zip(parents(to)));
        let pairs: BTreeSet<_> = pairs.filter(|it| it.0 != it.1 && !kept.contains(it.0)).collect();
        let mut sources: HashMap<_, MoveSources<'_>> = HashMap::new();
        for &(from, to) in &pairs {
            if plan.creates(to) || pairs.contains(&(to, from)) {
                sources.entry(to).or_default().add(from, self.access_of(from));
            }
        }
        // An empty directory leaves no evidence.
        let moved: HashSet<_> = sources.values().flat_map(|it| it.paths.iter().copied()).collect();
        let mut others = MoveSources::default();
        for StepFile { path, .. } in files {
            if path.ends_with('/') && plan.removes(path) && !moved.contains(path.as_str()) {
                others.add(path, self.access_of(path));
            }
        }
        for (path, change) in &mut plan.changes {
            if path.ends_with('/') && change.before.is_none() {
                change.withheld = others.withheld_from(None);
            }
        }
        for (path, found) in sources {
            let swapped = || PathChange {
                before: Some(Digest::of(b"")),
                after: Some(Digest::of(b"")),
                former_access: self.access_of(path),
                ..PathChange::default()
            };
            found.pass_to(plan.changes.entry(path.to_owned()).or_insert_with(swapped));
        }
    }
}

fn follow_known_moves(plan: &mut WritePlan) -> PathMoves {
    let known = plan.changes.iter().filter_map(|(to, it)| Some((it.source.clone()?, to.clone())));
    let moves: PathMoves = known.filter(|(from, _)| plan.changes.contains_key(from)).collect();
    for (from, to) in &moves {
        let mut source = MoveSources::default();
        if let Some(change) = plan.changes.get_mut(from) {
            change.is_source = true;
            source.add(from, change.former_access.clone());
        }
        if let Some(change) = plan.changes.get_mut(to) {
            change.is_destination = true;
            source.pass_to(change);
        }
    }
    moves
}

/// Finds the files that have moved with their content. A rename also keeps the time.
fn follow_moves(plan: &mut WritePlan, files: &[StepFile]) -> PathMoves {
    let clues = |digest, time, path| {
        let named = MoveClue::ContentTimeAndName(digest, time, name_of(path));
        [named, MoveClue::ContentAndTime(digest, time), MoveClue::Content(digest)]
    };
    let paths: Vec<_> = plan.changes.keys().filter(|it| !it.ends_with('/')).cloned().collect();
    let mut sources: HashMap<_, MoveSources<'_>> = HashMap::new();
    for file in files.iter().filter(|it| !it.path.ends_with('/')) {
        let Some(change) = plan.changes.get(&file.path) else { continue };
        for clue in clues(file.blake3, Some(file.modified_unix_ms), file.path.as_str()) {
            sources.entry(clue).or_default().add(&file.path, change.former_access.clone());
        }
    }
    let mut moves = PathMoves::new();
    let mut used = HashSet::new();
    for path in &paths {
        let Some(change) = plan.changes.get_mut(path) else { continue };
        let Some(after) = change.after.filter(|_| !change.is_destination) else { continue };
        let clues = clues(after, change.modified_unix_ms, path.as_str());
        let mut found = clues.iter().filter_map(|clue| sources.get_key_value(clue));
        let Some((clue, found)) = found.find(|(_, it)| it.paths != [path]) else { continue };
        match clue {
            // Code often writes the same bytes again, or none.
            MoveClue::Content(_) if change.before == Some(after) || after == Digest::of(b"") => {
                continue;
            }
            MoveClue::Content(_) => found.suggest_to(change),
            _ => found.pass_to(change),
        }
        change.is_destination = true;
        if let [source] = found.paths[..] {
            moves.insert((source.to_owned(), path.clone()));
        }
        used.insert(clue);
    }
    for path in used.into_iter().flat_map(|clue| &sources[clue].paths) {
        plan.changes.entry((*path).to_owned()).and_modify(|it| it.is_source = true);
    }
    moves
}
