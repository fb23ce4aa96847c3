//! Signed documents from a node.

use anyhow::ensure;
use compute_interface::client::{ApiError, BlockingClient, NodeClient};

use crate::account::Account;
use crate::operations::ShowStatement;
use crate::seal::NodeSeal;
use crate::statement::SignedStatement;

/// Fetches the statements with the entries of an account that follow its first `after`.
pub fn for_each_statement(
    api: &BlockingClient,
    account: Option<&Account>,
    mut after: u32,
    mut consume: impl FnMut(SignedStatement) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut dated = Some(true);
    loop {
        let request = ShowStatement { account: account.cloned(), after: Some(after), dated };
        let signed = match api.call(&request) {
            // A node before version 0.3 refuses the parameter.
            Err(ApiError::Refused(it)) if it.code == "malformed" && dated.take().is_some() => {
                continue;
            }
            signed => signed?,
        };
        check_signer(api, &signed.seal, signed.is_valid())?;
        let next = u32::try_from(signed.statement.closing.entries)?;
        let has_more = signed.statement.has_more;
        ensure!(!has_more || next > after, "the node withholds the entries after {next}");
        consume(signed)?;
        if !has_more {
            return Ok(());
        }
        after = next;
    }
}

/// Checks that a response is signed, and by the pinned key if it comes from a remote node.
pub fn check_signer(api: &BlockingClient, seal: &NodeSeal, is_valid: bool) -> anyhow::Result<()> {
    ensure!(is_valid, "the node's response has no valid signature");
    if let NodeClient::Remote(node) = &api.client {
        let name = &node.name;
        ensure!(
            seal.key == node.key,
            "`{name}` has signed with {}, which is not its pinned key; if it has rotated its key, \
            `node account check --on {name}` follows that",
            seal.key
        );
    }
    Ok(())
}
