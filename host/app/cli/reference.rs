//! Generates the manual's reference of commands and settings. `BLESS=1` writes it.

use std::fs;
use std::path::Path;

use clap::{Arg, Command, CommandFactory as _};

use super::Cli;
use crate::config::COMMENTED;

const COLUMNS: usize = 100;

const COMMANDS_INTRODUCTION: &str = "\
# Commands

This page is generated from the texts that `node help` prints. The options of a command also apply
to the commands below it.";

const SETTINGS_INTRODUCTION: &str = "\
# Settings

This page is generated from the `config.toml` that a node creates in its data directory. To change a
setting there, remove the `#` before it, and restart a serving node. The same file has the
[tokens](../service.md#authentication).";

/// Joins the lines of a text, and escapes what Markdown would interpret outside code spans.
fn inline(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut parts: Vec<String> = line.split('`').map(str::to_owned).collect();
    for prose in parts.iter_mut().step_by(2) {
        *prose = prose.replace('<', "&lt;").replace('*', "\\*");
    }
    parts.join("`")
}

/// Converts each paragraph of a text. One with indented lines, such as examples, keeps its layout.
fn paragraphs(text: &str) -> impl Iterator<Item = String> {
    text.split("\n\n").map(|paragraph| {
        if paragraph.lines().any(|line| line.starts_with("  ")) {
            return format!("```text\n{}\n```", paragraph.trim_end());
        }
        let whole_words = textwrap::WordSplitter::NoHyphenation;
        textwrap::fill(
            &inline(paragraph),
            textwrap::Options::new(COLUMNS).word_splitter(whole_words),
        )
    })
}

fn row(name: &str, description: &str) -> String {
    format!("\n| {} | {} |", name.replace('|', "\\|"), inline(description).replace('|', "\\|"))
}

fn table(heading: &str, rows: &str) -> Option<String> {
    (!rows.is_empty()).then(|| format!("| {heading} | description |\n|---|---|{rows}"))
}

fn argument_row(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help());
    let mut text = help.map(ToString::to_string).unwrap_or_default();
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values().into_iter().filter(|it| !it.is_hide_set());
        let values: Vec<_> = values.map(|value| format!("`{}`", value.get_name())).collect();
        if !values.is_empty() && !argument.is_hide_possible_values_set() {
            text += &format!(" [values: {}]", values.join(", "));
        }
        if let [default] = argument.get_default_values()
            && !argument.is_hide_default_value_set()
        {
            text += &format!(" [default: `{}`]", default.display());
        }
    }
    if let Some(variable) = argument.get_env() {
        text += &format!(" [env: `{}`]", variable.display());
    }
    assert!(!text.is_empty(), "`{argument}` has no description");
    row(&format!("`{argument}`"), &text)
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help")
}

fn subcommand_row(command: &Command) -> String {
    let anchor = command.get_bin_name().unwrap().replace(' ', "-");
    let link = format!("[`{}`](#{anchor})", command.get_name());
    row(&link, &command.get_about().unwrap().to_string())
}

/// Appends the blocks of a command, and of all below it. `inherited` has the parent's options.
fn add_command(command: &Command, inherited: &[&Arg], blocks: &mut Vec<String>) {
    let name = command.get_bin_name().unwrap();
    blocks.push(format!("{} {name}", "#".repeat(name.split(' ').count().max(2))));
    let about = command.get_long_about().or(command.get_about()).unwrap();
    blocks.extend(paragraphs(&about.to_string()));
    blocks.push(format!("```usage\n{}\n```", command.clone().render_usage()));
    blocks.extend(table("command", &subcommands(command).map(subcommand_row).collect::<String>()));

    let arguments: Vec<_> = command.get_arguments().filter(|it| !it.is_hide_set()).collect();
    let own = arguments.iter().copied().filter(|argument| !inherited.contains(argument));
    blocks.extend(table("argument", &own.map(argument_row).collect::<String>()));
    if let Some(notes) = command.get_after_long_help().or(command.get_after_help()) {
        blocks.extend(paragraphs(&notes.to_string()));
    }
    for subcommand in subcommands(command) {
        add_command(subcommand, &arguments, blocks);
    }
}

/// Appends the blocks of one table of the config: its comments without a key, and its keys.
fn add_settings(section: &str, blocks: &mut Vec<String>) {
    let mut rows = String::new();
    for group in section.replace("\n#\n", "\n\n").split("\n\n") {
        let lines = group.lines().map(|line| line.trim_start_matches("# "));
        let (keys, comment): (Vec<_>, Vec<_>) =
            lines.partition(|line| line.split(' ').nth(1) == Some("="));
        if keys.is_empty() {
            blocks.extend(paragraphs(&comment.join(" ")));
        } else {
            rows += &row(&format!("`{}`", keys.join("`<br>`")), &comment.join(" "));
        }
    }
    blocks.extend(table("key, with its default or an example", &rows));
}

fn assert_current(page: &str, blocks: &[String]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(page);
    let generated = blocks.join("\n\n") + "\n";
    if std::env::var_os("BLESS").is_some() {
        fs::write(&path, &generated).unwrap();
    }
    let is_current = fs::read_to_string(&path).unwrap() == generated;
    assert!(is_current, "{page} is stale; run `BLESS=1 cargo test -p compute-app --lib reference`");
}

#[test]
fn the_reference_has_each_command_and_option() {
    let mut command = Cli::command().bin_name("node");
    command.build();
    let mut blocks = vec![COMMANDS_INTRODUCTION.to_owned()];
    add_command(&command, &[], &mut blocks);
    assert_current("commands.md", &blocks);
}

#[test]
fn the_reference_has_each_setting() {
    let mut blocks = vec![SETTINGS_INTRODUCTION.to_owned()];
    let (_title, text) = COMMENTED.split_once('\n').unwrap();
    let mut sections = text.split("\n[");
    add_settings(sections.next().unwrap(), &mut blocks);
    for section in sections {
        let (name, section) = section.split_once("]\n").unwrap();
        blocks.push(format!("## `[{name}]`"));
        add_settings(section, &mut blocks);
    }
    assert_current("settings.md", &blocks);
}
