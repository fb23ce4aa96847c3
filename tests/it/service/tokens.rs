//! The commands that change the tokens of a node.

use super::access::{bearer, token};
use crate::support::fixtures::ENDLESS;
use crate::support::{TestNode, Workplace, wait_until};

fn status(node: &TestNode, secret: &str) -> u16 {
    node.request("GET /v1/modules", &[("authorization", &bearer(secret.trim()))], b"").status()
}

#[test]
fn a_saved_token_works_until_it_is_revoked() {
    let settings = "# Mine.\n[compute]\njobs = 1 # one core\n";
    let node = TestNode::with_config(settings);
    let here = &node.here;
    let shop = here.run("token new shop --permission run --account shop --expires 30d --save");
    let next = format!("remote add NAME {} --key {}", node.url(), here.public_key());
    assert!(shop.stderr.contains(&next), "{shop:?}");
    let lab = here.run("token new lab --permission run --save");
    assert_eq!([&*shop.stdout, &lab.stdout, "x"].map(|it| status(&node, it)), [200, 200, 401]);
    here.run("token new lab --permission admin --save").is_error("the token `lab` exists");
    here.run("token new local --permission run --save").is_error("no token can have the name");
    let listed = here.run("token list --json").json();
    assert_eq!((listed.len(), &listed[1]["account"]), (2, &"shop".into()));

    assert_eq!(here.run("token revoke shop").code, 0);
    assert_eq!([&shop.stdout, &lab.stdout].map(|it| status(&node, it)), [401, 200]);
    here.run("token revoke shop").is_error("there is no token `shop`");
    assert_eq!(here.run("token revoke lab").code, 0);
    assert_eq!([&*lab.stdout, ""].map(|it| status(&node, it)), [401, 401], "it stays closed");
    let again = here.run("token new lab --permission run --save");
    assert_eq!([&lab.stdout, &again.stdout].map(|it| status(&node, it)), [401, 200]);
}

#[test]
fn a_setting_that_a_reload_ignores_is_told() {
    let node = TestNode::with_config("[serve]\n");
    let here = &node.here;
    let is_told = |name: &str| {
        let ran = here.run(&format!("token new {name} --permission run --save"));
        ran.stderr.contains("ignores the change of `serve.isolate_tenants`;")
    };
    assert!(!is_told("a"));
    let config = std::fs::read_to_string(here.path("node-data/config.toml")).unwrap();
    here.config(config.replace("[serve]", "[serve]\nisolate_tenants = false"));
    assert!(is_told("b"));
    wait_until("the warning of the reload", || node.has_logged("`serve.isolate_tenants`"));
}

#[test]
fn a_renewed_token_keeps_its_data_and_its_settings() {
    let (former, entry) = token("ci", "run");
    let by_hand = "account = 'lab'\nrequests_per_second = 77\n[tokens.ci.policy]\nhere = true\n";
    let config = format!("{entry}\n{by_hand}");
    let node = TestNode::with_config(&config);
    let task = node.submit(&[("authorization", &bearer(&former))], "workload=transcode", b"1");
    let renewed = node.here.run("token new ci --permission run --renew --save").stdout;
    let status = |node: &TestNode, secret: &str| {
        let bearer = bearer(secret.trim());
        node.request(&format!("GET {task}"), &[("authorization", &bearer)], b"").status()
    };
    assert_eq!([&former, &renewed].map(|it| status(&node, it)), [401, 200]);
    let saved = std::fs::read_to_string(node.here.path("node-data/config.toml")).unwrap();
    for kept in ["account = \"lab\"", "requests_per_second = 77", "policy = { here = true }"] {
        assert!(saved.contains(kept), "{saved}");
    }
    node.here.config(&config);
    assert_eq!(status(&node.kill_and_restart(), &former), 401, "a restored config revives none");
}

#[test]
fn a_config_that_has_lost_its_tokens_opens_nothing() {
    let node = TestNode::with_config(&token("alice", "run").1);
    let here = node.here.clone();
    here.config("[serve]\n");
    node.signal(rustix::process::Signal::HUP);
    wait_until("the refusal of the reload", || node.has_logged("fsck --forget config"));
    assert_eq!(node.get("/v1/runs?token=alice").status(), 401);
    assert_eq!(node.stop(), 0);
    let checked = here.run("fsck");
    assert!(checked.code == 1 && checked.stderr.contains("this node had tokens"), "{checked:?}");
    here.run("serve --listen 127.0.0.1:0").is_error("fsck --forget config");
    here.run("fsck --forget config").output();
    assert_eq!(TestNode::start_in(&here).get("/v1/runs").status(), 200);
}

#[test]
fn a_revocation_removes_only_the_lines_of_its_token() {
    let ((_, kept), (_, removed)) = (token("kept", "run"), token("gone", "run"));
    let hash = removed.lines().find(|line| line.starts_with("hash")).unwrap();
    let here = Workplace::new();
    for lines in [
        format!(
            "[tokens.gone]\n{hash}\nrights = [\n  'run',\n]\n[tokens.gone.policy]\nhere = true\n"
        ),
        format!(
            "[tokens.\"gone\"] # old\r\n{hash}\r\nrights = ['run']\r\nexpires = 2020-01-01\r\n"
        ),
    ] {
        let others = |between: &str| format!("{kept}\n# Before.\n{between}# After.\n[compute]\n");
        let config = here.config(others(&lines));
        assert_eq!(here.run("token revoke gone").code, 0);
        assert_eq!(std::fs::read_to_string(config).unwrap(), others(""));
    }
    here.config(format!("{kept}\naccount = 'A B'\n"));
    here.run("token list").is_error("the name of an account");
    here.run("token new a --permission run --expires 2020-01-01").is_error("is in the past");
}

#[test]
fn an_expired_token_is_refused_and_its_tasks_end() {
    let (secret, entry) = token("bob", "admin");
    let node = TestNode::with_config(&entry);
    let bob = bearer(&secret);
    let bob = [("authorization", &*bob)];
    node.request("POST /v1/modules?name=endless", &bob, ENDLESS.as_bytes());
    node.submit(&bob, "module=endless&gas=9e18&timeout_ms=1h", b"1");
    node.here.config(format!("{entry}\nexpires = 2020-01-01T00:00:00+01:00\n"));
    node.signal(rustix::process::Signal::HUP);
    wait_until("the cancellation", || node.has_logged("cancelled the slices of revoked tokens"));
    let refused = node.request("GET /v1/modules", &bob, b"").json();
    assert!(refused["detail"].as_str().unwrap().contains("has expired"), "{refused}");
}

#[test]
fn a_revocation_outlasts_a_syntax_error_and_its_repair() {
    let (leaked, of_leaked) = token("leaked", "run");
    let (kept, of_kept) = token("kept", "run");
    let sound = format!("{of_leaked}\n{of_kept}");
    let node = TestNode::with_config(&sound);
    // Only the running node knows the hash.
    node.here.config("[tokens.leaked");
    let revoked = node.here.run("token revoke leaked");
    assert!(revoked.code == 0 && revoked.stderr.contains("line 1"), "{revoked:?}");
    assert_eq!(status(&node, &leaked), 401);

    node.here.config(&sound);
    node.signal(rustix::process::Signal::HUP);
    wait_until("the reload", || node.has_logged("reloaded tokens"));
    assert_eq!([&leaked, &kept].map(|it| status(&node, it)), [401, 200]);
    let node = node.kill_and_restart();
    assert_eq!([&leaked, &kept].map(|it| status(&node, it)), [401, 200]);
    let new = node.here.run("token new leaked --permission run --save").stdout;
    assert_eq!([&leaked, &new].map(|it| status(&node, it)), [401, 200]);
}

#[test]
fn a_revocation_that_is_not_recorded_fails() {
    let (leaked, of_leaked) = token("leaked", "run");
    let node = TestNode::with_config(&format!("{of_leaked}\n{}", token("kept", "run").1));
    std::os::unix::fs::symlink("missing", node.here.path("node-data/state/revoked")).unwrap();
    node.here.run("token revoke leaked").is_error("a restored config would bring it back");
    assert_eq!(status(&node, &leaked), 401);
}

#[test]
fn without_a_node_a_token_is_revoked_in_a_broken_config() {
    let (_, leaked) = token("leaked", "run");
    let (_, kept) = token("kept", "run");
    let sound = format!("{leaked}\n{kept}");
    let hash = leaked.lines().find(|line| line.starts_with("hash")).unwrap();
    for broken in [
        format!("hosts = [\n{sound}"),
        format!("\u{feff}{sound}\n[compute").replace('\n', "\r\n"),
        format!("{leaked}\n{}", kept.replacen('[', "", 1)),
        format!("[tokens]\nleaked = {{ {hash} }}\n'"),
    ] {
        let here = Workplace::new();
        here.config(&broken);
        here.run("token revoke nobody").is_error("nothing was revoked");
        assert_eq!(here.run("token revoke leaked").code, 0, "{broken}");
        here.config(&sound);
        let listed = here.run("token list").output();
        let revoked: Vec<bool> = listed.lines().map(|line| line.ends_with("revoked")).collect();
        assert_eq!(revoked, [false, true], "{broken}\n{listed}");
    }
}
