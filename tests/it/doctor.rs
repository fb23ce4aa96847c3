//! `node doctor` checks the data directory.

use crate::support::fixtures::{ECHO, returning, returning_wasm};
use crate::support::{Workplace, blake3};

const DOCTOR: &str = "doctor --engines winch";

#[test]
fn doctor_names_each_problem_of_the_config_and_the_modules() {
    let here = Workplace::new();
    let damaged = returning_wasm(1);
    let gone = returning(2);
    for (name, module) in
        [("damaged", &*damaged), ("gone", gone.as_bytes()), ("echo", ECHO.as_bytes())]
    {
        here.file("module", module);
        here.run(&format!("module add module --name {name}")).output();
    }
    here.file("root/file", "");
    here.run("runtime add mine --module gone --root root").output();
    let sound = here.run(DOCTOR);
    assert!(
        sound.code == 0 && sound.stderr.contains("3 stored modules and 1 runtime"),
        "{sound:?}"
    );

    here.run("module remove gone").output();
    here.file(format!("node-data/state/modules/{}.wasm", blake3(damaged)), returning_wasm(3));
    here.config(
        "[serve]\nlisten = '0.0.0.0:0'\ntls_certificate = 'none.pem'\ntls_key = 'none.pem'\n\
        [gate]\nimports = 1\n[market]\nunit = 'EUR'\nprices = { default = {}, ehco = {} }",
    );
    let ran = here.run(&format!("{DOCTOR} --json"));
    let report: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
    let expected = [
        "`serve.tls_certificate`",
        "`serve.listen`",
        "`market.prices.ehco`",
        "module `damaged`",
        "module `echo`: the stored module is no longer admitted",
        "runtime `mine`",
    ];
    assert!(ran.code == 1 && expected.iter().all(|it| ran.stderr.contains(it)), "{ran:?}");
    assert_eq!(report["problems"].as_array().unwrap().len(), expected.len());

    here.config("[compute]\npriority = 'high'");
    here.run(DOCTOR).is_error("config.toml:2");
}
