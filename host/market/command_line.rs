//! `node account`: commands of sellers and buyers.

mod check;
mod reconcile;

use std::io::{Seek as _, Write as _};
use std::mem::take;
use std::ops::Range;
use std::path::Path;

use anyhow::ensure;
use clap::{Args, Subcommand};
use compute_base::quantity::counts;
use compute_base::text::printable;
use compute_base::time::parse_timestamp;
use compute_interface::client::{BlockingClient, NodeClient};
use compute_interface::remote::RemoteName;
use compute_interface::table::Heading::{self, Number, Text};
use compute_interface::table::{aligned, is_table};
use compute_interface::terminal::{ExitStatus, print, print_error, print_one};
use serde_json::to_value;

pub use self::check::{ProofSampling, StatementCheckArgs, check as check_statements};
use self::reconcile::{HistoryWatch, ReconcileArgs, reconcile};
use super::account::Account;
use super::fetch::{check_signer, for_each_statement};
use super::money::Money;
use super::month::Month;
use super::operations::{
    AccountSummary, ListAccounts, RecordTransfer, RecordedTransfer, ReverseTransfer, ShowAccount,
    ShowBill, ShowPriceList, TransferKind,
};
use super::price_list::Rates;
use super::purchases::BuyerBooks;
use super::seal::json as compact;
use super::statement::{BYTE_ORDER_MARK, bill_as_csv, csv_between};

#[derive(Subcommand)]
pub enum AccountCommand<S: ProofSampling> {
    /// Record that a buyer has paid
    Deposit(TransferArgs),
    /// Record that a buyer, a member's owner or the house was paid
    Payout(TransferArgs),
    /// Return charges to the balance of a buyer
    Refund(TransferArgs),
    /// Take a wrong deposit, payout or refund back
    Reverse(ReverseArgs),
    /// Print the balances of all accounts
    List(NodeChoice),
    /// Print the balance of one account
    Show(AccountChoice),
    /// Print the price list
    Prices(NodeChoice),
    /// Compare a seller's statement with the books of your own commands
    Check(ReconcileArgs),
    /// Print a customer's month by kind of work and token, in cents
    Bill(BillArgs),
    /// Print the signed statement of an account, or check statements
    Statement(StatementArgs<S>),
    /// Print the entries of all accounts as CSV, each once for each of its two accounts
    Export(ExportArgs),
}

pub const ACCOUNT_EXAMPLES: &str = "\
Examples:
  node account deposit shop 20 --reference bank-0142
  node account reverse deposit shop --reference bank-0142
  node account bill shop --month 2027-01 --csv > shop.csv
  node account check --on studio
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
pub struct ReverseArgs {
    #[command(flatten)]
    entry: ReverseTransfer,
    #[command(flatten)]
    node: NodeChoice,
}

#[derive(Args)]
pub struct BillArgs {
    #[command(flatten)]
    account: AccountChoice,
    /// The month in UTC, such as 2027-01 [default: the current one]
    #[arg(long)]
    month: Option<Month>,
    /// Print CSV
    #[arg(long, conflicts_with = "json")]
    csv: bool,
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

/// Executes a command. `open` returns the API of a remote node, or else of this one. `state` is the
/// directory with the buyer's books.
pub fn main<S: ProofSampling>(
    command: AccountCommand<S>,
    json: bool,
    state: &Path,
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
        AccountCommand::Reverse(args) => {
            print_recorded(&open(&args.node)?.call(&args.entry)?, "reversed", json)
        }
        AccountCommand::Check(args) => {
            reconcile(open(&NodeChoice { on: Some(args.on.clone()) })?, &args, state, json)
        }
        AccountCommand::Bill(args) => bill(&open(&args.account.node)?, args, json),
        AccountCommand::List(node) => balances(&open(&node)?.call(&ListAccounts {})?, json),
        AccountCommand::Show(AccountChoice { account, node }) => {
            balances(&[open(&node)?.call(&ShowAccount { account })?], json)
        }
        AccountCommand::Prices(node) => prices(&open(&node)?, json),
        AccountCommand::Statement(StatementArgs {
            check: Some(StatementCommand::Check(args)),
            ..
        }) => {
            let (status, _) = check_statements(&args, json, state, verifier)?;
            if args.signers.is_empty() {
                print_error("note", &"anyone can sign a statement; --signer checks who did");
            }
            Ok(status)
        }
        AccountCommand::Statement(args) => statement(&open(&args.account.node)?, &args, state),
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
    print_recorded(
        &api.call(&RecordTransfer { kind, account, amount, reference })?,
        "recorded",
        json,
    )
}

fn print_recorded(
    recorded: &RecordedTransfer,
    verb: &str,
    json: bool,
) -> anyhow::Result<ExitStatus> {
    let AccountSummary { account, balance, unit, .. } = &recorded.account;
    let when = if recorded.new { "" } else { "already " };
    let line = format!("{when}{verb}; `{account}` has {balance} {unit}");
    print_one(json, &to_value(recorded)?, line.trim_end())
}

fn bill(api: &BlockingClient, args: BillArgs, json: bool) -> anyhow::Result<ExitStatus> {
    let bill = api.call(&ShowBill { account: args.account.account, month: args.month })?;
    if json {
        return print_one(json, &to_value(&bill)?, "");
    }
    if args.csv {
        return print(&bill_as_csv(&bill)?).map(|()| ExitStatus::Done);
    }
    let row = |texts: [&str; 4], amount: Money| {
        let [kind, work, token, entries] = texts.map(str::to_owned);
        [kind, work, token, entries, format!("{amount:>12}")]
    };
    let lines = bill.lines.iter().map(|line| {
        row([line.kind.name(), &line.work, &line.token, &line.entries.to_string()], line.amount)
    });
    let rows = [row(["opening balance", "", "", ""], bill.opening)].into_iter().chain(lines);
    let rows = rows.chain([row(["closing balance", "", "", ""], bill.closing)]);
    let unit = format!("{:>12}", bill.unit);
    table(
        [Text(bill.month.as_str()), Text("work"), Text("token"), Number("entries"), Number(&unit)],
        rows,
    )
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
    table([Text("account"), Number("balance"), Number("held"), Number("used"), Text("unit")], rows)
}

fn prices(api: &BlockingClient, json: bool) -> anyhow::Result<ExitStatus> {
    let signed = api.call(&ShowPriceList {})?;
    check_signer(&api.client, &signed.seal, signed.is_valid())?;
    ensure!(!signed.has_expired(), "the price list has expired; check the clocks of both machines");
    if json {
        return print_one(json, &to_value(&signed)?, "");
    }
    let list = &signed.price_list;
    let rows = list.rates().map(|(name, Rates { run, gas, bytes })| {
        let [run, gas, bytes] = [run, gas, bytes].map(|price| price.money().to_string());
        [name.to_owned(), run, gas, bytes, list.unit.clone()]
    });
    table(
        [Text("lane"), Number("per run"), Number("per 10^9 gas"), Number("per GiB"), Text("unit")],
        rows,
    )?;
    if let Some(terms) = list.timeout_terms() {
        print(format!("{terms}\n").as_bytes())?;
    }
    if let Some(price) = list.credit {
        let line = format!("a unit of the courier's credit costs {} {}", price.money(), list.unit);
        print(format!("{}\n", printable(&line)).as_bytes())?;
    }
    Ok(ExitStatus::Done)
}

/// Prints all entries, as one line of JSON for each statement, or as CSV. The statement of a remote
/// must continue its last one.
fn statement(
    api: &BlockingClient,
    args: &StatementArgs<impl ProofSampling>,
    state: &Path,
) -> anyhow::Result<ExitStatus> {
    let account = args.account.account.as_ref();
    if args.csv {
        return print_csv(api, [account.cloned()], args.after, 0..u64::MAX);
    }
    let mut history = None;
    for_each_statement(api, account, args.after, |signed| {
        if let (None, NodeClient::Remote(node)) = (&history, &api.client) {
            let books = BuyerBooks::of(state, &node.key, &[], &signed.statement.account);
            history = Some(HistoryWatch::of(books)?);
        }
        history.iter_mut().for_each(|history| history.see(&signed));
        print(&[&compact(&signed)[..], b"\n"].concat())
    })?;
    let Some(problem) = history.map(|it| it.end(false)).transpose()?.flatten() else {
        return Ok(ExitStatus::Done);
    };
    print_error("wrong", &problem);
    Ok(ExitStatus::No)
}

fn export(api: &BlockingClient, args: &ExportArgs) -> anyhow::Result<ExitStatus> {
    let period = args.from.unwrap_or(0)..args.until.unwrap_or(u64::MAX);
    ensure!(!period.is_empty(), "--until must be after --from");
    let accounts = api.call(&ListAccounts {})?.into_iter().map(|summary| Some(summary.account));
    print_csv(api, accounts, 0, period)
}

/// Prints entries as CSV. They wait in a file, because a late one can need the byte order mark.
fn print_csv(
    api: &BlockingClient,
    accounts: impl IntoIterator<Item = Option<Account>>,
    after: u32,
    period: Range<u64>,
) -> anyhow::Result<ExitStatus> {
    let mut file = tempfile::tempfile()?;
    let mut is_first = true;
    let mut is_ascii = true;
    for account in accounts {
        for_each_statement(api, account.as_ref(), after, |signed| {
            let rows = csv_between(&signed.statement, take(&mut is_first), &period)?;
            is_ascii &= rows.is_ascii();
            Ok(file.write_all(&rows)?)
        })?;
    }
    print(if is_ascii { b"" } else { BYTE_ORDER_MARK })?;
    file.rewind()?;
    std::io::copy(&mut file, &mut std::io::stdout().lock())?;
    Ok(ExitStatus::Done)
}

/// Prints aligned columns. In a pipe, numbers are aligned to the left.
fn table<const N: usize>(
    headings: [Heading<'_>; N],
    rows: impl Iterator<Item = [String; N]>,
) -> anyhow::Result<ExitStatus> {
    let headings = headings.map(|heading| match heading {
        Number(title) if !is_table(false) => Text(title),
        other => other,
    });
    print(aligned(&headings, &rows.map(Vec::from).collect::<Vec<_>>()).as_bytes())?;
    Ok(ExitStatus::Done)
}
