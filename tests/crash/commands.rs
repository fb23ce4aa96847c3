//! Random commands share one data directory, and some are killed. All that any of them has printed
//! is there once, also in a backup that began later.

use std::collections::HashSet;
use std::process::Stdio;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::Value;

use crate::random::Random;
use crate::support::fixtures::COPY;
use crate::support::{TestNode, Workplace, size};

const PROCESSES: u64 = 5;

/// The ids that commands have printed.
#[derive(Clone, Default)]
struct Acknowledged {
    proofs: HashSet<String>,
    receipts: HashSet<String>,
}

impl Acknowledged {
    #[track_caller]
    fn assert_is_in(&self, here: &Workplace, data_dir: &str) {
        let list = |line| here.run(&format!("--data-dir {data_dir} {line} --json")).output();
        let proofs = ids(&list("list --max 10000"), "slice_id");
        let receipts = ids(&(list("courier list") + &list("courier list --acked")), "id");
        for (printed, listed) in [(&self.proofs, proofs), (&self.receipts, receipts)] {
            let distinct = HashSet::from_iter(listed.iter().cloned());
            assert_eq!(distinct.len(), listed.len(), "an id is listed twice");
            assert_eq!(printed.difference(&distinct).next(), None, "an id is lost");
        }
    }
}

/// A kill can cut the last line.
fn ids(output: &str, key: &str) -> Vec<String> {
    let objects = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    objects.map(|object| object[key].as_str().unwrap().to_owned()).collect()
}

/// Returns the output of a command, which must succeed unless it is killed after `lifetime`.
fn run(here: &Workplace, line: &str, lifetime: Option<Duration>) -> String {
    let mut command = here.command(line.split(' '));
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    if let Some(lifetime) = lifetime {
        std::thread::sleep(lifetime);
        child.kill().unwrap();
    }
    let ended = child.wait_with_output().unwrap();
    assert!(ended.status.code().map_or(lifetime.is_some(), |it| it == 0), "{line}: {ended:?}");
    String::from_utf8(ended.stdout).unwrap()
}

fn work(here: &Workplace, seed: u64, files: u64, acknowledged: &Mutex<Acknowledged>) {
    let mut random = Random(seed);
    // Kills fall within the time that commands take on this machine.
    let mut usual = Duration::ZERO;
    for _ in 0..size(30, 400) {
        let first = random.below(files - 8);
        let names = Vec::from_iter((first..=first + random.below(8)).map(|it| format!("in/{it}")));
        let names = names.join(" ");
        let lifetime = (random.below(3) == 0).then(|| usual * random.below(100) as u32 / 100);
        let start = Instant::now();
        match random.below(10) {
            0..4 => {
                let output = run(here, &format!("run copy.wat {names} --out out --json"), lifetime);
                acknowledged.lock().proofs.extend(ids(&output, "slice_id"));
            }
            4..6 => {
                let output = run(here, &format!("courier send --json --files {names}"), lifetime);
                acknowledged.lock().receipts.extend(ids(&output, "id"));
            }
            6..8 => drop(run(here, "courier flush", lifetime)),
            8 => drop(run(here, "courier list", lifetime)),
            _ => drop(run(here, "list", lifetime)),
        }
        if lifetime.is_none() {
            usual = start.elapsed();
        }
    }
}

#[test]
fn commands_that_are_killed_side_by_side_lose_nothing() {
    let here = &Workplace::new();
    let receiver = TestNode::start();
    receiver.here.run(&format!("courier peer add carol {}", here.public_key())).output();
    let peer = format!("{} {}", receiver.here.public_key(), receiver.url());
    here.run(&format!("courier peer add dora {peer} --default")).output();
    here.file("copy.wat", COPY);
    let files = size(200, 2_000);
    (0..files).for_each(|number| drop(here.file(format!("in/{number}"), number.to_string())));

    let acknowledged = &Mutex::<Acknowledged>::default();
    std::thread::scope(|scope| {
        let spawn = |seed| scope.spawn(move || work(here, seed, files, acknowledged));
        let workers = Vec::from_iter((0..PROCESSES).map(spawn));
        while !workers.iter().all(|worker| worker.is_finished()) {
            let before = acknowledged.lock().clone();
            run(here, "backup copy", None);
            before.assert_is_in(here, "copy");
            std::fs::remove_dir_all(here.path("copy")).unwrap();
        }
    });
    here.run("courier flush").output();
    let acknowledged = acknowledged.lock();
    assert!(acknowledged.proofs.len() > 20 && acknowledged.receipts.len() > 20);
    acknowledged.assert_is_in(here, "node-data");
    let received = receiver.here.run("courier list --received --json").json().len();
    assert_eq!(here.run("courier list --acked --json").json().len(), received);
    assert_eq!(here.run("courier rewards --json").json()[0]["credit"], received);
    here.run("fsck").output();
}
