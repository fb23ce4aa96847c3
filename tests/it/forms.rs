//! Forms of input: the same quantity, list or word is read alike wherever people write it.

use serde_json::Value;

use crate::support::{Ran, TestNode, Workplace};

/// Limits of the job in the first line of a `--json` output.
#[track_caller]
fn limits(ran: &Ran) -> Value {
    assert_eq!(ran.code, 0, "{ran:?}");
    ran.json()[0]["job"]["limits"].clone()
}

#[test]
fn a_quantity_is_read_alike_wherever_it_is_written() {
    let node = TestNode::start();
    let of_request = |query: &str| {
        let sent = node.post(&format!("/v1/slices?workload=transcode&{query}"), b"a slice");
        sent.json()["job"]["limits"].clone()
    };
    let expected = of_request("memory_bytes=67108864&gas=2000000000");
    assert_eq!(
        (&expected["memory_bytes"], &expected["gas"]),
        (&67_108_864.into(), &2_000_000_000.into())
    );

    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    for (memory, gas) in [("64MiB", "2e9"), ("64 mb", "2G"), ("65536k", "2_000_000_000")] {
        let query = format!("memory_bytes={}&gas={gas}&timeout_ms=2m", memory.replace(' ', "%20"));
        assert_eq!(of_request(&query), expected, "{query}");
        let options = ["--memory", memory, "--gas", gas, "--timeout", "2m", "--jobs", "0_1"];
        let run = ["compute", "run", "transcode.slice", "--json"];
        assert_eq!(limits(&here.node([&run[..], &options].concat())), expected, "{options:?}");
        let other = Workplace::new();
        other.file("transcode.slice", "a slice");
        other.config(format!(
            "[limits]\nmemory_bytes = '{memory}'\ngas = '{gas}'\n[compute]\ntimeout_ms = '2m'\n"
        ));
        assert_eq!(limits(&other.node(run)), expected, "{memory}, {gas}");
    }
    for (parameter, why) in [
        ("memory_bytes=much", "`memory_bytes`: a size is expected"),
        ("memory_bytes=5GiB", "`memory_bytes`: it must be from 1 to 4294967296"),
        ("gas=10MB", "`gas`: a whole number is expected"),
        ("timeout_ms=2x", "`timeout_ms`: a time with its unit is expected"),
    ] {
        let refused = node.post(&format!("/v1/slices?workload=transcode&{parameter}"), b"a slice");
        let detail = refused.json()["detail"].as_str().unwrap().to_owned();
        assert!(refused.status() == 422 && detail.contains(why), "{parameter}: {detail}");
    }
    let ran = here.run("compute run transcode.slice --memory much");
    ran.is_error("'--memory <BYTES>': a size is");
}

#[test]
fn a_list_of_names_can_have_lines() {
    let here = Workplace::new();
    for name in ["transcode-a.slice", "more/transcode-b c.slice", "more/other.txt"] {
        here.file(name, name);
    }
    let expected = here.run("compute run transcode-a.slice more").output();
    assert_eq!(expected.lines().count(), 2);
    let list = "transcode-a.slice\r\n\r\n  more \r\n";
    let utf_16 = |to_bytes: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{list}").encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>()
    };
    for bytes in [list.into(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes)] {
        here.file("list", bytes);
        assert_eq!(here.run("compute run --files-from list").output(), expected);
    }
    here.file("list", "a.png\nb.png\n");
    here.file("empty", "\r\n");
    here.file(
        "net.onnx",
        std::fs::read(crate::support::root().join("examples/digits/digits.onnx")).unwrap(),
    );
    for command in ["run --workload transcode", "convert --to webp", "infer net.onnx"] {
        for (option, why) in
            [("--files-from empty", "it has no names"), ("--files0-from list", "use --files-from")]
        {
            let ran = here.run(&format!("compute {command} {option}"));
            ran.is_error(why);
        }
        let both = here.run(&format!("compute {command} --files-from list --files0-from list"));
        both.is_error("cannot be used with");
        let neither = here.run(&format!("compute {command}"));
        neither.is_error("<FILE|DIR>");
    }
}

#[test]
fn an_edited_list_of_peers_is_read() {
    let here = Workplace::new();
    let key = Workplace::new().public_key();
    here.run(&format!("compute courier peer add bob {key}")).output();
    let before = here.run("compute courier peer list").output();
    let path = here.path("node-data/state/courier/peers");
    let text = std::fs::read_to_string(&path).unwrap();
    for edited in [text.replace('\n', " \n\n"), text.trim_end().to_owned(), format!("\n {text}")] {
        std::fs::write(&path, &edited).unwrap();
        assert_eq!(here.run("compute courier peer list").output(), before, "{edited:?}");
    }
}

#[test]
fn a_sender_who_is_a_peer_may_be_meant_as_receiver() {
    let here = Workplace::new();
    here.config("[courier]\ndestination = \"bob\"\n");
    here.file("bundle", "a bundle");
    for name in ["bob", "carol"] {
        let key = Workplace::new().public_key();
        here.run(&format!("compute courier peer add {name} {key}")).output();
    }
    let send = |words: &str| here.run(&format!("compute courier send bundle {words}")).stderr;
    let for_bob = "note: the bundle of `alice` is for the peer `bob`\n";
    assert_eq!(send("alice"), for_bob);
    assert!(send("carol").contains("write `--to carol`"));
    assert_eq!(send("alice --to carol"), for_bob.replace("bob", "carol"));
    assert_eq!(send("carol --to bob"), for_bob.replace("alice", "carol"));
    here.config("");
    assert!(send("alice").contains("waits for a destination; set one with"));
}

#[test]
fn files_in_the_wrong_order_are_named() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.run("compute run --out . transcode.slice").output();
    for (command, why) in [
        ("verify transcode.slice transcode.slice.proof", "`transcode.slice.proof` is the proof"),
        ("infer seven.png digits.onnx", "`digits.onnx` is one; name the model first"),
    ] {
        let ran = here.run(&format!("compute {command}"));
        ran.is_error(why);
    }
}

#[test]
fn an_offer_in_json_is_an_object() {
    let here = Workplace::new();
    here.file("offers.json", "\u{feff}\r\n [ {\"price\": 120} ] \r\n");
    here.run("compute price offer --file offers.json").output();
    here.file("offers.json", "[[120, \"all\", \"anna\"]]");
    let ran = here.run("compute price offer --file offers.json");
    ran.is_error("an offer such as {\"price\": 120}");
}
