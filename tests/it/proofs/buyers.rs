//! Buyers have a file and its proof: whether they fit, and what a check needs.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use compute_proof::SliceProof;
use compute_sandbox::digest::Digest;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::support::{Ran, TestNode, Workplace, fixtures, root};

/// Converts `lake.jpg` to new files with one proof.
fn converted(here: &Workplace, to: &[&str]) {
    here.file("lake.jpg", fs::read(root().join("examples/images/lake.jpg")).unwrap());
    let to = to.iter().flat_map(|to| ["--to", to]);
    let command = ["compute", "convert", "lake.jpg", "--proof"].into_iter().chain(to);
    assert_eq!(here.node(command).code, 0);
}

#[test]
fn a_buyer_learns_whether_the_files_are_those_of_the_proof() {
    let here = Workplace::new();
    here.file("slice", "two words");
    here.file("other", "two wordz");
    let module = root().join("guest-workloads/dist/word-count-rust.wasm");
    let run = format!("compute run --out . --module {} slice", module.display());
    here.run(&run).output();
    let check = "compute proof check slice.proof --input slice --output";
    let fits = here.run(&format!("{check} slice.output"));
    for said in [
        "`slice.output` is the file that the program wrote",
        "signed by this node",
        "read 9 B and wrote",
    ] {
        assert!(fits.code == 0 && fits.stdout.contains(said), "{said}: {fits:?}");
    }
    let differs = here.run(&format!("{check} other"));
    assert!(differs.code == 1 && differs.stdout.contains("`other` is NOT the file"), "{differs:?}");
    let json = here.run(&format!("{check} other --json")).json();
    assert_eq!((&json[0]["input"], &json[0]["output"]), (&true.into(), &false.into()));
    here.file("forged", fs::read(here.path("slice.proof")).unwrap().split_last().unwrap().1);
    let forged = here.run("compute proof check forged");
    assert!(forged.code == 1 && forged.stdout.contains("proves nothing"), "{forged:?}");
}

#[test]
fn each_of_several_new_files_is_compared_with_their_proof() {
    let here = Workplace::new();
    converted(&here, &["png 40", "small.png 8", "png 20"]);
    let check = |line: &str| here.run(&format!("compute proof check lake.proof --output {line}"));
    for file in ["lake-40.png", "lake-small.png", "lake-20.png --output lake-small.png"] {
        let said = check(file);
        assert!(said.code == 0 && said.stdout.contains("is the image that"), "{file}: {said:?}");
    }
    let mut forged = fs::read(here.path("lake-small.png")).unwrap();
    *forged.last_mut().unwrap() ^= 1;
    here.file("forged.png", &forged);
    let said = check("forged.png");
    assert!(said.code == 1 && said.stdout.contains("NOT the image"), "{said:?}");
    // A forged file in the place of the true one.
    here.file("lake-small.png", &forged);
    let said = check("lake-small.png");
    assert!(said.code == 2 && said.stdout.contains("NOT shown to be"), "{said:?}");
}

#[test]
fn the_page_for_a_buyer_has_all_that_he_needs() {
    let here = Workplace::new();
    converted(&here, &["png 40 keep=metadata"]);
    let written = here.run("compute proof page lake.png.proof --input lake.jpg");
    written.is(0, "lake.png.html: open it in a browser\n", "");
    let page = fs::read_to_string(here.path("lake.png.html")).unwrap();
    for part in ["lake.png.proof", "lake.png", "lake.jpg", "image.wasm"] {
        assert!(page.contains(&format!(r#" data-name="{part}""#)), "{part}");
    }
    assert!(page.contains(r#"data-args="[&quot;png 40 keep=metadata&quot;]""#));
    // A page hands out modules, so it has their notices. The web UI's page has the same footer.
    for notice in ["compute-node-VERSION-source.tar.xz", "GNU LESSER GENERAL PUBLIC LICENSE"] {
        assert!(page.contains(notice), "{notice}");
    }

    // A file that does not fit never gets into a page, and no other file is replaced by one.
    here.file("other.jpg", "other");
    for (line, why) in [
        ("lake.png.proof --input other.jpg", "the proof is of the slice"),
        ("lake.png.proof --output other.jpg", "`other.jpg` is not what the program has written"),
        ("lake.png.proof lake.jpg", "name another file for the page"),
        ("lake.jpg", "name another file for the page"),
        ("missing.proof", "cannot read proof `missing.proof`"),
    ] {
        let ran = here.run(&format!("compute proof page {line}"));
        ran.is_error(why);
    }
    // The page has the rest, and the command names what is missing.
    fs::remove_file(here.path("lake.jpg")).unwrap();
    let ran = here.run("compute proof page lake.png.proof -");
    assert!(ran.code == 0 && ran.stderr.contains("the input of `lake.png.proof` is missing"));
    assert!(ran.stdout.contains(r#" data-name="lake.png""#));
}

#[test]
fn a_true_proof_does_not_vouch_for_another_output() {
    let here = Workplace::new();
    here.file("data", "a slice");
    here.file("copy.wat", fixtures::COPY);
    here.file("a.png", fs::read(root().join("examples/digits/drawn-7.png")).unwrap());
    here.run("compute run --module copy.wat --out . data").output();
    here.run("compute convert a.png --to webp --proof").output();
    for (output, files) in
        [("data.output", "data.proof data --module copy.wat"), ("a.webp", "a.webp.proof a.png")]
    {
        let verify = || here.run(&format!("compute verify {files}"));
        verify().is(0, "agree\n", "");
        here.file(output, "forged");
        let verdict =
            format!("disagree: the proof is true, but `{output}` beside it is not its output\n");
        verify().is(1, &verdict, "");
        fs::remove_file(here.path(output)).unwrap();
        verify().is(0, "agree\n", "");
    }
}

#[test]
fn nobody_types_arguments_that_the_node_knows() {
    let here = Workplace::new();
    here.file("data", "a\nb\n");
    let sort = root().join("guest-workloads/dist/sort-lines-c.wasm");
    let module = format!("--module {}", sort.display());
    here.run(&format!("compute run {module} --arg=-r --env LANG=C --out . data")).output();
    here.run(&format!("compute verify data.proof data {module}")).is(0, "agree\n", "");
    // The slice is beside its proof.
    here.run(&format!("compute verify data.proof {module}")).is(0, "agree\n", "");
    let other = here.run(&format!("compute verify data.proof data {module} --arg=-u"));
    assert!(other.code == 2 && other.stdout.contains("the arguments"), "{other:?}");
    let output = here.run(&format!("compute verify data.proof data.output {module}"));
    assert!(output.stdout.contains("`data.output` is what the program wrote"), "{output:?}");
}

/// A module of an earlier program is stored as a run with that program has stored it.
#[test]
fn the_proofs_of_an_earlier_program_are_verified() {
    let node = TestNode::start();
    let here = &node.here;
    let module = fixtures::returning_wasm(0);
    let digest = Digest::of(&module);
    here.file("data", "data");
    here.file("former.wasm", &module);
    here.run("compute run --module ./former.wasm --out . data").output();
    let missing = here.run("compute verify data.proof data");
    assert!(missing.code == 2 && missing.stdout.contains("--module program.wasm"), "{missing:?}");
    assert_eq!(node.get(&format!("/verify?module={digest}")).status(), 404);

    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&module).unwrap();
    let kept = format!("node-data/state/parts/modules/{digest}");
    let kept = here.file(kept, encoder.finish().unwrap());
    fs::set_permissions(kept, Permissions::from_mode(0o600)).unwrap();
    here.run("compute verify data.proof data").is(0, "agree\n", "");
    let served = node.get(&format!("/verify?module={digest}"));
    assert_eq!((served.status(), served.body), (200, module));
}

#[test]
fn a_built_in_module_that_made_a_proof_is_kept() {
    let here = Workplace::new();
    converted(&here, &["png 4"]);
    let proof = SliceProof::read(&fs::read(here.path("lake.png.proof")).unwrap()).unwrap();
    let kept = here.path(format!("node-data/state/parts/modules/{}", proof.job().module));
    assert!(fs::metadata(kept).unwrap().len() > 100_000);
}

#[test]
fn a_line_of_json_is_a_proof() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    let line = here.run("compute run --json transcode.slice").output();
    here.file("line.json", &line);
    here.run("compute verify line.json transcode.slice").is(0, "agree\n", "");
    for command in ["check", "validate", "show"] {
        assert_eq!(here.run(&format!("compute proof {command} line.json")).code, 0, "{command}");
    }
}

#[test]
fn a_conversion_removes_the_proof_of_a_replaced_file() {
    let here = Workplace::new();
    converted(&here, &["png 10"]);
    assert!(here.path("lake.png.proof").exists());
    here.node(["convert", "lake.jpg", "--to=png 12", "--to=webp 8", "--proof", "--out=."]).output();
    assert!(here.path("lake.proof").exists() && !here.path("lake.png.proof").exists());
}

#[test]
fn a_page_lists_what_a_pack_lists() {
    let here = Workplace::new();
    here.file("a.txt", "two words");
    here.file("copy.wat", fixtures::COPY);
    here.run("module add copy.wat --name copy").output();
    let id = &here.run("run copy a.txt --env SALT=pepper --out . --json").json()[0]["slice_id"];
    let node = TestNode::start_in(&here);
    here.run("proof page a.txt.proof sent.html").is_error("--with-env");
    assert!(!here.path("sent.html").exists());
    for (option, is_included) in [("--with-env", true), ("--without-env", false)] {
        let page = here.run(&format!("proof page a.txt.proof sent.html {option}"));
        assert_eq!(page.stderr.contains("job/environment (SALT)"), is_included);
        let html = fs::read_to_string(here.path("sent.html")).unwrap();
        assert_eq!(html.contains("=pepper"), is_included);
        let pack = here.run(&format!("proof pack a.txt.proof a.txt {option}")).output();
        let listed = page.stderr.lines().filter_map(|line| line.strip_prefix("page: "));
        assert!(pack.lines().rev().skip(1).eq(listed.rev()), "{pack}");
    }
    for (query, is_included) in [("", false), ("?with_env=true", true)] {
        let page = node.get(&format!("/runs/{}/page{query}", id.as_str().unwrap()));
        assert_eq!(page.text().contains("=pepper"), is_included);
        assert_eq!(page.headers["pack-listing"].contains("SALT"), is_included);
        // This node no longer has the output.
        assert!(page.text().contains(".proof\""));
        assert!(page.headers["pack-listing"].contains("proof"));
    }
}

#[test]
fn each_copy_of_a_private_file_is_private() {
    let here = Workplace::new();
    for name in ["in/staff/a", "far/table", "root/etc/key", "other"] {
        here.file(name, name);
    }
    symlink("far/table", here.path("table")).unwrap();
    here.file("copy.wat", fixtures::COPY);
    let job = "--module copy.wat --asset t=table";
    here.run(&format!("run in {job} --root root --out out")).output();
    here.run(&format!("run in/staff/a {job} --out one")).output();
    let mode = |path: &str| here.path(path).metadata().unwrap().permissions().mode() & 0o777;
    let set_mode = |path, mode| fs::set_permissions(here.path(path), Permissions::from_mode(mode));
    let of_page = ["copy.wat", "in", "in/staff", "in/staff/a", "far", "far/table"];
    let of_pack = ["out", "out/a.output", "root", "root/etc/key"];
    for (number, private) in of_page.into_iter().chain(of_pack).chain(["other"]).enumerate() {
        let usual = mode(private);
        set_mode(private, 0o700).unwrap();
        let [pack, page, files] = ["zip", "html", "files"].map(|it| format!("{number}.{it}"));
        let consent = if private == "root/etc/key" { " --with-sensitive" } else { "" };
        here.run(&format!("proof pack out in {job} --root root --out {pack}{consent}")).output();
        assert_eq!(here.run(&format!("verify {pack} --extract {files}")).code, 0);
        let parts = "--input in/staff/a --module copy.wat --asset table";
        assert_eq!(here.run(&format!("proof page one/a.proof {page} {parts}")).code, 0);
        set_mode(private, usual).unwrap();

        let readers = |is_private| if is_private { 0 } else { mode("table") & 0o044 };
        for copy in [pack, format!("{files}/input/staff/a"), format!("{files}/input"), files] {
            assert_eq!(mode(&copy) & 0o044, readers(private != "other"), "{private}: {copy}");
        }
        assert_eq!(mode(&page) & 0o044, readers(of_page.contains(&private)), "{private}");
    }

    here.run("run copy.wat other --env KEY=secret --out .").output();
    here.run("proof pack other.proof other --module copy.wat --with-env --out env.zip").output();
    assert_eq!(here.run("proof page env.zip --without-env").code, 0);
    assert_eq!(["env.zip", "env.html"].map(mode), [0o600; 2]);
}

fn is_private(here: &Workplace, path: &str) -> bool {
    here.path(path).metadata().unwrap().permissions().mode() & 0o044 == 0
}

#[test]
fn a_copy_is_private_once_it_leaves_a_private_directory() {
    let here = Workplace::new();
    here.file("home/work/table", "salaries");
    here.file("open/other", "");
    symlink("../../open", here.path("home/work/link")).unwrap();
    fs::set_permissions(here.path("home"), Permissions::from_mode(0o700)).unwrap();
    let in_work = |line: &str| {
        let command = here.command_after("umask 022; cd home/work", line.split(' '));
        let ran = Ran::of(command);
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.stderr
    };
    in_work("run table --workload transcode --out .");
    in_work("proof pack table.proof table --out inside.zip");
    let inside = [".", "..", "new/below"].map(|directory| (directory, false));
    let outside = ["../../open", "../../new", "link", "up/../../.."].map(|it| (it, true));
    for (number, (directory, leaves)) in inside.into_iter().chain(outside).enumerate() {
        let copy = |extension| format!("{directory}/{number}.{extension}");
        let notes = [
            in_work(&format!("proof pack table.proof table --out {}", copy("zip"))),
            in_work(&format!("proof page table.proof {} --input table", copy("html"))),
        ];
        in_work(&format!("verify inside.zip --extract {}", copy("files")));
        assert!(
            notes.iter().all(|it| it.contains("/home`, which is private") == leaves),
            "{notes:?}"
        );
        for copy in ["zip", "html", "files/input/table"].map(copy) {
            assert_eq!(is_private(&here, &format!("home/work/{copy}")), leaves, "{copy}");
        }
    }
    symlink("../../open", here.path("home/work/input")).unwrap();
    in_work("verify inside.zip --extract .");
    assert!(is_private(&here, "open/table"));
}

#[test]
fn a_part_from_the_store_makes_a_copy_private() {
    let here = Workplace::new();
    let run = |line: &str| {
        let ran = Ran::of(here.command_after("umask 022", line.split_whitespace()));
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.stderr
    };
    for (name, text) in [("copy.wat", fixtures::COPY), ("table", "rows"), ("main.py", "secret")] {
        fs::set_permissions(here.file(name, text), Permissions::from_mode(0o644)).unwrap();
    }
    run("module add copy.wat --name copy");
    run("run copy table --asset __main__=main.py --arg text --out .");
    let all = "--module copy.wat --asset __main__=main.py --arg text";
    let changes = [
        ("", ""),
        ("--module copy.wat", ""),
        ("copy.wat", "copy"),
        ("--asset __main__=main.py", ""),
        ("--arg text", ""),
    ];
    for (number, (given, instead)) in changes.into_iter().enumerate() {
        let [pack, page] = ["zip", "html"].map(|it| format!("{number}.{it}"));
        let parts = all.replace(given, instead);
        let of_pack = run(&format!("proof pack table.proof table {parts} --out {pack}"));
        let parts = parts.replace("__main__=", "");
        let of_page = run(&format!("proof page table.proof {page} {parts}"));
        let of_output = run(&format!("proof page table.proof - {parts}"));
        assert_eq!([pack, page].map(|it| is_private(&here, &it)), [number > 0; 2], "{parts}");
        for notes in [of_pack, of_page, of_output] {
            assert_eq!(notes.contains("from the node's store"), number > 0, "{notes}");
        }
    }
}

#[test]
fn a_pack_names_the_hidden_files_of_its_root() {
    let here = Workplace::new();
    here.file("copy.wat", fixtures::COPY);
    for name in (0..20).map(|number| number.to_string()).chain(["z/.env".into()]) {
        here.file(format!("root/{name}"), "text");
    }
    here.run("run copy.wat root/0 --root root --out .").output();
    let listed = here.run("proof pack 0.proof root/0 --root root --module copy.wat").stdout;
    assert!(listed.contains("root.tar (/z/.env, /0, ") && listed.contains("13 more)"), "{listed}");
}
