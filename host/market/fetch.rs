//! Signed documents from a node.

use anyhow::ensure;
use compute_interface::client::{ApiError, BlockingClient, NodeClient};

use crate::account::Account;
use crate::operations::ShowStatement;
use crate::seal::NodeSeal;
use crate::statement::{ENTRIES_MAX, SignedStatement};

/// Limit on the statements that are read from a remote in one go: ten million entries.
const PAGES_MAX: usize = 5_000;

/// The statements of an account, in order.
pub struct StatementPages {
    /// The next request; `None` after the last statement.
    request: Option<ShowStatement>,
    pages: usize,
}

impl StatementPages {
    /// Begins after the first `entries` of the account, by default the token's.
    pub const fn after(account: Option<Account>, entries: u32) -> Self {
        let request = ShowStatement { account, after: Some(entries), dated: Some(true) };
        Self { request: Some(request), pages: 0 }
    }

    /// Fetches the next statement, and checks its signer.
    pub async fn next(&mut self, api: &NodeClient) -> anyhow::Result<Option<SignedStatement>> {
        let Some(mut request) = self.request.take() else { return Ok(None) };
        let after = request.after.unwrap_or(0);
        self.pages += 1;
        ensure!(
            self.pages <= PAGES_MAX || !matches!(api, NodeClient::Remote(_)),
            "the account does not end within {PAGES_MAX} statements; `node account statement \
            --after {after}` prints the next ones"
        );
        let signed = match api.call(&request).await {
            // A node before version 0.3 refuses the parameter.
            Err(ApiError::Refused(it)) if it.code == "malformed" && request.dated.is_some() => {
                request.dated = None;
                api.call(&request).await?
            }
            signed => signed?,
        };
        check_signer(api, &signed.seal, signed.is_valid())?;
        let statement = &signed.statement;
        if statement.has_more {
            // Only the last statement is short, so a node cannot stretch a few entries.
            let is_full = statement.entries.len() == ENTRIES_MAX;
            let next = u32::try_from(statement.closing.entries).ok().filter(|next| *next > after);
            ensure!(
                is_full && next.is_some(),
                "the node withholds entries after {after}; tell its operator"
            );
            self.request = Some(ShowStatement { after: next, ..request });
        }
        Ok(Some(signed))
    }
}

/// Fetches the statements with the entries of an account that follow its first `after`.
pub fn for_each_statement(
    api: &BlockingClient,
    account: Option<&Account>,
    after: u32,
    mut consume: impl FnMut(SignedStatement) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut pages = StatementPages::after(account.cloned(), after);
    while let Some(signed) = api.runtime.block_on(pages.next(&api.client))? {
        consume(signed)?;
    }
    Ok(())
}

/// Checks that a response is signed, and by the pinned key if it comes from a remote node.
pub fn check_signer(api: &NodeClient, seal: &NodeSeal, is_valid: bool) -> anyhow::Result<()> {
    ensure!(is_valid, "the node's response has no valid signature");
    if let NodeClient::Remote(node) = api {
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
