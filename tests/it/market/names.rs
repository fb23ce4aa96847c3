//! Prices follow names, and no other setting stands in the way of a revocation.

use rustix::process::Signal;

use super::RUN;
use crate::models::alphabet;
use crate::support::fixtures::COPY;
use crate::support::seller::{Seller, add_to_config, money, new_bearer};
use crate::support::{TestNode, wait_until};

#[test]
fn a_lane_follows_its_module_and_its_model() {
    let seller = Seller::started_by(|here| {
        add_to_config(here, "[market.prices.tool]\nrun = '5'\n[market.prices.chat]\nrun = '7'");
        TestNode::start_in(here)
    });
    let here = seller.node.here.clone();
    seller.deposit("100", "first");
    let lanes = |seller: &Seller| {
        let list = seller.send("GET /v1/price-list", &[], "").json();
        list["price_list"]["lanes"].as_array().unwrap().len()
    };
    assert_eq!(lanes(&seller), 1);
    for version in ["16)", "17)"] {
        here.file("tool.wat", COPY.replace("16)", version));
        assert_eq!(here.run("module add tool.wat --name tool").code, 0);
        let ran = seller.send("POST /v1/slices?module=tool", &[], "");
        assert!(money(&ran.headers["slice-cost"]) > money("5"));
    }
    alphabet(&here);
    here.run("model add alphabet --name chat").output();
    assert_eq!(lanes(&seller), 3);
    here.run("model remove chat").output();
    assert_eq!(here.run("module remove tool").code, 0);
    assert_eq!(lanes(&seller), 1);
    assert_eq!(lanes(&Seller { node: seller.node.kill_and_restart(), ..seller }), 1);
}

#[test]
fn a_revocation_takes_effect_beside_any_faulty_setting() {
    let seller = Seller::new();
    let here = &seller.node.here;
    let faults = [
        "[limits]\ngas = 'much'",
        "[serve]\ntls_certificate = 'none.pem'\ntls_key = 'none.pem'",
        "[tokens.broken]\nhash = 1",
        "unfinished = ",
    ];
    let bearers: Vec<String> =
        (0..5).map(|at| new_bearer(here, &format!("leaked-{at} --permission run"))).collect();
    let status =
        |bearer: &str| seller.node.request(RUN, &[("authorization", bearer)], b"").status();
    let config = || std::fs::read_to_string(here.path("node-data/config.toml")).unwrap();
    for (at, fault) in faults.into_iter().enumerate() {
        add_to_config(here, fault);
        assert_eq!(status(&bearers[at]), 200);
        let revoked = here.run(&format!("token revoke leaked-{at}"));
        assert_eq!((revoked.code, status(&bearers[at])), (0, 401), "{revoked:?}");
        here.config(config().replace(fault, ""));
    }
    here.config(config().replace("leaked-4", "renamed") + "[limits]\ngas = 'much'");
    seller.node.signal(Signal::HUP);
    wait_until("the refusal", || status(&bearers[4]) == 401);
    assert_eq!(seller.send("GET /v1/account", &[], "").status(), 200);
}
