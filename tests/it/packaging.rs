//! Packages: their files fit the program and each other.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use rustix::fs::Mode;
use serde_json::Value;

use crate::data_directory::as_user;
use crate::support::{Ran, TestNode, Workplace, require, reserve_port, root};

fn packaged(name: &str) -> String {
    fs::read_to_string(root().join("packaging").join(name)).unwrap()
}

/// Returns the objects of a manifest.
fn manifest(name: &str) -> Vec<Value> {
    let script = "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(sys.stdin))))";
    let mut python = Command::new("python3");
    let file = fs::File::open(root().join("packaging").join(name)).unwrap();
    let ran = Ran::from(python.args(["-c", script]).stdin(file).output().unwrap());
    assert_eq!(ran.code, 0, "{ran:?}");
    serde_json::from_str(&ran.stdout).unwrap()
}

/// Does what Kubernetes does to start the pod twice, with files in place of mounts.
#[test]
fn the_pod_of_the_manifest_starts_and_is_replaced() {
    if !require("root") || !require("pyyaml") {
        return;
    }
    let objects = manifest("kubernetes.yaml");
    let pod = &objects[0]["spec"]["template"]["spec"];
    let container = &pod["containers"][0];
    let id = |name: &str| pod["securityContext"][name].as_u64().unwrap() as u32;
    let (user, group) = (id("runAsUser"), id("fsGroup"));
    assert!(packaged("Dockerfile").contains(&format!("USER {user}:{group}\n")));
    let mounts = container["volumeMounts"].as_array().unwrap();
    let place = |name: &str| mounts.iter().find(|mount| mount["name"] == name).unwrap();
    let data = place("data")["mountPath"].as_str().unwrap();
    assert!(packaged("Dockerfile").contains(&format!("ENV NODE_DATA_DIR={data}\n")));
    assert_eq!(place("config")["mountPath"], format!("{data}/config.toml"));
    let tls = place("tls")["mountPath"].as_str().unwrap();
    let documented = packaged("README.md");
    assert!(documented.contains(&format!("tls_key = \"{tls}/tls.key\"")), "{tls}");

    let here = Workplace::new();
    let created = here.run("token new alice --permission run").output();
    let token = &created[created.find("[tokens").unwrap()..];
    let volume = here.path("node-data");
    let files = here.path("tls");
    here.config(format!(
        "[serve]\ntls_certificate = \"{0}/tls.crt\"\ntls_key = \"{0}/tls.key\"\n{token}",
        files.display()
    ));
    let volumes = pod["volumes"].as_array().unwrap();
    let mode = volumes.iter().find(|volume| volume["name"] == "tls").unwrap();
    let mode = mode["secret"]["defaultMode"].as_u64().unwrap() as u32;
    for (name, vector) in [("tls.crt", "certificate.pem"), ("tls.key", "key.pem")] {
        let content = fs::read(root().join("tests/vectors/tls").join(vector)).unwrap();
        let file = here.file(format!("tls/{name}"), content);
        fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
        chown(&file, Some(0), Some(group)).unwrap();
    }
    let arguments: Vec<&str> =
        container["args"].as_array().unwrap().iter().map(|word| word.as_str().unwrap()).collect();
    let port = container["ports"][0]["containerPort"].as_u64().unwrap();
    let arguments: Vec<String> =
        arguments.iter().map(|word| word.replace(&format!(":{port}"), ":0")).collect();
    assert!(arguments.iter().any(|word| word.ends_with(":0")), "{arguments:?}");
    let mut keys = Vec::new();
    for _ in 0..2 {
        let script = "chgrp -R $1 $0; chmod -R g+rwX $0; find $0 -type d -exec chmod g+s {} +";
        let mut kubelet = Command::new("sh");
        kubelet.args(["-c", script]).arg(&volume).arg(group.to_string());
        assert!(kubelet.status().unwrap().success());
        let node = TestNode::spawn(&here, as_user(&here, user, group, &arguments));
        let health = as_user(&here, user, group, ["health"]);
        Ran::of(health).is(0, "ready\n", "");
        assert_eq!(node.stop(), 0);
        keys.push(Ran::of(as_user(&here, user, group, ["key", "show"])).output());
    }
    assert_eq!(keys[0], keys[1], "the new pod is the same node");
}

/// The server is away. `tests/cluster` checks that a connected member is ready.
#[test]
fn the_pod_of_a_member_starts_and_answers_its_probes() {
    if !require("root") || !require("pyyaml") {
        return;
    }
    let objects = manifest("kubernetes-members.yaml");
    let pod = &objects[0]["spec"]["template"]["spec"];
    let container = &pod["containers"][0];
    let user = pod["securityContext"]["runAsUser"].as_u64().unwrap() as u32;
    let group = pod["securityContext"]["fsGroup"].as_u64().unwrap() as u32;
    let place = |at: usize| container["volumeMounts"][at]["mountPath"].as_str().unwrap();
    assert!(packaged("Dockerfile").contains(&format!("ENV NODE_DATA_DIR={}\n", place(0))));

    let here = Workplace::new();
    let init = format!("cluster init lab --server nats://127.0.0.1:{}", reserve_port());
    for line in [&*init, "cluster invite lab anna"] {
        assert_eq!(here.run(&format!("--data-dir front {line}")).code, 0);
    }
    let access = here.file("secret/access", fs::read(here.path("lab/anna.access")).unwrap());
    let mode = pod["volumes"][0]["secret"]["defaultMode"].as_u64().unwrap() as u32;
    fs::create_dir_all(here.path("node-data")).unwrap();
    for (path, mode) in [(access, mode), (here.path("node-data"), 0o2775)] {
        chown(&path, Some(0), Some(group)).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
    }
    let address = format!("0.0.0.0:{}", container["ports"][0]["containerPort"]);
    let words = container["args"].as_array().unwrap().iter().map(|word| word.as_str().unwrap());
    let words = words.map(|word| word.replace(&address, "127.0.0.1:0").replace(place(1), "secret"));
    let member = TestNode::spawn(&here, as_user(&here, user, group, words));
    assert!(member.address.ip().is_loopback(), "the member listens at the container's port");
    let probe = |name: &str| member.get(container[name]["httpGet"]["path"].as_str().unwrap());
    assert_eq!(probe("livenessProbe").status(), 200);
    probe("readinessProbe").is_error(503, "not_ready");
    assert_eq!(member.stop(), 0);

    let scaler = &objects[1]["spec"];
    assert_eq!(scaler["scaleTargetRef"]["name"], objects[0]["metadata"]["name"]);
    let metric = &scaler["metrics"][0]["external"]["metric"]["name"];
    assert!(compute_app::metrics::TABLE.iter().any(|family| metric == family.name), "{metric}");
}

/// Starts the command of the documented drop-in with its umask, but without systemd.
#[test]
fn the_group_of_the_service_reads_its_inbox() {
    if !require("root") {
        return;
    }
    let manual = packaged("README.md").replace("\\\n", "");
    let setting = |key| manual.lines().rev().find_map(|line| line.strip_prefix(key)).unwrap();
    let (here, laptop, service) = (Workplace::new(), Workplace::new(), 54_321);
    for (name, mode) in [("node-data", 0o700), ("inbox", 0o770)] {
        fs::create_dir_all(here.path(name)).unwrap();
        chown(here.path(name), Some(service), Some(service)).unwrap();
        fs::set_permissions(here.path(name), Permissions::from_mode(mode)).unwrap();
    }
    let line = setting("ExecStart=compute-node --data-dir /var/lib/compute-node")
        .replace(setting("ReadWritePaths="), "inbox")
        .replace("0.0.0.0:7701", "127.0.0.1:0 --listen 127.0.0.1:0");
    let mut serve = as_user(&here, service, service, line.split_whitespace());
    let umask = Mode::from(u32::from_str_radix(setting("UMask="), 8).unwrap());
    let set_umask = move || {
        rustix::process::umask(umask);
        Ok(())
    };
    // SAFETY: the closure makes only a system call.
    unsafe { serve.pre_exec(set_umask) };
    let _node = TestNode::spawn(&here, serve);

    let invitation = Ran::of(as_user(&here, service, service, ["courier", "invite", "a"])).stdout;
    laptop.run(&format!("courier peer add office {} --default", invitation.trim()));
    for (folder, option) in [("whole", ""), ("changes", "--incremental")] {
        laptop.file(format!("{folder}/day/notes"), "text");
        assert_eq!(laptop.run(&format!("courier send {folder} {option}")).code, 0);
        assert_eq!(laptop.run("courier flush").code, 0);
        let read = |group| {
            let mut cat = Command::new("/bin/cat");
            cat.arg(here.path(format!("inbox/a/{folder}/day/notes"))).uid(service + 1).gid(group);
            Ran::of(cat).stdout
        };
        assert_eq!([read(service), read(service + 1)], ["text", ""]);
    }
}

/// The unit allows each namespace that the workers enter.
#[test]
fn the_unit_lets_workers_enter_their_namespaces() {
    let source = fs::read_to_string(root().join("host/sandbox/isolation/zygote.rs")).unwrap();
    let entered: Vec<String> = source
        .split("libc::CLONE_NEW")
        .skip(1)
        .map(|rest| rest.chars().take_while(char::is_ascii_uppercase).collect::<String>())
        .map(|name| name.to_lowercase())
        .collect();
    assert!(entered.len() >= 4, "{entered:?}");
    let unit = packaged("compute-node.service");
    let allowed = unit.lines().find_map(|line| line.strip_prefix("RestrictNamespaces=")).unwrap();
    for name in entered {
        assert!(allowed.split(' ').any(|allowed| allowed == name), "{name}: {allowed}");
    }
}

/// A user of the wheel needs the packages that the client's tests install.
#[test]
fn the_wheel_requires_the_packages_of_its_client() {
    let project = toml_at("pyproject.toml");
    let named = project["project"]["dependencies"].as_array().unwrap();
    let named: Vec<&str> = named.iter().map(|line| line.as_str().unwrap()).collect();
    let used = fs::read_to_string(root().join("python/requirements.txt")).unwrap();
    assert_eq!(named, used.lines().collect::<Vec<_>>());
}

fn toml_at(name: &str) -> toml::Table {
    fs::read_to_string(root().join(name)).unwrap().parse().unwrap()
}

/// `cargo deny` checks that the crates have no other licences.
#[test]
fn the_wheel_and_the_image_declare_each_licence() {
    let deny = toml_at("deny.toml");
    let allowed = deny["licenses"]["allow"].as_array().unwrap();
    let mut licences: Vec<&str> = allowed.iter().map(|name| name.as_str().unwrap()).collect();
    licences.extend(["IJG", "LGPL-2.1-or-later"]);
    licences.sort_unstable();
    let expression = licences.join(" AND ");
    assert_eq!(toml_at("pyproject.toml")["project"]["license"].as_str(), Some(&*expression));
    assert!(packaged("Dockerfile").contains(&format!("image.licenses=\"{expression}\"")));
}

/// `packaging/try_packages.py` asks the built programs.
#[test]
fn each_package_is_built_with_jemalloc() {
    const MANIFEST: &str = "packaging/compute-node/Cargo.toml";
    let features = &toml_at(MANIFEST)["dependencies"]["compute-app"]["features"];
    assert!(features.as_array().unwrap().contains(&"jemalloc".into()));
    let wheel = toml_at("pyproject.toml");
    assert_eq!(wheel["tool"]["maturin"]["manifest-path"].as_str(), Some(MANIFEST));
    assert!(packaged("Dockerfile").contains(&format!("--manifest-path {MANIFEST}")));
}
