//! Rules that hold on each route: no work without funds, no lost hold, and no view of others.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use compute_market::Money;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::{RUN, at_once};
use crate::models::alphabet;
use crate::support::fixtures::COPY;
use crate::support::seller::{Seller, money, new_bearer};
use crate::support::{TestNode, root, wait_until};

const ASYNC: (&str, &str) = ("prefer", "respond-async");

#[test]
fn an_empty_account_runs_and_disputes_nothing() {
    let seller = Seller::new();
    seller.deposit("1", "first");
    let proof = seller.proof_for(&seller.bearer, "module=copy", "paid");
    seller.transfer("payout", seller.figure("balance"), "all");
    let video = std::fs::read(root().join("examples/videos/lake.mp4")).unwrap();
    let headers = [("authorization", &*seller.bearer)];
    for refused in [
        seller.send(RUN, &[], "data"),
        seller.send(RUN, &[ASYNC], "data"),
        seller.node.request("POST /v1/videos?to=webm", &headers, &video),
        seller.dispute(&proof, "paid"),
    ] {
        refused.is_error(402, "no_funds");
        let text = refused.text();
        assert!(text.contains("0.00 EUR available") && text.contains("deposit"), "{text}");
    }
    assert_eq!(seller.kinds(), ["deposit", "charge", "payout"]);
}

#[test]
fn a_hundred_orders_of_all_kinds_keep_balance_and_caps() {
    let seller = Seller::new();
    seller.deposit("0.06", "small");
    let cap = ("cost-max", "0.0015");
    let answers = at_once(100, |number| {
        let slice = format!("{number:03}");
        match number % 4 {
            0 => seller.send(RUN, &[cap], &slice),
            1 => seller.send("POST /handlers/copy", &[cap], &slice),
            2 => seller.send("POST /v1/slices?module=endless", &[cap], &slice),
            _ => seller.send("POST /v1/slices?module=endless", &[cap, ASYNC], &slice),
        }
    });
    for task in answers.iter().filter(|answer| answer.status() == 202) {
        seller.send(&format!("POST {}/cancel", task.task_path()), &[], "");
    }
    assert!(answers.iter().any(|answer| answer.code() == "no_funds"));
    wait_until("the holds to end", || seller.figure("held") == Money::ZERO);
    let statement = seller.send("GET /v1/account/statement", &[], "").json();
    let (entries, mut balance) =
        (statement["statement"]["entries"].as_array().unwrap(), money("0.06"));
    assert!(entries.len() >= 20, "only {} entries", entries.len());
    for entry in &entries[1..] {
        let amount = money(entry["amount"].as_str().unwrap());
        balance -= amount;
        assert!(amount <= money(cap.1) && balance >= Money::ZERO, "{entry}");
    }
    assert_eq!(seller.figure("balance"), balance);
}

#[test]
fn no_end_of_a_run_leaves_a_hold() {
    let seller = Seller::new();
    seller.deposit("1000", "large");
    let start = |seller: &Seller| {
        let task = seller.send("POST /v1/slices?module=endless", &[ASYNC], "").task_path();
        wait_until("the hold to grow", || seller.figure("held") > money("0.002"));
        task
    };
    let late = seller.send("POST /v1/slices?module=endless&timeout_ms=100", &[], "");
    late.is_error(504, "deadline");
    assert_eq!(seller.figure("held"), Money::ZERO);
    seller.send(&format!("POST {}/cancel", start(&seller)), &[], "");
    assert_eq!(seller.figure("held"), Money::ZERO);
    let (used, kinds) = (seller.figure("used"), seller.kinds());
    assert_eq!(kinds.last().unwrap(), "stopped");

    // Failures of the host are free.
    let kill_workers = |seller: &Seller| {
        for worker in seller.node.children() {
            let _ = kill_process(Pid::from_raw(worker.parse().unwrap()).unwrap(), Signal::KILL);
        }
    };
    std::thread::scope(|scope| {
        let run = scope.spawn(|| seller.send("POST /v1/slices?module=endless", &[], ""));
        wait_until("the hold to grow", || seller.figure("held") > money("0.002"));
        wait_until("the run to fail", || (kill_workers(&seller), run.is_finished()).1);
        assert_eq!(run.join().unwrap().status(), 503);
    });
    assert_eq!(seller.figure("held"), Money::ZERO);
    let _client = super::start_endless_run(&seller);
    let seller = Seller { node: seller.node.kill_and_restart(), ..seller };
    assert_eq!([seller.figure("held"), seller.figure("used")], [Money::ZERO, used]);
}

#[test]
fn a_stream_that_its_client_leaves_is_charged() {
    let seller = Seller::started_by(TestNode::start_in);
    alphabet(&seller.node.here);
    assert_eq!(seller.node.here.run("compute model add alphabet").code, 0);
    seller.deposit("1000", "large");
    let body = json!({ "model": "alphabet", "prompt": "Hi", "stream": true }).to_string();
    let mut client = TcpStream::connect(seller.node.address).unwrap();
    let head = format!(
        "Host: localhost\r\nAuthorization: {}\r\nContent-Length: {}",
        seller.bearer,
        body.len()
    );
    write!(client, "POST /v1/completions HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    assert!(BufReader::new(client).lines().any(|line| line.unwrap().starts_with("data:")));
    wait_until("the charge", || seller.figure("used") > Money::ZERO);
    assert_eq!((seller.kinds().len(), seller.figure("held")), (2, Money::ZERO));
}

#[test]
fn a_revoked_token_starts_nothing_and_keeps_its_statement() {
    let seller = Seller::new();
    seller.deposit("1", "first");
    assert_eq!(seller.send(RUN, &[], "data").status(), 200);
    assert_eq!(seller.node.here.run("token revoke till").code, 0);
    assert_eq!(seller.send(RUN, &[], "more").status(), 401);
    let kept = seller.node.here.run("account statement shop").json();
    assert_eq!(kept[0]["statement"]["entries"][1]["run"]["token"], "till");
    let bearer = new_bearer(&seller.node.here, "next --permission run --account shop");
    assert_eq!(Seller { bearer, ..seller }.kinds(), ["deposit", "charge"]);
}

#[test]
fn no_token_learns_anything_about_another() {
    let seller = Seller::new();
    let secret = "secret-token --permission run --permission upload --account secret-account";
    let other = new_bearer(&seller.node.here, secret);
    assert_eq!(seller.node.here.run("account deposit secret-account 7 --reference secret").code, 0);
    let headers = [("authorization", &*other)];
    let module = COPY.replace("16)", "17)");
    let added = seller.node.request("POST /v1/modules?name=secret", &headers, module.as_bytes());
    let digest = added.json()["digest"].as_str().unwrap().to_owned();
    seller.proof_for(&other, "module=secret&id=secret-id", "data");

    let described = seller.node.get("/v1/openapi.json").json();
    let paths = described["paths"].as_object().unwrap().keys().filter(|path| !path.contains('{'));
    let paths: BTreeSet<&str> = paths.map(String::as_str).chain(["/"]).collect();
    for path in paths.into_iter().filter(|path| *path != "/v1/openapi.json") {
        let text = seller.send(&format!("GET {path}"), &[], "").text();
        assert!(!text.contains("secret-") && !text.contains(&digest), "{path}: {text}");
    }
    let accounts =
        ["account?account=secret-account", "account/statement?account=nobody", "accounts"];
    for path in accounts.map(|path| format!("/v1/{path}")).into_iter().chain(["/metrics".into()]) {
        seller.send(&format!("GET {path}"), &[], "").is_error(403, "forbidden");
    }
    assert_eq!(seller.send(&format!("GET /v1/modules/{digest}"), &[], "").status(), 404);
}
