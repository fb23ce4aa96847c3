//! The history of a module's name: its runs, its earlier builds, and the way back.

use serde_json::Value;

use super::isolation::{ADMIN, ALICE, BOB, Tenants};
use crate::support::fixtures::{COPY, FAILING, returning};
use crate::support::{TestNode, Workplace};

fn texts(list: &Value, key: &str) -> Vec<String> {
    let entries = list.as_array().into_iter().flatten();
    entries.map(|entry| entry[key].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_run_keeps_the_name_by_which_it_was_called() {
    let mut node = TestNode::start();
    node.add_module("other", FAILING);
    let added = node.post("/v1/modules?name=price", FAILING.as_bytes()).json();
    let digest = added["digest"].as_str().unwrap();
    node.post("/v1/slices?module=other&file_name=other", b"1");
    node.post("/v1/slices?module=price&file_name=http", b"2");
    node.finished_task(&[], &node.submit(&[], "module=price&file_name=task", b"3"));
    node.here.file("command", "4");
    node.here.run("run price command");
    node.post(&format!("/v1/slices?module={digest}&file_name=digest"), b"5");
    node.add_module("price", COPY);
    node = node.restart();
    let listed = |key| texts(&node.get("/v1/runs?module=price").json()["runs"], key);
    assert_eq!(listed("file_name"), ["digest", "command", "task", "http"]);
    assert_eq!(listed("module"), ["other", "price", "price", "price"]);
    node.here.run("module remove price").output();
    assert_eq!(listed("file_name"), ["command", "task", "http"]);
    node.get("/v1/runs?module=never").is_error(404, "no_such_module");
}

#[test]
fn a_command_shows_earlier_builds_and_moves_a_name_back() {
    let here = Workplace::new();
    let builds = [1, 2, 3].map(|number| {
        here.file("build.wat", returning(number));
        let added = here.run("module add build.wat --name app --json").json();
        added[0]["digest"].as_str().unwrap().to_owned()
    });
    let order = || {
        let shown = &here.run("module show app --json").json()[0];
        let digests = [shown["digest"].as_str().unwrap().to_owned()].into_iter();
        let digests = digests.chain(texts(&shown["earlier"], "digest"));
        Vec::from_iter(digests.map(|digest| builds.iter().position(|it| *it == digest).unwrap()))
    };
    assert_eq!(order(), [2, 1, 0]);
    assert!(here.run("module show app").output().contains(&format!("{}  added 20", builds[0])));
    assert_eq!(here.run("module rollback app").stdout, format!("{}  app\n", builds[1]));
    assert_eq!(order(), [1, 2, 0]);
    for _ in 0..2 {
        assert_eq!(here.run(&format!("module rollback app {}", builds[0])).code, 0);
        assert_eq!(order(), [0, 1, 2]);
    }
    here.run(&format!("module remove {}", builds[1])).output();
    here.run(&format!("module rollback app {}", builds[1])).is_error("no such earlier");
    here.file(format!("node-data/state/modules/{}.wasm", builds[2]), "damaged");
    here.run("module rollback app").is_error("is damaged");
    assert_eq!(order(), [0, 2]);
    here.run(&format!("module remove {}", builds[2])).output();
    here.run("module rollback app").is_error("no such earlier build of `app`");
    here.run(&format!("module rollback typo {}", builds[0])).is_error("no module `typo`");
}

#[test]
fn a_token_sees_and_restores_only_its_own_builds() {
    for is_isolated in [false, true] {
        let tenants = Tenants::new(is_isolated);
        let [first, second] = [1, 2].map(|number| tenants.add(ALICE, "app", &returning(number)));
        let of_bob = tenants.add(BOB, "own", COPY);
        let earlier = |who, name: &str| {
            texts(
                &tenants.send(who, &format!("GET /v1/modules/{name}"), "").json()["earlier"],
                "digest",
            )
        };
        let roll_back = |who, name: &str, query: &str| {
            tenants.send(who, &format!("POST /v1/modules/{name}/rollback{query}"), "")
        };
        let full_name = if is_isolated { "app@alice" } else { "app" };
        assert_eq!([earlier(ALICE, "app"), earlier(ADMIN, full_name)], [[&*first]; 2]);
        assert!(earlier(BOB, full_name).is_empty());
        assert_eq!(roll_back(BOB, full_name, "").status(), if is_isolated { 404 } else { 403 });
        // The response is that for a module that is not stored.
        for (who, name) in [(ALICE, "app"), (ADMIN, full_name)] {
            roll_back(who, name, &format!("?digest={of_bob}")).is_error(404, "no_such_module");
        }
        let moved = roll_back(ADMIN, full_name, "").json();
        assert_eq!([&moved["digest"], &moved["renamed"]], [&*first, &*second]);
        assert_eq!(roll_back(ALICE, "app", "").json()["digest"], *second, "she keeps her name");
    }
}

#[test]
fn the_owner_restores_a_build_of_a_token_only_by_digest() {
    let tenants = Tenants::new(false);
    let (of_alice, here) = (tenants.add(ALICE, "app", &returning(1)), &tenants.node.here);
    here.file("app.wat", returning(2));
    assert_eq!(here.run("module upload app.wat").code, 0);
    here.run("module rollback app").is_error("no such earlier build");
    assert_eq!(here.run(&format!("module rollback app {of_alice}")).code, 0);
}

#[test]
fn the_filter_hides_a_name_from_before_the_isolation() {
    let mut tenants = Tenants::new(false);
    tenants.add(ALICE, "app", COPY);
    assert_eq!(tenants.send(BOB, "GET /v1/runs?module=app", "").status(), 200);
    let config = std::fs::read_to_string(tenants.node.here.path("node-data/config.toml")).unwrap();
    tenants.node.here.config(config.replace("= false", "= true"));
    tenants.node = tenants.node.restart();
    let status = |who| tenants.send(who, "GET /v1/runs?module=app", "").status();
    assert_eq!([ALICE, BOB].map(status), [200, 404]);
}
