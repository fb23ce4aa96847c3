//! `node price`: the commands of the board, and `import`, which also needs the market.

use anyhow::Context as _;
use clap::Subcommand;
use compute_commands::account::{StatementCheck, check_statements};
use compute_interface::remote::Remotes;
use compute_prices::command_line::{self as board, PriceCommand};

use super::{ExitStatus, connect, print_error, print_notice};
use crate::node::{DataDir, DirAccess};

const REFUSED: &str = "no price is recorded";

#[derive(Subcommand)]
pub enum BoardCommand {
    #[command(flatten)]
    Board(PriceCommand),
    /// Check a seller's statement, and record the price that was paid in each lane
    Import(Box<StatementCheck>),
}

pub fn main(command: BoardCommand, json: bool, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let data_dir = match command {
        BoardCommand::Board(PriceCommand::Offer { .. }) | BoardCommand::Import(_) => data_dir,
        BoardCommand::Board(_) => &connect::existing(data_dir)?,
    };
    let open =
        || connect::api(data_dir, DirAccess::Shared, |locked| locked.price_routes(print_notice));
    let (status, statements) = match command {
        BoardCommand::Board(command) => return board::main(command, json, open),
        BoardCommand::Import(args) => {
            check_statements(&args, json, &data_dir.state(), &connect::session(data_dir))?
        }
    };
    if status != ExitStatus::Done {
        print_error("note", &REFUSED);
        return Ok(status);
    }
    let remotes = Remotes::in_state(&data_dir.state());
    let offers = compute_remote::paid_prices(&statements, &remotes).context(REFUSED)?;
    anyhow::ensure!(!offers.is_empty(), "{REFUSED}: the statements have no charge for the board");
    board::offer(offers, json, &open()?)
}
