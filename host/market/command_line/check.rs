//! `node account statement check`.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use compute_base::digest::Digest;
use compute_base::key::{Keyring, PublicKey};
use compute_base::node_files::read_up_to;
use compute_base::text::{decoded, printable};
use compute_base::walk::entries_below;
use compute_interface::terminal::{ExitStatus, print, print_error, print_one};
use compute_proof::Claim;

use crate::purchases::{BuyerBooks, PurchaseHistory, Strictness};
use crate::statement::{SignedStatement, StatementAudit};

/// Longest file of statements: some two million entries.
const STATEMENTS_BYTES_MAX: u64 = 1 << 30;

/// Limit on the entries without a proof that are named to people.
const NAMED_MAX: usize = 10;

/// The options that run proofs again. A package with an engine implements them.
pub trait ProofSampling: clap::Args {
    type Verifier: ?Sized;

    /// Reads the claims in a proof file of any kind.
    fn claims_in(file: &Path) -> anyhow::Result<Vec<Claim>>;

    /// Returns whether the options ask for any rerun.
    fn is_requested(&self) -> bool {
        false
    }

    /// Runs as many of `proofs` again as the options ask for, and prints their verdicts.
    fn verify(
        &self,
        proofs: &[PathBuf],
        billed: &HashSet<Digest>,
        json: bool,
        verifier: &Self::Verifier,
    ) -> anyhow::Result<ExitStatus>;
}

/// The buyer's proofs, by the digests of their claims.
#[derive(Default)]
struct SavedProofs {
    claims: HashMap<Digest, Claim>,
    files: HashMap<Digest, PathBuf>,
}

#[derive(clap::Args)]
pub struct StatementCheckArgs<S: ProofSampling> {
    /// Statements of one account; add older ones to check that the history is unchanged
    #[arg(required = true, value_name = "FILE")]
    statements: Vec<PathBuf>,
    /// A directory with your proofs (`*.proof`), also in subdirectories; may be repeated
    #[arg(long, value_name = "DIR")]
    proofs: Vec<PathBuf>,
    /// The seller, which must have signed: its public key, or its name in `node key trust`; may be
    /// repeated
    #[arg(long = "signer", value_name = "KEY", value_delimiter = ',')]
    pub(super) signers: Vec<String>,
    /// Fail if --proofs lacks the proof of a charged job, whose gas then cannot be checked
    #[arg(long)]
    require_all: bool,
    #[command(flatten)]
    sampling: S,
}

/// Checks statements, also against the buyer's books in `state`, and prints the result. Returns the
/// statements too.
pub fn check<S: ProofSampling>(
    args: &StatementCheckArgs<S>,
    json: bool,
    state: &Path,
    verifier: &S::Verifier,
) -> anyhow::Result<(ExitStatus, Vec<SignedStatement>)> {
    ensure!(
        !args.require_all || args.sampling.is_requested(),
        "--require-all checks the gas, so it needs --proofs and --inputs"
    );
    let (mut statements, mut proofs) = (Vec::new(), SavedProofs::default());
    for file in &args.statements {
        let context = || format!("cannot read `{}` as a statement", file.display());
        statements.extend(read_statements(file).with_context(context)?);
    }
    for directory in &args.proofs {
        let context = || format!("cannot read the proofs in `{}`", directory.display());
        read_proofs::<S>(directory, &mut proofs).with_context(context)?;
    }
    let keys = keys_of(&args.signers, state)?;
    let first = statements.first().context("no statement is given")?;
    let signers: Vec<_> = statements.iter().map(|it| it.seal.key).chain(keys.clone()).collect();
    let books = BuyerBooks::of(state, &first.seal.key, &signers, &first.statement.account);
    let mut purchases = PurchaseHistory::read(&books)?;
    proofs.claims.extend(purchases.claims.drain());
    let mut audit = StatementAudit::of(&statements, &keys, &proofs.claims);
    if purchases.has_begun() {
        purchases.compare(&statements, Strictness::Lenient, &mut audit);
    }
    let lacking = audit.billed.iter().filter(|claim| !proofs.files.contains_key(claim));
    audit.jobs_without_proof = Some(lacking.count());
    print_audit(&audit, json)?;
    let end = match rerun(args, &audit, &proofs, json, verifier) {
        sampled if audit.problems.is_empty() => sampled?,
        Ok(_) => ExitStatus::No,
        // The statement is wrong in any case.
        Err(error) => {
            print_error("note", &format_args!("the jobs did not run again: {error:#}"));
            ExitStatus::No
        }
    };
    Ok((end, statements))
}

/// Verifies the charged proofs. Others in the directories would dilute the sample.
fn rerun<S: ProofSampling>(
    StatementCheckArgs { sampling, require_all, .. }: &StatementCheckArgs<S>,
    audit: &StatementAudit,
    proofs: &SavedProofs,
    json: bool,
    verifier: &S::Verifier,
) -> anyhow::Result<ExitStatus> {
    let files = audit.billed.iter().filter_map(|claim| proofs.files.get(claim));
    let distinct: BTreeSet<PathBuf> = files.cloned().collect();
    let end = sampling.verify(&Vec::from_iter(distinct), &audit.billed, json, verifier)?;
    if let Some(lacking @ 1..) = audit.jobs_without_proof
        && sampling.is_requested()
    {
        let shortfall = format!(
            "the gas of {lacking} of {} charged jobs is not checked, because --proofs lacks their \
            proofs; add their directories, and keep the proof of each purchase",
            audit.billed.len()
        );
        ensure!(!require_all || end == ExitStatus::No, shortfall);
        print_error("warning", &shortfall);
    }
    Ok(end)
}

/// Returns the keys that `signers` stand for. A trusted key stands for those before it too.
fn keys_of(signers: &[String], state: &Path) -> anyhow::Result<Vec<PublicKey>> {
    let mut keys = Vec::new();
    for signer in signers {
        let trusted = Keyring::new(state.to_owned()).trusted()?;
        let key: Option<PublicKey> = signer.parse().ok();
        let mut known = trusted.list().iter();
        match known.find(|it| it.name.as_str() == signer || Some(it.public_key) == key) {
            Some(known) => keys.extend(known.keys()),
            None => keys.push(key.with_context(|| {
                format!("--signer `{signer}` is neither a public key nor in `node key trust list`")
            })?),
        }
    }
    Ok(keys)
}

pub fn print_audit(audit: &StatementAudit, json: bool) -> anyhow::Result<()> {
    if json {
        return print_one(json, &serde_json::to_value(audit)?, "").map(drop);
    }
    report(audit).iter().try_for_each(|line| print(format!("{}\n", printable(line)).as_bytes()))
}

fn read_statements(file: &Path) -> anyhow::Result<Vec<SignedStatement>> {
    let text = decoded(&read_up_to(file, STATEMENTS_BYTES_MAX)?).map_err(|it| anyhow!("{it}"))?;
    let statements = serde_json::Deserializer::from_str(&text).into_iter();
    let statements: Vec<SignedStatement> = statements
        .collect::<Result<_, _>>()
        .context("the output of `node account statement` is expected, without --csv")?;
    ensure!(!statements.is_empty(), "it is empty");
    Ok(statements)
}

fn read_proofs<S: ProofSampling>(directory: &Path, proofs: &mut SavedProofs) -> anyhow::Result<()> {
    for entry in entries_below(directory) {
        let entry = entry?;
        let path = entry.path();
        if !entry.file_type().is_dir() && path.extension().is_some_and(|it| it == "proof") {
            match S::claims_in(path) {
                Ok(found) => {
                    for claim in found {
                        proofs.files.insert(claim.digest(), path.to_owned());
                        proofs.claims.insert(claim.digest(), claim);
                    }
                }
                Err(error) => {
                    print_error("note", &format_args!("`{}` is not used: {error}", path.display()));
                }
            }
        }
    }
    Ok(())
}

fn report(audit: &StatementAudit) -> Vec<String> {
    let mut lines: Vec<String> =
        audit.signers.iter().map(|key| format!("signer   {key}")).collect();
    for (kind, (count, sum)) in &audit.totals {
        lines.push(format!("{kind:8} {sum} in {count} of the entries"));
    }
    lines.push(format!("balance  {}", audit.balance));
    for (first, last) in &audit.gaps {
        lines.push(format!("no statement has the entries {first} to {last}"));
    }
    let unproven = &audit.without_proof;
    if !unproven.is_empty() {
        let named: Vec<String> = unproven.iter().take(NAMED_MAX).map(u64::to_string).collect();
        let rest = if unproven.len() > NAMED_MAX { ", ... (--json names all)" } else { "" };
        let (count, named) = (unproven.len(), named.join(", "));
        lines.push(format!("no proof was given for {count} of the entries: {named}{rest}"));
    }
    for (reason, (count, sum)) in &audit.unchecked {
        lines.push(format!("not checked: {sum} in {count} of the entries: {reason}"));
    }
    lines.extend(audit.problems.iter().map(|problem| format!("wrong: {problem}")));
    if audit.problems.is_empty() {
        lines.push(
            "each charge follows from its price list, and agrees with its proof if given".into(),
        );
    }
    lines
}
