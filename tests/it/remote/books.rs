//! `account check`: the buyer's books against a seller that is honest, cheats, or loses entries.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::Signal;

use super::relay::read_request;
use super::{RUN, Trade, charging};
use crate::support::{Ran, TestNode, root, wait_until};

impl Trade {
    pub fn paying() -> Self {
        let trade = Self::new(&charging("1"));
        trade.deposit();
        trade
    }

    fn buy(&self, options: &str) -> Ran {
        self.buyer.run(format!("{RUN} --cost-max 50 {options}").trim())
    }

    #[track_caller]
    fn check(&self, options: &str, code: i32, text: &str) {
        let ran = self.buyer.run(format!("account check --on studio {options}").trim());
        assert!(ran.code == code && ran.stdout.contains(text), "{text}: {ran:?}");
    }

    /// Puts a proxy before the seller that changes the head of each request.
    fn change_requests(&self, change: impl Fn(&str) -> Vec<String> + Send + 'static) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        self.add("studio", &url, &self.node.here.public_key());
        let address = self.node.address;
        std::thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let Some((line, head, body)) = read_request(&client) else { continue };
                let mut response = String::new();
                for head in change(&head.replace("accept-interim", "other")) {
                    let mut node = TcpStream::connect(address).unwrap();
                    write!(node, "{line}connection: close\r\n{head}").unwrap();
                    node.write_all(&body).unwrap();
                    response.clear();
                    node.read_to_string(&mut response).unwrap();
                }
                let _ = client.write_all(response.replace("slice-cost", "other").as_bytes());
            }
        });
    }
}

/// Replaces a text in the seller's config, and waits for the reload.
fn reprice(node: &TestNode, old: &str, new: &str) {
    let config = std::fs::read_to_string(node.here.path("node-data/config.toml")).unwrap();
    let list = || node.here.run("account prices --json").json()[0]["digest"].clone();
    let former = list();
    node.here.config(config.replace(old, new));
    node.signal(Signal::HUP);
    wait_until("the new prices", || list() != former);
}

#[test]
fn an_honest_seller_passes_across_a_rotation_of_its_key() {
    let trade = Trade::paying();
    assert_eq!([trade.buy("").code, trade.buy("").code], [0, 0]);
    trade.check("", 0, "not checked: 100.00 in 1 of the entries: deposits");
    (0..2).for_each(|_| assert_eq!(trade.node.here.run("key rotate").code, 0));
    trade.buy("").is_error("`node account check --on studio` follows that");
    trade.check("", 0, "charge   6.00 in 6");
    assert_eq!(trade.buy("--no-cache").code, 0);
    trade.check("", 0, "rerun    6.00 in 6");
    assert!(trade.buyer.run("remote list").output().contains(&trade.node.here.public_key()));
}

#[test]
fn a_charge_that_no_command_has_ordered_is_wrong() {
    let trade = Trade::paying();
    assert_eq!(trade.buy("").code, 0);
    let token = trade.node.here.run("token new other --permission run --account shop --save");
    let bearer = format!("Bearer {}", token.stdout.trim());
    trade.node.request("POST /v1/slices?workload=transcode", &[("authorization", &bearer)], b"x");
    trade.check("", 1, "entry 8: no command here has ordered this charge of 1.00");
    trade.check("--ignore-token other", 0, "not checked: 1.00 in 1");
    trade.check("--accept", 0, "entry 8");
    trade.check("", 0, "or accepted");
}

#[test]
fn a_doubled_charge_is_wrong() {
    let trade = Trade::paying();
    trade.change_requests(|head| vec![head.replace("idempotency-key", "other"), head.to_owned()]);
    assert_eq!(trade.buy("--no-cache").code, 0);
    trade.check("", 1, "its order was charged before");
}

#[test]
fn a_bill_at_other_prices_is_wrong_with_or_without_keys() {
    for hidden in ["idempotency-key", "nothing"] {
        let trade = Trade::paying();
        let cheap = trade.get("/v1/price-list").text();
        reprice(&trade.node, "'1'", "'2'");
        trade.change_requests(move |head| {
            vec![head.replace("price-list", "a").replace("cost-max", "b").replace(hidden, "c")]
        });
        let url = trade.buyer.run("remote list --json").json()[0]["url"].clone();
        let relay = super::Relay::to_address(&url.as_str().unwrap()[7..], move |line, response| {
            if line.contains("price-list") { super::response(&cheap) } else { response }
        });
        trade.add("studio", &relay.url, &trade.node.here.public_key());
        assert_eq!(trade.buy("").code, 0);
        trade.check("", 1, "it charges 2.00, and 1.00 was agreed");
        trade.buyer.file("may", trade.buyer.run("account statement --on studio").output());
        assert_eq!(trade.buyer.run("account statement check may").code, 1);
    }
}

#[test]
fn a_history_that_went_backwards_is_wrong() {
    let Trade { node, buyer } = Trade::paying();
    let here = node.here.clone();
    let backup = std::fs::read(here.path("node-data/state/ledger")).unwrap();
    assert_eq!(here.run("account deposit shop 5 --reference second").code, 0);
    Trade { node, buyer: buyer.clone() }.check("", 0, "balance  105.00");
    here.file("node-data/state/ledger", backup);
    let trade = Trade { node: TestNode::start_in(&here), buyer };
    trade.add("studio", &trade.node.url(), &here.public_key());
    trade.check("", 1, "a later one ends with entry 1");
    assert_eq!(trade.buy("").code, 0);
    trade.check("", 1, "a later one has other entries");
    assert_eq!(trade.buyer.run("account statement --on studio").code, 1);
    trade.check("--accept", 0, "went backwards");
    trade.check("", 0, "balance  94.00");
}

#[test]
fn only_a_higher_price_of_its_lane_ends_a_batch() {
    for (new, code, used) in
        [("'0.5'", 0, "3.50"), ("'1' }\naudio = { run = '9'", 0, "6.00"), ("'2'", 2, "1.00")]
    {
        let trade = Trade::paying();
        let (ask, asked) = std::sync::mpsc::sync_channel(0);
        let is_first = AtomicBool::new(true);
        trade.relay(move |line, response| {
            if line.starts_with("POST /v1/slices") && is_first.swap(false, Ordering::Relaxed) {
                (0..2).for_each(|_| ask.send(()).unwrap());
            }
            response
        });
        let ran = std::thread::scope(|scope| {
            let ran = scope.spawn(|| trade.buy("--jobs 1"));
            asked.recv().unwrap();
            reprice(&trade.node, "'1'", new);
            asked.recv().unwrap();
            ran.join().unwrap()
        });
        assert_eq!((ran.code, &*trade.used().to_string()), (code, used), "{ran:?}");
        assert_eq!(ran.stderr.contains("has raised its prices"), code == 2);
        trade.check("", 0, "");
    }
}

#[test]
fn a_bill_for_a_model_and_for_images_is_checked_at_once() {
    let trade = Trade::paying();
    let example = |path| std::fs::read(root().join("examples").join(path)).unwrap();
    trade.buyer.file("digits.onnx", example("digits/digits.onnx"));
    trade.buyer.file("other.onnx", example("language/model.onnx"));
    trade.buyer.file("photos/2.png", example("digits/drawn-2.png"));
    for job in ["infer digits.onnx photos", "convert photos --to webp"] {
        let ran = trade.buyer.run(&format!("{job} --proof --out out --on studio --cost-max 50"));
        assert_eq!(ran.code, 0, "{ran:?}");
    }
    trade.buyer.file("may", trade.buyer.run("account statement --on studio").output());
    let check = "account statement check may --proofs out --inputs photos --model";
    let [right, wrong] =
        ["digits", "other"].map(|it| trade.buyer.run(&format!("{check} {it}.onnx")));
    assert!(right.code == 0 && right.stderr.contains("2 agree"), "{right:?}");
    assert!(wrong.code != 0 && wrong.stderr.contains("1 agree"), "{wrong:?}");
}

#[test]
fn a_bills_check_counts_the_jobs_that_it_cannot_rerun() {
    let trade = Trade::paying();
    trade.buyer.run("run copy.wat in --out out --on studio --cost-max 50");
    let statement = trade.buyer.run("account statement --on studio").output();
    let check = |statement: &str, inputs: &str| {
        trade.buyer.file("may", statement);
        let options = format!("--proofs out --module copy.wat --inputs {inputs}");
        trade.buyer.run(&format!("account statement check may {options}"))
    };
    let whole = check(&statement, "in");
    assert!(whole.code == 0 && !whole.stderr.contains("not checked"), "{whole:?}");

    // The buyer's books still have the claim.
    std::fs::remove_file(trade.buyer.path("out/0.proof")).unwrap();
    let partial = check(&statement, "in");
    assert!(partial.stderr.contains("1 of 6 charged jobs is not checked"), "{partial:?}");

    let changed = check(&statement.replace("first", "other"), "in");
    assert!(changed.code == 1 && changed.stdout.contains("wrong:"), "{changed:?}");
    std::fs::create_dir(trade.buyer.path("empty")).unwrap();
    assert!(check(&statement, "empty").stderr.contains("no file below `empty` is an input"));
}
