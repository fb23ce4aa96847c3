//! Parses each command line of the documents. `tests/it/docs.rs` also runs some.

use std::fs;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Parser as _, Subcommand as _};

use super::{Cli, NodeCommand};

/// Programs and keywords that start the command in their last arguments.
const WRAPPERS: [&str; 3] = ["docker", "sudo", "until"];

/// Placeholders whose form the parser checks, each with a value.
const PLACEHOLDERS: [(&str, &str); 6] = [
    ("ID", "0123456789abcdef0123456789abcdef"),
    ("KEY", "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"),
    ("NAME", "name"),
    ("OWNER", "owner"),
    ("PEER", "peer"),
    ("TASK", "0123456789abcdef0123456789abcdef"),
];

#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// A code block has whole command lines.
    Block,
    /// A code span may omit the program, and required arguments.
    Span,
}

fn documents_below(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if name.ends_with(".md") {
            found.push(path);
        } else if path.is_dir() && !matches!(&*name, ".git" | "target" | "node_modules") {
            found.extend(documents_below(&path));
        }
    }
    found
}

/// Splits a line of the shell into commands, and those into words. It omits comments. A
/// redirection counts as a command, whose first word is its operator.
fn commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut words = Vec::new();
    let mut word = String::new();
    let line = line.replace(" 2>", " >");
    let mut characters = line.chars().chain([';']);
    while let Some(character) = characters.next() {
        match character {
            '\'' | '"' => word.extend(characters.by_ref().take_while(|it| *it != character)),
            '#' if word.is_empty() => break,
            ' ' | '|' | '&' | ';' | '(' | ')' | '<' | '>' => {
                words.extend((!word.is_empty()).then(|| std::mem::take(&mut word)));
                if character != ' ' {
                    commands.push(std::mem::take(&mut words));
                }
                if matches!(character, '<' | '>') {
                    words.push(character.to_string());
                }
            }
            _ => word.push(character),
        }
    }
    commands.push(words);
    commands
}

/// Returns the arguments of a command that starts the program. The walk-throughs keep the program
/// in variables, such as `$buyer`.
fn arguments(words: &[String], place: Place) -> Option<&[String]> {
    let is_program = |word: &str| matches!(word.rsplit('/').next(), Some("node" | "compute-node"));
    let is_variable = |word: &str| word.starts_with('$') && place == Place::Block;
    let (first, rest) = words.split_first()?;
    if WRAPPERS.contains(&first.as_str()) {
        let program = words.iter().rposition(|word| is_program(word) || is_variable(word))?;
        let rest = &words[program + 1..];
        // A service, an image and a container have the program's name too.
        let is_call = rest.first().is_some_and(|it| it == "--data-dir" || !it.starts_with('-'));
        return is_call.then_some(rest);
    }
    if first == "cargo" && rest.first().is_some_and(|it| it == "run") {
        return Some(&rest[rest.iter().position(|word| word == "--")? + 1..]);
    }
    if is_program(first) || is_variable(first) {
        return Some(rest);
    }
    let is_mention = place == Place::Span && NodeCommand::has_subcommand(first);
    is_mention.then_some(words)
}

fn parse(arguments: &[String], place: Place) -> Result<(), clap::Error> {
    let filled = arguments.iter().map(|word| {
        let placeholder = PLACEHOLDERS.iter().find(|(name, _)| name == word);
        placeholder.map_or(word.as_str(), |(_, value)| value)
    });
    let Err(error) = Cli::try_parse_from(["node"].into_iter().chain(filled)) else {
        return Ok(());
    };
    let no_value = ContextValue::String(String::new());
    let is_accepted = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => place == Place::Span,
        _ => place == Place::Span && error.get(ContextKind::InvalidValue) == Some(&no_value),
    };
    if is_accepted { Ok(()) } else { Err(error) }
}

/// Parses the command lines of a document, and returns each with its result. In Python, `node` is
/// a variable, and a block of usage has only patterns.
fn parse_all(document: &str) -> Vec<(String, Result<(), clap::Error>)> {
    let mut lines = Vec::new();
    for (index, part) in document.replace("\\\n", " ").split("```").enumerate() {
        if index % 2 == 0 {
            let spans = part.split('`').skip(1).step_by(2);
            lines.extend(spans.map(|span| (span.replace('\n', " "), Place::Span)));
        } else if !part.starts_with("python") && !part.starts_with("usage") {
            lines.extend(part.lines().map(|line| (line.to_owned(), Place::Block)));
        }
    }
    let mut parsed = Vec::new();
    for (line, place) in lines {
        for words in commands(line.trim_start_matches("$ ")) {
            parsed.extend(arguments(&words, place).map(|it| (line.clone(), parse(it, place))));
        }
    }
    parsed
}

#[test]
fn each_command_line_of_the_documents_parses() {
    let mut count = 0;
    let mut failures = String::new();
    for document in
        documents_below(Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap())
    {
        for (line, result) in parse_all(&fs::read_to_string(&document).unwrap()) {
            count += 1;
            if let Err(error) = result {
                failures += &format!("{}: {line}\n{error}\n", document.display());
            }
        }
    }
    assert!(failures.is_empty(), "{failures}");
    assert!(count >= 300, "only {count} command lines were found");
}

#[test]
fn a_wrong_command_line_is_found_in_each_form() {
    for (right, wrong) in [("--proof", "--prof"), ("convert", "covert"), ("5s", "soon")] {
        for form in [
            "Run `node\nCALL`.",
            "```text\n$ node CALL  # a comment; node none\n```",
            "```sh\ncat a.jpg | target/release/node CALL > log\n```",
            "```sh\ncargo run -q -- CALL && echo done\n```",
            "```bash\nuntil $buyer CALL; do sleep 1; done\n```",
            "```text\ndocker exec compute-node \\\n  compute-node CALL\n```",
        ] {
            let document = form.replace("CALL", "convert - --to 'webp 400' --timeout 5s --proof");
            assert!(matches!(parse_all(&document)[..], [(_, Ok(()))]), "{document}");
            let document = document.replace(right, wrong);
            assert!(matches!(parse_all(&document)[..], [(_, Err(_))]), "{document}");
        }
    }
}

#[test]
fn only_a_span_may_omit_a_part_of_a_command() {
    assert!(matches!(parse_all("`convert --timeout`")[..], [(_, Ok(()))]));
    assert!(matches!(parse_all("`convert --time-out`")[..], [(_, Err(_))]));
    assert!(matches!(parse_all("```\nnode convert a.jpg\n```")[..], [(_, Err(_))]));
}
