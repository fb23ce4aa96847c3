//! A word after an option whose value needs `=`.

use crate::support::Workplace;
use crate::support::wasi::cat;

#[test]
fn a_failed_command_names_the_form_with_an_equals_sign() {
    let here = Workplace::sharing_code();
    here.file("a.wat", cat("in/slice"));
    here.file("in/a", "a");
    std::fs::create_dir(here.path("empty")).unwrap();
    for (line, form) in [
        ("compare a.wat a.wat in --search 1000", "`--search=1000`"),
        ("compare --search 1000 a.wat a.wat in", "`--search=1000`"),
        ("compute compare a.wat a.wat --shrink small in", "`--shrink=small`"),
        ("compare a.wat a.wat in --shrink empty", "`--shrink=empty`"),
        ("courier send --seal dora in/a", "`--seal=dora`"),
    ] {
        here.run(line).is_error(form);
    }
    for line in ["in --search none", "--shrink in none", "--shrink --json none", "-- --shrink x"] {
        let ran = here.run(&format!("compare a.wat a.wat {line}"));
        assert!(ran.code == 2 && !ran.stderr.contains("the value of"), "{line}: {ran:?}");
    }
    assert_eq!(here.run("compare a.wat a.wat --engines wasmi --shrink in").code, 0);
}

#[test]
fn send_refuses_another_peer_after_seal() {
    let here = Workplace::new();
    for (peer, option) in [("bob", "--default"), ("carol", "")] {
        let key = Workplace::new().public_key();
        here.run(&format!("courier peer add {peer} {key} {option}")).output();
    }
    here.file("pay", "only for carol");
    here.file("carol", "a file");
    let send = |line| here.run(&format!("courier send {line}"));
    for line in [
        "pay --to bob --seal carol",
        "pay --seal carol --to bob",
        "pay --seal carol",
        "--files pay --seal carol",
        "--sender anna --seal carol pay",
    ] {
        send(line).is_error("`--seal=carol`");
        send(line).is_error("`--seal --sender carol`");
    }
    assert!(here.run("courier list --json").json().is_empty());
    for line in [
        "pay --seal=carol",
        "pay --seal --sender carol",
        "pay anna --seal",
        "--files pay --seal ./carol",
        "--seal carol",
        "pay --seal bob",
    ] {
        let ran = send(line);
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
    }
    send("pay --seal carl").is_error("`--seal=PEER`");
}
