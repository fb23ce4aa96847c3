//! The settings of a handler belong to one owner of its module.

use std::collections::HashMap;
use std::fs::File;
use std::process::Command;
use std::time::{Duration, SystemTime};

use compute_base::private_file;

use crate::exec::tool;
use crate::support::seller::new_bearer;
use crate::support::{Message, TestNode, Workplace, blake3, size};

/// The node's owner, who calls with a token that has no modules.
const OWNER: &str = "guest";
const USERS: [&str; 3] = ["alice", "bob", OWNER];

/// A node whose users store the same few modules.
struct SharedNode {
    node: TestNode,
    bearers: HashMap<&'static str, String>,
}

/// Returns a handler that responds with its variables and its file `key`.
fn template(build: usize) -> String {
    tool(&format!("head; err {build}; env; cat key"))
}

/// Returns the response of a template that [`SharedNode::configure`] has given `secret`.
fn response_with(secret: &str) -> String {
    format!("KEY={secret}\0file {secret}")
}

impl SharedNode {
    fn start(config: &str) -> Self {
        let mut shared = Self { node: TestNode::with_config(config), bearers: HashMap::new() };
        for user in USERS {
            shared.create_token(user);
        }
        shared
    }

    fn create_token(&mut self, user: &'static str) {
        let arguments = format!("{user} --permission run --permission upload");
        self.bearers.insert(user, new_bearer(&self.node.here, &arguments));
    }

    fn send(&self, user: &str, line: &str, body: &str) -> Message {
        self.node.request(line, &[("authorization", &self.bearers[user])], body.as_bytes())
    }

    /// Returns the module's digest.
    fn upload(&self, user: &str, name: &str, build: usize) -> String {
        let added = if user == OWNER {
            self.node.here.file("site.wat", template(build));
            self.node
                .here
                .run(&format!("module add site.wat --name {name} --json"))
                .json()
                .remove(0)
        } else {
            self.send(user, &format!("POST /v1/modules?name={name}"), &template(build)).json()
        };
        added["digest"].as_str().unwrap().to_owned()
    }

    fn configure(&self, name: &str, secret: &str) {
        configure(&self.node.here, name, secret);
    }

    /// Returns `None` if the handler has no settings.
    fn call(&self, user: &str, module: &str) -> Option<String> {
        let response = self.send(user, &format!("GET /handlers/{module}"), "");
        assert_eq!(response.status(), 200, "{user} calls {module}: {}", response.text());
        Some(response.text()).filter(|text| !text.is_empty())
    }

    fn is_unassigned(&self, user: &str, module: &str) {
        self.send(user, &format!("GET /handlers/{module}"), "").is_error(503, "not_configured");
    }

    fn restart(self) -> Self {
        Self { node: self.node.restart(), ..self }
    }
}

fn configure(here: &Workplace, name: &str, secret: &str) {
    here.file("public/key", format!("file {secret}"));
    let ran = here.run(&format!("module configure {name} --root public --env KEY={secret}"));
    assert_eq!(ran.code, 0, "{ran:?}");
}

/// Stores the files of `module configure` of 0.7.0. Returns the one with the settings.
fn configure_as_0_7_0(here: &Workplace, digest: &str, secret: &str) -> File {
    here.file("public/key", format!("file {secret}"));
    let mut tar = Command::new("tar");
    let archive =
        tar.current_dir(here.path("public")).args(["-cf-", "key"]).output().unwrap().stdout;
    let (root, folder) = (blake3(&archive), here.path("node-data/state/handlers"));
    private_file::make_directory(&folder).unwrap();
    private_file::create(&folder.join(format!("{digest}-{root}.tar")), &archive).unwrap();
    let text =
        format!(r#"{{"environment":["KEY={secret}"],"request_time":false,"root":"{root}"}}"#);
    let path = folder.join(format!("{digest}.json"));
    private_file::create(&path, text.as_bytes()).unwrap();
    let file = File::open(path).unwrap();
    // The kernel's clock for files is coarse, and a real command takes longer than its tick.
    file.set_modified(SystemTime::now()).unwrap();
    file
}

fn is_stored(here: &Workplace, text: &str) -> bool {
    let mut grep = Command::new("grep");
    grep.args(["-rqF", text]).arg(here.path("node-data/state")).status().unwrap().success()
}

#[test]
fn no_call_gets_the_settings_of_another_owner() {
    for seed in 0..size(2, 12) {
        let is_isolated = seed % 2 == 0;
        let mut random = fastrand::Rng::with_seed(seed);
        let mut shared = SharedNode::start(&format!("[serve]\nisolate_tenants = {is_isolated}\n"));
        // The digest and the secret of each user's build.
        let mut digests = HashMap::<(&str, usize), String>::new();
        let mut secrets = HashMap::<(&str, usize), String>::new();
        for step in 0..40 {
            let (user, build) = (random.choice(USERS).unwrap(), random.usize(..2));
            let (pair, name) = ((user, build), format!("{user}-{build}"));
            let stored_name =
                if is_isolated && user != OWNER { format!("{name}@{user}") } else { name.clone() };
            match random.u8(..8) {
                _ if !digests.contains_key(&pair) => {
                    digests.insert(pair, shared.upload(user, &name, build));
                }
                0 if user != OWNER => {
                    shared.node.here.run(&format!("token forget {user}")).output();
                    shared.create_token(user);
                    digests.retain(|(owner, _), _| *owner != user);
                    secrets.retain(|(owner, _), _| *owner != user);
                }
                1 if user != OWNER => {
                    let removed = shared.send(user, &format!("DELETE /v1/modules/{name}"), "");
                    assert_eq!(removed.status(), 200);
                    digests.remove(&pair);
                }
                2 => {
                    shared.node.here.run(&format!("module remove {stored_name}")).output();
                    digests.remove(&pair);
                    secrets.remove(&pair);
                }
                3 => {
                    shared.node.here.run(&format!("module configure {stored_name}")).output();
                    secrets.remove(&pair);
                }
                _ => {
                    shared.configure(&stored_name, &format!("{name}-{step}"));
                    secrets.insert(pair, response_with(&format!("{name}-{step}")));
                }
            }
            for (&(owner, build), digest) in &digests {
                let expected = secrets.get(&(owner, build)).cloned();
                let place = format!("seed {seed}, step {step}, {owner}-{build}");
                assert_eq!(shared.call(owner, &format!("{owner}-{build}")), expected, "{place}");
                assert_eq!(shared.call(owner, digest), expected, "{place}");
            }
        }
    }
}

#[test]
fn a_digest_of_several_owners_names_no_settings() {
    let shared = SharedNode::start("[serve]\nisolate_tenants = false\n");
    let digest = shared.upload("alice", "shop", 0);
    shared.configure(&digest, "first");
    assert_eq!(shared.call(OWNER, &digest), Some(response_with("first")));
    shared.upload("bob", "cafe", 0);
    let refused = shared.node.here.run(&format!("module configure {digest} --env A=b"));
    refused.is_error("several owners (alice, bob)");
    shared.send(OWNER, &format!("GET /handlers/{digest}"), "").is_error(409, "several_owners");
}

#[test]
fn a_private_name_that_the_owner_sets_is_its_tokens() {
    let shared = SharedNode::start("");
    let digest = shared.upload(OWNER, "shop@alice", 0);
    shared.upload(OWNER, "shop@bob", 0);
    shared.configure("shop@alice", "first");
    assert_eq!(shared.call("alice", "shop"), Some(response_with("first")));
    assert_eq!(shared.call("bob", "shop"), None);
    assert_eq!(shared.send(OWNER, &format!("GET /v1/modules/{digest}"), "").status(), 404);
    // A later token of this name would get the module and its settings.
    shared.configure("shop@bob", "second");
    shared.node.here.run("token forget bob").output();
    shared.upload(OWNER, "shop@bob", 0);
    shared.configure("shop@bob", "third");
    shared.node.here.run("token new bob --permission run").is_error("1 handler configuration");
}

#[test]
fn a_caller_cannot_download_the_variables_of_a_handler() {
    let shared = SharedNode::start("");
    shared.node.here.file("quiet.wat", tool("head"));
    assert_eq!(shared.node.here.run("module add quiet.wat --name quiet").code, 0);
    shared.send("alice", "POST /v1/modules?name=own", &tool("head"));
    for (name, is_own) in [("quiet", false), ("own@alice", true)] {
        shared.configure(name, name);
        let id = &shared.send("alice", &format!("GET /handlers/{name}"), "").headers["slice-id"];
        let pack = shared.send("alice", &format!("POST /runs/{id}/pack?with_env=true"), "");
        assert_eq!(pack.text().contains("the job's `environment"), !is_own, "{}", pack.text());
    }
}

#[test]
fn the_settings_of_0_7_0_apply_on_a_node_without_tokens() {
    let node = TestNode::start();
    let added = node.post("/v1/modules?name=site", template(0).as_bytes()).json();
    let settings = configure_as_0_7_0(&node.here, added["digest"].as_str().unwrap(), "old");
    // A copy of the data directory has its files in any order of time.
    settings.set_modified(SystemTime::now() - Duration::from_secs(60)).unwrap();
    assert_eq!(node.restart().get("/handlers/site").text(), response_with("old"));
}

#[test]
fn the_settings_of_0_7_0_go_only_to_a_certain_owner() {
    let shared = SharedNode::start("");
    let here = shared.node.here.clone();
    for (user, build, name) in [("alice", 0, "alone"), (OWNER, 1, "public"), (OWNER, 2, "reset")] {
        configure_as_0_7_0(&here, &shared.upload(user, name, build), name);
    }
    here.run("module configure reset").output();
    for (build, name) in [(3, "both"), (4, "left")] {
        configure_as_0_7_0(&here, &shared.upload("alice", name, build), name);
        shared.upload("bob", name, build);
    }
    configure_as_0_7_0(&here, &shared.upload("alice", "removed", 5), "removed");
    for name in ["left", "removed"] {
        assert_eq!(shared.send("alice", &format!("DELETE /v1/modules/{name}"), "").status(), 200);
    }

    let shared = shared.restart();
    assert_eq!(shared.call("alice", "alone"), Some(response_with("alone")));
    assert_eq!(shared.call("bob", "public"), Some(response_with("public")));
    shared.upload("bob", "removed", 5);
    assert_eq!([shared.call("bob", "reset"), shared.call("bob", "removed")], [None, None]);
    for (user, name) in [("alice", "both"), ("bob", "both"), ("bob", "left")] {
        shared.is_unassigned(user, name);
    }
    shared.configure("both@alice", "new");
    here.run("module configure left@bob").output();
    let shared = shared.restart();
    assert_eq!(shared.call("alice", "both"), Some(response_with("new")));
    assert_eq!(shared.call("bob", "left"), None);
    shared.is_unassigned("bob", "both");
    assert!(is_stored(&here, "KEY=both") && is_stored(&here, "file both"));
    here.run("token forget bob").output();
    assert!(!is_stored(&here, "KEY=both") && !is_stored(&here, "file both"));
}

#[test]
fn a_copy_with_new_times_assigns_no_settings_of_0_7_0() {
    let shared = SharedNode::start("");
    let here = shared.node.here.clone();
    let settings = configure_as_0_7_0(&here, &shared.upload("alice", "left", 0), "left");
    shared.upload("bob", "left", 0);
    assert_eq!(shared.send("alice", "DELETE /v1/modules/left", "").status(), 200);
    // `cp -r` writes each file again, and may come to the settings last.
    for file in [File::open(here.path("node-data/state/node.key")).unwrap(), settings] {
        file.set_modified(SystemTime::now()).unwrap();
    }
    shared.restart().is_unassigned("bob", "left");
}
