//! Prices from statements on the buyer's board, and the choice among sellers.

use serde_json::json;

use super::{RUN, Trade, charging};

#[test]
fn a_checked_statement_becomes_an_offer_in_each_lane() {
    let lanes = "transcode = { run = '0', gas = '2' }\ninference = { run = '0' }\n";
    let trade = Trade::new(&(charging("0.001") + lanes));
    let buyer = &trade.buyer;
    trade.deposit();
    let ran = buyer.run(&format!("{RUN} --cost-max 9 --json")).json();
    let gas: u64 = ran.iter().map(|proof| proof["gas"].as_u64().unwrap()).sum();
    // The second `transcode` is a repeat, which pays no gas.
    for workload in ["transcode", "transcode", "inference"] {
        let line = format!("compute run --workload {workload} in/0 --on studio --cost-max 1");
        assert_eq!(buyer.run(&line).code, 0);
    }
    let statement = buyer.run("account statement --on studio").output();
    let import = || buyer.run("compute price import may --proofs out");
    let history = |lane: &str| {
        let offers = buyer.run(&format!("compute price history --json --lane {lane}")).json();
        json!(offers.iter().map(|it| [&it["provider"], &it["price"]]).collect::<Vec<_>>())
    };
    buyer.file("may", statement.replace("\"0.001\"", "\"0.002\""));
    assert_eq!((import().code, history("default@eur")), (1, json!([])));

    buyer.file("may", &statement);
    let imported = import();
    assert!(imported.code == 0 && imported.stderr.contains("`inference` gets no offer"));
    // The import checks the pinned key, and a plain check none.
    assert!(!imported.stderr.contains("--signer"), "{imported:?}");
    assert!(buyer.run("account statement check may").stderr.contains("anyone can sign"));
    let price = (6_000_000 * 1_000_000_000 + gas / 2) / gas;
    assert_eq!(history("default@eur"), json!([["studio", price]]));
    assert_eq!(history("transcode@eur"), json!([["studio", 2_000_000_000]]));
    assert_eq!(history("all"), json!([]));

    buyer.run("remote remove studio").output();
    let unknown = import();
    assert!(unknown.code == 2 && unknown.stderr.contains("add the seller"), "{unknown:?}");
}

#[test]
fn a_quote_finds_the_cheapest_seller() {
    let dear = Trade::new(&charging("0.002"));
    let cheap = Trade::of(dear.buyer.clone(), "lab", &charging("0.0005"));
    let buyer = &dear.buyer;
    cheap.deposit();
    let quote = || buyer.run(&format!("{RUN},lab --quote"));
    assert_eq!(quote().output(), "lab: about 0.003 EUR\nstudio: about 0.012 EUR\n");
    let ran = buyer.run(&format!("{RUN},lab --cost-max 0.003"));
    let choice = "running on `lab`, the cheapest: about 0.003 EUR; `studio`: about 0.012 EUR";
    assert_eq!(ran.stderr, format!("note: {choice}\ncost: 0.003 EUR on `lab`\n"));

    let _poor = Trade::of(dear.buyer.clone(), "poor", &charging("0.0001"));
    let ran = buyer.run(&format!("{RUN},lab,poor --cost-max 0.003"));
    assert!(ran.code == 0 && ran.stderr.starts_with("skipped: your balance on `poor`"), "{ran:?}");

    buyer.file("may", buyer.run("account statement --on lab").output());
    let paid = buyer.run("compute price import may --json").json().pop().unwrap();
    for provider in ["a", "b", "c", "d"] {
        let price = paid["price"].as_u64().unwrap() * 2;
        let offer = format!("compute price offer {price} --lane default@eur --provider {provider}");
        buyer.run(&offer).output();
    }
    let warnings = quote().stderr;
    assert!(warnings.starts_with("warning: `studio` asks") && !warnings.contains("`lab`"));
}
