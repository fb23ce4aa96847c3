//! A node that charges, with a paying token.

use std::collections::BTreeMap;

use compute_app::node::DataDir;
use compute_jobs::job::Tenant;
use compute_market::{Authorship, Bill, Earned, Market, MemberWork, Money};
use compute_proof::SliceProof;
use compute_runner::ProofStore;
use compute_sandbox::digest::Digest;
use compute_sandbox::{Execution, Outcome};
use serde_json::Value;

use super::fixtures::{self, COPY, ENDLESS};
use super::{Message, TestNode, Workplace};

const PRICES: &str = r#"
[market]
unit = "EUR"
[market.prices]
default = { run = "0.001", gas = "1", bytes = "1024" }
inference = { gas = "2" }
"#;

/// The token `till` pays from the account `shop`. The token `staff` is an admin, and pays nothing.
pub struct Seller {
    pub node: TestNode,
    pub bearer: String,
    pub staff: String,
}

pub fn money(text: &str) -> Money {
    text.parse().unwrap()
}

pub fn add_to_config(here: &Workplace, lines: &str) {
    let config = std::fs::read_to_string(here.path("node-data/config.toml")).unwrap();
    here.config(format!("{config}\n{lines}\n"));
}

/// Saves a token, and returns its `Authorization`.
pub fn new_bearer(here: &Workplace, arguments: &str) -> String {
    let token = here.run(&format!("token new {arguments} --save --json")).json();
    format!("Bearer {}", token[0]["secret"].as_str().unwrap())
}

impl Seller {
    /// Starts a seller with the modules `copy` and `endless`.
    #[expect(clippy::new_without_default, reason = "it starts a server")]
    pub fn new() -> Self {
        Self::started_by(|here| {
            for (name, module) in [("copy", COPY), ("endless", ENDLESS)] {
                here.file("module.wat", module);
                let added = here.run(&format!("compute module add module.wat --name {name}"));
                assert_eq!(added.code, 0);
            }
            TestNode::start_in(here)
        })
    }

    pub fn started_by(start: impl FnOnce(&Workplace) -> TestNode) -> Self {
        let here = Workplace::new();
        here.config(PRICES);
        let bearer = new_bearer(&here, "till --permission run --account shop");
        let staff = new_bearer(&here, "staff --permission admin");
        Self { node: start(&here), bearer, staff }
    }

    #[track_caller]
    pub fn send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Message {
        let headers = [headers, &[("authorization", &self.bearer)]].concat();
        self.node.request(line, &headers, body.as_bytes())
    }

    #[track_caller]
    pub fn send_as_staff(&self, line: &str, body: &str) -> Message {
        let headers = [("authorization", &*self.staff), ("content-type", "application/json")];
        self.node.request(line, &headers, body.as_bytes())
    }

    /// Records a deposit, a payout or a refund of the account `shop`.
    #[track_caller]
    pub fn transfer(&self, kind: &str, amount: impl ToString, reference: &str) {
        let entry = serde_json::json!({
            "kind": kind, "account": "shop", "amount": amount.to_string(), "reference": reference,
        });
        let recorded = self.send_as_staff("POST /v1/accounts/entries", &entry.to_string());
        assert!(recorded.status() < 300, "{}", recorded.text());
    }

    #[track_caller]
    pub fn deposit(&self, amount: impl ToString, reference: &str) {
        self.transfer("deposit", amount, reference);
    }

    /// Returns `balance`, `held` or `used` of the account `shop`.
    pub fn figure(&self, name: &str) -> Money {
        money(self.send("GET /v1/account", &[], "").json()[name].as_str().unwrap())
    }

    pub fn balances(&self) -> BTreeMap<String, Money> {
        let accounts = self.send_as_staff("GET /v1/accounts", "").json();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let accounts = accounts.as_array().unwrap().iter();
        accounts.map(|it| (text(&it["account"]), money(&text(&it["balance"])))).collect()
    }

    /// Returns the kinds of the entries of the account `shop`.
    pub fn kinds(&self) -> Vec<String> {
        let statement = self.send("GET /v1/account/statement", &[], "").json();
        let entries = statement["statement"]["entries"].as_array().unwrap();
        entries.iter().map(|entry| entry["kind"].as_str().unwrap().to_owned()).collect()
    }

    /// Runs a slice as the caller with this `Authorization`, and returns the proof.
    #[track_caller]
    pub fn proof_for(&self, bearer: &str, query: &str, slice: &str) -> SliceProof {
        let headers = [("authorization", bearer), ("accept", "application/vnd.compute-host.proof")];
        let ran =
            self.node.request(&format!("POST /v1/slices?{query}"), &headers, slice.as_bytes());
        assert_eq!(ran.status(), 200, "{}", ran.text());
        SliceProof::read(&ran.body).unwrap()
    }

    #[track_caller]
    pub fn dispute(&self, proof: &SliceProof, slice: &str) -> Message {
        let head = |name| format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
        let (first, last) = (head("proof"), head("slice"));
        let form = format!("{first}{}\r\n{last}{slice}\r\n--x--\r\n", proof.to_json());
        self.send(
            "POST /v1/disputes",
            &[("content-type", "multipart/form-data; boundary=x")],
            &form,
        )
    }

    /// Returns a false proof of `transcode` on a slice, whose run `lie` has changed.
    pub fn forge(&self, slice: &str, lie: impl FnOnce(&mut Execution)) -> SliceProof {
        let honest = self.proof_for(&self.staff, "workload=transcode", slice);
        let mut run = fixtures::execution(Outcome::Done, honest.proof().unwrap_or(Digest::of(b"")));
        run.usage.gas = honest.claim().gas();
        lie(&mut run);
        fixtures::proof(honest.slice_id().clone(), honest.job().clone(), &run)
    }

    /// Stops the node, and leaves the stores as if a member of `mallory` had made these proofs for
    /// the token `till`, for 0.01 each. Then calls `start`.
    pub fn sell(self, proofs: &[SliceProof], start: impl FnOnce(&Workplace) -> TestNode) -> Self {
        let here = self.node.here.clone();
        assert_eq!(self.node.stop(), 0);
        let (directory, tenant) =
            (DataDir::new(here.path("node-data")), "till".parse::<Tenant>().unwrap());
        let market = Market::open(&directory.state().join("ledger")).unwrap();
        market.offer(directory.market_terms(&directory.config().unwrap())).unwrap();
        let store = ProofStore::open(&directory.state().join("proofs"), 1_000).unwrap().store;
        for proof in proofs {
            let (owner, gas, amount) = ("mallory".to_owned(), proof.claim().gas(), money("0.01"));
            let earned = [(owner.clone(), Earned { work: MemberWork { slices: 1, gas }, amount })];
            let author = Authorship { claim: proof.claim_digest(), owner, gas, amount };
            market.earn(&earned.into(), vec![author]).unwrap();
            store.insert(&[(&tenant, proof)]).unwrap();
            let bill = Bill::open(market.order_of(&tenant).unwrap(), proof.job(), false).unwrap();
            bill.cover(proof.claim()).unwrap();
            bill.settle().unwrap();
        }
        drop((market, store));
        Self { node: start(&here), ..self }
    }
}
