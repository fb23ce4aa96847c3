//! `node compute price`: the commands of the board, and `import`, which also needs the market.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Subcommand;

use super::{ExitStatus, executor, print_error, print_notice};
use crate::interface::remote::Remotes;
use crate::node::DataDir;
use crate::prices::command_line::{self as board, PriceCommand};

#[derive(Subcommand)]
pub enum BoardCommand {
    #[command(flatten)]
    Board(PriceCommand),
    /// Check a seller's statement, and record the price that was paid in each lane
    Import {
        /// The output of `node account statement --on REMOTE`
        #[arg(value_name = "FILE", value_parser = regular_file)]
        statement: PathBuf,
        /// A directory with your proofs, with which the charges are compared; may be repeated
        #[arg(long, value_name = "DIR")]
        proofs: Vec<PathBuf>,
    },
}

/// Executes a command. `account` executes one of `node account`.
pub fn main<A: Subcommand>(
    command: BoardCommand,
    json: bool,
    data_dir: &DataDir,
    account: impl FnOnce(A) -> anyhow::Result<ExitStatus>,
) -> anyhow::Result<ExitStatus> {
    let open = || executor::api(data_dir, |locked| Ok(locked.price_routes(print_notice)?));
    let (statement, proofs) = match command {
        BoardCommand::Board(command) => return board::main(command, json, open),
        BoardCommand::Import { statement, proofs } => (statement, proofs),
    };
    let refused = format!("no price of `{}` is recorded", statement.display());
    let mut words: Vec<OsString> = ["account", "statement", "check"].map(Into::into).into();
    for directory in proofs {
        words.push(OsString::from_iter(["--proofs=".as_ref(), directory.as_os_str()]));
    }
    words.extend(["--".into(), statement.clone().into()]);
    let parser = clap::Command::new("account").arg(clap::arg!(--json).global(true));
    let matches = A::augment_subcommands(parser).try_get_matches_from(words)?;
    if !matches!(account(A::from_arg_matches(&matches)?)?, ExitStatus::Done) {
        print_error("note", &refused);
        return Ok(ExitStatus::No);
    }
    let offers = compute_remote::paid_prices(&statement, &Remotes::in_state(&data_dir.state()));
    let offers = offers.context(refused.clone())?;
    anyhow::ensure!(!offers.is_empty(), "{refused}: it has no charge for the board");
    board::offer(offers, json, &open()?)
}

/// Refuses a pipe, because the statement is read twice.
fn regular_file(path: &str) -> Result<PathBuf, &'static str> {
    Some(PathBuf::from(path)).filter(|path| path.is_file()).ok_or("a regular file is expected")
}
