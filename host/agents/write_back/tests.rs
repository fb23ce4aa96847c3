#[path = "../../../tests/support/require.rs"]
mod require;

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use super::*;
use crate::workspace::POINTS_UNTIL_KILL;
use compute_base::digest::Digest;
use compute_view::session::is_visible_path;

/// The mode and the text of each path.
type TreeImage = BTreeMap<String, (u32, String)>;

fn image_of(top: &Path) -> TreeImage {
    let mut image = TreeImage::new();
    for entry in ignore::WalkBuilder::new(top).standard_filters(false).build().flatten().skip(1) {
        let found = entry.metadata().unwrap();
        let slash = if found.is_dir() { "/" } else { "" };
        let path = format!("{}{slash}", entry.path().strip_prefix(top).unwrap().display());
        image.insert(path, (found.mode(), fs::read_to_string(entry.path()).unwrap_or_default()));
    }
    image.retain(|path, _| !path.starts_with(Journal::DIRECTORY));
    image
}

fn choose<T: Copy>(seed: u64, topic: &str, choices: &[T]) -> T {
    let digest = Digest::of(format!("{seed} {topic}").as_bytes()).to_string();
    choices[usize::from_str_radix(&digest[..4], 16).unwrap() % choices.len()]
}

fn generate(seed: u64) -> tempfile::TempDir {
    let top = tempfile::tempdir().unwrap();
    for path in ["a", "b", "d/", "d/c", "d/e", "f/", "f/g", "f/.hidden", "locked"] {
        let place = top.path().join(path);
        let modes: &[u32] = match path.ends_with('/') {
            true => fs::create_dir(&place).map(|()| &[0o700, 0o750]).unwrap(),
            false => fs::write(&place, path).map(|()| &[0o600, 0o640, 0o664, 0o755]).unwrap(),
        };
        fs::set_permissions(place, Permissions::from_mode(choose(seed, path, modes))).unwrap();
    }
    symlink("f", top.path().join("link")).unwrap();
    top
}

fn operate(seed: u64, top: &Path) -> io::Result<()> {
    let from = top.join(choose(seed, "from", &["a", "a", "d", "d", "d/c", "f", "locked"]));
    let to = top.join(choose(seed, "to", &["b", "b", "new", "x/y", "f/g", "link/z", ".trash/z"]));
    let append = |path| File::options().append(true).open(path)?.write_all(b" more");
    fs::create_dir_all(to.parent().unwrap())?;
    match choose(seed, "operation", &["move", "move", "swap", "swap", "edit", "append", "remove"]) {
        "move" => fs::rename(from, to),
        "swap" => swap(&from, &to),
        "edit" if !to.exists() => fs::rename(from, &to).and_then(|()| append(to)),
        "remove" => fs::remove_file(&from).or_else(|_| fs::remove_dir_all(&from)),
        _ => append(from),
    }
}

fn swap(one: &Path, other: &Path) -> io::Result<()> {
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

/// A first step, whose code has run on a copy as under a driver.
struct SimulatedStep {
    workspace: Workspace,
    listing: FileListing,
    head: StepHead,
    before: TreeImage,
    after: TreeImage,
}

impl SimulatedStep {
    fn run(top: &Path, code: impl Fn(&Path) -> io::Result<()>) -> io::Result<Self> {
        let workspace = Workspace::open(top).unwrap();
        let mut listing = workspace.list().unwrap();
        let head = StepHead { files: workspace.keep(&mut listing).unwrap(), ..StepHead::default() };
        let copy = tempfile::tempdir()?;
        for path in listing.entries.keys() {
            match fs::read(top.join(path)) {
                Ok(content) => fs::write(copy.path().join(path), content)?,
                Err(_) => fs::create_dir(copy.path().join(path))?,
            }
        }
        let before = image_of(copy.path());
        code(copy.path())?;
        Ok(Self { workspace, listing, head, before, after: image_of(copy.path()) })
    }

    fn output(&self) -> StepOutput<'_> {
        let mut output = StepOutput::default();
        output
            .removed
            .extend(self.before.keys().filter(|it| !self.after.contains_key(*it)).cloned());
        for (path, (_, text)) in self.after.iter().filter(|it| self.before.get(it.0) != Some(it.1))
        {
            output.files.push((path.clone(), text.as_bytes()));
            // The text of a generated file is its first path.
            let time = self.listing.entries.get(text).map(|it| (path.clone(), it.modified_unix_ms));
            output.modified_unix_ms.extend(time);
        }
        output
    }

    fn write(&self, output: &StepOutput<'_>) -> Result<Vec<String>, WriteRefusal> {
        let step = ProposedStep { number: 1, head: &self.head, output, listing: &self.listing };
        let commit = || fs::write(self.workspace.journal.path(1, "proof"), "");
        self.workspace.write_back(&step, commit).unwrap()
    }

    fn recover(&self) {
        let journal = &self.workspace.journal;
        let output = self.output();
        let last = journal.steps().unwrap();
        let interrupted =
            (journal.applied_steps().unwrap() < last).then_some((&self.head, &output));
        self.workspace.recover_with(last, interrupted).unwrap();
        assert!(!journal.is_interrupted().unwrap() && !journal.pending_path().exists());
    }

    fn restore(&self) {
        let plan = RecordedPlan::of_step(1, &self.head, &self.output());
        let wanted = self.workspace.inverse_of(1, plan, &self.head).unwrap();
        self.workspace.restore(wanted, 1, &mut Vec::new()).unwrap();
    }
}

/// Returns `None` if the work has reached that point.
fn killed_at<T>(point: u64, work: impl FnOnce() -> T) -> Option<T> {
    POINTS_UNTIL_KILL.set(point);
    let result = catch_unwind(AssertUnwindSafe(work)).ok();
    assert_eq!(POINTS_UNTIL_KILL.replace(u64::MAX) == u64::MAX, result.is_none());
    result
}

#[test]
fn a_directory_ends_as_natively_or_unchanged() {
    let seeds = if std::env::var_os("FULL_TESTS").is_some() { 200 } else { 16 };
    let mut outcomes = [0, 0];
    for seed in 0..seeds {
        let native = generate(seed);
        let before = image_of(native.path());
        let _ = operate(seed, native.path());
        for point in 0.. {
            let top = generate(seed);
            let _open = File::options().append(true).open(top.path().join("locked")).unwrap();
            let _followed = File::open(top.path().join("a")).unwrap();
            let Ok(step) = SimulatedStep::run(top.path(), |it| operate(seed, it)) else { break };
            let result = killed_at(point, || step.write(&step.output()));
            step.recover();
            let is_step = step.workspace.journal.steps().unwrap() == 1;
            if is_step {
                let mut found = image_of(top.path());
                let mut expected = image_of(native.path());
                // Hidden files stay as they are, with their directories.
                expected.retain(|path, _| is_visible_path(path));
                expected.entry("f/".into()).or_insert_with(|| before["f/"].clone());
                expected.insert("f/.hidden".into(), before["f/.hidden"].clone());
                assert_eq!(found["locked"], before["locked"]);
                // A new empty directory may be a removed one, and gets at most its permissions.
                if let Some((mode, _)) = found.get_mut("x/") {
                    *mode |= expected["x/"].0;
                }
                assert_eq!(found, expected, "seed {seed}, point {point}");
                killed_at(point, || step.restore());
                step.recover();
            }
            assert_eq!(image_of(top.path()), before, "seed {seed}, point {point}");
            if let Some(result) = result {
                assert_eq!(result.is_ok(), is_step);
                outcomes[usize::from(is_step)] += 1;
                break;
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count >= 2), "{outcomes:?}");
}

#[test]
fn recovery_spares_later_edits_and_loses_no_moved_file() {
    // Earlier releases leave only the proof. At the fourth point, `a` is replaced.
    for (point, expected) in
        [(None, ["b", "mine", "a"]), (Some(2), ["a", "b", "mine"]), (Some(4), ["b", "mine", "a"])]
    {
        let top = generate(0);
        let step = SimulatedStep::run(top.path(), |it| swap(&it.join("a"), &it.join("b"))).unwrap();
        match point {
            Some(point) => assert!(killed_at(point, || step.write(&step.output())).is_none()),
            None => fs::write(step.workspace.journal.path(1, "proof"), "").unwrap(),
        }
        fs::write(top.path().join("b"), "mine").unwrap();
        step.recover();
        let texts: Vec<_> = image_of(top.path()).into_values().take(3).map(|it| it.1).collect();
        assert_eq!(texts, expected);
    }
}

#[test]
fn one_obstacle_refuses_all_changes() {
    type Obstacle = fn(&Path) -> io::Result<()>;
    let obstacles: [(&str, Obstacle); 6] = [
        ("during this call", |it| fs::write(it.join("a"), "mine")),
        ("during this call", |it| fs::remove_file(it.join("a"))),
        ("during this call", |it| fs::write(it.join("new"), "mine")),
        ("read-only", |it| fs::set_permissions(it.join("a"), Permissions::from_mode(0o444))),
        ("hard links", |it| fs::hard_link(it.join("a"), it.join(".other"))),
        ("database", |it| fs::rename(it.join("locked"), it.join("a-shm"))),
    ];
    for (cause, obstacle) in obstacles {
        let top = generate(0);
        let _open = File::options().append(true).open(top.path().join("locked")).unwrap();
        let code =
            |top: &Path| ["a", "b", "new"].iter().try_for_each(|it| fs::write(top.join(it), "x"));
        let step = SimulatedStep::run(top.path(), code).unwrap();
        obstacle(top.path()).unwrap();
        let before = image_of(top.path());
        let refusal = step.write(&step.output()).expect_err(cause).to_string();
        assert!(refusal.contains(cause), "{refusal}");
        assert_eq!(image_of(top.path()), before);
    }
}

#[test]
fn nothing_is_written_outside_or_over_an_unseen_file() {
    let top = generate(0);
    let work = top.path().join("d");
    symlink("..", work.join("up")).unwrap();
    let mut step = SimulatedStep::run(&work, |_| Ok(())).unwrap();
    assert_eq!(work.join(Journal::DIRECTORY).metadata().unwrap().mode() & 0o077, 0);
    step.listing.surplus.insert(step.head.files.remove(0).path);
    let without_journal =
        || Vec::from_iter(image_of(top.path()).into_iter().filter(|it| !it.0.contains(".session")));
    let before = without_journal();
    let absolute = top.path().join("a").display().to_string();
    for path in ["../a", &absolute, "up/a", "up/new/", "up", ".env", "", "c", "e/", "e/below"] {
        let output = StepOutput { files: vec![(path.into(), b"x")], ..StepOutput::default() };
        let said = step.write(&output).map(|notes| notes.concat());
        assert!(said.ok().is_none_or(|notes| notes.starts_with("not kept")), "{path}");
    }
    assert_eq!(without_journal(), before);
}

#[test]
fn a_copy_of_an_edited_private_file_is_private() {
    let top = generate(0);
    fs::set_permissions(top.path().join("a"), Permissions::from_mode(0o600)).unwrap();
    let code = |top: &Path| ["a", "copy"].iter().try_for_each(|it| fs::write(top.join(it), "new"));
    let step = SimulatedStep::run(top.path(), code).unwrap();
    assert!(step.write(&step.output()).is_ok());
    assert_eq!(image_of(top.path())["copy"].0 & 0o777, 0o600);
}

fn shell(top: &Path, script: &str) -> io::Result<()> {
    let status =
        std::process::Command::new("sh").args(["-ec", script]).current_dir(top).status()?;
    assert!(status.success(), "{script}");
    Ok(())
}

#[test]
fn an_unkept_file_refuses_only_a_loss() {
    for (script, is_loss) in [
        ("echo 1 >$to/x", false),
        ("echo 1 >$to/.DS_Store; rm a", false),
        ("cp a $to; echo 1 >>a", false),
        ("cp b $to; rm a", false),
        ("cp a $to", false),
        ("cp a $to; mv a new", false),
        ("mv a $to/x", true),
        ("mv d $to", true),
        ("cp a $to/x; echo 1 >a", true),
        ("mv a $to/x; echo 1 >>$to/x", true),
        ("echo 1 >$to/all.zip; rm a", true),
        ("echo 1 >$to/a.gz; : >a", true),
    ] {
        for is_stray in [false, true] {
            let top = generate(0);
            let script = format!("to=.git; mkdir $to; echo 2 >b; {script}");
            let step = SimulatedStep::run(top.path(), |it| shell(it, &script)).unwrap();
            let mut output = step.output();
            let strays = output.files.extract_if(.., |it| is_stray && it.0.starts_with('.'));
            output.strays = strays.map(|it| (it.0.replace(".git", "/out"), it.1)).collect();
            output.stdout = b"[the link `x` is not kept]\n";
            let written = step.write(&output);
            assert_eq!(written.is_err(), is_loss, "{script}");
            assert!(is_loss || written.unwrap()[0].starts_with("not kept"), "{script}");
            assert_eq!(image_of(top.path())["b"].1 == "b", is_loss);
            assert!(!top.path().join(".git").exists());
        }
    }
}

#[test]
fn a_hidden_file_or_a_reader_refuses_nothing() {
    let top = generate(0);
    let mut follower = File::open(top.path().join("a")).unwrap();
    let _reader = File::open(top.path().join("b")).unwrap();
    let script = "mv f new; echo 1 >>a; echo 2 >b";
    let step = SimulatedStep::run(top.path(), |it| shell(it, script)).unwrap();
    assert!(step.write(&step.output()).unwrap()[0].starts_with("not removed: `f/`"));
    let image = image_of(top.path());
    assert_eq!(["new/g", "f/.hidden", "b"].map(|it| &*image[it].1), ["f/g", "f/.hidden", "2\n"]);
    let mut followed = String::new();
    follower.read_to_string(&mut followed).unwrap();
    assert_eq!(followed, "a1\n");
}

#[test]
fn a_torn_append_is_completed() {
    let mut torn = 0;
    for point in 0.. {
        let top = generate(0);
        let path = top.path().join("a");
        let _follower = File::open(&path).unwrap();
        let step = SimulatedStep::run(top.path(), |it| shell(it, "echo 12 >>a")).unwrap();
        if killed_at(point, || step.write(&step.output())).is_some() {
            break;
        }
        let is_staged = image_of(top.path()).keys().any(|name| name.starts_with(".node-"));
        if is_staged && fs::read(&path).unwrap() == b"a12\n" {
            fs::write(&path, "a1").unwrap();
            step.recover();
            assert_eq!(fs::read(&path).unwrap(), b"a12\n");
            torn += 1;
        }
    }
    assert_eq!(torn, 1);
}

/// Gives one user access, and the group none.
fn share(path: &Path, kind: &str) {
    let entries = [(1, 7, !0), (2, 6, 54_321), (4, 0, !0), (16, 6, !0), (32, 0, !0)];
    let entries = entries.map(|(tag, bits, id)| [[tag, 0, bits, 0], u32::to_le_bytes(id)].concat());
    let acl = [vec![2, 0, 0, 0], entries.concat()].concat();
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(path, format!("system.posix_acl_{kind}"), &acl, flags).unwrap();
}

#[test]
fn a_file_keeps_its_acl_and_gets_no_other() {
    for (script, from, to) in [
        ("echo 1 >a", "a", "a"),
        ("mv a new", "a", "new"),
        ("mv a new; echo 1 >>new", "a", "new"),
        ("mv a b", "a", "b"),
        ("mv b a", "b", "a"),
        ("echo 1 >d/c", "d/c", "d/c"),
        ("mv d new", "d/", "new/"),
        ("cp a copy", "a", "a"),
    ] {
        let top = generate(0);
        share(&top.path().join("a"), "access");
        share(&top.path().join("d"), "default");
        let _ = std::os::unix::fs::chown(top.path().join(from), None, Some(54_300));
        let step = SimulatedStep::run(top.path(), |it| shell(it, script)).unwrap();
        let access = |path| step.workspace.handles().access_of(path);
        let before = access(from);
        assert_eq!(access("a").unwrap().acls.len(), 1);
        step.write(&step.output()).unwrap();
        assert!(access(to) == before, "{script}");
        assert!(access("copy").is_none_or(|it| it.mode & 0o077 == 0));
        step.restore();
        assert!(access(from) == before, "{script}");
    }
}

#[test]
fn an_extended_attribute_is_kept_or_named() {
    for (script, to) in [("echo 1 >a", "a"), ("mv a new", "new"), ("echo 1 >b", "a")] {
        let top = generate(0);
        let flags = rustix::fs::XattrFlags::empty();
        rustix::fs::setxattr(top.path().join("a"), "user.tag", b"x", flags).unwrap();
        let step = SimulatedStep::run(top.path(), |it| shell(it, script)).unwrap();
        let notes = step.write(&step.output()).unwrap().concat();
        let kept = rustix::fs::getxattr(top.path().join(to), "user.tag", &mut [0_u8; 1]);
        assert_eq!(notes.contains("extended attributes"), kept.is_err(), "{script}");
    }
}

#[test]
fn an_edited_move_over_a_file_has_the_permissions_of_both() {
    // The output of this move equals that of an edit of `b`, so `b` gains no permission.
    let top = generate(0);
    shell(top.path(), "chmod 740 a; chmod 604 b").unwrap();
    let step = SimulatedStep::run(top.path(), |it| shell(it, "mv a b; echo 1 >>b")).unwrap();
    step.write(&step.output()).unwrap();
    assert_eq!(image_of(top.path())["b"], (0o100_600, "a1\n".into()));
}

#[test]
fn a_moved_file_is_not_opened_to_another_group() {
    if !require::require("root") {
        return;
    }
    for (script, to) in [("mv b a; echo 1 >>a", "a"), ("mv b y; rm twin; echo 1 >>y", "y")] {
        for other in ["b", "a twin"] {
            let top = generate(0);
            let setup = format!("cp b twin; chmod 640 a b twin; chgrp 54300 {other}");
            shell(top.path(), &setup).unwrap();
            let step = SimulatedStep::run(top.path(), |it| shell(it, script)).unwrap();
            let before = step.workspace.handles().access_of("b").unwrap();
            step.write(&step.output()).unwrap();
            let after = step.workspace.handles().access_of(to).unwrap();
            assert!(after.group == before.group || after.mode == 0o600, "{script}");
        }
    }
}
