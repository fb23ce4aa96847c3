//! The README's lines for two machines, between two network namespaces.

use std::collections::HashSet;
use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::Side;
use crate::support::{Ran, TestNode, noise, precompiled_node, require, root, wait_until};

/// A node's directory, and a network namespace that lasts until this is dropped.
struct NetworkedSide {
    side: Side,
    holder: Child,
}

impl NetworkedSide {
    const UNSHARE: &str = "--net sh -c 'ip link set lo up && echo && read line'";

    /// Returns two sides with a link between them, and no default route.
    fn pair() -> [Self; 2] {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec unshare --map-root-user {}", Self::UNSHARE)]);
        let first = Self::held_by(shell);
        let second = Self::held_by(first.command(&format!("unshare {}", Self::UNSHARE)));
        first.run(&format!("ip link add lan type veth peer name lan netns {}", second.holder.id()));
        for (side, address) in [(&first, "192.0.2.1"), (&second, "192.0.2.2")] {
            side.run(&format!("ip address add {address}/24 dev lan"));
            side.run("ip link set lan up");
        }
        [first, second]
    }

    fn held_by(mut command: Command) -> Self {
        let mut holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        holder.stdout.take().unwrap().read_exact(&mut [0]).expect("the namespace exists");
        Self { side: Side::new(), holder }
    }

    fn command(&self, line: &str) -> Command {
        let programs = Path::new(precompiled_node()).parent().unwrap().display();
        let mut command = Command::new("nsenter");
        command
            .args(["--target", &self.holder.id().to_string(), "--user", "--net"])
            .args(["--preserve-credentials", "sh", "-c", &format!("exec {line}")])
            .current_dir(self.side.here.path(""))
            .env_clear()
            .env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()))
            .env("NODE_NO_EAGER_COMPILE", "1");
        command
    }

    #[track_caller]
    fn run(&self, line: &str) -> Ran {
        let ran = Ran::of(self.command(line));
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
        ran
    }

    /// Returns a counter of the kernel, from a file with rows of names above rows of values.
    fn counter(&self, file: &str, name: &str) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/net/{file}", self.holder.id())).unwrap();
        let rows = text.lines().zip(text.lines().skip(1));
        let mut cells = rows.flat_map(|(names, values)| names.split(' ').zip(values.split(' ')));
        cells.find(|cell| cell.0 == name).unwrap().1.parse().unwrap()
    }
}

impl Drop for NetworkedSide {
    fn drop(&mut self) {
        // Closes the holder's standard input first, which ends it.
        let _ = self.holder.wait();
    }
}

#[test]
fn the_readme_sends_files_over_a_link_that_breaks() {
    if !require("veth") {
        return;
    }
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let section = readme.split("\n## ").find(|it| it.starts_with("Send files")).unwrap();
    let blocks = section.split("```").skip(1).step_by(2);
    let lines: Vec<&str> = blocks.flat_map(|block| block.lines().skip(1)).collect();
    let [serve, invite, add, send, flush, _total] = lines[..] else { panic!("{lines:?}") };
    let [office, laptop] = NetworkedSide::pair();
    let files = [("images/a.txt", noise(1, 9)), ("images/old/b.bin", noise(2, 3_000_000))];
    for (name, content) in &files {
        laptop.side.here.file(format!("examples/{name}"), content);
    }

    let _node = TestNode::spawn(&office.side.here, office.command(serve));
    let invited = office.run(invite);
    assert!(invited.stderr.contains("192.0.2.1, this machine's address on lan"), "{invited:?}");
    laptop.run(&add.replace("INVITATION", invited.stdout.trim()));
    laptop.run(send);

    // The link all but stalls after 600 kB, so the transfer cannot end before the cut.
    laptop.run("tc qdisc add dev lan root tbf burst 600k rate 200kbit limit 4m");
    let mut flush = laptop.command(flush);
    let mut flush = flush.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut wait = |event, is_true: &dyn Fn() -> bool| {
        wait_until(event, || is_true() || flush.try_wait().unwrap().is_some());
    };
    wait("a part of the bundle", &|| office.counter("netstat", "InOctets") > 500_000);
    office.run("ip link set lan down");
    // TCP would bridge a silence of 30 s. This resets connections instead, as a router may.
    laptop.run("ip address add 192.0.2.1/32 dev lo");
    laptop.run("tc qdisc del dev lan root");
    assert!(office.side.received().is_empty());
    wait("failures for one cause", &|| laptop.counter("snmp", "AttemptFails") >= 3);
    office.run("ip link set lan up");
    laptop.run("ip address del 192.0.2.1/32 dev lo");

    let flushed = Ran::from(flush.wait_with_output().unwrap());
    assert_eq!(flushed.code, 0, "{flushed:?}");
    let causes: Vec<_> = flushed.stderr.lines().map(|it| it.split("; to be").next()).collect();
    assert_eq!(causes.iter().collect::<HashSet<_>>().len(), causes.len(), "{flushed:?}");
    assert!(flushed.stderr.contains("Connection refused"), "{flushed:?}");
    assert!(flushed.stderr.contains("a part of the bundle has arrived"), "{flushed:?}");
    for (name, content) in &files {
        let path = office.side.here.path("Inbox/laptop").join(name);
        wait_until("the file in the inbox", || path.exists());
        assert!(fs::read(path).unwrap() == *content, "{name}");
    }
    let (credit, receipts) = laptop.side.credit();
    assert_eq!((receipts, office.side.received().len()), (1, 1));
    assert!(flushed.stdout.replace(',', "").contains(&credit.to_string()));
}

#[test]
fn an_invitation_names_the_address_with_a_default_route() {
    if !require("veth") {
        return;
    }
    let [office, _laptop] = NetworkedSide::pair();
    let serve = office.command("node serve --courier-listen 0.0.0.0:7701");
    let _node = TestNode::spawn(&office.side.here, serve);
    office.run("ip link add wan type veth peer name modem");
    office.run("ip address add 198.51.100.2/24 dev wan");
    office.run("ip link set wan up");
    office.run("ip route add default dev wan");
    let invite = "node courier invite laptop";
    assert!(office.run(invite).stdout.starts_with("courier://198.51.100.2:7701/"));
    office.run("ip link set wan down");
    office.run("ip link set lan down");
    Ran::of(office.command(invite)).is_error("--url courier://HOST:7701");
}
