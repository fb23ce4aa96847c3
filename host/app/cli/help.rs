//! The first page of the help, which fits a screen of 24 lines and 80 columns.

use clap::Command;

/// Commands that come first, each with its own line.
const MAIN: [&str; 6] = ["module", "run", "exec", "verify", "compare", "courier"];

/// All other commands. A test checks that none is missing.
const GROUPS: &str = "  \
  convert, infer, model                 Convert media, and run models
  runtime, mcp, session                 Run scripts, and the code of agents
  list, logs, cancel, retry, diff       Follow runs and tasks, and compare runs
  proof, key, doctor, fsck, backup      Inspect proofs, keys, engines and stores
  serve, health, token, work, cluster   Serve the web UI and API; join a cluster
  remote, account, price                Buy and sell runs
  cache, help, completions, man         Free the cache; show all options";

const EXAMPLES: &str = "\
Examples:
  node run guest.wasm data.txt --out results
  node verify results/data.txt.proof data.txt --module guest.wasm
  node compare guest.wasm port.wasm data.txt
Exit codes: 0 done, 1 a guest or a check failed, 2 an error, 130 interrupted.";

/// Replaces clap's list of commands, which has a line for each and no groups.
pub fn with_overview(command: Command) -> Command {
    let header = *command.get_styles().get_header();
    let line = |name: &str| {
        let about = command.find_subcommand(name)?.get_about()?;
        Some(format!("  {name:7}  {about}\n"))
    };
    let main: String = MAIN.into_iter().filter_map(line).collect();
    let template = format!(
        "{{about}}\n\n\
        {{usage-heading}} {{name}} [--data-dir <DIR>] [--help] [--version] <COMMAND>\n\n\
        {header}Commands:{header:#}\n{main}{GROUPS}{{after-help}}"
    );
    command.help_template(template).after_help(EXAMPLES)
}
