use compute_base::digest::Digest;
use compute_jobs::job::{Placement, Tenant};

use super::keys::keys;
use super::*;

fn problem(text: &str) -> (usize, String) {
    Config::parse(text).expect_err("the text is invalid")
}

#[test]
fn the_commented_file_shows_the_defaults() {
    assert_eq!(Config::parse(COMMENTED).ok(), Some(Config::default()));
    let is_key = |line: &&str| {
        line.strip_prefix("# ").is_some_and(|rest| rest.split(' ').nth(1) == Some("="))
    };
    let set: Vec<&str> =
        COMMENTED.lines().map(|line| if is_key(&line) { &line[2..] } else { line }).collect();
    let set = Config::parse(&set.join("\n")).expect("the file is valid with all keys set");
    let compute = ComputeConfig::default();
    let limits = Limits::DEFAULT;
    assert_eq!(
        set,
        Config {
            of_built_in: Some(Allowance { limits, timeout_ms: compute.timeout_ms }),
            compute: ComputeConfig { jobs: Some(2), ..compute },
            sandbox: SandboxConfig {
                kept_bytes_max: Some(8 << 30),
                running_bytes_max: Some(16 << 30),
                ..SandboxConfig::default()
            },
            serve: Serve {
                tls_certificate: Some("certificate.pem".into()),
                tls_key: Some("key.pem".into()),
                ..Serve::default()
            },
            market: toml::from_str(
                "unit = 'EUR'\nprices.default.gas = '0.0002'\ncredit_price = '0.01'\n[shop]\n\
                name = 'Studio'\ncontact = 'Write to studio@node.example.'\n\
                payment = 'Bank transfer.'"
            )
            .unwrap(),
            courier: Settings {
                destination: "bob".parse().ok(),
                listen: "0.0.0.0:7701".parse().ok(),
                inbox: Some("inbox".into()),
                expires_ms: Some(604_800_000),
                ..Settings::default()
            },
            cluster: ClusterConfig {
                price_max: Some(100),
                quorum: NonZeroU8::new(2),
                quorum_max: NonZeroU8::new(3),
                store: "https://s3.example.org/cluster".parse().ok(),
                ..ClusterConfig::default()
            },
            ..Config::default()
        }
    );
    let gate = compute_sandbox::LIMITS.iter().map(|limit| limit.key).collect();
    assert_eq!(keys().last(), Some(("gate", gate)));
}

#[test]
fn a_token_can_have_a_policy_of_its_own() {
    let text = format!(
        "[cluster]\nquorum = 3\n[tokens.a]\nhash = '{}'\nrights = ['run']\n\
        policy = {{ here = true }}",
        Digest::of(b"")
    );
    let defaults = Config::parse(&text).unwrap().run_defaults();
    for (tenant, placement) in [
        (Tenant::OWNER, Placement::Quorum(NonZeroU8::new(3).unwrap())),
        ("b".parse().unwrap(), Placement::Quorum(NonZeroU8::new(3).unwrap())),
        ("a".parse().unwrap(), Placement::Here),
    ] {
        assert_eq!(defaults.policy_of(&tenant).placement, placement, "{tenant:?}");
    }
}

#[test]
fn an_error_for_an_unknown_key_suggests_the_nearest() {
    let (line, message) = problem("[compute]\n\njob = 2\n");
    assert_eq!((line, &*message), (3, "unknown key `compute.job`; did you mean `compute.jobs`?"));
    assert_eq!(problem("[compte]\njobs = 2").1, "unknown key `compte`; did you mean `compute`?");
    assert_eq!(problem("jobs = 2").1, "unknown key `jobs`; did you mean `compute.jobs`?");
    assert_eq!(
        problem("[store]\nmemory_byte = 2").1,
        "unknown key `store.memory_byte`; did you mean `limits.memory_bytes`?"
    );
    assert_eq!(problem("[store]\nxyzzy_plugh = 2").1, "unknown key `store.xyzzy_plugh`");
}

#[test]
fn an_error_names_the_line_and_the_range_of_a_value() {
    assert_eq!(
        problem("[compute]\njobs = 0"),
        (2, "`compute.jobs` is 0; it must be from 1 to 1024".to_owned())
    );
    let queue = "`queue.finished_max` is 1000001; it must be from 1 to 1000000";
    assert_eq!(problem("[queue]\nentries_max = 1\nfinished_max = 1000001"), (3, queue.to_owned()));
    assert_eq!(problem("[limits]\ngas = 1\nmemory_bytes = 4294967297").0, 3);
    assert_eq!(problem("[limits]\ngas = \"much\"").0, 2);
    assert_eq!(problem("[limits]\ngas = 1\ngas = 2").0, 3);
    assert_eq!(problem("[limits\nfuel = 1").0, 1);
    for (window, line) in [("0", 3), ("100001", 3)] {
        assert_eq!(
            problem(&format!("[prices]\n\nwindow = {window}")),
            (line, format!("`prices.window` is {window}; it must be from 1 to 100000"))
        );
    }
    assert_eq!(problem("[prices]\nprovider_share_percent = 101").0, 2);
    let token = format!("[tokens.a]\nhash = '{}'\nrights = ['run']\n", Digest::of(b""));
    let policy = "`tokens.a.policy`: `quorum` is 2, but `owners` names 1".to_owned();
    let text = format!("{token}policy = {{ quorum = 2, owners = ['b'] }}");
    assert_eq!(problem(&text), (1, policy));
    let message = "`prices.file` is `state/lock`; its name must end in `.bin`".to_owned();
    assert_eq!(problem("[prices]\nfile = \"state/lock\""), (2, message));
}
