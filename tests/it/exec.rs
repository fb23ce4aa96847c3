//! `node exec`. `tests/programs/tools.py` compares published tools with wasmtime.

mod streams;
mod directories;
mod patches;
mod transactions;
mod fresh;
mod previews;
mod proofs;
mod exports;
mod habits;
mod on_demand;
mod grants;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::support::wasi::program;
use crate::support::{Ran, Workplace};

/// Functions for the steps of a tool. Address 8 has one buffer, and 16 the result of a call.
const HELPERS: &str = "
    (func $put (param i32 i32 i32)
      (i32.store (i32.const 8) (local.get 1)) (i32.store (i32.const 12) (local.get 2))
      (drop (call $fd_write (local.get 0) (i32.const 8) (i32.const 1) (i32.const 16))))
    (func $copy (param i32)
      (i32.store (i32.const 8) (i32.const 65536)) (i32.store (i32.const 12) (i32.const 65536))
      (if (call $fd_read (local.get 0) (i32.const 8) (i32.const 1) (i32.const 16)) (then return))
      (call $put (i32.const 1) (i32.const 65536) (i32.load (i32.const 16))))
    (func $open (param i32 i32 i32 i64) (result i32)
      (i32.store (i32.const 20) (i32.const -1))
      (drop (call $path_open (i32.const 3) (i32.const 1) (local.get 0) (local.get 1) (local.get 2)
        (local.get 3) (i64.const 0) (i32.const 0) (i32.const 20)))
      (i32.load (i32.const 20)))";

/// Returns a program that performs steps such as `out hello; write a.txt text; exit 3`. It goes on
/// after a step that fails.
pub fn tool(steps: &str) -> String {
    let (mut data, mut body, mut end) = (String::new(), String::new(), 1024);
    let mut text = |text: &str| {
        let escaped: String = text.bytes().map(|byte| format!("\\{byte:02x}")).collect();
        data += &format!("(data (i32.const {end}) \"{escaped}\")");
        end += text.len();
        format!("(i32.const {}) (i32.const {})", end - text.len(), text.len())
    };
    let on_path = |name: &str, path: String| format!("(drop (call ${name} (i32.const 3) {path}))");
    let print_result = "(call $put (i32.const 1) (i32.const 32) (i32.const 8))";
    let print_texts = |name: &str| {
        format!(
            "(drop (call ${name}_sizes_get (i32.const 32) (i32.const 36)))
            (drop (call ${name}_get (i32.const 64) (i32.const 65536)))
            (call $put (i32.const 1) (i32.const 65536) (i32.load (i32.const 36)))"
        )
    };
    for step in steps.split("; ") {
        body += &match Vec::from_iter(step.splitn(3, ' '))[..] {
            ["out", line] => format!("(call $put (i32.const 1) {})", text(line)),
            ["err", line] => format!("(call $put (i32.const 2) {})", text(line)),
            ["yes", line] => format!("(loop (call $put (i32.const 1) {}) (br 0))", text(line)),
            ["head"] => format!("(call $put (i32.const 1) {})", text("HTTP/1.1 200 \r\n\r\n")),
            ["copy"] => "(call $copy (i32.const 0))".into(),
            ["size"] => "(drop (call $fd_filestat_get (i32.const 0) (i32.const 64)))".into(),
            ["args"] => print_texts("args"),
            ["env"] => print_texts("environ"),
            ["random"] => {
                format!("(drop (call $random_get (i32.const 32) (i32.const 8))) {print_result}")
            }
            ["key", path] => format!(
                "(drop (call $random_get (i32.const 32) (i32.const 8)))
                (drop (call $clock_time_get (i32.const 0) (i64.const 0) (i32.const 40)))
                (call $put (call $open {} (i32.const 9) (i64.const 64)) (i32.const 32) (i32.const 16))",
                text(path)
            ),
            ["clock"] => format!(
                "(drop (call $clock_time_get (i32.const 0) (i64.const 0) (i32.const 32)))
                {print_result}"
            ),
            ["cat", path] => {
                format!("(call $copy (call $open {} (i32.const 0) (i64.const 2)))", text(path))
            }
            ["write", path, content] => format!(
                "(call $put (call $open {} (i32.const 9) (i64.const 64)) {})",
                text(path),
                text(content)
            ),
            ["append", path, content] => format!(
                "(local.set 0 (call $open {} (i32.const 1) (i64.const 64)))
                (drop (call $fd_fdstat_set_flags (local.get 0) (i32.const 1)))
                (call $put (local.get 0) {})",
                text(path),
                text(content)
            ),
            ["cut", path] => format!(
                "(drop (call $fd_filestat_set_size (call $open {} (i32.const 0) (i64.const 64))
                  (i64.const 2)))",
                text(path)
            ),
            ["status", path] => format!(
                "(if (i32.ge_s (call $open {} (i32.const 9) (i64.const 64)) (i32.const 0))
                  (then (call $put (i32.const 1) {})))",
                text(path),
                text("opened")
            ),
            ["length", path] => format!(
                "(i64.store (i32.const 32) (i64.const 0))
                (drop (call $fd_seek (call $open {} (i32.const 0) (i64.const 2)) (i64.const 0)
                  (i32.const 2) (i32.const 32)))
                {print_result}",
                text(path)
            ),
            ["list", path] => format!(
                "(if (i32.eqz (call $fd_readdir (call $open {} (i32.const 2) (i64.const 2))
                  (i32.const 65536) (i32.const 65536) (i64.const 0) (i32.const 32)))
                  (then (call $put (i32.const 1) (i32.const 65536) (i32.load (i32.const 32)))))",
                text(path)
            ),
            ["hardlink", from, to] => on_path(
                "path_link",
                format!("(i32.const 0) {} (i32.const 3) {}", text(from), text(to)),
            ),
            ["filter"] => {
                "(loop (call $copy (i32.const 0)) (br_if 0 (i32.load (i32.const 16))))".into()
            }
            ["time", path] => format!(
                "(drop (call $path_filestat_get (i32.const 3) (i32.const 1) {} (i32.const 64)))
                (call $put (i32.const 1) (i32.const 112) (i32.const 8))",
                text(path)
            ),
            ["touch", path] => on_path(
                "path_filestat_set_times",
                format!("(i32.const 1) {} (i64.const 0) (i64.const 0) (i32.const 8)", text(path)),
            ),
            ["remove", path] => on_path("path_unlink_file", text(path)),
            ["mkdir", path] => on_path("path_create_directory", text(path)),
            ["rmdir", path] => on_path("path_remove_directory", text(path)),
            ["rename", from, to] => {
                on_path("path_rename", format!("{} (i32.const 3) {}", text(from), text(to)))
            }
            ["link", target, path] => {
                format!("(drop (call $path_symlink {} (i32.const 3) {}))", text(target), text(path))
            }
            ["exit", code] => format!("(call $proc_exit (i32.const {code}))"),
            ["trap"] => "unreachable".into(),
            ["spin"] => "(loop (br 0))".into(),
            _ => panic!("unknown step `{step}`"),
        };
    }
    program(&format!("{HELPERS} {data} (func (export \"_start\") (local i32) {body})"))
}

/// A change of the files of a test.
type Edit = fn(&Workplace);

/// Runs a tool with these options of `exec`.
fn exec(here: &Workplace, options: &str, steps: &str) -> Ran {
    here.file("tool.wat", tool(steps));
    here.run(&format!("exec {options} tool.wat"))
}

/// Returns the text of each file below a directory, and `None` for each other entry.
fn files_in(top: &Path) -> BTreeMap<PathBuf, Option<String>> {
    let (mut files, mut waiting) = (BTreeMap::new(), vec![top.to_owned()]);
    while let Some(directory) = waiting.pop() {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            files.insert(path.strip_prefix(top).unwrap().into(), fs::read_to_string(&path).ok());
            waiting.extend((path.is_dir() && !path.is_symlink()).then_some(path));
        }
    }
    files
}

/// Returns the packs in a directory.
fn packs_in(directory: &Path) -> Vec<PathBuf> {
    let names = files_in(directory).into_keys();
    names.filter(|it| it.extension() == Some("zip".as_ref())).map(|it| directory.join(it)).collect()
}
