//! The web UI as a browser receives it: its headers, its content, and escaping of untrusted text.
//! `tests/page/click_through.py` uses it in a real browser.

mod markup;
pub mod permissions;
mod assets;
mod market;
mod runs;

use std::fmt::Write as _;
use std::net::TcpListener;

use compute_proof::SliceProof;
use serde_json::Value;

use self::markup::{Element, Html, unescape};
use crate::support::fixtures::{FAILING, returning};
use crate::support::{Message, TestNode, Workplace, root, wait_until};

/// Number of scripts on each page.
const SCRIPTS: usize = 14;

const PARTS: [&str; 6] = ["overview", "slices", "runs", "modules", "prices", "courier"];

/// A node without models and prices has no link to these.
const UNUSED_PAGES: [&str; 3] = ["/chat", "/customers", "/earnings"];

/// Starts a node with a run and a module, and returns the paths of its pages: those in the
/// navigation, the unused ones, and two of runs.
fn node_with_pages() -> (TestNode, Vec<String>) {
    let node = TestNode::start();
    run_slice(&node, &[], "workload=transcode&id=one", b"slice");
    add_unnamed(&node, &[], &returning(0));
    let mut paths = navigation(&page_of(&node, &[], "/"));
    assert!(paths.len() >= 8, "{paths:?}");
    paths.extend(UNUSED_PAGES.into_iter().chain(["/runs/one", "/runs/none"]).map(str::to_owned));
    (node, paths)
}

/// Returns the addresses in the navigation of a page.
fn navigation(page: &Html) -> Vec<String> {
    let inside = page.elements.iter().skip_while(|element| element.name != "nav");
    let inside = inside.take_while(|element| element.name != "main");
    inside.filter_map(|element| element.attribute("href")).map(str::to_owned).collect()
}

/// Requests of the page. `headers` has a token, if the node has tokens.
/// Runs a slice, and returns its proof.
#[track_caller]
fn run_slice(node: &TestNode, headers: &[(&str, &str)], query: &str, slice: &[u8]) -> Value {
    let response = node.request(&format!("POST /v1/slices?{query}"), headers, slice);
    assert_eq!(response.status(), 200, "{}", response.text());
    response.json()
}

/// Adds a module without a name, and returns its digest.
#[track_caller]
fn add_unnamed(node: &TestNode, headers: &[(&str, &str)], module: &str) -> String {
    let response = node.request("POST /v1/modules", headers, module.as_bytes());
    assert_eq!(response.status(), 201, "{}", response.text());
    response.json()["digest"].as_str().unwrap().to_owned()
}

/// Gets a page or a part of one, whose addresses are then paths of the node. All of them must
/// be relative, because a proxy can have the node below a path.
#[track_caller]
fn page_of(node: &TestNode, headers: &[(&str, &str)], path: &str) -> Html {
    let mut page = parse(&node.request(&format!("GET {path}"), headers, b""));
    let is_nested = ["/runs/", "/proofs/", "/page/run/"].iter().any(|it| path.starts_with(it));
    let addresses = page.elements.iter_mut().flat_map(|element| &mut element.attributes);
    for (name, address) in addresses {
        let is_elsewhere = address.starts_with('#') || address.starts_with("data:");
        if !["href", "src", "action"].contains(&&**name) || is_elsewhere {
            continue;
        }
        let below = match is_nested {
            true => address.strip_prefix("../"),
            false => Some(address.strip_prefix("./").unwrap_or(address)),
        };
        let below = below.filter(|below| !below.starts_with(['/', '.']));
        *address = format!("/{}", below.unwrap_or_else(|| panic!("{path} leads to {address}")));
    }
    page
}

/// Parses a document or a part of one, and asserts that it is well formed.
#[track_caller]
fn parse(response: &Message) -> Html {
    let text = String::from_utf8(response.body.clone()).unwrap();
    assert_eq!(response.headers["content-type"], "text/html; charset=utf-8", "{text}");
    Html::parse(&text).unwrap_or_else(|fault| panic!("{fault}\n{text}"))
}

#[test]
fn each_page_has_a_strict_content_policy() {
    let (node, paths) = node_with_pages();
    for path in paths.iter().chain(&PARTS.map(|part| format!("/page/{part}"))) {
        let response = node.get(path);
        let header = |name: &str| response.headers.get(name).map_or("", String::as_str);
        assert_eq!(response.status(), if path == "/runs/none" { 404 } else { 200 }, "{path}");
        assert_eq!(
            header("content-security-policy"),
            "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src \
            'self' data: blob:; media-src 'self' blob:; form-action 'self'; frame-ancestors 'none'; \
            base-uri 'none'",
            "{path}"
        );
        assert_eq!(header("x-content-type-options"), "nosniff", "{path}");
        assert_eq!(header("referrer-policy"), "no-referrer", "{path}");
        assert_eq!(header("cache-control"), "no-store", "{path}");
        parse(&response);
    }
    assert_eq!(node.get("/page/none").status(), 404);
    assert_eq!(node.request("POST /", &[], b"").status(), 405);
}

#[test]
fn the_pages_are_complete_without_scripts() {
    let (node, _) = node_with_pages();
    for (path, part) in [("/runs", "slices"), ("/prices", "prices"), ("/courier", "courier")] {
        let (page, text) = (page_of(&node, &[], path), node.get(&format!("/page/{part}")).text());
        assert!(page.text.contains(&text), "{part}\n{text}\n{}", page.text);
        assert!(page.elements.iter().any(|element| element.is("data-part", part)), "{part}");
    }
    for (path, text) in [
        ("/", "href=\"runs/one\""),
        ("/chat", "No chat model yet"),
        ("/runs", "1 run, of which 0 failed"),
        ("/modules", "1 module, "),
        ("/customers", "No customers yet"),
        ("/status", "Public key"),
    ] {
        assert!(page_of(&node, &[], path).text.contains(text), "{path}");
    }
}

#[test]
fn the_navigation_omits_pages_that_a_node_does_not_use() {
    let links = |node: &TestNode, headers: &[(&str, &str)]| {
        let links = navigation(&page_of(node, headers, "/"));
        UNUSED_PAGES.map(|page| links.iter().any(|link| link.ends_with(page)))
    };
    assert_eq!(links(&TestNode::start(), &[]), [false; 3]);
    let seller = market::selling_node();
    assert_eq!(links(&seller, &[("authorization", "Bearer boss")]), [false, true, true]);
}

#[test]
fn only_a_rerun_makes_a_result_verified() {
    let (node, paths) = node_with_pages();
    assert!(page_of(&node, &[], "/runs/one").text.contains(">signed<"));
    for path in paths {
        assert!(!page_of(&node, &[], &path).text.to_lowercase().contains("verified"), "{path}");
    }
}

#[test]
fn each_page_is_accessible() {
    let (node, paths) = node_with_pages();
    let pages = paths.iter().map(|path| (&**path, page_of(&node, &[], path)));
    let seller = market::selling_node();
    market::buy(&seller, "shop", "one");
    let of_market = ["/account?account=shop", "/customers", "/earnings", "/prices"]
        .map(|path| (path, page_of(&seller, &[("authorization", "Bearer boss")], path)));
    for (path, page) in pages.chain(of_market) {
        let all = |name: &str| {
            page.elements.iter().filter(move |element| element.name == name).collect::<Vec<_>>()
        };
        for one in ["h1", "main", "title", "header", "footer", "nav"] {
            assert_eq!(all(one).len(), 1, "{path}: {one}");
        }
        let levels = page
            .elements
            .iter()
            .filter_map(|element| element.name.strip_prefix('h')?.parse::<u8>().ok());
        levels.fold(0, |before, level| {
            assert!(level <= before + 1, "{path}: a heading level is skipped");
            level
        });
        assert_eq!(all("html")[0].attribute("lang"), Some("en"));
        assert!(all("th").iter().all(|cell| cell.attribute("scope").is_some()), "{path}");
        assert_eq!(all("caption").len(), all("table").len(), "{path}");
        let has_type =
            |button: &&Element| button.is("type", "button") || button.is("type", "submit");
        assert!(all("button").iter().all(has_type), "{path}");
        for named in all("progress").iter().chain(&all("nav")) {
            assert!(named.attribute("aria-label").is_some(), "{path}: {named:?}");
        }
        let controls = ["input", "select", "textarea"].map(all).concat();
        let unnamed = controls.iter().filter(|it| it.attribute("aria-label").is_none());
        assert_eq!(unnamed.count(), all("label").len(), "{path}: each control is in a label");
        let exists = |id: &str| page.elements.iter().any(|element| element.is("id", id));
        for element in &page.elements {
            let inside = element.attribute("href").and_then(|href| href.strip_prefix('#'));
            for id in ["for", "aria-labelledby"]
                .into_iter()
                .filter_map(|name| element.attribute(name))
                .chain(inside)
            {
                assert!(exists(id), "{path}: {id}");
            }
        }
        let first = page.elements.iter().find(|element| element.name == "a").unwrap();
        assert!(first.is("href", "#main"), "{path}: the first link skips to the main part");
    }
}

#[test]
fn the_page_sends_no_request_to_other_servers() {
    let (node, paths) = node_with_pages();
    let mut assets = Vec::new();
    for path in &paths {
        let page = page_of(&node, &[], path);
        for element in &page.elements {
            for name in ["href", "src", "action", "poster", "srcset", "data-download", "data-post"]
            {
                let Some(address) = element.attribute(name) else { continue };
                let is_here = address.starts_with('/') && !address.starts_with("//");
                assert!(
                    is_here || address.starts_with('#') || address.starts_with("data:image/"),
                    "{path}: {address}"
                );
                if element.name == "script" || element.is("rel", "stylesheet") {
                    assets.push(address.to_owned());
                }
            }
            assert!(
                element
                    .attributes
                    .iter()
                    .all(|(name, _)| name != "style" && !name.starts_with("on")),
                "{element:?}"
            );
        }
        assert!(!page.text.contains("<style") && !page.text.contains("<script>"), "{path}");
    }
    assets.sort();
    assets.dedup();
    assert_eq!(assets.len(), SCRIPTS + 1);
    for address in assets {
        let text = String::from_utf8(node.get(&address).body).unwrap();
        let is_code = |line: &&str| !line.trim_start().starts_with(['/', '*']);
        let text = text.lines().filter(is_code).collect::<Vec<_>>().join("\n");
        let text = text.replace("http://www.w3.org/1999/xhtml", "a namespace");
        assert!(!text.contains(".js';"), "{address} has an import without a digest");
        for reach in ["http:", "https:", "//\"", "@import", "url("] {
            assert!(!text.contains(reach), "{address} has {reach}");
        }
    }
}

#[test]
fn untrusted_text_on_the_page_is_escaped() {
    let node = TestNode::start();
    let names = [
        "<script>alert(1)</script>",
        "\"><img/src=x/onerror=alert(1)>",
        "'-alert(1)-'",
        "javascript:alert(1)",
        "</title></table></main>",
        "../../v1/modules",
        "?a=b#c&amp;%2e",
        "..",
    ];
    for name in names {
        run_slice(&node, &[], &format!("workload=transcode&id={}", encoded(name)), name.as_bytes());
    }
    let page = page_of(&node, &[], "/");
    let allowed = ["script", "img"];
    let found: Vec<&str> = page
        .elements
        .iter()
        .map(|element| &*element.name)
        .filter(|name| allowed.contains(name))
        .collect();
    assert_eq!(found, ["script"; SCRIPTS], "only the scripts of the page itself");
    for name in names {
        let shown = page.titles_and_texts().any(|text| unescape(text) == name);
        assert!(shown, "{name}");
        if name == ".." {
            continue;
        }
        let address = format!("/runs/{}", encoded(name));
        assert!(page.elements.iter().any(|element| element.is("href", &address)), "{address}");
        let proof = page_of(&node, &[], &address);
        assert!(proof.titles_and_texts().any(|text| unescape(text) == name), "{name}");
        assert_eq!(
            proof.elements.iter().filter(|element| element.name == "script").count(),
            SCRIPTS,
            "{name}"
        );
    }
    for path in ["/runs/%00", "/runs/%E2%80%AE", "/runs/%ff", &format!("/runs/{}", "a".repeat(200))]
    {
        let response = node.get(path);
        assert!([400, 404].contains(&response.status()), "{path}");
        assert!(!String::from_utf8_lossy(&response.body).contains('\u{202e}'));
    }
}

/// A record on disk may have any text as the module's owner.
#[test]
fn bidirectional_controls_on_the_page_are_escaped() {
    let node = TestNode::start();
    let digest = add_unnamed(&node, &[], &returning(0));
    let record = node.here.path(format!("node-data/state/modules/{digest}.json"));
    let text = std::fs::read_to_string(&record).unwrap();
    std::fs::write(&record, text.replace("\"owner\"", "\"\u{202e}<b>\\u001b[2J\"")).unwrap();
    let part = page_of(&node, &[], "/page/modules");
    assert!(part.text.contains("\\u{202e}&lt;b&gt;\\u{1b}[2J"), "{}", part.text);
    std::fs::write(&record, "{").unwrap();
    let part = page_of(&node, &[], "/page/modules");
    assert!(
        part.text.contains("its record is damaged") && part.text.contains(&digest),
        "{}",
        part.text
    );
}

#[test]
fn the_page_shows_a_proof_unchanged() {
    let node = TestNode::start();
    let ran = run_slice(&node, &[], "workload=transcode&id=a%2Fb", b"slice");
    let page = page_of(&node, &[], "/proofs/a%2Fb");
    let json = page
        .text
        .split("<pre")
        .nth(1)
        .and_then(|rest| rest.split_once('>')?.1.split("</pre>").next())
        .unwrap();
    let shown = SliceProof::from_json(unescape(json).as_bytes()).unwrap();
    let accept = [("accept", "application/vnd.compute-host.proof")];
    let stored = node.request("GET /v1/proofs/a%2Fb", &accept, b"").body;
    assert_eq!(shown.to_bytes(), stored);
    for member in ["claim", "proof", "signer", "signature"] {
        let value = ran[member].as_str().unwrap();
        assert!(page.titles_and_texts().any(|text| text == value), "{member}");
    }
    let downloads: Vec<_> =
        page.elements.iter().filter_map(|element| element.attribute("data-download")).collect();
    assert_eq!(downloads, ["/v1/proofs/a%2Fb"; 2]);
}

#[test]
fn a_run_has_a_page_with_its_reason_and_its_output() {
    let node = TestNode::start();
    let counting = std::fs::read(root().join("guest-workloads/dist/word-count-rust.wasm")).unwrap();
    node.add_module("word-count", counting);
    node.add_module("failing", FAILING);
    run_slice(&node, &[], "module=failing&id=bad", b"x");
    let bad = page_of(&node, &[], "/runs/bad").text;
    let at = |text: &str| bad.find(text).unwrap_or_else(|| panic!("{text} is missing in {bad}"));
    assert!(at("no such column") < at("Slice id") && at("Slice id") < at("Signed claim"));
    run_slice(&node, &[], "module=word-count&id=good", b"two words");
    let task = node.submit(&[], "module=word-count&id=kept", b"three more words");
    node.finished_task(&[], &task);
    let good = page_of(&node, &[], "/runs/good").text;
    assert!(unescape(&good).contains(node.get("/runs/good/output").text().trim()), "{good}");
    let output = node.get("/runs/good/output");
    assert_eq!(output.headers["content-disposition"], "attachment; filename=\"output\"");
    assert_eq!(output.headers["content-type"], "application/octet-stream");
    let node = node.restart();
    assert_eq!(node.get("/runs/good/output").body, output.body, "the owner's outputs are cached");
    std::fs::remove_file(node.here.path("node-data/cache/outputs")).unwrap();
    assert!(page_of(&node, &[], "/runs/good").text.contains("the output is no longer in memory"));
    let by_task = page_of(&node, &[], &task.replace("/v1/slices", "/runs")).text;
    let kept = node.get("/runs/kept/output").text();
    assert!(unescape(&by_task).contains(kept.trim()), "a task's output is kept: {by_task}");
    let found = page_of(&node, &[], "/runs?show=failed&module=failing&id=").text;
    assert!(found.contains("runs/bad") && !found.contains("runs/good"), "{found}");
}

#[test]
fn the_page_shows_the_ten_newest_runs() {
    let node = TestNode::start();
    for number in 0..13 {
        run_slice(&node, &[], &format!("workload=transcode&id=slice-{number}"), b"slice");
    }
    let part = page_of(&node, &[], "/page/runs");
    let shown: Vec<_> =
        part.elements.iter().filter_map(|element| element.attribute("href")).collect();
    let expected: Vec<String> =
        (3..13).rev().map(|number| format!("/runs/slice%2D{number}")).collect();
    assert_eq!(shown[..10], expected);
    assert_eq!(shown[10..], ["/runs"]);
}

#[test]
fn the_page_shows_price_bands_and_a_plot() {
    let node = TestNode::start();
    assert!(page_of(&node, &[], "/page/prices").text.contains("No offer has come"));
    for (at, price) in [100, 500, 200, 400, 300].iter().enumerate() {
        let few = page_of(&node, &[], "/page/prices");
        assert!(!few.text.contains("class=\"band\""));
        let offer =
            format!("{{\"price\": {price}, \"lane\": \"transcode\", \"provider\": \"p{at}\"}}");
        let json = [("content-type", "application/json")];
        let response = node.request("POST /v1/prices", &json, offer.as_bytes());
        assert_eq!(response.status(), 201, "{}", response.text());
    }
    let part = page_of(&node, &[], "/page/prices");
    let cells = "data-label=\"Lower quartile\">200</td><td class=\"number\" \
    data-label=\"Median\">300</td><td class=\"number\" data-label=\"Upper quartile\">400</td>";
    assert_eq!(part.text.matches(cells).count(), 2, "in its lane and in `all`: {}", part.text);
    assert_eq!(part.elements.iter().filter(|element| element.is("class", "offer")).count(), 5);
    let plot = part.elements.iter().find(|element| element.name == "svg").unwrap();
    assert_eq!((plot.attribute("role"), plot.attribute("xmlns")), (Some("img"), None));
    assert!(plot.is("aria-label", "Prices of 5 offers over time, from 100 to 500"), "{plot:?}");
}

/// Percent-encodes `text` for an address, including every character that can be.
fn encoded(text: &str) -> String {
    text.bytes().fold(String::new(), |mut encoded, byte| {
        match byte.is_ascii_alphanumeric() {
            true => encoded.push(char::from(byte)),
            false => drop(write!(encoded, "%{byte:02X}")),
        }
        encoded
    })
}

#[test]
fn the_page_says_which_peer_gets_no_bundles_and_why() {
    let gone = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = gone.local_addr().unwrap();
    // Each connection is closed at once.
    std::thread::spawn(move || gone.incoming().for_each(drop));
    let node = TestNode::start();
    let key = Workplace::new().public_key();
    node.here.run(&format!("compute courier peer add bob {key} http://{address}")).output();
    node.here.file("bundle", "a bundle");
    node.here.run("compute courier send bundle alice --to bob").output();
    wait_until("the page to name the peer", || {
        let part = page_of(&node, &[], "/page/courier").text;
        part.contains("data-label=\"To\">bob</td>") && part.contains("data-label=\"Why\"")
    });
}
