//! `node account`: commands of sellers and buyers.

mod check;

use std::mem::take;

use anyhow::ensure;
use clap::{Args, Subcommand};
use compute_base::quantity::counts;
use compute_base::text::printable;
use compute_base::time::parse_timestamp;
use compute_interface::client::{BlockingClient, NodeClient};
use compute_interface::remote::RemoteName;
use compute_interface::terminal::{ExitStatus, print, print_error, print_one};
use serde_json::to_value;

pub use self::check::{ProofSampling, StatementCheckArgs, check as check_statements};
use super::account::Account;
use super::money::Money;
use super::operations::{
    AccountSummary, ListAccounts, RecordTransfer, ShowAccount, ShowPriceList, ShowStatement,
    TransferKind,
};
use super::price_list::{DEFAULT_LANE, Rates};
use super::seal::{NodeSeal, json as compact};
use super::statement::{SignedStatement, csv_between, to_csv};

#[derive(Subcommand)]
pub enum AccountCommand<S: ProofSampling> {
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
    Statement(StatementArgs<S>),
    /// Print the entries of all accounts as CSV, each once for each of its two accounts
    Export(ExportArgs),
}

pub const ACCOUNT_EXAMPLES: &str = "\
Examples:
  node account deposit shop 20 --reference bank-0142
  node account list
  node account export --from 2027-01-01 --until 2027-02-01 > january.csv
  node account statement --on studio > may.statement
  node account statement check may.statement --proofs web --inputs photos --sample 5
  node account dispute web/a.webp.proof photos/a.jpg --on studio

Exit codes: 0 done, 1 a statement or a proof is wrong or a dispute is lost, 2 an error.";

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
pub struct StatementArgs<S: ProofSampling> {
    #[command(subcommand)]
    check: Option<StatementCommand<S>>,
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
enum StatementCommand<S: ProofSampling> {
    /// Check signatures, recompute each charge, and compare it with its proof
    Check(Box<StatementCheckArgs<S>>),
}

#[derive(Args)]
pub struct ExportArgs {
    /// The first day, such as 2027-01-01, in UTC; or a time of RFC 3339
    #[arg(long, value_name = "DATE", value_parser = parse_date)]
    from: Option<u64>,
    /// The day after the last one
    #[arg(long, value_name = "DATE", value_parser = parse_date)]
    until: Option<u64>,
    #[command(flatten)]
    node: NodeChoice,
}

fn parse_date(text: &str) -> Result<u64, &'static str> {
    let time = parse_timestamp(text).or_else(|| parse_timestamp(&format!("{text}T00:00:00Z")));
    time.ok_or("a date such as 2027-01-01, or a time such as 2027-01-01T12:00:00Z, is expected")
}

/// Executes a command. `open` returns the API of a remote node, or else of this one.
pub fn main<S: ProofSampling>(
    command: AccountCommand<S>,
    json: bool,
    verifier: &S::Verifier,
    open: impl FnOnce(Option<&RemoteName>) -> anyhow::Result<BlockingClient>,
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
        }) => {
            let (status, _) = check_statements(&args, json, verifier)?;
            if args.key.is_none() {
                print_error("note", &"anyone can sign a statement; --signer checks who did");
            }
            Ok(status)
        }
        AccountCommand::Statement(args) => statement(&open(&args.account.node)?, &args),
        AccountCommand::Export(args) => {
            ensure!(!json, "`account export` prints CSV; for JSON, use `account statement`");
            export(&open(&args.node)?, &args)
        }
    }
}

fn transfer(
    api: &BlockingClient,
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

fn prices(api: &BlockingClient, json: bool) -> anyhow::Result<ExitStatus> {
    let signed = api.call(&ShowPriceList {})?;
    check_signer(api, &signed.seal, signed.is_valid())?;
    ensure!(!signed.has_expired(), "the price list has expired; check the clocks of both machines");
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
    table(["lane", "per run", "per 10^9 gas", "per GiB", "unit"], rows)?;
    if let Some(price) = list.credit {
        let line = format!("a unit of the courier's credit costs {} {}", price.money(), list.unit);
        print(format!("{}\n", printable(&line)).as_bytes())?;
    }
    Ok(ExitStatus::Done)
}

/// Prints all entries, as one line of JSON for each statement, or as CSV.
fn statement(
    api: &BlockingClient,
    args: &StatementArgs<impl ProofSampling>,
) -> anyhow::Result<ExitStatus> {
    let mut is_first = true;
    for_each_statement(api, args.account.account.as_ref(), args.after, |signed| match args.csv {
        true => print(&to_csv(&signed.statement, take(&mut is_first))?),
        false => print(&[&compact(signed)[..], b"\n"].concat()),
    })?;
    Ok(ExitStatus::Done)
}

fn export(api: &BlockingClient, args: &ExportArgs) -> anyhow::Result<ExitStatus> {
    let (period, mut is_first) = (args.from.unwrap_or(0)..args.until.unwrap_or(u64::MAX), true);
    ensure!(!period.is_empty(), "--until must be after --from");
    for AccountSummary { account, .. } in api.call(&ListAccounts {})? {
        for_each_statement(api, Some(&account), 0, |signed| {
            print(&csv_between(&signed.statement, take(&mut is_first), &period)?)
        })?;
    }
    Ok(ExitStatus::Done)
}

/// Fetches the statements with the entries of an account that follow its first `after`.
fn for_each_statement(
    api: &BlockingClient,
    account: Option<&Account>,
    mut after: u32,
    mut consume: impl FnMut(&SignedStatement) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    loop {
        let signed = api.call(&ShowStatement { account: account.cloned(), after: Some(after) })?;
        check_signer(api, &signed.seal, signed.is_valid())?;
        consume(&signed)?;
        match u32::try_from(signed.statement.closing.entries)? {
            next if signed.statement.has_more && next > after => after = next,
            _ => return Ok(()),
        }
    }
}

/// Checks that a response is signed, and by the pinned key if it comes from a remote node.
fn check_signer(api: &BlockingClient, seal: &NodeSeal, is_valid: bool) -> anyhow::Result<()> {
    ensure!(is_valid, "the node's response has no valid signature");
    if let NodeClient::Remote(node) = &api.client {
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
