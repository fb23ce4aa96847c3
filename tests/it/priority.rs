//! Priorities of the processes that run guests: a command keeps that of its caller, and a server
//! lowers it for requests, unless its config forbids that.

use std::fs;
use std::process::{Child, Stdio};

use crate::support::{TestNode, Workplace, wait_for, wait_until};

const ENDLESS: &str = r#"(module (memory (export "memory") 1)
    (func (export "run") (result i32) (loop (br 0)) unreachable))"#;

/// Ticks of CPU time, of 10 ms, from which a run is long.
const LONG_TICKS: u64 = 5;

/// Returns the fields of `stat` from the state on (`proc_pid_stat(5)`). A thread is `ID/task/ID`.
fn stat(thread: &str) -> Option<Vec<String>> {
    let stat = fs::read_to_string(format!("/proc/{thread}/stat")).ok()?;
    Some(stat.rsplit(") ").next()?.split_whitespace().map(str::to_owned).collect())
}

fn nice(thread: &str) -> Option<i64> {
    stat(thread)?[16].parse().ok()
}

/// Waits until a child of `node` runs a guest for long, and returns the nice value of the guest's
/// thread.
fn nice_of_guest(node: &Child) -> i64 {
    let parent = node.id().to_string();
    let busy_thread = |process: &str| {
        let threads = fs::read_dir(format!("/proc/{process}/task")).ok()?.flatten();
        let threads = threads.map(|thread| thread.file_name().into_string().unwrap());
        // The process whose copies are the workers has only one thread.
        let others = threads.filter(|thread| thread != process);
        let of_guest = others.map(|thread| format!("{process}/task/{thread}")).find(|thread| {
            let ticks = stat(thread).and_then(|stat| stat[11].parse::<u64>().ok());
            ticks.is_some_and(|ticks| ticks >= LONG_TICKS)
        });
        nice(&of_guest?)
    };
    wait_for("a guest to run for long", || {
        let processes = fs::read_dir("/proc").unwrap().flatten();
        let names = processes.map(|process| process.file_name().into_string().unwrap());
        let mut children = names.filter(|name| stat(name).is_some_and(|stat| stat[1] == parent));
        children.find_map(|child| busy_thread(&child))
    })
}

fn endless_command(here: &Workplace) -> Child {
    here.file("endless.wat", ENDLESS);
    here.file("data", "");
    let gas = i64::MAX.to_string();
    let line = ["compute", "run", "--module", "endless.wat", "--gas", &gas, "data"];
    let mut command = here.command(line);
    command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

#[test]
fn a_guest_of_a_command_has_the_priority_of_its_caller() {
    let here = Workplace::new();
    let mut command = endless_command(&here);
    assert_eq!(nice_of_guest(&command), nice("self").unwrap());
    command.kill().unwrap();
    command.wait().unwrap();
}

#[test]
fn a_server_lowers_guests_of_requests_but_not_of_commands() {
    let node = TestNode::start();
    let mut command = endless_command(&node.here);
    assert_eq!(nice_of_guest(&node.child), nice("self").unwrap());
    command.kill().unwrap();
    command.wait().unwrap();

    let node = TestNode::start();
    assert_eq!(node.post("/v1/modules?name=endless", ENDLESS.as_bytes()).status(), 201);
    node.submit(&[], "module=endless", b"");
    assert!(nice_of_guest(&node.child) >= (nice("self").unwrap() + 10).min(19));
}

#[test]
fn with_normal_priority_a_server_lowers_no_guest() {
    let node = TestNode::with_config("[compute]\npriority = 'normal'");
    node.add_module("endless", ENDLESS);
    node.submit(&[], "module=endless", b"");
    assert_eq!(nice_of_guest(&node.child), nice("self").unwrap());
}

/// A compiler inherits the priority of the thread that starts it.
#[test]
fn a_node_that_mcp_starts_lowers_none_of_its_threads() {
    let here = Workplace::new();
    here.file("transcode.slice", "");
    here.run("run transcode.slice").output();
    let user = fs::File::create(here.path("node-data/state/users.lock")).unwrap();
    user.lock_shared().unwrap();
    let mut node = here.command(["serve", "--for-command"]).stderr(Stdio::null()).spawn().unwrap();
    wait_until("the node", || here.run("health").code == 0);
    here.run("run transcode.slice --no-cache").output();
    let tasks = format!("{}/task", node.id());
    let threads = fs::read_dir(format!("/proc/{tasks}")).unwrap().flatten();
    let values = threads.filter_map(|it| nice(&format!("{tasks}/{}", it.file_name().display())));
    assert_eq!(values.max(), nice("self"));
    drop(user);
    node.wait().unwrap();
}
