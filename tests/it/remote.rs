//! Commands with `--on`: against an honest node, a broken connection, and a node that cheats.

mod relay;
mod faults;
mod books;
mod caps;
mod names;
mod pages;
mod texts;
mod estimates;
mod board;
mod courier;
mod mcp;
mod releases;

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use compute_base::key::NodeKey;
use compute_jobs::job::SliceId;
use compute_market::Money;
use compute_proof::{Claim, Job, SliceProof};
use compute_sandbox::Outcome;
use compute_sandbox::digest::Digest;
use serde_json::Value;

use self::relay::{Relay, response};
use crate::support::fixtures::{COPY, FAILING, execution};
use crate::support::{Message, Ran, TestNode, Workplace, noise, root, wait_until};

const RUN: &str = "compute run --module copy.wat in --out out --on studio";

/// A seller, and a buyer with a module and six slices.
struct Trade {
    node: TestNode,
    buyer: Workplace,
}

impl Trade {
    fn new(config: &str) -> Self {
        let buyer = Workplace::new();
        buyer.file("copy.wat", COPY);
        std::fs::create_dir(buyer.path("in")).unwrap();
        (0..6).for_each(|index| drop(buyer.file(format!("in/{index}"), format!("text {index}"))));
        Self::of(buyer, "studio", config)
    }

    fn of(buyer: Workplace, name: &str, config: &str) -> Self {
        let node = TestNode::with_config(config);
        let token = node
            .here
            .run("token new shop --permission run --permission upload --account shop --save");
        buyer.file(format!("{name}.token"), token.stdout);
        let trade = Self { node, buyer };
        trade.add(name, &trade.node.url(), &trade.node.here.public_key());
        trade
    }

    fn add(&self, name: &str, url: &str, key: &str) {
        self.buyer.run(&format!("remote remove {name}"));
        self.buyer
            .run(&format!("remote add {name} {url} --key {key} --token-file {name}.token"))
            .output();
    }

    fn relay(&self, change: impl Fn(&str, String) -> String + Send + 'static) -> Relay {
        let relay = Relay::to(&self.node, change);
        self.add("studio", &relay.url, &self.node.here.public_key());
        relay
    }

    fn read(&self, path: &str) -> Vec<u8> {
        std::fs::read(self.buyer.path(path)).unwrap()
    }

    fn deposit(&self) {
        assert_eq!(self.node.here.run("account deposit shop 100 --reference first").code, 0);
    }

    fn held(&self) -> Value {
        self.node.here.run("account show shop --json").json()[0]["held"].clone()
    }

    /// Without a cancellation, a paid run outlives its connection for 90 s.
    fn wait_for_cancellation(&self) {
        let began = Instant::now();
        wait_until("the run to end", || self.held() == "0.00");
        assert!(began.elapsed() < Duration::from_secs(60));
    }

    fn get(&self, path: &str) -> Message {
        let secret = String::from_utf8(self.read("studio.token")).unwrap();
        let bearer = format!("Bearer {}", secret.trim());
        self.node.request(&format!("GET {path}"), &[("authorization", &bearer)], b"")
    }

    fn used(&self) -> Money {
        self.get("/v1/account").json()["used"].as_str().unwrap().parse().unwrap()
    }
}

/// Returns the config of a node that charges only for runs.
fn charging(price: &str) -> String {
    format!("[market]\nunit = 'EUR'\n[market.prices]\ndefault = {{ run = '{price}' }}\n")
}

#[test]
fn a_remote_run_has_the_results_of_a_local_one() {
    let trade = Trade::new("");
    let (buyer, relay) = (&trade.buyer, trade.relay(|_, response| response));
    buyer.file("large", noise(1, 100_000));
    buyer.file("small", "s");
    let job = "compute run --module copy.wat in --asset a=large --asset b=small --arg x --arg y \
        --env A=b&c --seed 3 --gas 5M --json";
    let claims = |ran: Ran| ran.json().iter().map(|it| it["claim"].clone()).collect::<Vec<_>>();
    let local = claims(buyer.run(job));
    assert!(local.len() == 6 && local[0].is_string());
    for _ in 0..2 {
        assert_eq!(claims(buyer.run(&format!("{job} --on studio --out out"))), local);
    }
    assert_eq!(trade.read("out/3.output"), b"text 3");
    assert_eq!(relay.bodies("PUT /v1/assets"), [100_000]);
    assert_eq!(relay.bodies("POST /v1/modules").len(), 1);
    assert!(relay.bodies("POST /v1/slices").iter().all(|bytes| *bytes < 2_000));

    buyer.file("failing.wat", FAILING);
    for line in ["--module failing.wat in/0", "--workload transcode in/0 missing", "in/0"] {
        let line = format!("compute run {line}");
        assert_eq!(buyer.run(&format!("{line} --on studio")), buyer.run(&line));
    }
    let failed = buyer.run("compute list --failed --json --on studio").json();
    let logs = format!("compute logs {} --on studio", failed[0]["slice_id"].as_str().unwrap());
    assert!(failed.len() == 1 && !buyer.run(&logs).output().is_empty());
    buyer.run("compute cancel 0123 --on studio").is_error("the remote `studio`");
}

#[test]
fn modules_are_managed_and_named_on_a_remote() {
    let trade = Trade::new("");
    let run = |line: &str| trade.buyer.run(&format!("compute {line} --on studio"));
    let digest = run("module add copy.wat --name copy").output()[..64].to_owned();
    assert_eq!(trade.buyer.run("compute module list").output(), "");
    for line in ["module list", "module show copy", "module export copy copy.wasm"] {
        assert!(run(line).output().contains(&digest), "{line}");
    }
    let audited = run("run --module copy in --audit 30%");
    assert!(audited.code == 0 && audited.stderr.contains("audit: 2 of"), "{audited:?}");
    run("module remove copy").output();
    run("run --module copy in").is_error("the remote `studio`");
    run("module check copy.wat").is_error("omit --on");
    trade.buyer.run(&RUN.replace("studio", "other")).is_error("there is no remote `other`");
    let mut local = trade.buyer.command(["compute", "list"]);
    local.env("COMPUTE_NODE_URL", trade.node.url());
    assert!(Ran::of(local).stderr.contains("this command runs here"));
}

#[test]
fn a_directory_of_proofs_is_verified_by_a_sample() {
    let Trade { buyer, node: _node } = Trade::new("");
    buyer.run(RUN).output();
    let verify = |options: &str| buyer.run(&format!("compute verify --module copy.wat {options}"));
    let sampled = verify("out in --sample 2 --json");
    assert!(sampled.code == 0 && sampled.json().len() == 2, "{sampled:?}");
    buyer.file("in/4", "changed");
    let all = verify("out in");
    assert!(all.code == 2 && all.stdout.contains("4.proof: unverifiable"), "{all:?}");
    assert_eq!(all.stdout.matches(": agree").count(), 5);
    verify("out/1.proof in/1 --sample 1").is_error("--sample");
}

#[test]
fn a_lost_response_repeats_neither_run_nor_charge() {
    let trade = Trade::new(&charging("1"));
    trade.deposit();
    let is_first = AtomicBool::new(true);
    let relay = trade.relay(move |line, response| {
        let breaks = line.starts_with("POST /v1/slices") && is_first.swap(false, Ordering::Relaxed);
        if breaks { String::new() } else { response }
    });
    let ran = trade.buyer.run(&format!("{RUN} --cost-max 7 --json"));
    assert_eq!((ran.code, &*ran.stderr), (0, "cost: 6.00 EUR on `studio`\n"));
    assert_eq!(ran.json().iter().filter(|it| it["source"] != "run").count(), 1);
    assert_eq!((relay.bodies("POST /v1/slices").len(), trade.used()), (7, Money::from_units(6)));
}

#[test]
fn a_false_response_is_rejected_and_not_written() {
    let trade = Trade::new("");
    let rejects = |options: &str, why: &str| {
        trade.buyer.run(&format!("{RUN} {options}")).is_error(why);
        assert_eq!(std::fs::read_dir(trade.buyer.path("out")).unwrap().count(), 0, "{why}");
    };
    let key = || NodeKey::from_secret([7; 32]);
    trade.add("studio", &trade.node.url(), &key().public().to_string());
    rejects("", "the pinned key is");
    trade.relay(|_, response| response.replace("\r\n\r\ntext", "\r\n\r\nfake"));
    rejects("", "the output is not the one");

    type Forge = fn(&mut Job);
    let forgeries: [(Forge, _); 4] = [
        (|job| job.input.blake3 = Digest::of(b"other"), "the proof is of the slice"),
        (|job| job.args = Digest::of(b"other"), "the proof names the arguments"),
        (|job| job.limits.gas += 1, "other limits"),
        (|_| {}, "the audit refutes the remote `studio`"),
    ];
    for (forge, why) in forgeries {
        let relay = Relay::to(&trade.node, move |line, honest| {
            let body = honest.split_once("\r\n\r\n").unwrap().1;
            let (true, Ok(proof)) = (line.contains("slices?"), SliceProof::read(body.as_bytes()))
            else {
                return honest;
            };
            let (mut job, mut result) =
                (proof.job().clone(), execution(Outcome::Done, Digest::of(b"")));
            forge(&mut job);
            (result.output, result.usage.gas) = (Vec::new(), proof.claim().gas());
            let id = SliceId::derived(job.digest());
            let forged =
                SliceProof::sign(Claim::of(id, job, &result), proof.observed().clone(), &key());
            let mut forged = forged.unwrap().to_json();
            forged["source"] = "run".into();
            response(&forged.to_string())
        });
        trade.add("studio", &relay.url, &key().public().to_string());
        rejects("--gas 5M --audit 100% --jobs 1", why);
    }
    let evidence = format!("node-data/state/remotes/refuted-{}.proof", key().public().short());
    assert_eq!(SliceProof::read(&trade.read(&evidence)).unwrap().signer(), key().public());
    trade.buyer.run(RUN).is_error("an audit has refuted the remote `studio`");
}

#[test]
fn the_cap_covers_all_requests_of_a_command() {
    let trade = Trade::new(&charging("1"));
    let run = |options: &str| trade.buyer.run(&format!("{RUN} {options}"));
    run("").is_error("limit the cost of this command with --cost-max");
    let unfunded = run("--cost-max 50");
    unfunded.is_error("pay the node's operator");
    assert!(unfunded.stderr.ends_with("cost: 0.00 EUR on `studio`\n"), "{unfunded:?}");
    trade.deposit();
    trade.buyer.file("a.png", "no image");
    let blocked = "compute convert a.png --to webp --out copy.wat/x --on studio --cost-max 9";
    trade.buyer.run(blocked).is_error("cannot make the directory");
    let capped = run("--cost-max 3.5");
    capped.is_error("--cost-max 3.50 EUR is not enough");
    assert_eq!(trade.used(), Money::from_units(3));
    assert!(capped.stderr.lines().last().unwrap().starts_with("cost: 3.00 EUR"), "{capped:?}");
    let exact = run("--cost-max 6 --no-cache");
    assert_eq!((exact.code, &*exact.stderr), (0, "cost: 6.00 EUR on `studio`\n"));
    let parallel = run("--cost-max 90 --no-cache");
    assert_eq!((parallel, trade.used()), (exact, Money::from_units(15)));

    trade.relay(|_, response| response.replace("slice-cost: 1.00", "slice-cost: 1.01"));
    run("--cost-max 50 --no-cache").is_error("it charged 1.01, and its price list gives 1.00");
    trade.relay(|_, response| response.replace("\"run\":\"1.00\"", "\"run\":\"0.50\""));
    run("--cost-max 50").is_error("is not signed by the pinned key");
}

#[test]
fn a_self_signed_certificate_is_trusted_if_it_is_named() {
    let here = Workplace::new();
    here.config("[serve]\ntls_certificate = 'certificate.pem'\ntls_key = 'key.pem'\n");
    for name in ["certificate.pem", "key.pem", "renewed-certificate.pem"] {
        let content = std::fs::read(root().join("tests/vectors/tls").join(name)).unwrap();
        let copy = here.file(format!("node-data/{name}"), content);
        std::fs::set_permissions(copy, Permissions::from_mode(0o600)).unwrap();
    }
    let node = TestNode::start_in(&here);
    let add = format!("{} --key {}", node.url().replace("http:", "https:"), here.public_key());
    for (name, option, code) in [
        ("own", "--certificate node-data/certificate.pem", 0),
        ("other", "--certificate node-data/renewed-certificate.pem", 2),
        ("none", "", 2),
    ] {
        here.run(&format!("remote add {name} {add} {option}")).output();
        assert_eq!(here.run(&format!("compute list --on {name}")).code, code, "{name}");
    }
    here.run(&format!("remote add own {add}")).is_error("the remote `own` exists");
    assert_eq!(here.run("remote list --json").json().len(), 3);
}
