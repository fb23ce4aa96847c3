//! A node that charges: requests of a buyer, commands of the seller, and the buyer's check.

mod disputes;
mod invariants;
mod orders;
mod names;
mod front_door;

use std::io::Write as _;
use std::net::TcpStream;

use compute_market::Money;
use serde_json::Value;

use crate::support::fixtures::COPY;
use crate::support::seller::{Seller, money};
use crate::support::{TestNode, file_of_run, root, wait_until};

const RUN: &str = "POST /v1/slices?module=copy";

/// Computes the charge of a proof by hand.
fn charge(proof: &Value, gas_price: i128) -> Money {
    let bytes = [&proof["job"]["input"], &proof["output"]].map(|it| it["bytes"].as_u64().unwrap());
    let of_bytes = ((bytes[0] + bytes[1]) * 1_000_000_000).div_ceil(1 << 20);
    let gas = i128::from(proof["gas"].as_u64().unwrap());
    Money::from_nanos(1_000_000 + gas * gas_price + i128::from(of_bytes))
}

/// Calls `request` with the numbers below `count`, each on a thread of its own.
fn at_once<T: Send>(count: usize, request: impl Fn(usize) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let request = &request;
        let sent: Vec<_> = (0..count).map(|number| scope.spawn(move || request(number))).collect();
        sent.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Returns the connection of a run whose hold grows.
fn start_endless_run(seller: &Seller) -> TcpStream {
    let mut client = TcpStream::connect(seller.node.address).unwrap();
    let headers =
        format!("Host: localhost\r\nAuthorization: {}\r\nContent-Length: 0", seller.bearer);
    write!(client, "POST /v1/slices?module=endless HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    wait_until("the hold to grow", || seller.figure("held") > money("0.002"));
    client
}

#[test]
fn a_buyer_recomputes_the_bill_from_the_proofs() {
    let seller = Seller::new();
    let here = seller.node.here.clone();
    (0..2).for_each(|_| seller.deposit("20", "bank-1"));
    here.run("account deposit shop 21 --reference bank-1").is_error("already recorded");
    here.node(["account", "deposit", "shop", "21", "--reference", "bank-1 "]).is_error("already");
    let free = here.run("token new guest --permission run --save");
    assert!(free.stderr.contains("its runs are free"), "{free:?}");
    here.run("account deposit shoe 20 --reference bank-2").is_error("no token has the account");
    here.run("account payout shop 21 --reference bank-3").is_error("only 20.00 available");
    let mut left = money("20");
    for (name, line, gas_price) in [
        ("a", RUN, 1),
        ("b", "POST /v1/slices?workload=inference", 2),
        ("c", "POST /v1/slices?module=copy&no_cache=true", 1),
    ] {
        let answer = seller.send(line, &[], "data");
        let cost = charge(&answer.json(), gas_price);
        left -= cost;
        assert_eq!(
            ["slice-cost", "account-balance"].map(|it| money(&answer.headers[it])),
            [cost, left]
        );
        let path = format!("GET /v1/proofs/{}", answer.json()["slice_id"].as_str().unwrap());
        here.file(format!("proofs/{name}.proof"), seller.send(&path, &[], "").body);
    }
    assert_eq!(seller.send(RUN, &[], "data").headers["slice-cost"], "0.00000763");
    let seller = Seller { node: seller.node.kill_and_restart(), ..seller };
    assert_eq!(seller.kinds(), ["deposit", "charge", "charge", "rerun", "repeat"]);
    assert_eq!(seller.node.stop(), 0);

    let statement = here.run("account statement shop").output();
    let check = format!(
        "account statement check may --proofs proofs --json --signer {}",
        here.public_key()
    );
    here.file("may", &statement);
    let audit = here.run(&check);
    assert_eq!((audit.code, &audit.json()[0]["without_proof"]), (0, &Value::Array(Vec::new())));
    assert_eq!(money(audit.json()[0]["balance"].as_str().unwrap()), left - money("0.00000763"));
    let rows = |options: &str| here.run(&format!("account export {options}")).output();
    assert_eq!(rows("--from 2020-01-01").lines().count(), 1 + 2 * 5, "each entry has two sides");
    assert_eq!(rows("--until 2020-01-01").lines().count(), 1);
    here.run("account export --from May").is_error("such as 2027-01-01");
    here.file("may", statement.replace("\"20.00\"", "\"19.00\""));
    assert_eq!(here.run(&check).code, 1);
}

#[test]
fn the_exact_charge_is_enough_and_less_gets_no_result() {
    let proof = {
        let free = TestNode::start();
        free.add_module("copy", COPY);
        free.post("/v1/slices?module=copy", b"data").json()
    };
    let (seller, nano) = (Seller::new(), Money::from_nanos(1));
    let stored = format!("GET /v1/proofs/{}", proof["slice_id"].as_str().unwrap());
    seller.deposit(charge(&proof, 1) - nano, "less");
    seller.send(RUN, &[], "data").is_error(402, "no_funds");
    assert_eq!(seller.send(&stored, &[], "").status(), 404);
    seller.deposit(charge(&proof, 1) - seller.figure("balance"), "exact");
    assert_eq!(seller.send(RUN, &[], "data").json()["claim"], proof["claim"]);
    assert_eq!(seller.figure("balance"), Money::ZERO);
}

#[test]
fn the_proof_of_a_video_explains_all_its_charges() {
    let seller = Seller::new();
    seller.deposit("0.0005", "too-little");
    let (here, headers) = (&seller.node.here, [("authorization", &*seller.bearer)]);
    let video = std::fs::read(root().join("examples/videos/lake.mp4")).unwrap();
    let accepted = seller.node.request("POST /v1/videos?to=webm+64+speed=8", &headers, &video);
    let path = format!("/v1/videos/{}", accepted.json()["video"].as_str().unwrap());
    let reason = || seller.send(&format!("GET {path}"), &[], "").json()["reason"].to_string();
    wait_until("the reason", || reason().contains("waits for a deposit"));
    seller.deposit("1000", "large");
    wait_until("the first charge", || seller.figure("used") > Money::ZERO);
    let (here, bearer) = (here.clone(), seller.bearer.clone());
    let (seller, headers) =
        (Seller { node: seller.node.kill_and_restart(), ..seller }, [("authorization", &*bearer)]);
    assert_eq!(seller.node.finished_task(&headers, &path)["state"], "done");
    let proof = seller.send(&format!("GET {}", file_of_run(&path, "proof")), &[], "");
    here.file("proofs/video.proof", proof.body);
    here.file("may", seller.send("GET /v1/account/statement", &[], "").body);
    let audit = here.run("account statement check may --proofs proofs --json").json().remove(0);
    assert_eq!(audit["totals"].as_object().unwrap().len(), 2, "no job is paid twice: {audit}");
    assert!(audit["totals"]["charge"][0].as_u64() >= Some(3), "split, segment, mux: {audit}");
    assert_eq!([&audit["problems"], &audit["without_proof"]], [&Value::Array(Vec::new()); 2]);
}

#[test]
fn a_hundred_requests_at_once_overdraw_nothing() {
    let seller = Seller::new();
    seller.deposit("0.03", "small");
    let answers = at_once(100, |number| seller.send(RUN, &[], &format!("{number:03}")));
    let (done, refused): (Vec<_>, Vec<_>) = answers.iter().partition(|it| it.status() == 200);
    refused.iter().for_each(|answer| answer.is_error(402, "no_funds"));
    let charged: Money = done.iter().map(|answer| charge(&answer.json(), 1)).sum();
    // At worst, 29 runs hold their base price at once, and the rest pays the gas of 13.
    assert!(done.len() >= 13 && charged <= money("0.03"), "{} cost {charged}", done.len());
    assert_eq!(seller.kinds().iter().filter(|kind| *kind == "charge").count(), done.len());
    assert!((Money::ZERO..=money("0.03") - charged).contains(&seller.figure("balance")));
    assert_eq!(seller.figure("held"), Money::ZERO);
}

#[test]
fn a_run_that_its_buyer_ends_pays_for_its_gas() {
    let seller = Seller::new();
    seller.deposit("1000", "large");
    let endless = "POST /v1/slices?module=endless";
    let capped = seller.send(endless, &[("cost-max", "0.01")], "");
    capped.is_error(402, "cost_max");
    assert_eq!(
        (&*capped.headers["slice-cost"], seller.figure("balance")),
        ("0.01", money("999.99"))
    );
    seller.send(endless, &[("cost-max", "0,01")], "").is_error(422, "malformed");
    seller
        .send(endless, &[("price-list", &"0".repeat(64))], "")
        .is_error(409, "price_list_changed");

    drop(start_endless_run(&seller));
    wait_until("the hold to end", || seller.figure("held") == Money::ZERO);
    assert_eq!(seller.kinds(), ["deposit", "stopped", "stopped"]);
    assert!(seller.figure("balance") < money("999.988"));
}

#[test]
fn a_task_waits_for_a_deposit_and_keeps_its_cap() {
    let seller = Seller::new();
    seller.deposit("0.0005", "too-little");
    let submit = |seller: &Seller, query, cost_max| {
        seller.node.submit(&[("authorization", &seller.bearer), ("cost-max", cost_max)], query, b"")
    };
    let tasks = [submit(&seller, "module=copy", "1"), submit(&seller, "module=endless", "0.01")];
    let seller = Seller { node: seller.node.kill_and_restart(), ..seller };
    let status = || seller.send(&format!("GET {}", tasks[0]), &[], "").json();
    wait_until("the reason", || status()["reason"].to_string().contains("waits for a deposit"));
    assert_eq!((seller.figure("balance"), seller.figure("held")), (money("0.0005"), Money::ZERO));
    seller.deposit("5", "enough");
    let [done, capped] =
        tasks.map(|task| seller.node.finished_task(&[("authorization", &seller.bearer)], &task));
    assert_eq!(done["state"], "done", "{done}");
    assert!(capped.to_string().contains("cost_max"), "{capped}");
    assert!((money("0.011")..money("0.012")).contains(&seller.figure("used")));
}
