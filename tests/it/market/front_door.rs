//! A stranger becomes a customer, and the seller ends a month.

use rustix::process::Signal;

use super::RUN;
use crate::support::seller::{Seller, add_to_config};
use crate::support::{Workplace, wait_until};

const PAGE: (&str, &str) = ("accept", "text/html");

#[test]
fn prices_are_public_only_with_a_shop() {
    let seller = Seller::new();
    let node = &seller.node;
    for path in ["/shop", "/v1/price-list"] {
        node.get(path).is_error(401, "unauthorized");
    }
    let shop = "[market.shop]\nname = 'A <b>studio'\ncontact = 'Call us.'\npayment = 'In cash.'";
    add_to_config(&node.here, shop);
    node.signal(Signal::HUP);
    wait_until("the page", || node.get("/shop").status() == 200);
    let page = node.get("/shop").text();
    // 1,000 runs at 0.001, 800 × 10^9 gas at 1, and 1.2 GB at 1024 for a GiB.
    for text in ["A &lt;b&gt;studio", "Call us.", "In cash.", &node.here.public_key(), ">1945.41<"]
    {
        assert!(page.contains(text), "{text}: {page}");
    }
    assert_eq!(node.get("/v1/price-list").json()["price_list"]["unit"], "EUR");
    node.get("/v1/account").is_error(401, "unauthorized");
}

#[test]
fn an_invitation_works_for_a_remote_and_a_browser() {
    let seller = Seller::new();
    let node = &seller.node;
    let invite = format!("POST /page/invitation?name=lab&url={}/", node.url());
    seller.send(&invite, &[], "").is_error(403, "forbidden");
    let of_page = seller.send_as_staff(&invite, "").json()["link"].as_str().unwrap().to_owned();
    seller.send_as_staff(&invite, "").is_error(422, "malformed");
    let of_command = node.here.run("token invite cafe").stdout;
    let buyer = Workplace::new();
    for (name, link) in [("lab", &*of_page), ("cafe", of_command.trim())] {
        buyer.node(["remote", "add", name, link]).output();
        let account = buyer.run(&format!("account show --on {name} --json")).json();
        assert_eq!(account[0]["account"], format!("buyer:{name}"));
    }
    buyer.run(&format!("remote add cut {}", node.url())).is_error("needs --key");

    let refused = node.request("GET /runs/a", &[PAGE], b"");
    assert!(refused.status() == 401 && refused.text().contains("./../page/sign-in.js"));
    assert_eq!(refused.headers["www-authenticate"], "Bearer");
    let bearer = format!("Bearer {}", of_page.split_once("&token=").unwrap().1);
    let signed_in = node.request("POST /sign-in", &[("authorization", &bearer)], b"");
    let (cookie, attributes) = signed_in.headers["set-cookie"].split_once(';').unwrap();
    assert!(attributes.contains("HttpOnly"));
    let cookie = ("cookie", &*format!("other=1; {cookie}"));
    assert!(node.request("GET /account", &[PAGE, cookie], b"").text().contains("Account lab"));
    let foreign = ("origin", "https://other.test");
    node.request(RUN, &[cookie, foreign], b"").is_error(403, "cross_origin");
    assert!(node.post("/sign-out", b"").headers["set-cookie"].contains("=; Max-Age=0"));
    node.post("/sign-in", b"").is_error(401, "unauthorized");
}

#[test]
fn a_month_adds_up_in_cents() {
    let seller = Seller::new();
    let here = &seller.node.here;
    seller.deposit("200", "Überweisung");
    assert_eq!(here.run("account reverse deposit shop --reference Überweisung").code, 0);
    here.run("account reverse payout shop --reference Überweisung").is_error("no such entry");
    seller.deposit("20", "Überweisung");
    (0..9).for_each(|slice| drop(seller.send(RUN, &[], &slice.to_string())));
    here.run("account refund shop 0.02 --reference typo").is_error("that are not refunded");
    let bill = here.run("account bill shop --csv").stdout;
    let rows: Vec<&str> = bill.lines().map(|row| row.splitn(4, ',').last().unwrap()).collect();
    let expected = [
        "kind,work,token,entries,amount",
        "opening_balance,,,,0.00",
        "deposit,,,2,220.00",
        "charge,default,till,9,-0.01",
        "reversal,,,1,-200.00",
        "closing_balance,,,,19.99",
    ];
    assert_eq!(rows, expected);
    let later = seller.send("GET /v1/account/bill?month=2999-01", &[], "").json();
    assert_eq!([&later["opening"], &later["closing"]], ["19.99"; 2]);
    assert!(seller.send("GET /account?month=2999-01", &[], "").text().contains("19.99"));
    assert!(here.run("account export").stdout.starts_with("\u{feff}entry,"));
}
