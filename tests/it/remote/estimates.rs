//! Estimates before a purchase, and models that only the seller has.

use compute_market::Money;

use super::{RUN, Trade, charging};
use crate::models::alphabet;
use crate::support::fixtures::ENDLESS;
use crate::support::{noise, root};

fn charging_gas() -> Trade {
    let trade = Trade::new(&charging("0").replace(" }", ", gas = '1' }"));
    trade.deposit();
    trade
}

#[test]
fn a_job_that_the_funds_cannot_pay_is_not_started() {
    let trade = charging_gas();
    trade.buyer.file("endless.wat", ENDLESS);
    let run = |cap: &str| {
        trade
            .buyer
            .run(&format!("run --module endless.wat in/0 --gas 300M --on studio --cost-max {cap}"))
    };
    run("0.2").is_error("is estimated at 0.");
    assert_eq!(trade.node.here.run("account payout shop 99.8 --reference most").code, 0);
    run("50").is_error("and your balance is 0.20");
    assert_eq!(trade.used(), Money::ZERO);
}

#[test]
fn each_paid_result_is_written_when_the_cap_ends_a_command() {
    let trade = Trade::new(&charging("1"));
    trade.deposit();
    // Hashing the first file takes longest, so later ones use the cap up.
    trade.buyer.file("in/0", noise(1, 50 << 20));
    trade.buyer.run(&format!("{RUN} --cost-max 3.5")).is_error("--cost-max 3.50 EUR is not enough");
    let is_written = |index: &u64| trade.buyer.path(format!("out/{index}.output")).exists();
    assert_eq!(trade.used(), Money::from_units(3));
    assert!((1..6).filter(is_written).count() >= 2);
}

#[test]
fn a_paid_job_is_not_refused_for_its_estimate() {
    let trade = charging_gas();
    let run = |options: &str| trade.buyer.run(&format!("{RUN} --cost-max {options}"));
    assert_eq!([run("1").code, run("0.000000001").code], [0, 0]);
    run("0.000000001 --no-cache").is_error("is estimated at");
}

#[test]
fn the_quote_of_a_video_is_near_its_cost() {
    let trade = charging_gas();
    let buyer = &trade.buyer;
    std::fs::copy(root().join("examples/videos/lake.mp4"), buyer.path("lake.mp4")).unwrap();
    let run = |line: &str| {
        let convert = ["convert", "lake.mp4", "--to", "webm 64 speed=8", "--on", "studio"];
        buyer.node(convert.into_iter().chain(line.split(' ')))
    };
    let quote: Money = run("--quote --json").json()[0]["cost"].as_str().unwrap().parse().unwrap();
    assert_eq!(trade.used(), Money::ZERO);
    assert_eq!(run("--cost-max 100 --proof").code, 0);
    let used = trade.used();
    assert!(quote < used + used && used < quote + quote, "{quote} for {used}");
    let honest = buyer.run("account dispute lake.webm.proof lake.mp4 --on studio");
    assert!(honest.code == 1 && honest.stderr.contains("no job of the proof"), "{honest:?}");
    assert_eq!((buyer.run("account check --on studio").code, trade.used()), (0, used));
}

#[test]
fn a_model_of_the_seller_runs_by_its_name() {
    let trade = charging_gas();
    let Trade { node, buyer } = &trade;
    alphabet(&node.here);
    node.here.run("model add alphabet --name some/chat").output();
    node.here.run("model add alphabet --name chat").output();
    buyer.file("prompt.txt", "Hi");
    node.here.file("prompt.txt", "Hi");
    let expected = node.here.run("infer chat prompt.txt").stdout;
    let infer =
        |rest: &str| buyer.run(&format!("infer {rest} prompt.txt --on studio --cost-max 50"));
    for name in ["chat", "some/chat"] {
        let ran = infer(name);
        assert_eq!((ran.code, &ran.stdout), (0, &expected), "{ran:?}");
    }
    infer("other").is_error("the remote `studio`: no model `other`");
    infer("chat --audit 100%").is_error("needs the model on this machine");

    alphabet(buyer);
    buyer.run("model add alphabet --name chat").output();
    assert_eq!(infer("chat").code, 0);
    let config = std::fs::read_to_string(buyer.path("alphabet/config.json")).unwrap();
    buyer.file("alphabet/config.json", config + "\n");
    buyer.run("model remove chat").output();
    buyer.run("model add alphabet --name chat").output();
    infer("chat").is_error("`chat` is one model here, and another on `studio`");
}
