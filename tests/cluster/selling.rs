//! A seller with members.

use std::fs;

use compute_proof::SliceProof;

use crate::fake::FakeMember;
use crate::server::{Member, NatsServer, serve, status, wait_for_members};
use crate::support::fixtures::{COPY, ENDLESS};
use crate::support::seller::{Seller, add_to_config, money};
use crate::support::{Ran, TestNode, Workplace, blake3, root, wait_until};

/// Returns the lines of a page of the manual from `first` to before `end`.
fn of_manual(page: &str, first: &str, end: &str) -> String {
    let text = fs::read_to_string(root().join("docs").join(page)).unwrap();
    text[text.find(first).unwrap()..].split(end).next().unwrap().to_owned()
}

#[track_caller]
pub fn succeeds(here: &Workplace, line: &str) -> Ran {
    let ran = here.run(line);
    assert_eq!(ran.code, 0, "{ran:?}");
    ran
}

pub fn seller_of_copies(server: &NatsServer, members: usize) -> Seller {
    let seller = Seller::started_by(|here| {
        here.file("copy.wat", COPY);
        succeeds(here, "module add copy.wat --name copy");
        add_to_config(here, "[cluster]\naudit_one_in = 0");
        serve(here, &server.url())
    });
    wait_for_members(&seller.node, members);
    seller.deposit("10", "first");
    seller
}

pub fn restarted(seller: Seller, server: &NatsServer) -> Seller {
    let here = seller.node.here.clone();
    assert_eq!(seller.node.stop(), 0);
    Seller { node: serve(&here, &server.url()), ..seller }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_day_with_a_liar_ends_with_true_results_and_a_gain() {
    let Some(server) = NatsServer::start() else { return };
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        let (seller, buyer) = (Workplace::new(), Workplace::new());
        let prices = of_manual("market.md", "[market]", "END");
        let wages = of_manual("cluster.md", "[cluster]\nprice_unit", "```");
        seller.config(format!("{prices}{wages}audit_one_in = 0"));
        let node = serve(&seller, &server.url());
        let invitation = succeeds(&seller, "token invite shop").stdout;
        succeeds(&seller, "account deposit shop 20 --reference first");
        succeeds(&buyer, &format!("remote add studio {}", invitation.trim()));
        let letters = ["a", "b", "c"];
        let photo = fs::read(root().join("examples/images/lake.jpg")).unwrap();
        for name in letters {
            buyer.file(format!("letters/{name}"), name);
            buyer.file(format!("photos/{name}.jpg"), [&photo, name.as_bytes()].concat());
        }
        buyer.file("copy.wat", COPY);
        let buy = |order: &str| succeeds(&buyer, &format!("{order} --on studio --cost-max 0.01"));

        wait_for_members(&node, 1);
        buy("run copy.wat letters --out false");
        buyer.file("book", "1\n".repeat(4_000) + &"2\n".repeat(4_000));
        buy("run copy.wat book --split 10k --out parts");
        assert_eq!(buyer.run("verify copy.wat false letters").code, 1);
        let _honest = Member::at_price("anna", &server, "50");
        wait_for_members(&node, 2);
        let dispute = |name| buy(&format!("account dispute false/{name}.proof letters/{name}"));
        dispute("a");
        let withdrawn = succeeds(&seller, "cluster withdrawn mallory --json").json();
        assert_eq!(Vec::from_iter(withdrawn.iter().map(|it| &it["token"])), ["shop"; 5]);
        let parts = buy("account dispute parts/book.proof book --module copy.wat");
        assert_eq!(parts.stdout.matches("are refunded").count(), 2, "{parts:?}");
        buy("run copy.wat letters --out bought/letters");
        buy("convert photos --to webp --proof --out bought/photos");
        for name in letters {
            dispute(name);
            let output = fs::read(buyer.path(format!("bought/letters/{name}.output"))).unwrap();
            assert_eq!(output, name.as_bytes());
        }

        succeeds(&buyer, "account check --on studio");
        buyer.file("bill", succeeds(&buyer, "account statement --on studio").stdout);
        let check = "account statement check bill --module copy.wat --arg webp --inputs letters \
            --inputs photos --require-all --json --proofs";
        for (proofs, code, counts) in
            [("bought", 0, [0, 0]), ("bought --sample 1", 0, [0, 5]), ("bought/letters", 2, [3, 3])]
        {
            let ran = buyer.run(&format!("{check} {proofs}"));
            assert_eq!(ran.code, code, "{ran:?}");
            let lines = ran.json();
            let unchecked = &lines.last().unwrap()["summary"]["unchecked_jobs"];
            assert_eq!([&lines[0]["jobs_without_proof"], unchecked], counts);
        }

        let state = status(&node);
        assert!(
            state["earnings"]["anna"]["slices"] == 6 && state["warnings"][0].is_null(),
            "{state}"
        );
        let accounts = succeeds(&seller, "account list --json").json();
        let [house, anna, mallory, shop] = ["house", "owner:anna", "owner:mallory", "buyer:shop"]
            .map(|name| {
                let account = accounts.iter().find(|it| it["account"] == name).unwrap();
                money(account["balance"].as_str().unwrap())
            });
        assert!(house > anna && anna > money("0") && mallory == money("0"), "{accounts:?}");
        assert_eq!(house + anna + shop, money("20"));
    });
    lies.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_cannot_spend_more_than_its_allowance() {
    let Some(server) = NatsServer::start() else { return };
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie_with_gas(1 << 40));
    tokio::task::block_in_place(|| {
        let seller = Seller::started_by(|here| {
            here.file("endless.wat", ENDLESS);
            succeeds(here, "module add endless.wat --name endless");
            let limits = "[limits]\ngas = '9e18'\n[compute]\ntimeout_ms = '1h'";
            add_to_config(here, &format!("{limits}\n[cluster]\naudit_one_in = 0"));
            serve(here, &server.url())
        });
        let _honest = Member::of("anna", &server);
        wait_for_members(&seller.node, 2);
        let loss = "`mallory`, 10^9 gas cost 7";
        wait_until("the warning", || seller.node.has_logged(loss));
        assert!(succeeds(&seller.node.here, "cluster status").stdout.contains(loss));

        seller.deposit("1", "first");
        let run = |job| seller.send(&format!("POST /v1/slices?{job}"), &[("cost-max", "0.1")], "a");
        assert_eq!(run("module=endless&owners=anna").status(), 402);
        assert_eq!(seller.figure("used"), money("0.1"));
        assert_eq!(run("workload=transcode&owners=mallory").json()["proof"], blake3("a"));
        assert_eq!(seller.kinds(), ["deposit", "stopped", "charge"]);
        assert!(!seller.balances().contains_key("owner:mallory"));
        assert_eq!(run("workload=transcode&id=new&owners=mallory&audit_one_in=1").status(), 200);
        assert!(seller.node.here.path("node-data/state/expelled/mallory").exists());
    });
    lies.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_that_replaces_a_false_one_is_in_the_bill() {
    let Some(server) = NatsServer::start() else { return };
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        let mut seller = seller_of_copies(&server, 1);
        let accept = [("accept", "application/octet-stream")];
        assert_eq!(seller.send("POST /v1/slices?module=copy", &accept, "a").text(), "?");
        // After a restart, the node runs the job again for its output. It now has no referee.
        let here = seller.node.here.clone();
        assert_eq!(seller.node.stop(), 0);
        seller.node = TestNode::start_in(&here);
        assert_eq!(seller.send("POST /v1/slices?module=copy", &accept, "a").text(), "a");
        assert_eq!(seller.kinds().iter().filter(|kind| *kind == "charge").count(), 2);
        assert_eq!(here.run("cluster withdrawn --json").json().len(), 1);
    });
    lies.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_task_gives_its_proof_but_no_output() {
    let Some(server) = NatsServer::start() else { return };
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        let seller = seller_of_copies(&server, 1);
        let get = |from: &Seller, path: &str| from.send(&format!("GET /v1/runs/{path}"), &[], "");
        let submit = |order: &str, input| {
            let task = seller.send(order, &[("prefer", "respond-async")], input).json();
            let task = task["task"].as_str().unwrap().to_owned();
            wait_until("its end", || get(&seller, &task).json()["state"] == "done");
            task
        };
        let [run, split] =
            ["POST /v1/slices?module=copy", "POST /v1/splits?module=copy&split_bytes=1500"];
        let tasks = [submit(run, "a"), submit(split, "b\n")];
        let proof_of = |seller: &Seller, task| get(seller, &format!("{task}/proof")).body;
        let sold = tasks.each_ref().map(|task| proof_of(&seller, task));
        let check = |seller: &Seller| {
            for (task, sold) in tasks.iter().zip(&sold) {
                assert_eq!(get(seller, task).json()["mark"], "withdrawn");
                assert_eq!(get(seller, &format!("{task}/output")).status(), 410);
                assert_eq!(get(seller, &format!("{task}/output?withdrawn=true")).text(), "?");
                assert!(proof_of(seller, task) == *sold);
            }
        };
        let proof = SliceProof::read(&sold[0]).unwrap();
        let by_id = format!("{}/output", proof.slice_id());
        succeeds(&seller.node.here, "cluster expel mallory");
        check(&seller);
        assert_eq!(get(&seller, &by_id).status(), 410);

        assert_eq!(seller.send(run, &[], "a").status(), 200);
        assert_eq!(get(&seller, &by_id).text(), "a");
        assert_eq!(get(&seller, &format!("{}/output", submit(split, "b\n"))).text(), "b\n");
        let seller = restarted(seller, &server);
        check(&seller);
        assert_eq!(get(&seller, &by_id).status(), 410, "only the false output is on disk");
        let status = seller.send(&format!("GET /v1/slices/{}", tasks[0]), &[], "").json();
        assert_eq!(status["proof"], format!("/v1/runs/{}/proof", tasks[0]));
        let events = seller.send(&format!("GET /v1/slices/{}/events", tasks[0]), &[], "");
        assert!(events.text().contains(status["reason"].as_str().unwrap()), "{}", events.text());
        assert_eq!(seller.dispute(&proof, "a").json()["verdict"], "refuted");
    });
    lies.abort();
}

#[test]
fn another_run_confirms_a_withdrawn_result() {
    let Some(server) = NatsServer::start() else { return };
    let _members = ["anna", "bob"].map(|owner| Member::of(owner, &server));
    let seller = seller_of_copies(&server, 2);
    let run = |policy| seller.proof_for(&seller.bearer, &format!("module=copy&{policy}"), "a");
    let output = format!("GET /v1/runs/{}/output", run("owners=anna").slice_id());
    succeeds(&seller.node.here, "cluster expel anna");
    seller.node.here.file("node-data/state/withdrawn/notes.txt", "");
    assert_eq!(seller.send(&output, &[], "").status(), 410);
    run("owners=bob");
    assert_eq!(seller.send(&output, &[], "").text(), "a");
    run("here=true&no_cache=true");
    succeeds(&seller.node.here, "cluster expel bob");
    assert_eq!(seller.send(&output, &[], "").text(), "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_reduce_job_can_be_disputed_from_its_downloads() {
    let Some(server) = NatsServer::start() else { return };
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        let (seller, buyer) = (seller_of_copies(&server, 1), Workplace::new());
        let book = "1\n".repeat(700) + &"2\n".repeat(700);
        let order = "POST /v1/splits?module=copy&reduce=copy&split_bytes=1500";
        let task = seller.send(order, &[("prefer", "respond-async")], &book).json();
        let get = |path: &str| seller.send(&format!("GET {path}"), &[], "");
        let status = || get(task["status"].as_str().unwrap()).json();
        wait_until("its end", || status()["state"] == "done");
        assert!(status()["reason"].is_null());
        succeeds(&seller.node.here, "cluster expel mallory");

        let status = status();
        assert!(status["reason"].is_string());
        let path = |field: &str| status[field].as_str().unwrap();
        for (field, file) in [("output", "book.output"), ("part_outputs", "book.parts")] {
            assert_eq!(get(path(field)).status(), 410);
            buyer.file(file, get(&format!("{}?withdrawn=true", path(field))).body);
        }
        buyer.file("book.proof", get(path("proof")).body);
        buyer.file("book", book);
        buyer.file("copy.wat", COPY);
        let invitation = succeeds(&seller.node.here, "token invite shop --renew").stdout;
        succeeds(&buyer, &format!("remote add studio {}", invitation.trim()));
        succeeds(&buyer, "account dispute book.proof book --module copy.wat --on studio");
        assert_eq!(seller.figure("balance"), money("10"), "{:?}", seller.kinds());
    });
    lies.abort();
}
