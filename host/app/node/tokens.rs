//! New and revoked tokens of a data directory.
//!
//! A revocation is an empty file in `state/revoked/`, whose name is the token's hash. It overrides
//! the config, which may be invalid at that moment, or be restored from a copy later.

use std::io;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_interface::access::{Expiry, Permission, Secret};

use super::DataDir;
use crate::config::{Config, ConfigFile, TokenEntry, account_name};

/// The holder of a token that is being added.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TokenHolder {
    New,
    /// The holder of the earlier token of this name.
    Same,
}

impl DataDir {
    /// Adds a token to the config, in place of an expired one of its name. For the same holder, it
    /// also replaces a valid one, and keeps its account, rate, policy and limits.
    pub(crate) fn add_token(
        &self,
        name: &str,
        entry: &mut TokenEntry,
        holder: TokenHolder,
    ) -> anyhow::Result<()> {
        self.create()?;
        self.check_complete()?;
        let mut file = ConfigFile::lock(&self.config_file())?;
        let mut config = file.config()?;
        self.expire_revoked(&mut config)?;
        let former = config.tokens.remove(name);
        match &former {
            None => file.add_token(name, entry)?,
            Some(former) if holder == TokenHolder::Same => {
                entry.account = entry.account.take().or_else(|| former.account.clone());
                entry.limits = entry.limits.or(former.limits);
                file.renew_token(name, entry)?;
            }
            Some(former) => {
                ensure!(
                    former.expires.is_some_and(Expiry::has_passed),
                    "the token `{name}` exists; choose another name, or add --renew to replace its \
                    secret"
                );
                file.remove_token(name)?;
                file.add_token(name, entry)?;
            }
        }
        let config = file.config()?;
        file.save()?;
        self.record_tokens(&config)?;
        former.map_or(Ok(()), |former| self.record_revocation(&former.hash))
    }

    /// Adds a token that pays from the account of its name, and returns its secret.
    pub(crate) fn add_customer(&self, name: &str, holder: TokenHolder) -> anyhow::Result<String> {
        let account = Some(account_name(name).map_err(anyhow::Error::msg)?);
        ensure!(
            self.read_config()?.market.is_on(),
            "this node has no prices, so a customer would pay nothing; set them under `[market]`"
        );
        ensure!(!["house", "outside"].contains(&name), "the ledger uses the name `{name}` itself");
        let secret = Secret::generate()?;
        let permissions = [Permission::Run, Permission::Upload].into();
        let entry = TokenEntry::new(Secret::hash(secret.as_str()), permissions);
        self.add_token(name, &mut TokenEntry { account, ..entry }, holder)?;
        Ok(secret.as_str().to_owned())
    }

    /// Records durably that the token with this hash is revoked.
    pub(crate) fn record_revocation(&self, hash: &Digest) -> anyhow::Result<()> {
        self.create()?;
        let directory = self.revoked();
        private_file::make_directory(&directory)
            .and_then(|()| private_file::replace(&directory.join(hash.to_string()), b""))
            .with_context(|| format!("cannot record the revocation in `{}`", directory.display()))
    }

    /// Lets the revoked tokens expire. They stay, because a node without tokens accepts everybody.
    pub(super) fn expire_revoked(&self, config: &mut Config) -> io::Result<()> {
        for token in config.tokens.values_mut() {
            let path = self.revoked().join(token.hash.to_string());
            let has_expired = token.expires.is_some_and(Expiry::has_passed);
            if !has_expired && if_exists(path.symlink_metadata())?.is_some() {
                token.expires = Some(Expiry::REVOKED);
            }
        }
        Ok(())
    }

    fn revoked(&self) -> PathBuf {
        self.state().join("revoked")
    }
}
