//! `serve.isolate_tenants`: the modules and metrics that a token can see.

use super::access::{bearer, token};
use crate::support::TestNode;
use crate::support::fixtures::{COPY, ENDLESS, FAILING};
use crate::support::http::Message;

pub struct Tenants {
    pub node: TestNode,
    secrets: [String; 3],
}

pub const ALICE: usize = 0;
pub const BOB: usize = 1;
pub const ADMIN: usize = 2;

impl Tenants {
    pub fn new(is_isolated: bool) -> Self {
        let tokens = [("alice", "run upload"), ("bob", "run upload"), ("root", "admin")];
        let tokens = tokens.map(|(name, permissions)| token(name, permissions));
        let config: String = tokens.iter().map(|(_, config)| config.as_str()).collect();
        let setting = if is_isolated { "" } else { "isolate_tenants = false" };
        let config = format!("[serve]\n{setting}\n{config}");
        Self { node: TestNode::with_config(&config), secrets: tokens.map(|(secret, _)| secret) }
    }

    pub fn send(&self, who: usize, line: &str, body: &str) -> Message {
        let authorization = bearer(&self.secrets[who]);
        self.node.request(line, &[("authorization", &authorization)], body.as_bytes())
    }

    pub fn add(&self, who: usize, name: &str, module: &str) -> String {
        let added = self.send(who, &format!("POST /v1/modules?name={name}"), module);
        assert!(added.status() < 300, "{added:?}");
        added.json()["digest"].as_str().unwrap().to_owned()
    }

    fn restart(self, is_isolated: bool) -> Self {
        let config = std::fs::read_to_string(self.node.here.path("node-data/config.toml")).unwrap();
        let tokens = &config[config.find("[tokens").unwrap()..];
        self.node.here.config(format!("[serve]\nisolate_tenants = {is_isolated}\n{tokens}"));
        Self { node: self.node.kill_and_restart(), ..self }
    }

    /// Returns everything that `who` can read without naming a module.
    fn lists(&self, who: usize) -> String {
        let paths = ["/", "/modules", "/runs", "/v1/modules", "/v1/runs", "/metrics"];
        paths.map(|path| self.send(who, &format!("GET {path}"), "").text()).concat()
    }
}

#[test]
fn only_isolation_hides_the_modules_and_use_of_a_token() {
    for (is_isolated, status) in [(true, 404), (false, 200)] {
        let tenants = Tenants::new(is_isolated);
        let digest = tenants.add(ALICE, "pricing", COPY);
        assert_eq!(tenants.send(ALICE, "POST /v1/slices?module=pricing", "data").status(), 200);
        for key in ["pricing", &digest] {
            for line in [format!("GET /v1/modules/{key}"), format!("POST /v1/slices?module={key}")]
            {
                assert_eq!(tenants.send(BOB, &line, "").status(), status, "{line}");
            }
        }
        for line in ["GET /v1/modules/pricing@alice", "DELETE /v1/modules/pricing@alice"] {
            assert_eq!(tenants.send(BOB, line, "").status(), 404, "{line}");
        }
        for word in ["alice", "pricing", &digest] {
            assert_eq!(tenants.lists(BOB).contains(word), !is_isolated, "{word}");
            assert!(tenants.lists(ADMIN).contains(word), "{word}");
        }
    }
}

#[test]
fn isolated_tokens_share_neither_names_nor_records() {
    let tenants = Tenants::new(true);
    let digests = [tenants.add(ALICE, "app", COPY), tenants.add(BOB, "app", FAILING)];
    let digest_of = |who: usize, name: &str| {
        tenants.send(who, &format!("GET /v1/modules/{name}"), "").json()["digest"].clone()
    };
    assert_eq!([digest_of(ALICE, "app"), digest_of(BOB, "app")], digests);
    assert_eq!(digest_of(ADMIN, "app@bob"), digests[BOB]);
    assert_eq!(tenants.send(BOB, "POST /v1/modules?name=app@alice", FAILING).status(), 422);

    tenants.add(ALICE, "a-secret", COPY);
    tenants.add(BOB, "same-bytes", COPY);
    assert_eq!(tenants.send(BOB, "POST /v1/slices?module=same-bytes", "data").status(), 200);
    let lists = tenants.lists(BOB);
    assert!(
        lists.contains("same-bytes") && !lists.contains("alice") && !lists.contains("a-secret")
    );

    assert_eq!(tenants.send(BOB, "DELETE /v1/modules/app", "").status(), 200);
    assert_eq!(digest_of(ALICE, "app"), digests[ALICE]);
}

#[test]
fn an_isolated_token_runs_the_modules_of_the_owner() {
    let tenants = Tenants::new(true);
    tenants.node.here.file("copy.wat", COPY);
    assert_eq!(tenants.node.here.run("compute module add copy.wat --name offered").code, 0);
    assert_eq!(tenants.send(BOB, "POST /v1/slices?module=offered", "data").status(), 200);
    assert_eq!(tenants.send(BOB, "DELETE /v1/modules/offered", "").status(), 403);
}

#[test]
fn a_name_follows_its_uploads_after_a_change_of_isolation() {
    for was_isolated in [false, true] {
        let tenants = Tenants::new(was_isolated);
        let first = tenants.add(ALICE, "app", COPY);
        let tenants = tenants.restart(!was_isolated);
        assert_eq!(tenants.send(ALICE, "POST /v1/slices?module=app", "data").status(), 200);
        let shown = |who| tenants.send(who, "GET /v1/modules/app", "").json();
        for module in [FAILING, ENDLESS] {
            let digest = tenants.add(ALICE, "app", module);
            assert_eq!([&shown(ALICE)["digest"], &shown(ADMIN)["digest"]], [&digest; 2]);
            assert_eq!(shown(BOB)["digest"] == digest, was_isolated);
        }
        assert_eq!(shown(ALICE)["earlier"][1]["digest"] == first, !was_isolated);
    }
}

#[test]
fn the_permission_metrics_opens_only_the_metrics() {
    let [(scraper, first), (runner, second)] = [token("a", "metrics"), token("b", "run price")];
    let node = TestNode::with_config(&format!("{first}\n{second}"));
    let status =
        |secret, line| node.request(line, &[("authorization", &bearer(secret))], b"").status();
    assert_eq!([&scraper, &runner].map(|it| status(it, "GET /metrics")), [200, 403]);
    for line in ["GET /v1/modules", "GET /v1/runs"] {
        assert_eq!(status(&scraper, line), 403, "{line}");
    }
}
