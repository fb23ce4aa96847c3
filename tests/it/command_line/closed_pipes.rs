//! Commands whose standard output has lost its reader.

use std::process::Command;

use crate::support::fixtures::{COPY, FAILING};
use crate::support::{Ran, Workplace, reserve_port, root, wasi};

/// Commands that finish their check without a reader, and exit with its verdict.
const VERDICTS: [&str; 3] = ["verify", "compare", "diff"];

/// Calls of the commands that need arguments, or that have a negative answer. `KEY` is the node's
/// public key, `ID` a pending bundle, and nothing listens at `ADDRESS`.
const LINES: &str = "\
run copy.wat in --out results
run copy.wat in --out parts --split 1
run copy.wat in --out -
run failing.wat in/a
logs failed/a.proof
cancel 3f7a
retry 3f7a
infer digits.onnx images --out labels
convert images --to jpg --out converted
verify copy.wat out in
verify copy.wat out/a.proof in/b
compare copy.wat failing.wat in
diff in/a --module copy.wat
doctor --engines wasmi
model add digits.onnx --name digits
model remove digits
module add copy.wat --name copy
module upload failing.wat --name copy
module get quickjs --from in/a
module show copy
module rollback copy
module record copy --last 5
module calls copy --out calls
module configure copy --env A=b
module profile copy in/a
module check refused.wat
module export copy exported.wasm
runtime add own --module copy --root in
runtime remove own
module remove copy
mcp --dir in
session restore in
proof check out/a.proof --input in/b
proof show out/a.proof
proof pack out/a.proof in/a --module copy.wat
proof page out/a.proof page.html --input in/a --module copy.wat
proof member out/a.proof
proof validate out/a.proof in/a
courier invite carol --url http://ADDRESS
courier send in/b --to bob
courier flush --retry-for 0s
courier show ID
courier save ID saved
courier onward ID --to bob
courier retry ID
courier export stick
courier import stick
courier ack export ID ack
courier ack verify in/a
courier drop ID
courier prune --older-than 1d
courier peer default bob
courier peer follow in/a
courier peer remove bob
courier peer add dora KEY
price offer 1
price suggest --backlog 1
price import in/a
exec --dir in::/work cat.wat
serve --listen 127.0.0.1:0 --cluster missing
work --join missing
cluster init cluster --server nats://ADDRESS
cluster invite cluster anna
cluster expel anna
cluster readmit anna
cluster why 3f7a3f7a3f7a3f7a3f7a3f7a3f7a3f7a
key export exported.key
key import exported.key
key trust add friend KEY
key trust follow in/a
key trust remove friend
token new anna --permission run --save
token invite berta --url http://ADDRESS
token revoke anna
token forget anna
remote add far http://ADDRESS --key KEY
run copy.wat in --on far
account check --on far
account dispute out/a.proof in/a --on far
remote remove far
account deposit anna 2 --reference one
account payout anna 1 --reference two
account refund anna 1 --reference three
account reverse deposit anna --reference one
account show anna
account bill anna
account statement check in/a
backup copied
fsck --data-dir damaged
completions bash
man pages";

/// Returns the name of each command that has no commands below it, such as `key trust add`.
fn commands() -> Vec<String> {
    let here = Workplace::new();
    here.run("man pages").output();
    let pages = here.path("pages").read_dir().unwrap().map(|page| page.unwrap().file_name());
    let name = |page: &str| Some(page.strip_prefix("node-")?.strip_suffix(".1")?.replace('-', " "));
    let mut all: Vec<String> = pages.filter_map(|page| name(page.to_str()?)).collect();
    all.sort();
    let is_group = |name: &String| all.iter().any(|other| is_call_of(other, name) && other != name);
    all.iter().filter(|name| !is_group(name)).cloned().collect()
}

fn is_call_of(line: &str, command: &str) -> bool {
    format!("{line} ").starts_with(&format!("{command} "))
}

/// Returns the files of [`LINES`], and those lines with the values of their placeholders.
fn prepared() -> (Workplace, String) {
    let address = format!("127.0.0.1:{}", reserve_port());
    let here = Workplace::sharing_code();
    for (name, content) in [
        ("in/a", "a\nb\n"),
        ("in/b", "c\nd\n"),
        ("stick/other", ""),
        ("copy.wat", COPY),
        ("failing.wat", FAILING),
        ("cat.wat", &wasi::cat("work/a")),
        ("refused.wat", "(module)"),
    ] {
        here.file(name, content);
    }
    let digits = |name| std::fs::read(root().join("examples/digits").join(name)).unwrap();
    here.file("digits.onnx", digits("digits.onnx"));
    here.file("images/7.png", digits("drawn-7.png"));
    here.run("run copy.wat in --out out").output();
    here.run("run failing.wat in --out failed");
    here.run("module add copy.wat --data-dir damaged").output();
    for module in here.path("damaged/state/modules").read_dir().unwrap().flatten() {
        if module.path().extension().is_some_and(|it| it == "wasm") {
            std::fs::write(module.path(), "damage").unwrap();
        }
    }
    let key = here.run("key show --json --data-dir damaged").json().remove(0);
    let key = key["public_key"].as_str().unwrap();
    assert_eq!(here.run(&format!("courier peer add bob {key} http://{address}")).code, 0);
    let sent = here.run("courier send in/a --to bob --json").json().remove(0);
    let lines = LINES.replace("KEY", key).replace("ID", sent["id"].as_str().unwrap());
    (here, lines.replace("ADDRESS", &address))
}

#[test]
fn no_command_succeeds_because_its_reader_has_left() {
    let (open, lines) = prepared();
    let closed = Workplace::new();
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(open.path(".")).arg(closed.path(""));
    Ran::of(copy).is(0, "", "");

    let commands = commands();
    let plain = commands.iter().filter(|name| !lines.lines().any(|line| is_call_of(line, name)));
    let mut negative = Vec::new();
    let mut wrong = Vec::new();
    for line in lines.lines().chain(plain.map(String::as_str)) {
        let read = open.run(line);
        if read.stderr.contains("try '--help'") {
            wrong.push(format!("LINES needs a valid `{line}`: {}", read.stderr));
        }
        let (_, writer) = std::io::pipe().unwrap();
        let mut command = closed.command(line.split(' '));
        command.stdout(writer);
        let unread = Ran::of(command);
        let has_verdict = VERDICTS.iter().any(|name| is_call_of(line, name));
        let code = if read.stdout.is_empty() || has_verdict { read.code } else { 141 };
        if unread.code != code {
            wrong.push(format!("`{line}` must exit with {code}: {unread:?}"));
        }
        if read.code == 1 && !read.stdout.is_empty() {
            negative.push(line);
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    for name in ["run", "courier flush", "fsck", "module check", "proof check", "compare"] {
        assert!(negative.iter().any(|line| is_call_of(line, name)), "{name}: {negative:?}");
    }
}
