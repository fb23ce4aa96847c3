//! The workload `image`: images in, images out, on the command line and over HTTP.

use std::fmt::Write as _;

use crate::support::{Ran, TestNode, Workplace, blake3, root};

/// Returns a BMP image, whose bytes are plain enough to write here.
pub fn bmp(width: u32, height: u32) -> Vec<u8> {
    let row = (width * 3).next_multiple_of(4);
    let bytes = row * height;
    let mut file = b"BM".to_vec();
    for number in [54 + bytes, 0, 54, 40, width, height, 1 | 24 << 16, 0, bytes, 0, 0, 0, 0] {
        file.extend(number.to_le_bytes());
    }
    file.extend((0..bytes).map(|at| (at % row * 5 + at / row * 3) as u8));
    file
}

/// Returns the width and the height of a PNG.
#[track_caller]
fn png_size(file: &[u8]) -> (u32, u32) {
    assert!(file.starts_with(b"\x89PNG\r\n\x1a\n"), "{:?}", &file[..file.len().min(20)]);
    let number = |at: usize| u32::from_be_bytes(file[at..at + 4].try_into().unwrap());
    (number(16), number(20))
}

fn convert(here: &Workplace, arguments: &[&str]) -> Ran {
    here.node([&["compute", "convert"], arguments].concat())
}

#[test]
fn a_folder_of_images_is_converted_once() {
    let here = Workplace::new();
    for (name, width) in [("photos/a.bmp", 40), ("photos/trip/b.BMP", 60)] {
        here.file(name, bmp(width, 20));
    }
    here.file("photos/notes.txt", "no image");
    let first = convert(&here, &["photos", "--to", "PNG 20", "--out", "web"]);
    assert_eq!(first.code, 0, "{first:?}");
    assert!(first.stderr.contains("done: 2 converted; "), "{first:?}");
    assert_eq!(png_size(&std::fs::read(here.path("web/a.png")).unwrap()), (20, 10));
    assert_eq!(png_size(&std::fs::read(here.path("web/trip/b.png")).unwrap()), (20, 7));
    let modified = || here.path("web").metadata().unwrap().modified().unwrap();
    let before = modified();
    let again = convert(&here, &["photos", "--to", "PNG 20", "--out", "web"]);
    assert_eq!(modified(), before, "the directory may be read-only");
    assert!(again.stderr.contains("done: 0 converted, 2 were there already; "), "{again:?}");
    std::fs::remove_file(here.path("web/a.png")).unwrap();
    let other = convert(&here, &["photos", "--to", "PNG 20", "--out", "web"]);
    assert!(other.stderr.contains("done: 1 converted, 1 were there already; "), "{other:?}");
    let other = convert(&here, &["photos", "--to", "png 30", "--out", "web", "--json"]);
    let line: serde_json::Value =
        serde_json::from_str(other.stdout.lines().next().unwrap()).unwrap();
    assert_eq!(line["images"][0]["file"], "web/a.png");
    assert_eq!(png_size(&std::fs::read(here.path("web/a.png")).unwrap()), (30, 15));
}

#[test]
fn the_running_node_converts_each_image_once() {
    let node = TestNode::start();
    node.here.file("a.bmp", bmp(8, 4));
    node.here.file("b.bmp", bmp(9, 4));
    for done in ["done: 2 converted; ", "done: 0 converted, 2 were there already; "] {
        let ran = convert(&node.here, &["a.bmp", "b.bmp", "--to", "png"]);
        assert!(ran.stderr.contains(done), "{ran:?}");
    }
}

#[test]
fn several_new_images_come_from_one_run() {
    let here = Workplace::new();
    here.file("a.bmp", bmp(40, 20));
    let ran = convert(&here, &["a.bmp", "--to", "small.png 10", "--to", "png 30", "--proof"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(png_size(&std::fs::read(here.path("a-small.png")).unwrap()), (10, 5));
    assert_eq!(png_size(&std::fs::read(here.path("a.png")).unwrap()), (30, 15));
    let verify =
        ["compute", "verify", "a.proof", "a.bmp", "--arg", "small.png 10", "--arg", "png 30"];
    let verified = here.node(verify);
    assert_eq!(verified.code, 0, "{verified:?}");
}

#[test]
fn several_sizes_of_one_format_are_written_once() {
    let here = Workplace::new();
    here.file("a.bmp", bmp(40, 20));
    let sizes = ["a.bmp", "--to", "png 10", "--to", "png 20"];
    convert(&here, &sizes).output();
    assert_eq!(png_size(&std::fs::read(here.path("a-10.png")).unwrap()), (10, 5));
    assert_eq!(convert(&here, &sizes).output().matches("there already").count(), 2);
}

#[test]
fn an_option_without_effect_is_refused_once_for_all_files() {
    let here = Workplace::new();
    here.file("a.bmp", bmp(4, 4));
    here.file("b.bmp", bmp(4, 4));
    let ran = convert(&here, &["a.bmp", "b.bmp", "--to", "png quality=50", "--json"]);
    assert_eq!((ran.code, ran.stdout.lines().count(), ran.stderr.lines().count()), (1, 2, 1));
    assert!(ran.stderr.contains("`quality` does not apply to png"), "{ran:?}");
    assert!(!here.path("a.png").exists());
}

#[test]
fn a_folder_with_its_results_is_converted_again() {
    let here = Workplace::new();
    here.file("photos/a.bmp", bmp(40, 20));
    for _ in 0..2 {
        let ran = convert(&here, &["photos", "--to", "small.png 10", "--to", "png 30"]);
        assert_eq!(ran.code, 0, "{ran:?}");
        assert_eq!(ran.stdout.lines().count(), 2, "{ran:?}");
    }
}

#[test]
fn an_image_that_was_there_is_not_lost() {
    let here = Workplace::new();
    here.file("a.bmp", bmp(4, 4));
    let other = here.file("a.png", "another image");
    let ran = convert(&here, &["a.bmp", "--to", "png"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("`a.png` exists") && ran.stderr.contains("--out"), "{ran:?}");
    assert_eq!(std::fs::read(other).unwrap(), b"another image");
}

#[test]
fn files_that_are_left_out_are_counted() {
    let here = Workplace::new();
    here.file("photos/a.bmp", bmp(4, 4));
    for name in ["b.nef", "trip/c.NEF", "d.pdf"] {
        here.file(format!("photos/{name}"), "no image that can be read");
    }
    let note = "note: skipped 2 .nef, 1 .pdf: not supported as images\n";
    // The new image and its proof are not counted.
    for _ in 0..2 {
        let ran = convert(&here, &["photos", "--to", "avif", "--proof", "--json"]);
        assert_eq!(ran.code, 0, "{ran:?}");
        assert!(ran.stderr.ends_with(note), "{ran:?}");
        assert_eq!(ran.stdout.lines().count(), 1, "{ran:?}");
    }
}

#[test]
fn an_original_that_looks_like_a_result_is_named() {
    let here = Workplace::new();
    here.file("photos/a.bmp", bmp(4, 4));
    here.file("photos/a.png", "another original");
    let ran = convert(&here, &["photos", "--to", "png"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("a.png` exists, and is another image"), "{ran:?}");
    assert!(ran.stderr.contains("was not converted either"), "{ran:?}");
}

#[test]
fn a_command_keeps_the_compiled_converter() {
    let here = Workplace::new();
    here.file("a.bmp", bmp(4, 4));
    let ran = Ran::of(here.plain_command(["compute", "convert", "a.bmp", "--to", "png"]));
    assert_eq!(ran.code, 0, "{ran:?}");
    let cache = std::fs::read_dir(here.path("node-data/cache")).unwrap();
    let names = cache.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.filter(|name| name.ends_with(".code")).count(), 1);
}

#[test]
fn an_image_comes_from_a_pipe() {
    let here = Workplace::new();
    let file = here.file("a.bmp", bmp(4, 4));
    let mut command = here.command(["compute", "convert", "-", "--to", "png"]);
    let ran: Ran = command.stdin(std::fs::File::open(file).unwrap()).output().unwrap().into();
    assert_eq!(ran.stdout.split(" (").next(), Some("- -> picture.png"), "{ran:?}");
    assert_eq!(png_size(&std::fs::read(here.path("picture.png")).unwrap()), (4, 4));
}

#[test]
fn a_file_that_is_no_image_is_named_with_its_fault() {
    let here = Workplace::new();
    here.file("a.png", "%PDF-1.7 and no image");
    here.file("b.bmp", bmp(4, 4));
    let ran = convert(&here, &["a.png", "b.bmp", "--to", "webp"]);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains("error: `a.png`: "), "{ran:?}");
    assert!(!ran.stderr.contains("unreachable"), "the reason is not the guest's own: {ran:?}");
    assert!(std::fs::read(here.path("b.webp")).unwrap().starts_with(b"RIFF"));
    let ran = convert(&here, &["b.bmp", "--to", "webpp"]);
    assert!(ran.stderr.contains("webpp"), "{ran:?}");
}

/// `tests/image/forms` has images as phones, scanners, faxes and print shops write them.
#[test]
fn images_of_phones_and_scanners_are_converted() {
    let here = Workplace::new();
    let forms = root().join("tests/image/forms");
    let ran = convert(&here, &[forms.to_str().unwrap(), "--to", "png 24", "--out", "new"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(!ran.stderr.contains("skipped"), "{ran:?}");
    assert_eq!(png_size(&std::fs::read(here.path("new/iphone.png")).unwrap()), (24, 18));
    assert_eq!(png_size(&std::fs::read(here.path("new/ink-fax-runs.png")).unwrap()), (24, 18));
}

#[test]
fn an_animated_image_becomes_a_still_one_with_a_note() {
    let here = Workplace::new();
    let frame = b",\0\0\0\0\x01\0\x01\0\0\x02\x02L\x01\0";
    let head = b"GIF89a\x01\0\x01\0\x80\0\0\0\0\0\xff\xff\xff";
    here.file("spin.gif", [&head[..], frame, frame, frame, b";"].concat());
    let ran = convert(&here, &["spin.gif", "--to", "png"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stderr.contains("the first of 3 frames"), "{ran:?}");
}

#[test]
fn an_image_as_text_is_converted() {
    let here = Workplace::new();
    let pixel = "R0lGODlhAQABAIAAAAAAAP///ywAAAAAAQABAAACAUwAOw==";
    here.file("drawing.txt", format!("data:image/gif;base64,{pixel}\n"));
    let ran = convert(&here, &["drawing.txt", "--to", "png"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(png_size(&std::fs::read(here.path("drawing.png")).unwrap()), (1, 1));
}

#[test]
fn a_client_that_accepts_images_gets_one_or_an_error() {
    let node = TestNode::start();
    let line = "POST /v1/slices?workload=image&arg=png+8";
    let accept = [("accept", "image/png")];
    let response = node.request(line, &accept, &bmp(16, 16));
    assert_eq!(response.status(), 200, "{}", response.text());
    assert_eq!(response.headers["content-type"], "image/png");
    assert_eq!(png_size(&response.body), (8, 8));
    assert_eq!(response.headers["slice-outcome"], "done");
    node.request(line, &accept, b"no image").is_error(422, "guest_failed");
    node.request("POST /v1/slices?workload=transcode", &accept, b"x")
        .is_error(406, "not_acceptable");
}

/// The table of examples in the manual has the length and the digest of each new image, which are
/// the same on every machine. `BLESS=1` writes it.
#[test]
fn each_example_gives_the_bytes_in_the_manual() {
    const BEGIN: &str = "|---|---|---|\n| `jpg 400`";
    let path = root().join("docs/images.md");
    let manual = std::fs::read_to_string(&path).unwrap();
    let begin = manual.find(BEGIN).expect("the manual has the table") + "|---|---|---|\n".len();
    let table = manual[begin..].split("\n\n").next().unwrap();
    let here = Workplace::new();
    let image = root().join("examples/images/lake.jpg");
    let mut actual = String::new();
    for row in table.lines() {
        let to = row.split('`').nth(1).unwrap();
        let ran = convert(&here, &[image.to_str().unwrap(), "--to", to, "--out", "new"]);
        assert_eq!(ran.code, 0, "{ran:?}");
        let new = std::fs::read_dir(here.path("new")).unwrap().next().unwrap().unwrap().path();
        let bytes = std::fs::read(&new).unwrap();
        std::fs::remove_file(new).unwrap();
        writeln!(actual, "| `{to}` | {} | `{}` |", bytes.len(), blake3(&bytes)).unwrap();
    }
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(path, manual.replace(table, actual.trim_end())).unwrap();
    } else {
        assert_eq!(actual.trim_end(), table, "`BLESS=1 cargo test` writes the table");
    }
}

#[test]
fn convert_obeys_the_limits_of_config_and_options() {
    let here = Workplace::new();
    here.config("[limits]\ngas = 1000");
    here.file("a.bmp", bmp(40, 20));
    let ran = convert(&here, &["a.bmp", "--to", "png"]);
    assert!(ran.code == 1 && ran.stderr.contains("gas"), "{ran:?}");
    assert!(!here.path("a.png").exists());
    let raised = convert(&here, &["a.bmp", "--to", "png", "--gas", "1G"]);
    assert!(raised.code == 0 && here.path("a.png").exists(), "{raised:?}");
}

#[test]
fn a_converted_image_keeps_its_date_and_its_long_name() {
    let here = Workplace::new();
    let name = "a".repeat(251);
    here.file(format!("in/{name}.bmp"), bmp(4, 4));
    let taken = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_563_105_600);
    std::fs::File::open(here.path(format!("in/{name}.bmp"))).unwrap().set_modified(taken).unwrap();
    let ran = convert(&here, &["in", "--to", "png", "--out", "out"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(here.path(format!("out/{name}.png")).metadata().unwrap().modified().unwrap(), taken);
}

#[test]
fn an_image_that_curl_may_have_damaged_gets_a_hint() {
    let node = TestNode::start_in(&Workplace::new());
    for (kind, has_hint) in [("application/x-www-form-urlencoded", true), ("image/bmp", false)] {
        let line = "POST /v1/slices?workload=image&arg=png&fail=true";
        let refused = node.request(line, &[("content-type", kind)], &bmp(4, 4)[..60]);
        refused.is_error(422, "guest_failed");
        assert_eq!(refused.text().contains("--data-binary"), has_hint, "{refused:?}");
    }
}
