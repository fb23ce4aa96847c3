//! `--invoke`, composed components, and imports beyond WASI.

use serde_json::{Value, json};

use crate::support::{Ran, Workplace, root};

/// Returns a node with the composed component `app`.
fn with_app() -> Workplace {
    let (here, app) = (Workplace::new(), root().join("tests/vectors/link-v2-parts.wat"));
    here.node(["module", "add", app.to_str().unwrap(), "--name", "app"]).output();
    here
}

fn call(here: &Workplace, function: &str, slice: impl AsRef<[u8]>) -> (Ran, String) {
    here.file("slice", slice);
    let ran = here.run(&format!("run --module app --invoke {function} --out out slice"));
    (ran, std::fs::read_to_string(here.path("out/slice.output")).unwrap_or_default())
}

fn everything() -> Value {
    json!({
        "on": true, "low": -32768, "high": u64::MAX, "half": 0.1, "full": "-Infinity",
        "letter": "\u{1f600}", "words": ["", "a\"\\\n\u{1}\u{e9}", "long ".repeat(30_000)],
        "bytes": [0, 255], "shapes": ["none", {"small": -1}, {"real": 2.5}],
        "access": ["read", "run"], "maybe": {"some": null}, "tried": {"err": "no"},
    })
}

#[test]
fn values_of_each_type_pass_between_two_components() {
    let here = with_app();
    let (_, output) = call(&here, "echo", json!({ "value": everything() }).to_string());
    assert_eq!(serde_json::from_str::<Value>(&output).unwrap(), everything());
    here.run("verify out/slice.proof slice --engines all").is(0, "agree\n", "");
    for shape in [r#""none""#, r#"{"small":-128}"#, r#"{"real":-1.5}"#, r#"{"large":4294967296}"#] {
        assert_eq!(call(&here, "echo-shape", format!("[{shape}]")).1, format!("{shape}\n"));
    }
}

#[test]
fn arguments_are_an_array_an_object_or_the_only_one() {
    let here = with_app();
    for slice in ["-7", " [ -7 ]\r\n", "\u{feff}{\"n\\u0075mber\": -7}"] {
        let (ran, output) = call(&here, "boxed", slice);
        assert_eq!(output, "-7\n", "{slice}: {ran:?}");
        assert_eq!(ran.stderr, "log: `slice`: warn library: dropped\n", "the destructor runs once");
    }
    assert_eq!(call(&here, "setting --env \u{1f600}=b=c", r#""\ud83d\ude00""#).1, "\"b=c\"\n");
    assert_eq!(call(&here, "setting", r#""other""#).1, "null\n");
}

#[test]
fn a_wrong_call_says_what_is_expected() {
    let here = with_app();
    for (function, slice, expected) in [
        ("boxed", &b"2147483648"[..], "an integer from -2147483648 to 2147483647 at byte 0"),
        ("boxed", b"[1, 2]", "an array of length 1"),
        ("boxed", b"[1,]", "an array of length 1"),
        ("boxed", b"1 2", "their end at byte 2"),
        ("boxed", b"{}", "the field `number`"),
        ("boxed", br#"{"number": 1, "number": 2}"#, "`number` only once"),
        ("boxed", br#"{"numbr": 1}"#, r#"one of (number) instead of "numbr""#),
        ("boxed", b"\xff\xfe1\0", "UTF-8 instead of UTF-16"),
        ("boxed", b"", "an array or an object with (number)"),
        ("setting", b"plain", "a string in double quotes"),
        ("setting", b"\"\xff\"", "a string in UTF-8"),
        ("setting", br#""\ud83d""#, "the rest of a value"),
        ("echo-shape", br#""small""#, r#"{"small": VALUE}"#),
        ("echo-shape", br#"[{"real": 1e39}]"#, "a number that fits f32"),
        ("other", b"", "invoke one of: acme:app/more@1.0.0#beyond,"),
        ("push", b"", "called `acme:cloud/queue@1.0.0#push`, which the node does not provide"),
        // The library's memory begins there.
        ("acme:app/more@1.0.0#beyond", b"65536", "out of bounds"),
    ] {
        let (ran, _) = call(&here, function, slice);
        assert!(ran.code == 1 && ran.stderr.contains(expected), "{expected}: {ran:?}");
    }
    here.run("run --module image --invoke main slice").is_error("omit --invoke");
}

#[test]
fn a_module_shows_its_signatures_and_missing_imports() {
    let here = with_app();
    let shown = here.run("module show app").output();
    for line in [
        "warning: the node does not provide `acme:cloud/queue@1.0.0#push`",
        "function   setting: func(key: string) -> option<string>\n",
        "func(value: variant { none, small: s8, real: f32, large: u64 })",
    ] {
        assert!(shown.contains(line), "{line}: {shown}");
    }
    let functions = &here.run("module show app --json").json()[0]["functions"];
    assert_eq!(functions[2], "boxed: func(number: s32) -> s32");
}

#[test]
fn the_hint_for_a_main_in_initialize_works() {
    let here = Workplace::new();
    let program = crate::support::wasi::cat("in/slice").replace("_start", "_initialize");
    here.file("slice", "text");
    here.file("old.wat", &program);
    here.run("run --module old.wat slice").is_error("also export an empty function `_start`");
    here.file("new.wat", program.replacen("(memory", r#"(func (export "_start")) (memory"#, 1));
    here.run("run --module new.wat slice --out .").output();
    assert_eq!(std::fs::read(here.path("slice.output")).unwrap(), b"text");
}
