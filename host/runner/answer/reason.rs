//! Reason of a guest's failure: the line of its log that says it. Languages write other lines after
//! it, such as a stack trace.

use compute_sandbox::Outcome;
use compute_sandbox::examine::UNKEPT_FILES;

/// Beginning of a remark of the node, which is always the last line.
const REMARK: &str = "the node: ";

/// Returns why a guest failed, in one line: its last message, or else the outcome.
pub fn reason_of(outcome: Outcome, log: &[u8]) -> String {
    let log = String::from_utf8_lossy(log);
    let may_be_reason = |line: &&str| !line.trim().is_empty() && !line.starts_with(UNKEPT_FILES);
    let lines: Vec<&str> = log.lines().filter(may_be_reason).collect();
    let Some(last) = lines.last() else { return outcome.to_string() };
    let found = match last.starts_with(REMARK) {
        true => None,
        false => of_rust(&lines)
            .or_else(|| of_go(&lines))
            .or_else(|| of_python(&lines))
            .or_else(|| before_trace(&lines)),
    };
    found.unwrap_or(last).trim().to_owned()
}

/// Returns the remarks of the node at the end of a log.
pub fn remarks_in(log: &[u8]) -> Vec<String> {
    let log = String::from_utf8_lossy(log);
    let remarks = log.lines().rev().map_while(|line| line.strip_prefix(REMARK));
    let mut remarks = Vec::from_iter(remarks.map(str::to_owned));
    remarks.reverse();
    remarks
}

/// Returns the last panic of a guest in Rust, as `src/main.rs:1:2: message`.
pub fn panic_in(log: &[u8]) -> Option<String> {
    let log = String::from_utf8_lossy(log);
    let lines = Vec::from_iter(log.lines());
    let (_, place) = lines.iter().rev().find_map(|line| line.split_once("panicked at "))?;
    let place = place.rsplit_once("', ").map_or(place, |(_, place)| place);
    Some(format!("{}: {}", place.trim_end_matches(':'), of_rust(&lines)?))
}

/// Returns the message of the last panic in Rust. It follows the place, or precedes it before Rust
/// 1.73: `panicked at 'message', src/main.rs:1:2`.
fn of_rust<'a>(lines: &[&'a str]) -> Option<&'a str> {
    let at = lines.iter().rposition(|line| line.contains("panicked at "))?;
    let (_, place) = lines[at].split_once("panicked at ")?;
    let quoted = place.strip_prefix('\'').and_then(|quoted| Some(quoted.rsplit_once("', ")?.0));
    let is_message = |line: &&&str| !line.starts_with("note: run with `RUST_BACKTRACE");
    quoted.or_else(|| lines.get(at + 1).filter(is_message).or(lines.get(at)).copied())
}

/// Returns the message of a panic in Go, which the states of all goroutines follow.
fn of_go<'a>(lines: &[&'a str]) -> Option<&'a str> {
    let message = lines.iter().find_map(|line| line.strip_prefix("panic: "))?;
    Some(message.strip_suffix(" [recovered]").unwrap_or(message))
}

/// Returns the exception of the last traceback in Python: the first line after it that is not
/// indented.
fn of_python<'a>(lines: &[&'a str]) -> Option<&'a str> {
    let is_head = |line: &&str| line.starts_with("Traceback (most recent call last)");
    let frames = &lines[lines.iter().rposition(is_head)? + 1..];
    frames.iter().find(|line| !line.starts_with(' ')).copied()
}

/// Returns the line before a stack trace at the end of the log, as JavaScript, Java, Ruby, Lua and
/// others write it, or before a list of causes.
fn before_trace<'a>(lines: &[&'a str]) -> Option<&'a str> {
    let is_indented = |line: &str| line.starts_with([' ', '\t']);
    let is_trace = |line: &str| {
        let text = line.trim_start();
        (is_indented(line) && (text.starts_with("at ") || text.starts_with("from ")))
            || ["stack traceback:", "stack trace:", "stack backtrace:", "caused by:"]
                .contains(&text.to_lowercase().trim_end())
    };
    // After the trace, node prints the fields of the error and its own version.
    let is_rest = |line: &str| {
        is_indented(line)
            || is_trace(line)
            || line.starts_with(['}', '#'])
            || line.starts_with("Node.js v")
    };
    let end = lines.iter().rposition(|line| !is_rest(line)).map_or(0, |last| last + 1);
    let trace = end + lines[end..].iter().position(|line| is_trace(line))?;
    let message = &lines[..trace];
    // A message can have several lines. Its first one has the name of the error.
    let is_head = |line: &&&str| {
        let name = line.split([':', ' ']).next().unwrap_or_default();
        name.ends_with("Error") || name.ends_with("Exception")
    };
    let head = message.iter().rev().take_while(|line| !line.trim().starts_with('^')).find(is_head);
    head.or(message.last()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use compute_sandbox::Trap;

    #[test]
    fn the_reason_is_the_line_that_says_it() {
        for (log, reason) in [
            ("", "the guest failed with code 1"),
            ("reading\nno such table\n\n", "no such table"),
            // Rust, in its last releases and before.
            (
                "\nthread 'main' (1) panicked at src/main.rs:2:5:\nthe file has no header\n\
                note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace\n",
                "the file has no header",
            ),
            (
                "thread 'main' panicked at src/main.rs:9:1:\nassertion `left == right` failed\n  \
                left: 1\n right: 2\nnote: run with `RUST_BACKTRACE=1` environment variable\n",
                "assertion `left == right` failed",
            ),
            (
                "thread 'main' panicked at 'it's late', src/main.rs:2:5\nnote: run with \
                `RUST_BACKTRACE=1` environment variable to display a backtrace\n",
                "it's late",
            ),
            ("Error: cannot read it\n\nCaused by:\n    no such file\n", "Error: cannot read it"),
            // Go.
            (
                "panic: runtime error: index out of range [5] with length 3\n\ngoroutine 1 \
                [running]:\nmain.main()\n\t/x/main.go:6 +0x1d\nexit status 2\n",
                "runtime error: index out of range [5] with length 3",
            ),
            // Python: an exception in the handler of another.
            (
                "Traceback (most recent call last):\n  File \"a.py\", line 1, in <module>\n    \
                int('x')\nValueError: one\n\nDuring handling of the above exception, another \
                exception occurred:\n\nTraceback (most recent call last):\n  File \"a.py\", line \
                3, in <module>\n    f()\n    ~^^\nKeyError: 'two'\n",
                "KeyError: 'two'",
            ),
            ("  File \"a.py\", line 1\n    f(\n     ^\nSyntaxError: '(' was never closed\n", {
                "SyntaxError: '(' was never closed"
            }),
            // JavaScript, by node and by QuickJS.
            (
                "file:///a.js:3\n  throw new RangeError('too far')\n  ^\n\nRangeError: too far\nby \
                2\n    at f (file:///a.js:3:9)\n    at file:///a.js:5:1 {\n  code: 'E'\n}\n\n\
                Node.js v20.1.0\n",
                "RangeError: too far",
            ),
            (
                "TypeError: not a function\n    at <anonymous> (a.js:1)\n",
                "TypeError: not a function",
            ),
            // Ruby, Lua.
            ("a.rb:1:in `f': no (RuntimeError)\n\tfrom a.rb:3:in `<main>'\n", {
                "a.rb:1:in `f': no (RuntimeError)"
            }),
            ("lua: a.lua:1: no\nstack traceback:\n\t[C]: in function 'error'\n", {
                "lua: a.lua:1: no"
            }),
            // A trace that the program has survived.
            ("Error: first\n    at f (a.js:1)\ngiving up\n", "giving up"),
            (
                "panicked at src/lib.rs:1:1:\nno memory\nthe node: the guest got no more memory\n",
                "the node: the guest got no more memory",
            ),
        ] {
            assert_eq!(reason_of(Outcome::Failed(1), log.as_bytes()), reason, "{log}");
        }
        let trap = Outcome::Trap(Trap::Unreachable);
        assert_eq!(reason_of(trap, b" \n"), trap.to_string());
    }
}
