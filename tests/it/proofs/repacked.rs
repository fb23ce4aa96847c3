//! `verify` on a pack that was archived again or damaged.

use std::fs;
use std::io::{Cursor, Read as _, Write as _};

use flate2::Compression;
use flate2::write::GzEncoder;
use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

use crate::support::{Workplace, fixtures, root, wasi};

type ArchiveEntries = Vec<(String, Vec<u8>)>;

const ONCE: &str = "--engines wasmi --runs 1 --jobs 1";

/// Runs a guest on `input`, and returns the entries of its pack.
fn packed(here: &Workplace, guest: &str, input: &str, options: &str) -> ArchiveEntries {
    here.file(input, "a slice");
    here.file("g.wat", guest);
    here.run(&format!("run g.wat {input} --out out {options}")).output();
    here.run(&format!("proof pack out/{input}.proof {input} --module g.wat --out p.zip")).output();
    let mut pack = ZipArchive::new(fs::File::open(here.path("p.zip")).unwrap()).unwrap();
    let mut entries = Vec::new();
    for index in 0..pack.len() {
        let mut entry = pack.by_index(index).unwrap();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        entries.push((entry.name().unwrap().to_string(), content));
    }
    entries
}

fn zip(entries: &[(String, Vec<u8>)], rename: impl Fn(&str) -> String) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in entries {
        zip.start_file(rename(name), SimpleFileOptions::default()).unwrap();
        zip.write_all(content).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn a_repacked_or_damaged_pack_is_no_slice() {
    let here = Workplace::new();
    let entries = packed(&here, fixtures::COPY, "data", "");
    let pack = zip(&entries, str::to_owned);
    let without_manifest = zip(&entries[1..], str::to_owned);
    let proof = fs::read(here.path("out/data.proof")).unwrap();
    let page = here.run("proof page out/data.proof - --input data --module g.wat").output();
    let mut forms = vec![
        gzip(&pack),
        gzip(&zip(&[("inner".into(), pack.clone())], str::to_owned)),
        // The only signature is on both sides of the end of a buffer.
        [&[b'P'; 8190][..], &zip(&entries[..1], str::to_owned)].concat(),
        pack[10..].to_vec(),
        without_manifest[..without_manifest.len() / 2].to_vec(),
        without_manifest,
        zip(&[("renamed".into(), proof.clone())], str::to_owned),
        [&b"\r\n"[..], &proof].concat(),
        page.replace("DOCTYPE", "doctype").into_bytes(),
        page.as_bytes()[5000..].to_vec(),
    ];
    // Each is from `bsdtar -caf FILE result`.
    for file in root().join("tests/it/proofs/repacked").read_dir().unwrap() {
        forms.push(fs::read(file.unwrap().path()).unwrap());
    }
    for (index, bytes) in forms.iter().enumerate() {
        here.file(format!("form-{index}"), bytes);
        here.run(&format!("verify g.wat form-{index} {ONCE}")).is_error("is no slice");
    }
    for line in ["form-0", "form-0 data", "form-0 --module g.wat --json", "g.wat g.wat form-0"] {
        here.run(&format!("verify {line}")).is_error("is no slice");
    }
}

#[test]
fn an_ordinary_archive_is_a_slice() {
    let here = Workplace::new();
    here.file("g.wat", fixtures::COPY);
    let manual = fs::read(root().join("docs/design/packs.md")).unwrap();
    let names = ["webpack.json", "result/a.txt", "lemma.proof"];
    let archive = zip(&names.map(|name| (name.to_owned(), manual.clone())), str::to_owned);
    for bytes in [gzip(&archive), archive[..archive.len() / 2].to_vec(), archive, manual] {
        here.file("data", bytes);
        let ran = here.run(&format!("verify g.wat data {ONCE}"));
        assert_eq!(ran.code, 0, "{ran:?}");
    }
}

#[test]
fn a_pack_with_backslashes_or_decomposed_accents_agrees() {
    let here = Workplace::new();
    let guest = r#"(data (i32.const 64) "out/\c3\bc")
        (func (export "_start")
            (drop (call $path_open (i32.const 3) (i32.const 0) (i32.const 64) (i32.const 6)
                (i32.const 1) (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 20))))"#;
    let mut entries = packed(&here, &wasi::program(guest), "é", "--output-from tree");
    let verify = |pack: Vec<u8>| {
        here.file("sent.zip", pack);
        here.run("verify sent.zip")
    };
    verify(zip(&entries, str::to_owned)).is(0, "agree\n", "");
    for top in ["", "sent/"] {
        let pack = zip(&entries, |name| format!("{top}{name}").replace('/', "\\"));
        verify(pack).is(0, "agree\n", "");
    }
    verify(zip(&entries, |name| name.replace('é', "e\u{301}"))).is(0, "agree\n", "");

    let decomposed = |name: &str| name.replace('ü', "u\u{308}");
    verify(zip(&entries, decomposed)).is(0, "agree\n", "");
    entries.iter_mut().find(|(name, _)| name.ends_with('ü')).unwrap().1 = b"forged".to_vec();
    assert_eq!(verify(zip(&entries, decomposed)).code, 1);
}
