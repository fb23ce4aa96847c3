//! `node account`: commands of sellers and buyers.

mod check;

use anyhow::ensure;
use clap::{Args, Subcommand};
use compute_base::quantity::counts;
use compute_base::text::printable;
use compute_interface::local_api::{ApiServer, LocalApi};
use compute_interface::remote::RemoteName;
use compute_interface::terminal::{ExitStatus, print, print_one};
use serde_json::to_value;

use self::check::{ClaimReader, StatementCheckArgs};
use super::account::Account;
use super::money::Money;
use super::operations::{
    AccountSummary, ListAccounts, RecordTransfer, ShowAccount, ShowPriceList, ShowStatement,
    TransferKind,
};
use super::price_list::{DEFAULT_LANE, Rates};
use super::seal::{NodeSeal, json as compact};
use super::statement::to_csv;

#[derive(Subcommand)]
pub enum AccountCommand {
    /// Record that a buyer has paid
    Deposit(TransferArgs),
    /// Record that a buyer, a member's owner or the house was paid
    Payout(TransferArgs),
    /// Return charges to the balance of a buyer
    Refund(TransferArgs),
    /// Print the balances of all accounts
    List(NodeChoice),
    /// Print the balance of one account
    Show(AccountChoice),
    /// Print the price list
    Prices(NodeChoice),
    /// Print the signed statement of an account, or check statements
    Statement(StatementArgs),
}

pub const ACCOUNT_EXAMPLES: &str = "\
Examples:
  node account deposit shop 20 --reference bank-0142
  node account list
  node account statement house --csv > sales.csv
  node account statement --on studio > may.statement
  node account statement check may.statement --proofs web --key KEY

Exit codes: 0 done, 1 a statement is wrong, 2 an error.";

#[derive(Args)]
pub struct NodeChoice {
    /// Send the request to this remote node (`node remote add`)
    #[arg(long, value_name = "NAME")]
    on: Option<RemoteName>,
}

#[derive(Args)]
pub struct AccountChoice {
    /// A buyer's name, `owner:NAME` or `house` [default with --on: the token's own]
    #[arg(required_unless_present = "on")]
    account: Option<Account>,
    #[command(flatten)]
    node: NodeChoice,
}

#[derive(Args)]
pub struct TransferArgs {
    /// A buyer's name, `owner:NAME` or `house`
    account: Account,
    /// The amount, such as 20 or 3.50
    amount: Money,
    /// A text such as the id of the bank transfer; the same one twice is one entry
    #[arg(long, value_name = "TEXT")]
    reference: String,
    #[command(flatten)]
    node: NodeChoice,
}

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct StatementArgs {
    #[command(subcommand)]
    check: Option<StatementCommand>,
    #[command(flatten)]
    account: AccountChoice,
    /// Skip so many entries: `closing.entries` of the previous statement
    #[arg(long, value_name = "N", default_value_t = 0)]
    #[arg(value_parser = counts::<u32>(0..=u32::MAX.into()))]
    after: u32,
    /// Print CSV, which has no signature
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

#[derive(Subcommand)]
enum StatementCommand {
    /// Check signatures, recompute each charge, and compare it with its proof
    Check(StatementCheckArgs),
}

/// Executes a command. `open` returns the API of a remote node, or else of this one.
pub fn main(
    command: AccountCommand,
    json: bool,
    claims_in: ClaimReader,
    open: impl FnOnce(Option<&RemoteName>) -> anyhow::Result<LocalApi>,
) -> anyhow::Result<ExitStatus> {
    let open = |node: &NodeChoice| open(node.on.as_ref());
    match command {
        AccountCommand::Deposit(args) => {
            transfer(&open(&args.node)?, TransferKind::Deposit, args, json)
        }
        AccountCommand::Payout(args) => {
            transfer(&open(&args.node)?, TransferKind::Payout, args, json)
        }
        AccountCommand::Refund(args) => {
            transfer(&open(&args.node)?, TransferKind::Refund, args, json)
        }
        AccountCommand::List(node) => balances(&open(&node)?.call(&ListAccounts {})?, json),
        AccountCommand::Show(AccountChoice { account, node }) => {
            balances(&[open(&node)?.call(&ShowAccount { account })?], json)
        }
        AccountCommand::Prices(node) => prices(&open(&node)?, json),
        AccountCommand::Statement(StatementArgs {
            check: Some(StatementCommand::Check(args)),
            ..
        }) => check::check(&args, json, claims_in),
        AccountCommand::Statement(args) => statement(&open(&args.account.node)?, &args),
    }
}

fn transfer(
    api: &LocalApi,
    kind: TransferKind,
    TransferArgs { account, amount, reference, .. }: TransferArgs,
    json: bool,
) -> anyhow::Result<ExitStatus> {
    let recorded = api.call(&RecordTransfer { kind, account, amount, reference })?;
    let AccountSummary { account, balance, unit, .. } = &recorded.account;
    let when = if recorded.new { "recorded" } else { "already recorded" };
    let line = format!("{when}; `{account}` has {balance} {unit}");
    print_one(json, &to_value(&recorded)?, line.trim_end())
}

fn balances(accounts: &[AccountSummary], json: bool) -> anyhow::Result<ExitStatus> {
    if json {
        for account in accounts {
            print_one(json, &to_value(account)?, "")?;
        }
        return Ok(ExitStatus::Done);
    }
    let rows =
        accounts.iter().map(|AccountSummary { account, unit, balance, held, used, .. }| {
            [
                account.to_string(),
                balance.to_string(),
                held.to_string(),
                used.to_string(),
                unit.clone(),
            ]
        });
    table(["account", "balance", "held", "used", "unit"], rows)
}

fn prices(api: &LocalApi, json: bool) -> anyhow::Result<ExitStatus> {
    let signed = api.call(&ShowPriceList {})?;
    check_signer(api, &signed.seal, signed.is_valid())?;
    if json {
        return print_one(json, &to_value(&signed)?, "");
    }
    let list = &signed.price_list;
    let lanes = list.lanes.iter().map(|lane| (&*lane.name, lane.rates));
    let rows = [(DEFAULT_LANE, list.default)].into_iter().chain(lanes);
    let rows = rows.map(|(name, Rates { run, gas, bytes })| {
        let [run, gas, bytes] = [run, gas, bytes].map(|price| price.money().to_string());
        [name.to_owned(), run, gas, bytes, list.unit.clone()]
    });
    table(["lane", "per run", "per 10^9 gas", "per GiB", "unit"], rows)
}

/// Prints all entries, as one line of JSON for each statement, or as CSV.
fn statement(api: &LocalApi, args: &StatementArgs) -> anyhow::Result<ExitStatus> {
    let mut after = args.after;
    loop {
        let account = args.account.account.clone();
        let signed = api.call(&ShowStatement { account, after: Some(after) })?;
        check_signer(api, &signed.seal, signed.is_valid())?;
        match args.csv {
            true => print(&to_csv(&signed.statement, after == args.after)?)?,
            false => print(&[&compact(&signed)[..], b"\n"].concat())?,
        }
        match u32::try_from(signed.statement.closing.entries)? {
            next if signed.statement.has_more && next > after => after = next,
            _ => return Ok(ExitStatus::Done),
        }
    }
}

/// Checks that a response is signed, and by the pinned key if it comes from a remote node.
fn check_signer(api: &LocalApi, seal: &NodeSeal, is_valid: bool) -> anyhow::Result<()> {
    ensure!(is_valid, "the node's response has no valid signature");
    if let ApiServer::Remote(node) = &api.server {
        let (name, key) = (&node.name, seal.key);
        ensure!(key == node.key, "`{name}` has signed with {key}, which is not its pinned key");
    }
    Ok(())
}

/// Prints aligned columns.
fn table<const N: usize>(
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> anyhow::Result<ExitStatus> {
    let rows: Vec<[String; N]> = [header.map(str::to_owned)].into_iter().chain(rows).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or(0));
    for row in &rows {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}  "));
        print(format!("{}\n", printable(cells.collect::<String>().trim_end())).as_bytes())?;
    }
    Ok(ExitStatus::Done)
}
