//! New tokens in the config of a data directory.

use anyhow::ensure;

use super::DataDir;
use crate::config::{ConfigFile, TokenEntry, account_name};
use crate::interface::access::{Expiry, Permission, Secret};

impl DataDir {
    /// Adds a token to the config, in place of an expired one of its name.
    pub(crate) fn add_token(&self, name: &str, entry: &TokenEntry) -> anyhow::Result<()> {
        self.create()?;
        let mut file = ConfigFile::lock(&self.config_file())?;
        if let Some(former) = file.config()?.tokens.get(name) {
            ensure!(
                former.expires.is_some_and(Expiry::has_passed),
                "the token `{name}` exists; run `node token revoke {name}` first"
            );
            file.remove_token(name)?;
        }
        file.add_token(name, entry)?;
        file.config()?;
        file.save()
    }

    /// Adds a token that pays from the account of its name, and returns its secret.
    pub(crate) fn add_customer(&self, name: &str) -> anyhow::Result<String> {
        let account = Some(account_name(name).map_err(anyhow::Error::msg)?);
        ensure!(
            self.read_config()?.market.is_on(),
            "this node has no prices, so a customer would pay nothing; set them under `[market]`"
        );
        ensure!(!["house", "outside"].contains(&name), "the ledger uses the name `{name}` itself");
        let secret = Secret::generate()?;
        let permissions = [Permission::Run, Permission::Upload].into();
        let entry = TokenEntry::new(Secret::hash(secret.as_str()), permissions);
        self.add_token(name, &TokenEntry { account, ..entry })?;
        Ok(secret.as_str().to_owned())
    }
}
