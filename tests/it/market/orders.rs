//! One order, one charge: requests with a key, and stops that the seller causes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use compute_market::Money;
use serde_json::{Value, json};

use super::{RUN, at_once};
use crate::models::alphabet;
use crate::support::seller::{Seller, add_to_config, money, new_bearer};
use crate::support::{TestNode, root, wait_until};

const KEY: (&str, &str) = ("idempotency-key", "order 1/a");

/// Sends a request with a header, and returns its connection.
fn begin(seller: &Seller, line: &str, header: (&str, &str), body: &str) -> TcpStream {
    let mut client = TcpStream::connect(seller.node.address).unwrap();
    let head = format!("Authorization: {}\r\n{}: {}", seller.bearer, header.0, header.1);
    let length = body.len();
    let head =
        format!("Host: localhost\r\nConnection: close\r\n{head}\r\nContent-Length: {length}");
    write!(client, "{line} HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    client
}

fn seller_of_a_model() -> Seller {
    let seller = Seller::started_by(TestNode::start_in);
    alphabet(&seller.node.here);
    seller.node.here.run("model add alphabet").output();
    seller.deposit("1000", "large");
    seller
}

#[test]
fn all_repeats_of_a_key_are_one_charge_and_need_no_funds() {
    let seller = Seller::new();
    seller.deposit("1", "first");
    let second = (KEY.0, "second");
    assert_eq!(seller.send(RUN, &[second], "paid").status(), 200);
    let before = seller.figure("used");
    let again = "POST /v1/slices?module=copy&no_cache=true";
    let answers = at_once(8, |_| seller.send(again, &[KEY], "data"));
    let cost = seller.figure("used") - before;
    assert!(answers.iter().all(|answer| money(&answer.headers["slice-cost"]) == cost));
    assert_eq!(answers.iter().filter(|answer| answer.json()["source"] == "run").count(), 1);

    seller.transfer("payout", seller.figure("balance"), "all");
    let seller = Seller { node: seller.node.kill_and_restart(), ..seller };
    let cap = cost.to_string();
    assert_eq!(seller.send(again, &[KEY, ("cost-max", &cap)], "data").status(), 200);
    assert_eq!(seller.kinds(), ["deposit", "charge", "charge", "payout"]);

    // A key pays for no other result or run, and for no other token.
    seller.send(RUN, &[second], "other data").is_error(402, "no_funds");
    seller.send("POST /v1/slices?module=endless", &[KEY], "").is_error(402, "no_funds");
    let bearer = new_bearer(&seller.node.here, "next --permission run --account shop");
    let other = Seller { bearer, ..seller };
    other.send(RUN, &[KEY], "data").is_error(402, "no_funds");
    other.send(RUN, &[(KEY.0, &"x".repeat(256))], "data").is_error(422, "malformed");
}

#[test]
fn a_run_outlives_its_connection_until_it_is_cancelled() {
    let seller = Seller::new();
    seller.deposit("1000", "large");
    let line = "POST /v1/slices?module=endless";
    let client = begin(&seller, line, KEY, "");
    wait_until("the hold to grow", || seller.figure("held") > money("0.002"));
    drop(client);
    let held = seller.figure("held");
    wait_until("the run to go on", || seller.figure("held") > held + money("0.5"));
    let cancel = "POST /v1/orders/order%201%2Fa/cancel";
    assert_eq!(seller.send_as_staff(cancel, "").json()["cancelled"], false);
    assert_eq!(seller.send(cancel, &[], "").json()["cancelled"], true);
    wait_until("the hold to end", || seller.figure("held") == Money::ZERO);
    wait_until("the key to end", || seller.send(cancel, &[], "").json()["cancelled"] == false);
    let repeated = seller.send(line, &[KEY], "");
    repeated.is_error(409, "order_stopped");
    assert_eq!(money(&repeated.headers["slice-cost"]), seller.figure("used"));
    assert_eq!(seller.kinds(), ["deposit", "stopped"]);
}

#[test]
fn a_repeat_joins_the_run_of_a_lost_connection() {
    let seller = Seller::new();
    seller.deposit("1000", "large");
    let line = "POST /v1/slices?module=endless&gas=4G";
    let client = begin(&seller, line, KEY, "");
    wait_until("the run", || seller.figure("held") + seller.figure("used") > money("0.002"));
    drop(client);
    assert_ne!(seller.send(line, &[KEY], "").json()["source"], "run");
    assert_eq!(seller.kinds(), ["deposit", "charge"]);
}

#[test]
fn a_refused_repeat_leaves_the_key_to_the_next() {
    let seller = Seller::new();
    seller.deposit("1000", "large");
    let (line, first) = ("POST /v1/slices?module=endless&gas=4G", ("x-stainless-retry-count", "0"));
    let client = begin(&seller, line, first, "x");
    wait_until("the run", || seller.figure("held") + seller.figure("used") > money("0.002"));
    client.shutdown(Shutdown::Write).unwrap();
    // On a busy machine, the result may come first. The next call is then an order of its own.
    let has_result = BufReader::new(client).lines().next().is_some_and(|line| line.is_ok());
    assert_eq!(seller.send(line, &[first, ("accept", "text/html")], "x").status(), 406);
    seller.send(line, &[first], "x");
    assert_eq!(seller.kinds().len(), 2 + usize::from(has_result), "{:?}", seller.kinds());
}

#[test]
fn a_sampled_completion_is_repeated_and_charged_once() {
    let seller = seller_of_a_model();
    let body = json!({ "model": "alphabet", "prompt": "Hi", "temperature": 1.5, "max_tokens": 9 });
    let ask = |header| {
        let answer = seller.send("POST /v1/completions", &[header], &body.to_string());
        answer.headers["slice-id"].clone()
    };
    let attempt = |count| ask(("x-stainless-retry-count", count));
    assert_eq!(ask(KEY), ask(KEY));
    let first = attempt("0");
    assert_eq!([attempt("1"), attempt("2")], [first.clone(), first.clone()]);
    assert_eq!(seller.kinds().len(), 3);
    assert_ne!(attempt("0"), first, "a new call is sampled anew");
}

#[test]
fn a_broken_stream_is_repeated_and_charged_once() {
    let seller = seller_of_a_model();
    let body = json!({ "model": "alphabet", "prompt": "Hi", "temperature": 0.1, "stream": true });
    let line = "POST /v1/completions";
    let count = "x-stainless-retry-count";
    for (first, second) in [(KEY, KEY), ((count, "0"), (count, "1"))] {
        let client = begin(&seller, line, first, &body.to_string());
        assert!(BufReader::new(client).lines().any(|line| line.unwrap().starts_with("HTTP")));
        assert!(seller.send(line, &[second], &body.to_string()).text().contains("[DONE]"));
        assert_eq!(seller.kinds()[1], "charge");
    }
    // On a busy machine, a stream without a key may end too late for a repeat.
    assert_eq!(seller.kinds().iter().filter(|kind| *kind != "stopped").count(), 3);
}

#[test]
fn a_reused_key_states_the_cost_of_each_result() {
    let seller = seller_of_a_model();
    let cost = |max_tokens: u32| {
        let body = json!({ "model": "alphabet", "prompt": "c", "max_tokens": max_tokens });
        let answer = seller.send("POST /v1/completions", &[KEY], &body.to_string()).json();
        money(answer["usage"]["cost"].as_str().unwrap())
    };
    let [first, second] = [cost(1), cost(9)];
    assert_eq!(first + second, seller.figure("used"));
    assert_eq!([cost(1), cost(9)], [first, second]);
}

#[test]
fn an_order_does_not_pass_to_another_account() {
    let mut seller = Seller::new();
    let mut costs = Vec::new();
    for account in ["first", "second"] {
        let here = &seller.node.here;
        here.run("token forget till").output();
        seller.bearer = new_bearer(here, &format!("till --permission run --account {account}"));
        here.run(&format!("account deposit {account} 1 --reference a")).output();
        let capped = [("idempotency-key", "capped"), ("cost-max", "0.002")];
        assert_eq!(seller.send("POST /v1/slices?module=endless", &capped, "a").status(), 402);
        let of_run = seller.send(RUN, &[KEY], "a").headers["slice-cost"].clone();
        let task = seller.send(RUN, &[KEY, ("prefer", "respond-async")], "b").task_path();
        let status = || seller.send(&format!("GET {task}"), &[], "").json();
        wait_until("its end", || status()["state"] == "done");
        costs.push((of_run, money(status()["cost"].as_str().unwrap())));
    }
    assert_eq!(costs[0], costs[1]);
}

fn leave_after(words: &str, client: TcpStream) -> String {
    leave_later(words, Duration::ZERO, client)
}

/// Reads a response up to a line with `words`, stays for a time, and returns its slice id. The node
/// has seen the end of the connection when this returns.
fn leave_later(words: &str, stay: Duration, client: TcpStream) -> String {
    let mut lines = BufReader::new(&client).lines().map_while(Result::ok);
    let id = lines.find_map(|line| line.strip_prefix("slice-id: ").map(str::to_owned));
    assert!(lines.any(|line| line.contains(words)), "the response has no {words}");
    std::thread::sleep(stay);
    client.shutdown(Shutdown::Write).unwrap();
    lines.for_each(drop);
    id.unwrap()
}

#[test]
fn an_agent_gets_heartbeats_and_pays_once_for_its_repeats() {
    let seller = Seller::started_by(|here| {
        here.file("endless.wat", crate::support::fixtures::ENDLESS);
        here.run("module add endless.wat --name endless").output();
        add_to_config(here, "[compute]\njobs = 1\n[limits]\ngas = '9e18'");
        alphabet(here);
        here.run("model add alphabet").output();
        TestNode::start_in(here)
    });
    seller.deposit("1000000", "large");
    // While this run has the only job, each model is silent.
    let _endless = begin(&seller, "POST /v1/slices?module=endless", KEY, "");
    wait_until("the run", || seller.figure("held") > money("0.002"));

    let messages = json!([{ "role": "user", "content": "Hi" }]);
    let chat = json!({ "messages": messages, "max_tokens": 9 });
    let (first_attempt, no_count) = (("x-stainless-retry-count", "0"), ("originator", "codex"));
    let requests = [
        ("messages", first_attempt, chat.clone(), r#"{"type":"ping""#),
        ("messages?beta=true", ("user-agent", "claude-cli/2"), chat.clone(), "message_delta"),
        ("responses", no_count, json!({ "input": "Hi" }), r#""sequence_number":2"#),
        ("chat/completions", no_count, chat, r#""delta":{"content":""}"#),
    ];
    let body = |mut body: Value, stream: bool| {
        (body["model"], body["stream"]) = ("alphabet".into(), stream.into());
        body["temperature"] = 1.5.into();
        body.to_string()
    };
    let ids = at_once(requests.len(), |index| {
        let (route, header, fields, heartbeat) = requests[index].clone();
        let client = begin(&seller, &format!("POST /v1/{route}"), header, &body(fields, true));
        leave_after(heartbeat, client)
    });
    // Claude Code repeats a broken stream as a plain request.
    let repeats = requests.map(|(route, header, fields, _)| {
        begin(
            &seller,
            &format!("POST /v1/{route}"),
            header,
            &body(fields, !route.starts_with("messages")),
        )
    });
    seller.send("POST /v1/orders/order%201%2Fa/cancel", &[], "");
    assert_eq!(repeats.map(|client| leave_after("\"cost\"", client)), *ids);
    assert_eq!(seller.kinds(), ["deposit", "stopped", "charge", "charge", "charge", "charge"]);
}

#[test]
fn leaving_a_stream_ends_the_order_except_for_an_agent() {
    let seller = Seller::started_by(|here| {
        add_to_config(here, "[compute]\njobs = 8\n[limits]\ngas = '9e18'");
        // With another end token, the model repeats the alphabet until its context is full.
        let config = std::fs::read_to_string(alphabet(here).join("config.json")).unwrap();
        here.file("alphabet/config.json", config.replace("500", "100000").replace("256", "257"));
        let settings = json!({ "chat_template": "{{ messages[0].content }}" });
        here.file("alphabet/tokenizer_config.json", settings.to_string());
        here.run("model add alphabet").output();
        TestNode::start_in(here)
    });
    seller.deposit("1000000", "large");
    let sdk = ("x-stainless-retry-count", "0");
    let chat =
        |text| json!({ "messages": [{ "role": "user", "content": text }], "max_tokens": 99_000 });
    let codex = json!({ "input": "D", "store": false, "client_metadata": {} });
    let requests = [
        ("messages", sdk, chat("A")),
        ("responses", sdk, json!({ "input": "B", "max_output_tokens": 99_000 })),
        ("messages", ("user-agent", "claude-cli/2"), chat("C")),
        ("responses", ("originator", "codex"), codex),
    ];
    let send = |index: usize| {
        let (route, header, mut body) = requests[index].clone();
        (body["model"], body["stream"]) = ("alphabet".into(), true.into());
        (body["temperature"], body["top_k"]) = (1.into(), 1.into());
        begin(&seller, &format!("POST /v1/{route}"), header, &body.to_string())
    };
    let stay = Duration::from_secs(2);
    let first = at_once(requests.len(), |index| leave_later(r#":"z""#, stay, send(index)));
    let breaks = || seller.node.log().iter().filter(|it| it.contains("a client has left")).count();
    wait_until("the node to see each break", || breaks() == requests.len());
    // The seed, and so the slice id, follows from the order.
    let is_same_order =
        at_once(requests.len(), |index| first[index] == leave_after("", send(index)));
    assert_eq!(is_same_order, [false, false, true, true]);
}

#[test]
fn a_repeated_task_or_video_is_the_same_and_shows_its_cost() {
    let seller = Seller::new();
    seller.deposit("1000", "large");
    let headers = [("authorization", &*seller.bearer), KEY];
    let submit = |slice: &str| seller.node.submit(&headers, "module=copy", slice.as_bytes());
    let tasks = at_once(4, |_| submit("data"));
    assert!(tasks.iter().all(|task| *task == tasks[0]));
    let cost =
        |path: &str| money(seller.node.finished_task(&headers, path)["cost"].as_str().unwrap());
    let of_task = cost(&tasks[0]);
    assert_eq!(of_task, seller.figure("used"));

    let video = std::fs::read(root().join("examples/videos/lake.mp4")).unwrap();
    let send = || seller.node.request("POST /v1/videos?to=jpg+64", &headers, &video).json();
    let path = send()["status"].as_str().unwrap().to_owned();
    assert_eq!(send()["status"], path);
    assert_eq!(of_task + cost(&path), seller.figure("used"));
    let listed = seller.send("GET /v1/runs?kind=video", &[], "").json();
    assert_eq!(money(listed["runs"][0]["cost"].as_str().unwrap()), cost(&path));
    assert_ne!(submit("date"), tasks[0]);
}

#[test]
fn only_the_buyers_own_timeout_is_charged() {
    let seller = Seller::started_by(|here| {
        here.file("endless.wat", crate::support::fixtures::ENDLESS);
        here.run("module add endless.wat --name endless").output();
        add_to_config(here, "[compute]\ntimeout_ms = 6000\n[limits]\ngas = '9e18'");
        TestNode::start_in(here)
    });
    seller.deposit("1000", "large");
    let line = "POST /v1/slices?module=endless";
    let slow = seller.send(line, &[("accept-interim", "heartbeat")], "");
    let text = slow.text();
    assert!(text.starts_with("{\"heartbeat\":{}}\n") && text.contains("\"status\":504"), "{text}");
    assert_eq!(seller.kinds(), ["deposit"]);
    let own = seller.send(&format!("{line}&timeout_ms=1500"), &[], "");
    own.is_error(504, "deadline");
    assert_eq!(own.headers["x-should-retry"], "false");
    assert_eq!(seller.kinds(), ["deposit", "stopped"]);
}

#[test]
fn a_seller_that_charges_for_its_timeout_says_so() {
    let seller = Seller::started_by(|here| {
        here.file("endless.wat", crate::support::fixtures::ENDLESS);
        here.run("module add endless.wat --name endless").output();
        let config = std::fs::read_to_string(here.path("node-data/config.toml")).unwrap();
        here.config(config.replace("[market]", "[market]\ncharge_timeouts = true"));
        add_to_config(here, "[compute]\ntimeout_ms = 1000\n[limits]\ngas = '9e18'");
        TestNode::start_in(here)
    });
    seller.deposit("1000", "large");
    seller.send("POST /v1/slices?module=endless", &[], "").is_error(504, "deadline");
    assert_eq!(seller.kinds(), ["deposit", "stopped"]);
    let page = seller.send("GET /prices", &[], "").text();
    for prices in [page, seller.node.here.run("account prices").stdout] {
        assert!(prices.contains("timeout is charged"), "{prices}");
    }
}
