//! Write-backs beside a user who edits, kills and checks out. The user acts at the kill points, so
//! each order is tried, and a seed repeats it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::*;
use compute_base::digest::Digest;

/// A path, its text before the change, and its text afterwards.
type TextChange = (&'static str, Option<&'static str>, Option<&'static str>);

/// Two rewrites, two removals, a new file, a swap, and a directory that becomes a file.
const CHANGES: [TextChange; 11] = [
    (".c", None, Some("new c")),
    ("a", Some("old a"), Some("new a")),
    ("b", Some("old b"), None),
    ("d/", Some(""), None),
    ("d/e", Some("old e"), None),
    ("f", Some("old f"), Some("old g")),
    ("g", Some("old g"), Some("old f")),
    ("h", None, Some("new h")),
    ("h/", Some(""), None),
    ("h/i", Some("old i"), None),
    ("z", Some("old z"), Some("new z")),
];

type TextsByPath = BTreeMap<String, String>;

thread_local! {
    static AT_POINT: RefCell<Box<dyn FnMut()>> = RefCell::new(Box::new(|| {}));
}

struct SeesAll {
    is_interrupted: fn() -> bool,
    /// The paths that the guest changes when it runs again.
    again: Option<&'static [&'static str]>,
}

const CALM: SeesAll = SeesAll { is_interrupted: || false, again: None };

fn plan_of(is_planned: impl Fn(&str) -> bool) -> WritePlan {
    let mut plan = WritePlan::default();
    for (path, before, after) in CHANGES.into_iter().filter(|change| is_planned(change.0)) {
        let [before, after] = [before, after].map(|it| Some(Digest::of(it?.as_bytes())));
        plan.changes.insert(path.into(), PathChange { before, after, ..Default::default() });
    }
    plan
}

impl GuestView for SeesAll {
    fn hides(&self, _: &str) -> bool {
        false
    }

    fn forbids(&self, _: &str) -> Option<String> {
        None
    }

    fn plan_again(&self) -> anyhow::Result<Option<WritePlan>> {
        Ok(self.again.map(|paths| plan_of(|path| paths.contains(&path))))
    }

    fn is_interrupted(&self) -> bool {
        (self.is_interrupted)()
    }
}

struct TestProject {
    top: PathBuf,
    records: PlanRecords,
    state: TempDir,
}

impl TestProject {
    fn new() -> Self {
        let state = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let mut records = PlanRecords::in_state(state.path(), |_| {});
        records.at_kill_point = || AT_POINT.with_borrow_mut(|act| act());
        let project =
            Self { top: state.path().canonicalize().unwrap().join("top"), records, state };
        check_out(&project.top);
        project
    }

    /// Returns `None` after a kill, and else whether all changes were made.
    fn write(&self, at_point: impl FnMut() + 'static) -> Option<bool> {
        self.write_in(&CALM, at_point)
    }

    fn write_in(&self, view: &SeesAll, at_point: impl FnMut() + 'static) -> Option<bool> {
        let plan = plan_of(|_| true);
        let contents = CHANGES.iter().filter_map(|it| it.2).map(str::as_bytes).collect();
        let target = self.records.target(self.top.clone());
        let write = || self.records.turn().unwrap().write(&target, plan, view, &contents).unwrap();
        with_user(at_point, write).map(|written| written.is_ok_and(|notes| notes.is_empty()))
    }

    fn recover(&self) {
        self.records.recover().unwrap();
        let records = texts_in(&self.state.path().join("write-backs"));
        assert_eq!(Vec::from_iter(records.keys()), ["lock"]);
    }

    fn texts(&self) -> TextsByPath {
        texts_in(&self.top)
    }
}

fn with_user<T>(at_point: impl FnMut() + 'static, work: impl FnOnce() -> T) -> Option<T> {
    AT_POINT.set(Box::new(at_point));
    let ended = catch_unwind(AssertUnwindSafe(work));
    AT_POINT.set(Box::new(|| {}));
    // Any other panic has a message.
    ended.map_err(|panic| assert!(panic.is::<()>())).ok()
}

/// Returns a user who acts once.
fn at(mut point: usize, mut act: impl FnMut()) -> impl FnMut() {
    move || {
        (point == 0).then(&mut act);
        point = point.wrapping_sub(1);
    }
}

fn kill() {
    resume_unwind(Box::new(()));
}

/// Writes each file that differs from its first state, as `git checkout .` does.
fn check_out(top: &Path) {
    for (path, text) in texts_of(|change| change.1) {
        let place = top.join(&path);
        if !path.ends_with('/') && fs::read_to_string(&place).ok().as_ref() != Some(&text) {
            let _ = [&place, place.parent().unwrap()].map(fs::remove_file);
            fs::create_dir_all(place.parent().unwrap()).unwrap();
            fs::write(place, text).unwrap();
        }
    }
}

fn texts_of(side: fn(&TextChange) -> Option<&'static str>) -> TextsByPath {
    CHANGES.iter().filter_map(|it| Some((it.0.to_owned(), side(it)?.to_owned()))).collect()
}

fn texts_in(top: &Path) -> TextsByPath {
    let mut texts = TextsByPath::new();
    for path in fs::read_dir(top).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().display();
        if path.is_dir() {
            texts.insert(format!("{name}/"), String::new());
            texts.extend(texts_in(&path).into_iter().map(|it| (format!("{name}/{}", it.0), it.1)));
        } else {
            texts.insert(name.to_string(), fs::read_to_string(&path).unwrap());
        }
    }
    texts
}

/// Calls `each` with a project whose write-back was killed, for each kill point.
fn after_each_kill(mut each: impl FnMut(&TestProject, usize)) {
    for point in 0.. {
        let project = TestProject::new();
        if project.write(at(point, kill)).is_some() {
            assert!(point > CHANGES.len());
            break;
        }
        each(&project, point);
    }
}

#[test]
fn after_a_kill_at_any_point_all_changes_are_made_or_none() {
    let mut ends = Vec::new();
    after_each_kill(|project, point| {
        project.recover();
        let found = project.texts();
        let is_new = found == texts_of(|change| change.2);
        assert!(is_new || found == texts_of(|change| change.1), "point {point}: {found:?}");
        ends.push(is_new);
    });
    assert!(ends.is_sorted() && ends.contains(&false) && ends.contains(&true), "{ends:?}");
}

#[test]
fn a_checkout_after_a_kill_stays() {
    after_each_kill(|project, point| {
        let before = project.texts();
        check_out(&project.top);
        let expected = project.texts();
        project.recover();
        // A checkout that finds nothing to do leaves no trace.
        if before != expected {
            let is_visible = |it: &(String, String)| !it.0.contains(compute_files::TEMPORARY);
            let expected = TextsByPath::from_iter(expected.into_iter().filter(is_visible));
            assert_eq!(project.texts(), expected, "point {point}");
        }
    });
}

#[test]
fn another_checkout_at_the_same_path_stays() {
    after_each_kill(|project, point| {
        fs::rename(&project.top, project.state.path().join("former")).unwrap();
        check_out(&project.top);
        project.recover();
        assert_eq!(project.texts(), texts_of(|change| change.1), "point {point}");
    });
}

#[test]
fn a_directory_that_is_gone_blocks_nobody() {
    after_each_kill(|project, _| {
        fs::remove_dir_all(&project.top).unwrap();
        project.recover();
    });
}

#[test]
fn a_record_without_identities_writes_but_removes_nothing() {
    let project = TestProject::new();
    let [before, after] = ["old a", "new a"].map(|text| Digest::of(text.as_bytes()));
    let staged = serde_json::json!({ "directory": "", "id": 1 });
    let mut record = serde_json::json!({ "plan": { "changes": {
        "a": { "before": before, "after": after, "staged": staged },
        "b": { "before": Digest::of(b"old b") },
    } } });
    for change in record["plan"]["changes"].as_object_mut().unwrap().values_mut() {
        change["withheld"] = 0.into();
        (change["is_source"], change["is_destination"]) = (false.into(), false.into());
    }
    let directory = compute_base::binary::Binary::of_path(project.top.clone());
    record["directory"] = serde_json::to_value(directory).unwrap();
    fs::write(project.top.join(".node-0000000000000001"), "new a").unwrap();
    drop(project.records.turn().unwrap());
    let path = project.state.path().join("write-backs/committed");
    compute_base::private_file::replace(&path, record.to_string().as_bytes()).unwrap();
    project.recover();
    let mut expected = texts_of(|change| change.1);
    expected.insert("a".into(), "new a".into());
    assert_eq!(project.texts(), expected);
}

#[test]
fn an_interrupt_before_the_commit_changes_nothing() {
    thread_local!(static IS_RAISED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });
    let view = SeesAll { is_interrupted: || IS_RAISED.get(), ..CALM };
    let commit = CHANGES.len();
    for point in 0..=commit {
        let project = TestProject::new();
        IS_RAISED.set(false);
        let is_made = project.write_in(&view, at(point, || IS_RAISED.set(true)));
        assert_eq!(is_made, Some(point == commit));
        project.recover();
        assert_eq!(project.texts() == texts_of(|change| change.1), point < commit);
    }
}

#[test]
fn the_same_changes_are_no_conflict_if_a_rerun_leaves_them() {
    let project = TestProject::new();
    let top = &project.top;
    fs::write(top.join(".c"), "new c").unwrap();
    fs::write(top.join("a"), "new a").unwrap();
    fs::remove_file(top.join("b")).unwrap();
    fs::remove_dir_all(top.join("d")).unwrap();
    const PATHS: [&str; 7] = ["a", "f", "g", "h", "h/", "h/i", "z"];
    for (again, is_written) in [(None, false), (Some(&PATHS[..]), false), (Some(&PATHS[1..]), true)]
    {
        assert_eq!(project.write_in(&SeesAll { again, ..CALM }, || {}), Some(is_written));
    }
    assert_eq!(project.texts(), texts_of(|change| change.2));
}

/// A user with an editor. Each save adds a text that no other file has.
struct ModelEditor {
    top: PathBuf,
    random: fastrand::Rng,
    /// A file that was opened for a save that has not ended.
    open: Option<File>,
    saved: BTreeSet<String>,
}

impl ModelEditor {
    fn act(&mut self) {
        let text = format!("<{}>", self.saved.len());
        let path = self.top.join(self.random.choice(CHANGES).unwrap().0.trim_end_matches('/'));
        let append = || File::options().append(true).create(true).open(&path).ok();
        // An editor keeps what it has read.
        let whole = fs::read_to_string(&path).unwrap_or_default() + &text;
        let is_saved = match self.random.u8(..5) {
            0 => append().is_some_and(|mut file| file.write_all(text.as_bytes()).is_ok()),
            1 => fs::write(&path, whole).is_ok(),
            2 if self.open.is_none() => {
                let copy = self.top.with_extension("swap");
                fs::write(&copy, whole).and_then(|()| fs::rename(copy, &path)).is_ok()
            }
            _ => return self.begin_or_end_save(append),
        };
        self.saved.extend(is_saved.then_some(text));
    }

    fn begin_or_end_save(&mut self, open: impl Fn() -> Option<File>) {
        let Some(mut file) = self.open.take() else {
            self.open = open();
            return;
        };
        let text = format!("<{}>", self.saved.len());
        file.write_all(text.as_bytes()).unwrap();
        self.saved.insert(text);
    }
}

#[test]
fn each_text_that_a_user_has_saved_is_found() {
    let seeds = if std::env::var_os("FULL_TESTS").is_some() { 1_000 } else { 100 };
    let mut ends = BTreeSet::new();
    for seed in 0..seeds {
        let project = TestProject::new();
        let (top, random) = (project.top.clone(), fastrand::Rng::with_seed(seed));
        let editor = ModelEditor { top, random, open: None, saved: BTreeSet::new() };
        let editor = std::rc::Rc::new(RefCell::new(editor));
        let user = || {
            let editor = editor.clone();
            move || {
                let mut editor = editor.borrow_mut();
                match editor.random.u8(..64) {
                    0 => kill(),
                    1..10 => editor.act(),
                    _ => {}
                }
            }
        };
        ends.insert(project.write(user()));
        if editor.borrow_mut().random.bool() {
            editor.borrow_mut().act();
        }
        while with_user(user(), || project.recover()).is_none() {}
        editor.borrow_mut().begin_or_end_save(|| None);

        let texts = project.texts();
        assert!(!texts.keys().any(|it| it.contains(compute_files::TEMPORARY)), "{seed}: {texts:?}");
        let all = String::from_iter(texts.values().cloned());
        // The swap removes no text either.
        for text in editor.borrow().saved.iter().map(String::as_str).chain(["old f", "old g"]) {
            assert!(all.contains(text), "seed {seed} has lost {text}: {texts:?}");
        }
    }
    assert_eq!(ends, [None, Some(false), Some(true)].into());
}
