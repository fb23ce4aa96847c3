//! Stored data of earlier programs: this one opens all of it. Each `COMMIT.tar.gz` in
//! `tests/releases/` is a data directory with three receipts, three modules, a rotated key, offers,
//! three ended tasks, and one task that a kill interrupted.

mod couriers;
mod proofs;

use std::process::Command;

use compute_prices::{Lane, Settings, SharedBoard};

use crate::support::{TestNode, Workplace, file_of_run, root};

/// Time shortly after the last offer in the archive of a commit. Offers count for 60 hours.
const OFFERED_MS: [(&str, u64); 10] = [
    ("40de36c", 1_797_806_400_000),
    ("4e559fe", 1_797_806_400_000),
    ("994d714", 1_797_927_600_000),
    ("37d1d10b", 1_798_240_800_000),
    ("f98a293d", 1_798_319_000_000),
    ("b7dcbe88", 1_798_514_900_000),
    ("ae8376b4", 1_798_709_700_000),
    ("240f7211", 1_798_815_000_000),
    ("b22c2adf", 1_798_983_700_000),
    ("b6c19bde", 1_799_121_800_000),
];

/// The version that each release prints.
const VERSIONS: [(&str, &str); 9] = [
    ("4e559fe", "0.1.0"),
    ("994d714", "0.2.0"),
    ("37d1d10b", "0.2.0"),
    ("f98a293d", "0.2.0"),
    ("b7dcbe88", "0.3.0"),
    ("ae8376b4", "0.4.0"),
    ("240f7211", "0.5.0"),
    ("b22c2adf", "0.6.0"),
    ("b6c19bde", "0.7.0"),
];

/// Result of the module `words` on [`LINES`], from the program that wrote the archive.
const WORDS: &str = "afbf3c147004a9990bf2e4fc1ee11ccefbb3198d043a4eb15461c5cea6f7dc6d";
const LINES: &str = "b\na\nc\n";

/// Unpacks the files that a release wrote. The name of an archive begins with its commit.
fn written_by(name: &str) -> Workplace {
    unpack(name, Workplace::new())
}

fn unpack(name: &str, here: Workplace) -> Workplace {
    let archive = root().join(format!("tests/releases/{name}.tar.gz"));
    let unpack = ["--extract", "--gzip", "--no-same-owner", "--preserve-permissions", "--file"];
    let unpacked =
        Command::new("tar").args(unpack).arg(archive).current_dir(here.path("")).status();
    assert!(unpacked.unwrap().success());
    here
}

/// Returns the output of a successful command. Messages about former data are allowed.
fn printed(here: &Workplace, line: &str) -> String {
    let ran = here.run(line);
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    ran.stdout
}

/// Asserts that everything is there, and returns the serving node. The last of the `tasks` was
/// interrupted.
fn opened_whole(commit: &str, tasks: [&str; 4]) -> TestNode {
    let here = written_by(commit);
    let board = here.path("node-data/price_board.bin");
    let (_, offered_ms) = OFFERED_MS.into_iter().find(|(known, _)| *known == commit).unwrap();
    let (board, loaded) = SharedBoard::open(board, &Settings::default(), offered_ms);
    let median = board.bands(Lane::Transcode, &[], offered_ms).median.map(|median| median.price);
    assert_eq!((loaded.name(), median), ("loaded", Some(104)));

    let receipts = printed(&here, "compute courier list");
    assert_eq!(receipts.matches("alice to bob").count(), 3, "{receipts}");
    let modules = printed(&here, "compute module list");
    for module in ["words", "sort", "spin"] {
        assert!(modules.contains(module), "{module} is not in {modules}");
    }
    let keys = printed(&here, "key show");
    assert!(keys.contains("former"), "{keys}");
    here.file("lines", LINES);
    let words = printed(&here, "compute run --module words lines");
    assert!(words.starts_with(WORDS), "{words}");

    let node = TestNode::start_in(&here);
    for task in tasks {
        let status = node.finished_task(&[], &format!("/v1/slices/{task}"));
        assert_eq!(status["state"], "done", "{status}");
    }
    node
}

/// Asserts that the node serves the proof that the archive has under an id of the client's choice.
fn assert_has_proof(node: &TestNode) {
    let proof = node.get("/v1/proofs/my-own-id");
    assert_eq!((proof.status(), &proof.json()["slice_id"]), (200, &"my-own-id".into()));
}

#[test]
fn the_version_is_that_of_no_release() {
    for file in std::fs::read_dir(root().join("tests/releases")).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let Some(commit) = name.strip_suffix(".interface") else { continue };
        let release = VERSIONS.into_iter().find(|(known, _)| *known == commit);
        let (_, version) = release.unwrap_or_else(|| panic!("add {commit} to VERSIONS"));
        assert_ne!(env!("CARGO_PKG_VERSION"), version, "raise the version after {commit}");
    }
}

#[test]
fn data_of_b6c19bde_opens_whole() {
    let tasks = [
        "703ed7f4f7ea02627f528ff40e881f5f",
        "429baea424ed336d7a930e4a36e9ad98",
        "62fe98f983ca6e868b6eacc0bf8b9be2",
        "3863d35119d5cd7391a0826f3402a0ed",
    ];
    assert_has_proof(&opened_whole("b6c19bde", tasks));
}

#[test]
fn data_of_b22c2adf_opens_whole() {
    let tasks = [
        "fca125930e7a220cd00ea934fbc47eab",
        "a73b3d8fdfe63c03ad9a4910cf3e7342",
        "d7df07b4f5c7860023328b007f40d7e6",
        "c6ef18a2fd06726a984d8946fffffa96",
    ];
    assert_has_proof(&opened_whole("b22c2adf", tasks));
}

#[test]
fn data_of_240f7211_opens_whole() {
    let tasks = [
        "f6d005fdfe47edae806da7a75678c9c8",
        "1cf073cbdbe43488817f318c844915ff",
        "0d8e03e3f36126447d6aa752f6d833f4",
        "f972567e340c9d6d602c8355f46c11bd",
    ];
    assert_has_proof(&opened_whole("240f7211", tasks));
}

#[test]
fn data_of_ae8376b4_opens_whole() {
    let tasks = [
        "a963fd1c0122a97eb0ff9f4778c5a7dd",
        "97660f31626d9b757c9b771141c5cc12",
        "3c1fd7ef065e88ed98dfbc28768633c8",
        "c6d0fadfe87a37c60bfba77427b88f0e",
    ];
    assert_has_proof(&opened_whole("ae8376b4", tasks));
}

#[test]
fn data_of_b7dcbe88_opens_whole() {
    let tasks = [
        "847aba38ca9bd14b44f28008d8bf2930",
        "554ad32c12306502a10fed0ec6ce1700",
        "9c087b79f650fe6d20ed7c6a87b8c073",
        "37daac8ad80bc5ee1082ccd9b97adb00",
    ];
    assert_has_proof(&opened_whole("b7dcbe88", tasks));
}

/// Starts the seller of an archive, from whom its buyer then buys a fourth slice.
fn trade_again(here: &Workplace, former_url: &str) -> TestNode {
    let seller = TestNode::start_in(here);
    let remote = here.path("buyer/state/remotes/studio.json");
    let text = std::fs::read_to_string(&remote).unwrap();
    here.file(remote, text.replace(former_url, &seller.url()));
    here.file("in/transcode-4.slice", "4");
    printed(
        here,
        "--data-dir buyer run in/transcode-4.slice --on studio --cost-max 1 --out bought",
    );
    seller
}

/// The archive has a seller's data directory, and a buyer's with its books.
#[test]
fn a_trade_of_b7dcbe88_goes_on() {
    let here = written_by("b7dcbe88-market");
    let balances = printed(&here, "account list --json");
    assert!(balances.contains("\"19.969999994\""), "{balances}");
    let _seller = trade_again(&here, "http://127.0.0.1:7944");
    printed(&here, "--data-dir buyer account check --on studio");
}

#[test]
fn data_of_f98a293d_opens_whole() {
    let tasks = [
        "d70a7c056915045fc99c7becd17a22a9",
        "dffa4f3af4bf16887b339bc44ab39d8e",
        "6d5445b323f2caddd9ae40b425426a5d",
        "5ca65886eb5dd48341c490ef54451462",
    ];
    assert_has_proof(&opened_whole("f98a293d", tasks));
}

/// The archive has a seller's data directory, and a buyer's with three proofs and a statement.
#[test]
fn a_trade_of_f98a293d_goes_on() {
    let here = written_by("f98a293d-market");
    let read = |name: &str| std::fs::read_to_string(here.path(name)).unwrap();
    let buyer = |line: &str| printed(&here, &format!("--data-dir buyer {line}"));
    let check = format!("account statement check --proofs bought --signer {}", read("key"));
    let balances = printed(&here, "account list --json");
    assert!(balances.contains(read("balance").trim()), "{balances}");
    buyer(&format!("{check} first.statement --inputs in"));

    let _seller = trade_again(&here, "http://127.0.0.1:7943");
    here.file("second.statement", buyer("account statement --on studio"));
    buyer(&format!("{check} first.statement second.statement"));
}

/// The archive also has a stored model, and a video conversion that a kill interrupted.
#[test]
fn data_of_37d1d10b_opens_whole() {
    let tasks = [
        "891d4070e7e1a5411dba3e80d006f5a5",
        "46c8f3df9344493f7fa9dba5960923ef",
        "e360dc1c1954243a9d6456e67ca86525",
        "019bb9666b9ffd8d1132bc5dc5c0a23b",
    ];
    let node = opened_whole("37d1d10b", tasks);
    assert_has_proof(&node);
    assert_eq!(node.get("/v1/models/tongue").json()["id"], "tongue");
    let video = "/v1/videos/9b64fd8dc21b29a85c285a29faac627f";
    assert_eq!(node.finished_task(&[], video)["state"], "done");
    assert!(node.get(&file_of_run(video, "output")).body.starts_with(b"\x1a\x45\xdf\xa3"));
}

#[test]
fn data_of_994d714_opens_whole() {
    let tasks = [
        "988cab25a1068898cb366faa9003204f",
        "fa569e5469b586ba417e5ef3a8313a85",
        "d80b5271ddbc1b881ff250708b067a70",
        "e4ea59c1ead4a437bb8cbfe57421aa23",
    ];
    assert_has_proof(&opened_whole("994d714", tasks));
}

#[test]
fn data_of_4e559fe_opens_whole() {
    let tasks = [
        "9afec8f9653c1833b7557339fed6d2af",
        "5bd6c0097dd0a387bf6baf3b7f581279",
        "b144f5fcd102a7c9c4f08a40784f4a85",
        "446bb78520364834f48d2e01fa536af4",
    ];
    assert_has_proof(&opened_whole("4e559fe", tasks));
}

/// Its proofs have version 1, which no release had.
#[test]
fn data_of_40de36c_opens_without_its_proofs() {
    let tasks = [
        "ad46ccd365c726c338930b402b3cc69d",
        "9c6e0969d27315a79ad34fb00cbbb230",
        "eb5a158e5689c974cb3acbcf17a293f3",
        "b5debf07fae22616491839b75f759aad",
    ];
    opened_whole("40de36c", tasks);
}

#[test]
fn a_former_receipt_keeps_its_id_and_precedes_new_versions() {
    let here = written_by("ae8376b4");
    let list = || here.run("courier list --json").json();
    let former = list().remove(0);
    let send = |bytes: &[u8]| {
        here.file("transcode-1.slice", bytes);
        here.run("courier send transcode-1.slice alice --to bob --json").json().remove(0)
    };
    assert_eq!(send(&[b'1'; 777])["id"], former["id"]);
    assert_eq!(send(b"edited")["was"], "new");
    assert_eq!(send(&[b'1'; 777])["was"], "new");
}

/// The archive has a seller's backup, and the secrets of a valid token and of a revoked one.
#[test]
fn a_seller_starts_from_a_backup_of_b22c2adf() {
    let here = written_by("b22c2adf-backup");
    std::fs::rename(here.path("backup"), here.path("node-data")).unwrap();
    printed(&here, "fsck");
    let balances = printed(&here, "account list --json");
    assert!(balances.contains("\"19.98\""), "{balances}");

    let node = TestNode::start_in(&here);
    let get = |token: &str, path: &str| {
        let secret = std::fs::read_to_string(here.path(format!("{token}.token"))).unwrap();
        let bearer = format!("Bearer {}", secret.trim());
        node.request(&format!("GET /v1/{path}"), &[("authorization", bearer.as_str())], b"")
    };
    assert_eq!(get("shop", "proofs/paid").json()["slice_id"], "paid");
    let runs = get("shop", "runs").text();
    assert!(runs.contains("two.txt"), "{runs}");
    assert_eq!(get("shop", "slices/03bbf22c3bda71fefa912e9c4b7b2e9d").json()["state"], "done");
    assert_eq!(get("revoked", "runs").status(), 401);
}

#[test]
fn fsck_requires_the_config_of_a_backup_of_b22c2adf() {
    let here = written_by("b22c2adf-backup");
    std::fs::remove_file(here.path("backup/config.toml")).unwrap();
    let ran = here.run("--data-dir backup fsck");
    assert!(ran.code == 1 && ran.stderr.contains("config.toml"), "{ran:?}");
}

/// Without the corpus, one new input does not find the difference.
#[test]
fn a_search_resumes_from_a_corpus_of_b22c2adf() {
    let here = written_by("b22c2adf-proofs");
    let compare = "compare search/old.wat search/new.wat search/year.txt --engines winch";
    let ran = here.run(&format!("{compare} --search=1 --corpus search/corpus"));
    assert!(ran.code == 1 && ran.stdout.contains("difference-abcfe76e6ab9"), "{ran:?}");
}

/// The backup has a manifest, the history of a name, and `rights` and `[films]` in its config.
#[test]
fn a_node_starts_from_a_backup_of_b6c19bde() {
    let here = unpack("b6c19bde-proofs", written_by("b6c19bde-backup"));
    std::fs::rename(here.path("backup"), here.path("node-data")).unwrap();
    printed(&here, "fsck");
    printed(&here, "module rollback tool");
    assert!(printed(&here, "run tool results/input.txt --out -").contains("\"words\":2"));
    assert!(printed(&here, "list --module tool --json").contains("input.txt"));

    let node = TestNode::start_in(&here);
    let secret = std::fs::read_to_string(here.path("ann.token")).unwrap();
    let headers = [("authorization", &*format!("Bearer {}", secret.trim()))];
    assert_eq!(node.request("POST /v1/slices?workload=transcode", &headers, b"a").status(), 200);
}

#[test]
fn a_finding_that_b6c19bde_has_accepted_stays_accepted() {
    let here = written_by("b6c19bde-proofs");
    let compare = "compare search/old.wat search/new.wat search/year.txt --engines winch";
    let search = format!("{compare} --search=2000 --corpus search/corpus");
    let job = format!("{search} --accept search/known");
    printed(&here, &job);
    printed(&here, &job);
    // The corpus has adopted the present build, and does so only once.
    std::fs::remove_file(here.path("search/corpus/.reviewed-builds")).unwrap();
    assert_eq!(here.run(&job).code, 1);
    assert_eq!(here.run(&search).code, 1);
}

/// The proof of `a` is in the database, and those of `b` and `c` are in `proofs.recent`.
#[test]
fn the_last_commands_of_0_6_0_keep_their_proofs_and_files() {
    for is_cut in [false, true] {
        let here = written_by("b22c2adf-commands");
        let recent = here.path("node-data/state/proofs.recent");
        if is_cut {
            let bytes = std::fs::read(&recent).unwrap();
            here.file(&recent, &bytes[..bytes.len() * 3 / 4]);
        }
        assert_eq!(here.run("fsck").code, i32::from(is_cut));
        let listed = here.run("list --json");
        assert_eq!(listed.stderr.contains("damaged or incomplete"), is_cut, "{listed:?}");
        let names = Vec::from_iter(listed.json().iter().map(|run| run["file_name"].clone()));
        assert_eq!(names, ["c", "b", "a"][is_cut.into()..]);
        assert!(!recent.exists() && !recent.with_extension("names").exists());
        assert_eq!(printed(&here, "logs out/b.proof"), "hi\n");

        here.file("a", "changed");
        let ran = here.run("run hi.wat a b --out out --json").json();
        assert_eq!([&ran[0]["source"], &ran[1]["source"]], ["run", "store"]);
    }
}

#[test]
fn a_lane_in_a_config_may_have_the_first_name_of_its_workload() {
    let prices = "default = { run = '1', gas = '1', bytes = '1' }, media = { gas = '2' }";
    let node = TestNode::with_config(&format!("[market]\nunit = 'EUR'\nprices = {{ {prices} }}"));
    let list = node.get("/v1/price-list").text();
    assert!(list.contains(&compute_jobs::job::IMAGE.digest().to_string()), "{list}");
}
