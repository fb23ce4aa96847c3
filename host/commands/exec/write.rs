//! `--write`: turns the changes of a guest into one transaction, or refuses all of them.

use std::collections::HashMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};

use super::again::SecondRun;
use super::changes::{GuestChange, TreeEntry, is_matched};
use super::interrupts;
use super::options::ExecArgs;
use super::preview::FinishedExec;
use crate::{ExitStatus, print_error, printable};
use compute_base::digest::Digest;
use compute_base::text::shell_word;
use compute_base::time::system_clock;
use compute_files::inputs::is_hidden;
use compute_files::project::Project;
use compute_interface::exclude::{ExcludePatterns, is_system_file};
use compute_sandbox::examine::UNKEPT_FILES;
use compute_view::session::StepFile;
use compute_write_back::{
    FileAccess, GuestView, NewContents, PlanRecords, TargetDirectory, WritePlan, WriteRefusal,
};

/// The directory in which `node` looks for its config, and so for programs to trust.
const LOCAL_DATA: &str = "node-data";

const PYTHON_CACHE: &str = "__pycache__";

const SHARED_READ_BITS: u32 = 0o044;
const SHARED_USE_BITS: u32 = 0o055;
const OWNER_EXECUTE_BIT: u32 = 0o100;

/// The rules of this command are checked before there is a plan.
struct ProjectView<'a> {
    /// The files and directories that the guest has got, by their paths in the plan.
    first: HashMap<String, StepFile>,
    top: PathBuf,
    again: Option<SecondRun<'a>>,
}

impl GuestView for ProjectView<'_> {
    fn hides(&self, path: &str) -> bool {
        // Any other entry that the guest lacks is new.
        let real = self.top.join(path);
        let is_left_out = |it: Metadata| !(it.is_file() || it.is_dir()) || is_system_file(&real);
        !self.first.contains_key(path) && real.symlink_metadata().is_ok_and(is_left_out)
    }

    fn forbids(&self, _: &str) -> Option<String> {
        None
    }

    fn plan_again(&self) -> anyhow::Result<Option<WritePlan>> {
        let Some(again) = &self.again else { return Ok(None) };
        again.changes(|changes| plan_of(&Vec::from_iter(changes), &self.top).ok())
    }

    fn is_interrupted(&self) -> bool {
        interrupts::is_raised()
    }
}

/// A transaction that nothing refuses so far.
pub struct CheckedChanges<'a> {
    target: TargetDirectory,
    plan: WritePlan,
    view: ProjectView<'a>,
    contents: NewContents<'a>,
    /// A note on the directories that the guest has removed, and that stay.
    spared: Option<String>,
}

impl<'a> CheckedChanges<'a> {
    /// Returns `None` if there is nothing to write.
    pub fn new(
        run: &FinishedExec<'a>,
        args: &ExecArgs,
        records: &PlanRecords,
        again: SecondRun<'a>,
    ) -> anyhow::Result<Option<Self>> {
        let allowed = allowed_changes(run, &args.hidden_patterns()?).map_err(refused)?;
        let Some(mut checked) = Self::planned(&allowed, run, records)? else {
            return Ok(None);
        };
        checked.view.again = Some(again);
        // A refusal must not replace the pack of an earlier command.
        if args.out.is_some() {
            checked.target.handles().check(&mut checked.plan, &checked.view).map_err(refused)?;
        }
        Ok(Some(checked))
    }

    fn planned(
        changes: &[&GuestChange<'a>],
        run: &FinishedExec<'_>,
        records: &PlanRecords,
    ) -> anyhow::Result<Option<Self>> {
        let Some(top) = common_directory(changes) else { return Ok(None) };
        let target = records.target(top.to_owned());
        let view = ProjectView::new(run, top);
        let mut plan = plan_of(changes, top)?;
        let sides = changes.iter().flat_map(|change| [&change.before, &change.after]).flatten();
        let contents = sides.map(content).collect();
        let handles = target.handles();
        let spared = handles.spare_directories(&mut plan, &view);
        handles.choose_modes(&mut plan, &Vec::from_iter(view.first.values().cloned()), &contents);
        Ok(Some(Self { target, plan, view, contents, spared }))
    }

    /// An interrupt before the commit changes nothing, and a later one comes too late.
    pub fn apply(self, records: &PlanRecords) -> anyhow::Result<ExitStatus> {
        let Self { target, plan, view, contents, spared } = self;
        let turn = records.turn()?;
        // The exit code must tell what was written.
        std::mem::forget(interrupts::delay());
        let missed = match turn.write(&target, plan, &view, &contents)? {
            Err(_) if interrupts::is_raised() => return Ok(ExitStatus::Interrupted),
            written => written.map_err(refused)?,
        };
        spared.iter().for_each(|note| print_error("note", note));
        ensure!(missed.is_empty(), "only some changes are written: {}", missed.join("; "));
        Ok(ExitStatus::Done)
    }
}

/// Returns a path that `--write` would make more private than the project, or whose execute bit it
/// would change. `git apply` gives each path the default mode, with its former execute bit.
pub fn path_with_own_mode(
    run: &FinishedExec<'_>,
    records: &PlanRecords,
) -> anyhow::Result<Option<String>> {
    let changes = Vec::from_iter(run.changes.iter().filter(|change| change.differs()));
    let Some(CheckedChanges { plan, view, .. }) = CheckedChanges::planned(&changes, run, records)?
    else {
        return Ok(None);
    };
    let shared = view.top.metadata()?.mode() & SHARED_USE_BITS;
    let mode_of = |access: &Option<FileAccess>| access.as_ref().map_or(0o666, |it| it.mode);
    let own = plan.changes.into_iter().find(|(path, change)| {
        let mode = mode_of(&change.access);
        let lacking = (!mode & SHARED_READ_BITS) | (mode & change.withheld);
        let flipped = if path.ends_with('/') { 0 } else { mode ^ mode_of(&change.former_access) };
        change.after.is_some() && (lacking & shared != 0 || flipped & OWNER_EXECUTE_BIT != 0)
    });
    Ok(own.map(|(path, _)| path))
}

/// Tells a user without `--write` what that option would do.
pub fn note_unwritten(run: &FinishedExec<'_>, args: &ExecArgs) {
    let diff = if args.diff { "" } else { "--diff shows the changes, and " };
    let note = |end: &str| print_error("note", &format_args!("nothing is written; {diff}{end}"));
    match allowed_changes(run, &ExcludePatterns::default()) {
        Ok(_) if run.changes.iter().any(GuestChange::differs) => note("--write applies them"),
        Ok(_) => {}
        Err(refusal) => {
            note("--write would refuse these:");
            refusal.lines().for_each(|line| print_error("note", &line));
        }
    }
}

/// A file and a directory of one name have two paths in a plan.
fn plan_of(changes: &[&GuestChange<'_>], top: &Path) -> anyhow::Result<WritePlan> {
    let mut plan = WritePlan::default();
    for change in changes {
        let real = change.mount.real.join(&change.below);
        if let Some(before) = &change.before {
            let planned = plan.changes.entry(plan_path(&real, top, before)?).or_default();
            planned.before = Some(digest(before));
        }
        if let Some(after) = &change.after {
            let planned = plan.changes.entry(plan_path(&real, top, after)?).or_default();
            planned.after = Some(digest(after));
            planned.source = change.source.as_ref().and_then(|it| plan_path(it, top, after).ok());
            // `make` expects a new time also of a target with the same bytes.
            planned.modified_unix_ms = (!change.differs()).then(system_clock);
        }
    }
    Ok(plan)
}

fn refused(refusal: WriteRefusal) -> anyhow::Error {
    refusal.lines().for_each(|line| print_error("refused", &line));
    anyhow!("no change is written, because some are refused")
}

/// Returns the changes to make. A new time alone is no reason to refuse the others.
fn allowed_changes<'a>(
    run: &FinishedExec<'a>,
    hidden: &ExcludePatterns,
) -> Result<Vec<&'a GuestChange<'a>>, WriteRefusal> {
    let mut refusal = check_scratch(run.log);
    let mut allowed = Vec::new();
    for change in run.changes {
        match objection(change, hidden, run.project) {
            None => allowed.push(change),
            Some(why) if change.differs() => refusal.add(&change.shown().to_string_lossy(), &why),
            Some(_) => {}
        }
    }
    refusal.into_result().map(|()| allowed)
}

/// Refuses the changes if a former content may be only in the scratch directory. The output lacks
/// those files, so the node tells it in the last line of the log.
fn check_scratch(log: &[u8]) -> WriteRefusal {
    let mut refusal = WriteRefusal::default();
    let log = String::from_utf8_lossy(log);
    if let Some(file) = log.lines().next_back().and_then(|line| line.strip_prefix(UNKEPT_FILES)) {
        let remedy = "to keep it, add `--dir DIR::/tmp`";
        let why = format!("the scratch directory is dropped with {}; {remedy}", printable(file));
        refusal.add("/tmp", &why);
    }
    refusal
}

fn objection(
    change: &GuestChange<'_>,
    hidden: &ExcludePatterns,
    project: &Project,
) -> Option<String> {
    let GuestChange { mount, below, before, after, is_moved_to_discarded, .. } = change;
    let is_directory = change.is_of_directory();
    if [before, after].into_iter().flatten().any(|entry| matches!(entry, TreeEntry::Link(_))) {
        return Some("a link is never written, replaced or removed; do that yourself".into());
    }
    if *is_moved_to_discarded {
        return Some("it has moved to a path that --discard drops; narrow that pattern".into());
    }
    if *below == Path::new("") {
        return Some("a directory of --dir stays; give --dir the one above it".into());
    }
    let paths = || below.ancestors().take_while(|path| !path.is_empty());
    if let Some(why) = project.omits(mount, below, is_directory) {
        let top = paths().filter(|path| project.omits(mount, path, true).is_some()).last();
        let discard = discard_option(below, top.unwrap_or(below));
        return Some(format!("left out of the guest's directory: {why}; {discard}"));
    }
    let needs_option = |path: &&Path| is_hidden(path) || path.ends_with(LOCAL_DATA);
    let hidden_top = paths().filter(needs_option).last()?;
    (!is_matched(hidden, below, is_directory)).then(|| {
        let discard = discard_option(below, hidden_top);
        let pattern = anchored(hidden_top);
        format!(
            "it could run code outside the sandbox; {discard}, or if --diff shows no harm, add \
            `--write-hidden {pattern}`"
        )
    })
}

/// Returns the advice to drop a change, with all others below `top`.
fn discard_option(below: &Path, top: &Path) -> String {
    let is_cache = below.iter().any(|name| name == PYTHON_CACHE);
    let pattern = if is_cache { PYTHON_CACHE.to_owned() } else { anchored(top) };
    format!("`--discard {pattern}` drops the change")
}

fn anchored(below: &Path) -> String {
    shell_word(Path::new("/").join(below))
}

/// Returns the deepest directory that has the mounts of all changes.
fn common_directory<'a>(changes: &[&GuestChange<'a>]) -> Option<&'a Path> {
    let mut above = changes.first()?.mount.real.ancestors();
    above.find(|top| changes.iter().all(|change| change.mount.real.starts_with(top)))
}

impl ProjectView<'_> {
    fn new(run: &FinishedExec<'_>, top: &Path) -> Self {
        let mut first = HashMap::new();
        for (guest, entry) in run.first {
            let real = run.project.mount_of(guest).map(|(mount, below)| mount.real.join(below));
            if let Some(Ok(path)) = real.map(|real| plan_path(&real, top, entry)) {
                let (bytes, blake3) = (content(entry).len() as u64, digest(entry));
                first.insert(path.clone(), StepFile { path, bytes, blake3, modified_unix_ms: 0 });
            }
        }
        Self { first, top: top.to_owned(), again: None }
    }
}

fn plan_path(real: &Path, top: &Path, entry: &TreeEntry<'_>) -> anyhow::Result<String> {
    let path = real.strip_prefix(top)?.to_str().with_context(|| {
        format!("the path of `{}` is not UTF-8; write to one --dir at a time", real.display())
    })?;
    Ok(if *entry == TreeEntry::Directory { format!("{path}/") } else { path.to_owned() })
}

fn content<'a>(entry: &TreeEntry<'a>) -> &'a [u8] {
    if let TreeEntry::File(bytes) = entry { bytes } else { &[] }
}

fn digest(entry: &TreeEntry<'_>) -> Digest {
    Digest::of(content(entry))
}
