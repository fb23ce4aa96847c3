//! Commands beside a flush.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;

use rustix::process::{Pid, Signal, kill_process};

use super::{Started, assert_blocks_nobody, at_once, workplace};
use crate::support::{TestNode, Workplace, reserve_port};

fn add_peer(here: &Workplace, name: &str, key: &str, url: &str) {
    here.run(&format!("courier peer add {name} {key} {url} --default")).output();
}

fn receiver_of(here: &Workplace) -> TestNode {
    let receiver = TestNode::start();
    receiver.here.run(&format!("courier peer add carol {}", here.public_key())).output();
    receiver
}

/// Starts a flush that retries for long, and waits until it has printed an `event`.
fn flush_until(here: &Workplace, event: &str) -> Started {
    let mut flush = Started::new(here, "courier flush --retry-for 4m --json");
    read_until(&mut flush, event);
    flush
}

fn read_until(flush: &mut Started, event: &str) {
    let output = BufReader::with_capacity(1, flush.child().stdout.as_mut().unwrap());
    assert!(output.lines().any(|line| line.unwrap().contains(event)));
}

#[test]
fn nobody_waits_for_a_silent_peer() {
    let here = workplace();
    here.config("courier.timeout_ms = 3600000");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    add_peer(&here, "dora", &Workplace::new().public_key(), &url);
    here.run("courier send copy.wat").output();
    let mut flush = Started::new(&here, "courier flush");
    let _attempt = silent.accept().unwrap();
    assert_blocks_nobody(&here, &mut flush);
    std::fs::create_dir(here.path("stick")).unwrap();
    let exported = Started::new(&here, "courier export stick --json").end();
    assert_eq!(exported.json().last().unwrap()["carried"], 2);
    drop(flush);
    assert_eq!(Started::new(&here, "courier list --json").end().json().len(), 2);
}

#[test]
fn a_second_flush_keeps_its_deadline_and_outlives_the_first() {
    for signal in [Signal::INT, Signal::KILL] {
        let here = workplace();
        let receiver = receiver_of(&here);
        let key = receiver.here.public_key();
        add_peer(&here, "dora", &key, &format!("http://127.0.0.1:{}", reserve_port()));
        here.run("courier send small").output();
        let mut first = flush_until(&here, "failed");
        assert_eq!(Started::new(&here, "courier flush --retry-for 0s").end().code, 1);

        let second = flush_until(&here, "failed");
        kill_process(Pid::from_child(first.child()), signal).unwrap();
        first.child().wait().unwrap();
        add_peer(&here, "dora", &key, &receiver.url());
        let ran = second.end();
        let summary = ran.json().pop().unwrap();
        assert!(ran.code == 0 && summary["forwarded"] == 1, "{ran:?}");
        // The first failure was read before the signal.
        assert_eq!(summary["failures"], 1 + ran.stdout.matches("\"failed\"").count(), "{ran:?}");
    }
}

#[test]
fn flushes_at_once_credit_each_bundle_once() {
    let here = workplace();
    let receiver = receiver_of(&here);
    add_peer(&here, "dora", &receiver.here.public_key(), &receiver.url());
    let files = Vec::from_iter((0..60).map(|number| format!("in/{number}")));
    files.iter().for_each(|file| drop(here.file(file, file)));
    here.run(&format!("courier send --json --files {}", files.join(" "))).output();
    let all = at_once(&here, |_| "courier flush --json".to_owned());
    assert!(all.iter().all(|ran| ran.code == 0), "{all:?}");
    for count in ["attempts", "forwarded", "credit"] {
        let each = all.iter().map(|ran| ran.json().last().unwrap()[count].as_u64().unwrap());
        assert_eq!(each.sum::<u64>(), 60, "{count}");
    }
}

#[test]
fn a_bundle_of_another_command_fails_no_flush() {
    let here = &workplace();
    let receiver = receiver_of(here);
    add_peer(here, "dora", &receiver.here.public_key(), &receiver.url());
    let send_and_flush = |process| {
        for round in 0..20 {
            here.run(&format!("courier send small --json --name {process}-{round}")).output();
            here.run("courier flush --retry-for 0s").output();
        }
    };
    std::thread::scope(|scope| (0..6).for_each(|it| drop(scope.spawn(move || send_and_flush(it)))));
    assert_eq!(here.run("courier list --acked --json").json().len(), 120);
}

#[test]
fn a_flush_retries_what_a_shorter_flush_has_postponed() {
    let here = workplace();
    let closed = format!("http://127.0.0.1:{}", reserve_port());
    add_peer(&here, "dora", &Workplace::new().public_key(), &closed);
    here.run("courier send small").output();
    // After so many failures, a flush that ends postpones the receipt for about an hour.
    let fail = || assert_eq!(here.run("courier flush --retry-for 0s").code, 1);
    (0..16).for_each(|_| fail());
    let mut long = flush_until(&here, "failed");
    fail();
    (0..2).for_each(|_| read_until(&mut long, "failed"));
}
