//! `node account statement check`.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use compute_base::digest::Digest;
use compute_base::key::PublicKey;
use compute_base::node_files::read_up_to;
use compute_base::text::{decoded, printable};
use compute_interface::terminal::{ExitStatus, print, print_error, print_one};
use compute_proof::Claim;

use crate::statement::{SignedStatement, StatementAudit};

/// Longest file of statements: some two million entries.
const STATEMENTS_BYTES_MAX: u64 = 1 << 30;

/// Limit on the entries without a proof that are named to people.
const NAMED_MAX: usize = 10;

/// Reads the claims in a proof file of any kind.
pub type ClaimReader = fn(&Path) -> anyhow::Result<Vec<Claim>>;

#[derive(clap::Args)]
pub struct StatementCheckArgs {
    /// Statements of one account; add older ones to check that the history is unchanged
    #[arg(required = true, value_name = "FILE")]
    statements: Vec<PathBuf>,
    /// A directory with your proofs (`*.proof`), also in subdirectories; may be repeated
    #[arg(long, value_name = "DIR")]
    proofs: Vec<PathBuf>,
    /// The public key of the seller, which must have signed
    #[arg(long, value_name = "KEY")]
    key: Option<PublicKey>,
}

pub fn check(
    args: &StatementCheckArgs,
    json: bool,
    claims_in: ClaimReader,
) -> anyhow::Result<ExitStatus> {
    let (mut statements, mut claims) = (Vec::new(), HashMap::new());
    for file in &args.statements {
        let context = || format!("cannot read `{}` as a statement", file.display());
        statements.extend(read_statements(file).with_context(context)?);
    }
    for directory in &args.proofs {
        let context = || format!("cannot read the proofs in `{}`", directory.display());
        read_claims(directory, claims_in, &mut claims).with_context(context)?;
    }
    let audit = StatementAudit::of(statements, args.key, &claims);
    if json {
        print_one(json, &serde_json::to_value(&audit)?, "")?;
    } else {
        for line in report(&audit) {
            print(format!("{}\n", printable(&line)).as_bytes())?;
        }
    }
    Ok(if audit.problems.is_empty() { ExitStatus::Done } else { ExitStatus::No })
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

fn read_claims(
    directory: &Path,
    claims_in: ClaimReader,
    claims: &mut HashMap<Digest, Claim>,
) -> anyhow::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            read_claims(&path, claims_in, claims)?;
        } else if path.extension().is_some_and(|extension| extension == "proof") {
            match claims_in(&path) {
                Ok(found) => claims.extend(found.into_iter().map(|claim| (claim.digest(), claim))),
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
    lines.extend(audit.problems.iter().map(|problem| format!("wrong: {problem}")));
    if audit.problems.is_empty() {
        lines.push(
            "each charge follows from its price list, and agrees with its proof if given".into(),
        );
    }
    lines
}
