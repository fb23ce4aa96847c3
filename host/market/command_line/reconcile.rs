//! `node account check`: the seller's statement against the buyer's books.

use std::path::Path;

use anyhow::{Context as _, ensure};
use compute_base::key::{PublicKey, Rotation};
use compute_interface::client::{ApiError, BlockingClient};
use compute_interface::remote::{RemoteName, Remotes};
use compute_interface::terminal::{ExitStatus, print_error};

use super::check::print_audit;
use crate::entry::ChainLink;
use crate::fetch::for_each_statement;
use crate::operations::ListRotations;
use crate::purchases::{BuyerBooks, PurchaseHistory, Strictness};
use crate::seal;
use crate::statement::{SignedStatement, StatementAudit};

/// Limit on the statements of one check, which has all in memory: over two million entries.
const STATEMENTS_BYTES_MAX: usize = 1 << 30;

/// Limit on the rotations that are read, as a node limits its former keys.
const ROTATIONS_MAX: usize = 1_000;

#[derive(clap::Args)]
pub struct ReconcileArgs {
    /// The seller (`node remote add`)
    #[arg(long, value_name = "NAME")]
    pub on: RemoteName,
    /// A token of the account that is also used elsewhere; may be repeated
    #[arg(long, value_name = "TOKEN")]
    ignore_token: Vec<String>,
    /// Accept the statement as it is, so that later checks report only new differences
    #[arg(long)]
    accept: bool,
}

/// Compares the statements that arrive with the last one of the books.
pub struct HistoryWatch {
    books: BuyerBooks,
    earlier: Option<ChainLink>,
    problem: Option<String>,
    newest: Option<SignedStatement>,
    /// Whether the statements continue the earlier one without a gap.
    is_linked: bool,
}

impl HistoryWatch {
    pub fn of(books: BuyerBooks) -> anyhow::Result<Self> {
        let earlier = books.last_statement()?.map(|signed| signed.statement.closing);
        Ok(Self { books, earlier, problem: None, newest: None, is_linked: earlier.is_none() })
    }

    pub fn see(&mut self, signed: &SignedStatement) {
        let statement = &signed.statement;
        if let Some(earlier) = &self.earlier {
            self.problem = self.problem.take().or_else(|| statement.contradiction(earlier));
            let range = statement.opening.entries..=statement.closing.entries;
            self.is_linked |= range.contains(&earlier.entries);
        }
        self.newest = Some(signed.clone());
    }

    /// Returns the contradiction, if there is one. The earlier statement then stays as evidence,
    /// unless the new one `is_accepted`.
    pub fn end(self, is_accepted: bool) -> anyhow::Result<Option<String>> {
        let evidence = self.books.last_statement_path();
        let is_kept = is_accepted || self.is_linked && self.problem.is_none();
        if let Some(newest) = self.newest.filter(|_| is_kept) {
            self.books.keep_statement(&newest)?;
        }
        Ok(self.problem.map(|it| format!("{it}; the earlier one is `{}`", evidence.display())))
    }
}

pub fn reconcile(
    mut api: BlockingClient,
    args: &ReconcileArgs,
    state: &Path,
    json: bool,
) -> anyhow::Result<ExitStatus> {
    let remotes = Remotes::in_state(state);
    let pinned = remotes.record(&args.on)?.key;
    let keys = keys_of(&api, pinned)?;
    if keys[0] != pinned {
        remotes.pin(&args.on, keys[0])?;
        api = BlockingClient::remote(state, &args.on)?;
        let note = format!("`{}` has rotated its key; the pinned one is now {}", args.on, keys[0]);
        print_error("note", &note);
    }
    let mut statements = Vec::new();
    let mut bytes = 0;
    for_each_statement(&api, None, 0, |signed| {
        bytes += seal::json(&signed).len();
        ensure!(
            bytes <= STATEMENTS_BYTES_MAX,
            "the account has too many entries for a check; save them with `node account \
            statement`, and check them in parts"
        );
        statements.push(signed);
        Ok(())
    })?;
    let last = &statements.last().context("the seller has sent no statement")?.statement;
    let books = || BuyerBooks::of(state, &keys[0], &keys, &last.account);
    // Read after the statements, so that the books have each order that these can name.
    let purchases = PurchaseHistory::read(&books())?;
    let has_begun = purchases.has_begun();
    let mut audit = StatementAudit::of(&statements, &keys, &purchases.claims);
    purchases.compare(&statements, Strictness::Except(&args.ignore_token), &mut audit);
    let gaps = audit.gaps.iter().map(|(first, _)| format!("the seller withholds entry {first}"));
    audit.problems.extend(gaps);
    let mut history = HistoryWatch::of(books())?;
    statements.iter().for_each(|signed| history.see(signed));
    audit.problems.extend(history.end(args.accept)?);
    if args.accept || !has_begun {
        books().accept(last.closing.entries)?;
    }
    print_audit(&audit, json)?;
    let note = match (audit.problems.is_empty(), args.accept) {
        (true, _) => "no job ran again, so the gas is not checked; `node verify` checks it",
        (false, true) => "accepted; later checks report only new differences",
        (false, false) => {
            "show this to the seller; for work that you ordered elsewhere, use --ignore-token or \
            --accept"
        }
    };
    print_error("note", &note);
    Ok(if audit.problems.is_empty() || args.accept { ExitStatus::Done } else { ExitStatus::No })
}

/// Returns the keys that signed rotations connect with `pinned`, the current one first.
fn keys_of(api: &BlockingClient, pinned: PublicKey) -> anyhow::Result<Vec<PublicKey>> {
    let texts = match api.call(&ListRotations {}) {
        // A node before version 0.3 lacks the route.
        Err(ApiError::NotANode(_, status)) if status == 404 => Vec::new(),
        texts => texts?,
    };
    let rotations = texts.iter().take(ROTATIONS_MAX).map(|text| Rotation::read(text.as_bytes()));
    let mut rotations: Vec<Rotation> =
        rotations.collect::<Result<_, _>>().context("a rotation of the seller's key is invalid")?;
    let mut keys = vec![pinned];
    while let Some(at) = rotations.iter().position(|it| it.former() == keys[0]) {
        keys.insert(0, rotations.swap_remove(at).successor());
    }
    while let Some(at) = rotations.iter().position(|it| Some(&it.successor()) == keys.last()) {
        keys.push(rotations.swap_remove(at).former());
    }
    Ok(keys)
}
