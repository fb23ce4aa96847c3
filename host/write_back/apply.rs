//! Staging and applying a plan. Applying is idempotent, and spares each later change.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};

use super::access::FileAccess;
use super::check::{GuestView, check_former};
use super::open_files::OpenInodes;
use super::plan::{
    NewContents, PathChange, StagedName, WritePlan, as_other_kind, name_of, parent_of, parents,
};
use super::refusal::WriteRefusal;
use crate::target::TargetDirectory;
use compute_base::private_file::sync_directory;
use compute_base::random::random_bytes;
use compute_base::storage::digest_of;
use compute_files::TEMPORARY;

/// Bytes of a name that leave room for the suffix of a conflict.
const STEM_BYTES_MAX: usize = 220;

impl TargetDirectory {
    /// Checks all changes, and stages each new content. Before that, `record` stores the plan, so
    /// that no staged file is forgotten. A refusal leaves the directory as it was.
    pub fn prepare(
        &self,
        plan: &mut WritePlan,
        view: &dyn GuestView,
        contents: &NewContents<'_>,
        record: &dyn Fn(&WritePlan) -> Result<(), WriteRefusal>,
    ) -> Result<(), WriteRefusal> {
        self.drop_refused_touches(plan, view);
        if plan.changes.is_empty() {
            return Ok(());
        }
        self.check(plan, view)?;
        for (path, change) in &mut plan.changes {
            if !path.ends_with('/') && change.after.is_some() && change.before != change.after {
                let name = self.staged_name(path).map_err(|it| WriteRefusal::of_error(path, &it));
                change.staged = Some(name?);
            }
        }
        record(plan)?;
        // Staging takes time, in which another program can open or change a file.
        let staged = self.stage_all(plan, contents).and_then(|()| self.check(plan, view));
        staged.inspect_err(|_| self.unstage(plan))
    }

    fn stage_all(&self, plan: &WritePlan, contents: &NewContents<'_>) -> Result<(), WriteRefusal> {
        for (path, change) in &plan.changes {
            (self.at_kill_point)();
            if let Some(name) = &change.staged {
                self.stage(name, change, contents)
                    .map_err(|it| WriteRefusal::of_error(path, &it))?;
            }
        }
        self.flush_directories(plan).map_err(|error| WriteRefusal::of_error(".", &error))
    }

    /// Chooses the nearest directory that exists, because a rename cannot cross a mount point.
    fn staged_name(&self, path: &str) -> io::Result<StagedName> {
        let directory = parents(path).find(|it| self.digest(it).is_some()).unwrap_or_default();
        Ok(StagedName { directory: directory.to_owned(), id: u64::from_le_bytes(random_bytes()?) })
    }

    fn staged_path(&self, name: &StagedName) -> anyhow::Result<PathBuf> {
        Ok(self.resolve_directory(&name.directory)?.join(format!("{TEMPORARY}{:016x}", name.id)))
    }

    fn stage(
        &self,
        name: &StagedName,
        change: &PathChange,
        contents: &NewContents<'_>,
    ) -> anyhow::Result<()> {
        let digest = change.after.context("it has no content")?;
        let damaged = || format!("`{}` is missing or changed", self.name_of_copy(&digest));
        let mut content = contents.open(&digest, self).with_context(damaged)?;
        let mode = if change.access.is_some() { 0o600 } else { 0o666 & !change.withheld };
        let path = self.staged_path(name)?;
        let mut file =
            File::options().read(true).write(true).create_new(true).mode(mode).open(&path)?;
        let mut fill = || {
            io::copy(&mut content, &mut file)?;
            file.rewind()?;
            ensure!(digest_of(&mut file)? == digest, damaged());
            set_attributes(&file, change)?;
            Ok(file.sync_all()?)
        };
        fill().inspect_err(|_| drop(fs::remove_file(&path)))
    }

    /// Removes the files of a plan that is not committed. One that stays is hidden, and harmless.
    pub fn unstage(&self, plan: &WritePlan) {
        let staged =
            plan.changes.values().filter_map(|it| self.staged_path(it.staged.as_ref()?).ok());
        for path in staged {
            let _ = fs::remove_file(path);
        }
    }

    /// Makes each change that is still possible, and drops the others from the plan. A failure is
    /// only a note, because it would otherwise block each later call.
    pub fn apply(&self, plan: &mut WritePlan, contents: &NewContents<'_>) -> Vec<String> {
        // Removals come last unless they make room, so that a moved file is always visible.
        let is_in_the_way =
            |path: &str| parents(path).chain([path]).any(|it| plan.creates(&as_other_kind(it)));
        let removals = plan.changes.iter().rev().filter(|(_, it)| it.after.is_none());
        let (early, late): (Vec<_>, Vec<_>) = removals.partition(|(path, _)| is_in_the_way(path));
        let writes = plan.changes.iter().filter(|(_, it)| it.after.is_some()).collect();

        let open = OpenInodes::default();
        let mut made = BTreeSet::new();
        let mut failures = WriteRefusal::default();
        let mut is_write_missing = false;
        for phase in [early, writes, late].into_iter().filter(|it| !it.is_empty()) {
            for (path, change) in phase {
                (self.at_kill_point)();
                let is_made = match change.after {
                    None if is_write_missing => Err(anyhow::anyhow!("it may be part of a move")),
                    None => self.remove(path, change, &open),
                    Some(_) if path.ends_with('/') => self.make_directory(path, change),
                    Some(_) => self.put(path, change, contents, &open),
                };
                match is_made {
                    Ok(is_made) => made.extend(is_made.then(|| path.clone())),
                    Err(error) => {
                        is_write_missing |= change.after.is_some();
                        failures.add(path, &format!("not changed: {error:#}"));
                    }
                }
            }
            if let Err(error) = self.flush_directories(plan) {
                failures.add(".", &format!("cannot be flushed: {error}"));
            }
        }
        plan.changes.retain(|path, _| made.contains(path));
        failures.lines().collect()
    }

    fn flush_directories(&self, plan: &WritePlan) -> io::Result<()> {
        let directories: BTreeSet<_> = plan.changes.keys().map(|path| parent_of(path)).collect();
        let directories = directories.into_iter().filter_map(|it| self.resolve_directory(it).ok());
        directories.filter(|it| it.is_dir()).try_for_each(|it| sync_directory(&it))
    }

    /// Returns the place of a path that is still as the plan has found it.
    fn unchanged_place(
        &self,
        path: &str,
        change: &PathChange,
        open: &OpenInodes,
    ) -> anyhow::Result<PathBuf> {
        let target = self.resolve(path)?;
        let is_same =
            self.digest(path) == change.before && target.exists() == change.before.is_some();
        ensure!(is_same, "the user has changed it meanwhile");
        self.check_unused(path, open)?;
        change.before.map_or(Ok(()), |_| check_former(&target, change))?;
        Ok(target)
    }

    /// Returns the place of a file to which a kill has let only a part be appended.
    fn torn_place(
        &self,
        path: &str,
        change: &PathChange,
        staged: &Path,
        open: &OpenInodes,
    ) -> Option<PathBuf> {
        self.check_unused(path, open).ok()?;
        let bytes = self.metadata(path)?.len();
        let former_bytes = self.copy_path(&change.before?).ok()?.metadata().ok()?.len();
        let start = digest_of(&mut File::open(staged).ok()?.take(bytes)).ok()?;
        self.resolve(path).ok().filter(|_| bytes > former_bytes && self.digest(path) == Some(start))
    }

    fn remove(&self, path: &str, change: &PathChange, open: &OpenInodes) -> anyhow::Result<bool> {
        if self.metadata(path).is_none_or(|it| it.is_dir() != path.ends_with('/')) {
            return Ok(false);
        }
        let target = self.unchanged_place(path, change, open)?;
        if path.ends_with('/') { fs::remove_dir(target) } else { fs::remove_file(target) }?;
        Ok(true)
    }

    fn make_directory(&self, path: &str, change: &PathChange) -> anyhow::Result<bool> {
        let target = self.resolve(path)?;
        let mode = change.access.as_ref().map_or(0o777, FileAccess::plain_mode) & !change.withheld;
        DirBuilder::new().recursive(true).mode(mode).create(&target)?;
        (self.at_kill_point)();
        // A new directory that has entries is complete already, or is the user's.
        if change.before.is_some() || fs::read_dir(&target)?.next().is_none() {
            set_attributes(&File::open(target)?, change)?;
        }
        Ok(true)
    }

    fn put(
        &self,
        path: &str,
        change: &PathChange,
        contents: &NewContents<'_>,
        open: &OpenInodes,
    ) -> anyhow::Result<bool> {
        let place = self.unchanged_place(path, change, open);
        if change.before == change.after {
            set_attributes(&File::open(place?)?, change)?;
            return Ok(true);
        }
        let is_there = |name: &StagedName| self.staged_path(name).is_ok_and(|it| it.is_file());
        let name = match change.staged.clone().filter(is_there) {
            Some(name) => name,
            None if self.digest(path) == change.after => return Ok(false),
            // Only a moved content exists nowhere else.
            None if place.is_err() && !change.is_destination => return place.map(|_| false),
            None => {
                let name = self.staged_name(path)?;
                self.stage(&name, change, contents)?;
                name
            }
        };
        let staged = self.staged_path(&name)?;
        let install = |target: PathBuf| {
            let is_followed = self.is_users && !change.is_destination && open.has(&target);
            if is_followed && append(&staged, &target, change)? {
                (self.at_kill_point)();
                return Ok(fs::remove_file(&staged)?);
            }
            Ok(fs::rename(&staged, target)?)
        };
        let place = place.or_else(|why| self.torn_place(path, change, &staged, open).ok_or(why));
        let Err(why) = place.and_then(install) else { return Ok(true) };
        if self.digest(path) == change.after {
            return Ok(fs::remove_file(staged).map(|()| false)?);
        }
        let stem = name_of(path).trim_start_matches('.');
        let stem = &stem[..stem.floor_char_boundary(STEM_BYTES_MAX)];
        let beside = format!("{}{stem}.conflict-{:016x}", name.directory, name.id);
        fs::rename(staged, self.resolve(&beside)?)?;
        bail!("{why:#}; the new content is in `{beside}`")
    }
}

fn set_attributes(file: &File, change: &PathChange) -> io::Result<()> {
    let modified = change.modified_unix_ms.map(Duration::from_millis);
    if let Some(time) = modified.and_then(|it| SystemTime::UNIX_EPOCH.checked_add(it)) {
        // Only the owner may set a time.
        let _ = file.set_modified(time);
    }
    change.access.iter().try_for_each(|access| access.give_to(file, change.withheld))
}

/// Extends `target` in place if `staged` begins with its content, so that a reader such as `tail
/// -f` sees the rest. Returns whether it has.
fn append(staged: &Path, target: &Path, change: &PathChange) -> io::Result<bool> {
    let mut new = File::open(staged)?;
    let former_bytes = target.metadata()?.len();
    if Some(digest_of(&mut (&new).take(former_bytes))?) != change.before {
        return Ok(false);
    }
    let mut file = File::options().append(true).open(target)?;
    io::copy(&mut new, &mut file).inspect_err(|_| drop(file.set_len(former_bytes)))?;
    set_attributes(&file, change)?;
    file.sync_all()?;
    Ok(true)
}
