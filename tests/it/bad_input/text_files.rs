//! Text that people write for the node, as editors and shells of other systems save it.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::support::Workplace;

/// Returns text with a byte order mark and line ends of Windows, as PowerShell 5 writes it.
fn utf_16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_config_is_read_in_each_encoding_that_shows_itself() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    let text = "[limits]\n# für alle\ngas = 10\n";
    for config in [utf_16(text), format!("\u{feff}{text}").into(), text.into()] {
        here.config(config);
        let ran = here.run("compute run transcode.slice");
        assert_eq!((ran.code, &*ran.stdout), (1, "out_of_gas  transcode.slice\n"), "{ran:?}");
    }
    here.config(utf_16("[limits]\n\ngass = 10\n"));
    let ran = here.run("compute run transcode.slice");
    assert!(ran.stderr.contains("config.toml:3: unknown key `limits.gass`"), "{ran:?}");
    here.config(b"[limits]\n# f\xfcr alle\ngas = 10\n");
    let ran = here.run("compute run transcode.slice");
    let message = "config.toml:2: line 2 is not valid UTF-8";
    assert!(ran.stderr.contains(message) && ran.stderr.contains("save it as UTF-8"), "{ran:?}");
    here.config(&utf_16(text)[2..]);
    let ran = here.run("compute run transcode.slice");
    ran.is_error("UTF-16 without a byte order mark; save it as UTF-8");
}

#[test]
fn a_config_in_another_encoding_prevents_no_revocation() {
    let here = Workplace::new();
    assert_eq!(here.run("token new leaked --permission run --save").code, 0);
    let text = fs::read_to_string(here.path("node-data/config.toml")).unwrap();
    here.config(&utf_16(&text)[2..]);
    let ran = here.run("token revoke leaked");
    assert!(ran.code == 0 && ran.stderr.contains("the revocation is permanent"), "{ran:?}");
}

#[test]
fn a_setting_without_quotes_gets_the_remedy() {
    let here = Workplace::new();
    for value in ["127.0.0.1:7700", "[::1]:7700", "localhost:7700 # mine"] {
        here.config(format!("[serve]\nlisten = {value}\n"));
        let ran = here.run("compute run transcode.slice");
        assert!(ran.code == 2 && ran.stderr.contains("must be quoted"), "{ran:?}");
    }
}

#[test]
fn lists_and_keys_are_read_after_an_editor_of_windows() {
    let here = Workplace::new();
    let (key, other) = (here.public_key(), Workplace::new().public_key());
    here.run(&format!("compute courier peer add bob {other}")).output();
    here.run(&format!("key trust add anna {other}")).output();
    for (list, command) in
        [("courier/peers", "compute courier peer list"), ("keys/trusted", "key trust list")]
    {
        let before = here.run(command).output();
        let path = here.path("node-data/state").join(list);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, utf_16(&text)).unwrap();
        assert_eq!(here.run(command).output(), before);
    }
    here.run("key export backup").output();
    let text = fs::read_to_string(here.path("backup")).unwrap();
    fs::write(here.path("backup"), utf_16(&text)).unwrap();
    fs::set_permissions(here.path("backup"), fs::Permissions::from_mode(0o600)).unwrap();
    here.run("--data-dir new key import backup").output();
    assert!(here.run("--data-dir new key show").output().contains(&key[..16]));
}

#[test]
fn a_proof_saved_by_another_shell_is_valid() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.run("compute run --out . transcode.slice").output();
    let json = here.run("compute proof show --json transcode.slice.proof").output();
    here.file("saved.json", utf_16(&json));
    let ran = here.run("compute proof validate saved.json");
    assert_eq!(ran.code, 0, "{ran:?}");
    // Without its byte order mark, the proof must not pass as a slice.
    here.file("unmarked.json", &utf_16(&json)[2..]);
    here.run("verify unmarked.json").is_error("is no slice");
}

#[test]
fn a_list_of_files_with_a_name_on_each_line_is_explained() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    for list in [b"transcode.slice\nother.slice\n".to_vec(), utf_16("transcode.slice\n")] {
        here.file("list", list);
        let ran = here.run("compute run --files0-from list");
        ran.is_error("use --files-from");
    }
}
