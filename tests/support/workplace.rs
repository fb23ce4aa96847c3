//! Workplace: an empty directory, and the node's commands in it.

use std::ffi::OsStr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use serde_json::Value;
use tempfile::TempDir;

use super::{plain_node, precompiled_node, root};

/// Note of a command that the running node executed.
pub const BY_THE_NODE: &str = "note: the running node executes this command\n";

/// Beginning of the note on the destination of a bundle.
const BUNDLE_OF: &str = "note: the bundle of ";

/// Beginnings of the lines in the report of `verify`.
const REPORT: [&str; 4] = ["claim: ", "confirmed: ", "refuted: ", "not checked: "];

/// An empty directory, which also holds the node's files, in `node-data`. A clone is the same
/// directory.
#[derive(Clone)]
pub struct Workplace(Arc<TempDir>);

impl Workplace {
    #[expect(clippy::new_without_default, reason = "it creates a directory")]
    pub fn new() -> Self {
        Self(Arc::new(tempfile::tempdir().expect("a temporary directory can be created")))
    }

    /// Creates a directory in memory, if the system has a file system for that: for tests that
    /// would write to a disk ten thousand times.
    pub fn in_memory() -> Self {
        tempfile::tempdir_in("/dev/shm").map_or_else(|_| Self::new(), |made| Self(Arc::new(made)))
    }

    /// Creates a directory whose node shares the native code of `verify` with other tests, so that
    /// a module without shipped code is compiled once. At their full size, tests share nothing.
    pub fn sharing_code() -> Self {
        let here = Self::new();
        let mut script = Command::new(root().join("tests/support/share_code.sh"));
        script.arg(precompiled_node()).arg(here.path("node-data"));
        Ran::of(script).is(0, "", "");
        here
    }

    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn file(&self, name: impl AsRef<Path>, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().expect("a file lies in a directory"))
            .expect("the directory can be created");
        std::fs::write(&path, content).expect("the file can be written");
        path
    }

    /// Writes a shell script that can be started.
    pub fn script(&self, name: &str, body: &str) -> PathBuf {
        self.install(name, self.file(format!("{name}.sh"), format!("#!/bin/sh\n{body}\n")))
    }

    /// Copies a program in another process. If this one wrote it, a child that another test starts
    /// meanwhile would inherit the open file, and the program would fail with "Text file busy".
    pub fn install(&self, name: &str, program: impl AsRef<Path>) -> PathBuf {
        let path = self.path(name);
        let mut install = Command::new("install");
        install.arg("-D").arg(program.as_ref()).arg(&path);
        Ran::of(install).is(0, "", "");
        path
    }

    /// Writes the node's `config.toml`.
    pub fn config(&self, text: impl AsRef<[u8]>) -> PathBuf {
        self.file("node-data/config.toml", text)
    }

    /// Creates a file of `bytes` zeros that uses no disk space.
    pub fn sparse(&self, name: &str, bytes: u64) -> PathBuf {
        let path = self.file(name, "");
        let file = std::fs::OpenOptions::new().write(true).open(&path).expect("the file exists");
        file.set_len(bytes).expect("the file can be extended");
        path
    }

    /// Builds a command of the node in this directory, without the tester's environment settings.
    pub fn command(&self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
        self.prepared(Command::new(precompiled_node()), arguments)
    }

    /// Builds a command of the node as Cargo built it, which compiles a workload at its first use.
    pub fn plain_command(&self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
        self.prepared(Command::new(plain_node()), arguments)
    }

    /// Builds a command of the node that a shell starts after `setup`, such as `ulimit -n 100`.
    pub fn command_after(
        &self,
        setup: &str,
        arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
    ) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{setup}; exec \"$@\""), "sh", precompiled_node()]);
        self.prepared(shell, arguments)
    }

    /// Runs a command on a terminal of `script`. A dumb one gets no progress bar.
    pub fn on_terminal(&self, line: &str) -> Ran {
        let command = format!("{} --data-dir node-data {line}", plain_node());
        let mut script = Command::new("script");
        script.args(["--quiet", "--return", "--command", &command, "/dev/null"]);
        script.current_dir(self.path("")).env("TERM", "dumb").stdin(Stdio::null());
        let ran = Ran::of(script);
        Ran { stdout: ran.stdout.replace("\r\n", "\n"), ..ran }
    }

    fn prepared(
        &self,
        mut command: Command,
        arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
    ) -> Command {
        command.args(arguments).current_dir(self.0.path()).stdin(Stdio::null());
        command.env_remove("NODE_DATA_DIR").env_remove("NODE_JOBS").env_remove("RUST_BACKTRACE");
        // Most tests end long before the optimising compiler would.
        command.env("NODE_NO_EAGER_COMPILE", "1");
        command
    }

    pub fn node(&self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Ran {
        Ran::of(self.command(arguments))
    }

    /// Runs `node` with arguments that contain no spaces.
    pub fn run(&self, line: &str) -> Ran {
        self.node(line.split_whitespace())
    }

    /// Returns the public key of the node in this directory.
    pub fn public_key(&self) -> String {
        self.run("key show --json").json()[0]["public_key"].as_str().expect("a key").to_owned()
    }
}

/// Output and exit status of a program.
#[derive(Debug, PartialEq, Eq)]
pub struct Ran {
    pub stdout: String,
    pub stderr: String,
    pub code: i32,
}

impl Ran {
    pub fn of(mut command: Command) -> Self {
        command.output().expect("the program can be started").into()
    }

    /// Returns standard error without the report of `verify`, and what describes a pack or a page.
    fn messages(&self) -> String {
        let of_copy = ["page: ", "note: only you can read"];
        let is_message =
            |line: &&str| !REPORT.iter().chain(&of_copy).any(|start| line.starts_with(start));
        self.stderr.split_inclusive('\n').filter(is_message).collect()
    }

    /// Asserts the exit status, standard output and the messages.
    #[track_caller]
    pub fn is(self, code: i32, stdout: &str, stderr: &str) {
        let expected = Self { stdout: stdout.to_owned(), stderr: stderr.to_owned(), code };
        assert_eq!(Self { stderr: self.messages(), ..self }, expected);
    }

    /// Asserts the exit status 2, and a message that contains `text`.
    #[track_caller]
    pub fn is_error(&self, text: impl AsRef<str>) {
        let text = text.as_ref();
        assert!(self.code == 2 && self.stderr.contains(text), "no error with `{text}`: {self:?}");
    }

    /// Returns the output of a successful run without messages. Notes that the running node
    /// executed the command, and on the destination of a bundle, are allowed.
    #[track_caller]
    pub fn output(self) -> String {
        let stderr = self.messages();
        let stderr = stderr.strip_prefix(BY_THE_NODE).unwrap_or(&stderr);
        let mut messages = stderr.lines().filter(|line| !line.starts_with(BUNDLE_OF));
        assert_eq!((self.code, messages.next()), (0, None), "{}", self.stdout);
        self.stdout
    }

    /// Parses the output of `--json`: one object on each line.
    #[track_caller]
    pub fn json(&self) -> Vec<Value> {
        self.stdout
            .lines()
            .map(|line| serde_json::from_str(line).expect("each line is an object"))
            .collect()
    }
}

impl From<Output> for Ran {
    fn from(output: Output) -> Self {
        let signal = output.status.signal().map(|signal| 128 + signal);
        let code = output.status.code().or(signal);
        Self {
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
            code: code.expect("a program ends with a code or by a signal"),
        }
    }
}
