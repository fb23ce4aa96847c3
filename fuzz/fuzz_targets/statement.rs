//! Fuzz target: `node account statement check` on arbitrary bytes. A dishonest seller can sign
//! anything, so a statement that parses is also checked with a valid closing and signature. Its
//! verdict must then stay the same if it is split in two, or given twice.
#![no_main]

use std::collections::HashSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use clap::Parser;
use compute_interface::terminal::ExitStatus;
use compute_market::SignedStatement;
use compute_market::command_line::{ProofSampling, StatementCheckArgs, check_statements};
use compute_proof::Claim;
use compute_proof::key::NodeKey;
use compute_sandbox::digest::Digest;
use libfuzzer_sys::fuzz_target;
use tempfile::NamedTempFile;

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    args: StatementCheckArgs<NoProofs>,
}

#[derive(clap::Args)]
struct NoProofs;

impl ProofSampling for NoProofs {
    type Verifier = ();

    fn claims_in(_: &Path) -> anyhow::Result<Vec<Claim>> {
        Ok(Vec::new())
    }

    fn verify(
        &self,
        _: &[PathBuf],
        _: &HashSet<Digest>,
        _: bool,
        (): &(),
    ) -> anyhow::Result<ExitStatus> {
        Ok(ExitStatus::Done)
    }
}

fuzz_target!(|bytes: &[u8]| {
    let Ok((_, statements)) = check(bytes) else { return };
    let whole = sealed(statements[0].clone());
    let middle = whole.statement.entries.len() / 2;
    let mut first = whole.clone();
    let mut second = whole.clone();
    second.statement.entries = first.statement.entries.split_off(middle);
    let first = sealed(first);
    second.statement.opening = first.statement.closing;
    let second = sealed(second);

    // A closing balance can have more digits than an amount may.
    let Some(expected) = verdict(&[&whole]) else { return };
    assert!(verdict(&[&second, &first]).is_none_or(|split| split == expected));
    assert_eq!(verdict(&[&whole, &whole]), Some(expected));
});

/// Corrects the closing, and signs the statement.
fn sealed(SignedStatement { mut statement, .. }: SignedStatement) -> SignedStatement {
    statement.closing = statement.opening;
    for entry in &statement.entries {
        statement.closing = statement.closing.next(&statement.account, entry);
    }
    SignedStatement::of(statement, &NodeKey::from_secret([7; 32]))
}

fn verdict(statements: &[&SignedStatement]) -> Option<ExitStatus> {
    let text: String = statements.iter().map(|it| serde_json::to_string(it).unwrap()).collect();
    let (status, read) = check(text.as_bytes()).ok()?;
    assert!(read.iter().eq(statements.iter().copied()), "a statement is read as it was written");
    Some(status)
}

fn check(bytes: &[u8]) -> anyhow::Result<(ExitStatus, Vec<SignedStatement>)> {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    let command = Command::parse_from([OsStr::new("check"), file.path().as_os_str()]);
    // A state directory without books.
    check_statements(&command.args, false, &file.path().with_extension("state"), &())
}
