//! Prerequisites of tests that the README does not name: programs and privileges.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::process::{Command, Stdio};

/// Prerequisites that are more than a program on the PATH, each with a command that probes it.
/// `tests/support/harness.py` reads the same file.
const PROBES: &str = include_str!("probes.txt");

/// Returns whether this machine has `name`: a program, or a prerequisite in `probes.txt`. If not,
/// reports the test as skipped, and the caller leaves out whatever needs it.
///
/// # Panics
///
/// Under `.ci/run`, unless `name` is in its list `CI_MAY_LACK`.
#[must_use]
#[track_caller]
pub fn require(name: &str) -> bool {
    let probe = PROBES.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let mut shell = Command::new("sh");
    shell.args(["-c", probe.unwrap_or("command -v $0"), name]).stdin(Stdio::null());
    if shell.output().expect("a shell can be started").status.success() {
        return true;
    }
    if let Ok(allowed) = std::env::var("CI_MAY_LACK") {
        assert!(allowed.split(' ').any(|allowed| allowed == name), "CI needs `{name}`");
        let path = std::env::var("CI_LACKS_FILE").expect("CI sets both variables");
        let mut file = OpenOptions::new().append(true).open(path).expect("CI creates the file");
        file.write_all(format!("{name}\n").as_bytes()).expect("the file can be written");
    }
    // The test harness hides `eprintln!` in a test that passes.
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let _ = std::io::stderr().write_all(format!("SKIPPED: {test} needs `{name}`\n").as_bytes());
    false
}
