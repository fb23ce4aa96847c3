//! Source checks: each shared limit has an owner for each part or says why not, and request bodies
//! are read in one place only.

use std::path::{Path, PathBuf};

use super::{root, sources};

/// Constructors of limits that several callers share without a rule about owners.
const OWNERLESS: [&str; 8] = [
    "Semaphore::new(",
    "mpsc::channel",
    "sync_channel(",
    "unbounded(",
    "unbounded_channel(",
    "Cache::builder(",
    "Cache::new(",
    "JoinSet::new(",
];

/// Constructors with an owner for each part, or without a limit.
const OTHERS: [&str; 3] = ["FairSemaphore::new(", "FairSemaphore::with_rule(", "ReadCache::new("];

/// Start of the comment that gives the reason, within this many lines above the constructor.
const REASON: &str = "// No owner: ";
const REASON_LINES: usize = 4;

/// Constructors whose reason is in this list.
const KNOWN: [(&str, &str, &str); 4] = [
    (
        "modules.rs",
        "Cache::",
        "what is not in memory any more is read from its token's part of `cache/`",
    ),
    ("sandbox/compiler.rs", "mpsc::channel", "it is one compilation's"),
    ("serve/signals.rs", "mpsc::channel", "signals come from the node's owner alone"),
    ("serve/log.rs", "channel", "the log is the node's; what does not fit is dropped and counted"),
];

/// Returns the numbered lines of a source that are neither comments nor tests.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().enumerate().take_while(|(_, line)| *line != "#[cfg(test)]");
    lines.filter(|(_, line)| !line.trim_start().starts_with("//"))
}

/// Returns true for sources that only one user reaches: test files and commands.
fn has_one_user(path: &Path) -> bool {
    let has = |name: &str| path.components().any(|part| part.as_os_str() == name);
    has("tests")
        || path.ends_with("tests.rs")
        || has("cli") && !has("serve") && !path.ends_with("serve.rs")
}

#[test]
fn each_shared_limit_has_owners_or_a_reason() {
    let mut found = 0;
    for path in sources(&root().join("host")).into_iter().filter(|path| !has_one_user(path)) {
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        for (number, line) in code(&text) {
            let line = OTHERS.iter().fold(line.to_owned(), |line, other| line.replace(other, ""));
            let Some(limit) = OWNERLESS.iter().find(|limit| line.contains(**limit)) else {
                continue;
            };
            found += 1;
            let above = &lines[number.saturating_sub(REASON_LINES)..number];
            if KNOWN.iter().any(|(file, what, _)| path.ends_with(file) && limit.contains(what)) {
                continue;
            }
            let has_reason = above.iter().any(|line| line.trim_start().starts_with(REASON));
            assert!(
                has_reason,
                "{}:{}: `{limit}` has no owner; use `Pool`, `Shares` or `FairSemaphore`, or say \
                `{REASON}` and why",
                path.display(),
                number + 1
            );
        }
    }
    assert!(found >= 5, "only {found} limits were found");
}

/// Handler parameters with which axum would read the body, without a minimum rate and without a
/// memory limit.
const EXTRACTORS: [&str; 8] =
    ["Json<", ": Bytes", "Multipart", "Form<", "RawForm", ": String", ": Body", "Either<"];

/// Files that read a body, and why.
const READERS: [(&str, &str); 7] = [
    ("interface/in_turns.rs", "a response to the command of this process"),
    ("interface/body.rs", "the one place"),
    ("interface/interim.rs", "it is passed on unread"),
    ("interface/body/drain.rs", "it is thrown away"),
    ("interface/event_stream.rs", "the same user's command line, over a socket"),
    ("interface/client.rs", "the body of a response, not of a request"),
    ("interface/remote.rs", "the body of a request that this process sends"),
];

#[test]
fn no_http_handler_reads_its_body_by_an_extractor() {
    let mut handlers = 0;
    let is_served = |path: &PathBuf| {
        path.iter().any(|part| part == "http" || part == "interface" || part == "routes")
            || path.ends_with("routes.rs")
    };
    for path in sources(&root().join("host")).into_iter().filter(is_served) {
        let text = std::fs::read_to_string(&path).unwrap();
        let text: String = code(&text).flat_map(|(_, line)| [line, "\n"]).collect();
        for function in text.split("pub async fn ").skip(1) {
            let (name, rest) = function.split_once('(').unwrap();
            let parameters = rest.split(") -> ").next().unwrap();
            if !parameters.contains("State(") {
                continue;
            }
            handlers += 1;
            let reads = EXTRACTORS.iter().find(|extractor| parameters.contains(**extractor));
            assert!(
                reads.is_none(),
                "{}: `{name}` reads its body with `{}`",
                path.display(),
                reads.unwrap()
            );
        }
        let is_reader = READERS.iter().any(|(reader, _)| path.ends_with(reader));
        let reads = [
            "into_data_stream(",
            ".extract::<",
            "body::to_bytes(",
            "FromRequest::",
            "Multipart",
            "RequestExt",
        ];
        let read = reads.iter().find(|read| text.contains(**read));
        assert!(
            is_reader || read.is_none(),
            "{}: `{}` reads a body",
            path.display(),
            read.unwrap()
        );
    }
    assert!(handlers >= 20, "only {handlers} handlers were found");
}
