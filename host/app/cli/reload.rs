//! `Reload`: new tokens, prices and certificate for a node that serves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use axum::http::Method;
use axum::routing::post;
use axum::{Json, Router};
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_interface::access::{Expiry, Exposure, Token, Tokens};
use compute_interface::auth::Authenticator;
use compute_interface::operation::{FieldLocation, Operation};
use compute_interface::problem::HttpProblem;
use compute_interface::tls::{ServerCertificate, Tls};
use compute_jobs::job::TokenLimitTable;
use compute_market::Market;
use serde::{Deserialize, Serialize};

use crate::config::{Config, ConfigFile, TokenEntry, token_hashes};
use crate::http::TokenRegistry;
use crate::node::DataDir;
use crate::node::tokens::TokenHolder;

// No owner: a slow reload must not overwrite a later one, or a revocation.
static ONE_AT_A_TIME: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

/// The beginnings of the keys that a reload applies, besides those of tokens.
const RELOADED: [&str; 2] = ["market.", "serve.tls_"];

/// The settings in the config that only a start applies.
pub struct StartSettings(BTreeMap<String, toml::Value>);

impl StartSettings {
    /// A file that cannot be read has no settings. A start or a reload reports it.
    pub fn read(data_dir: &DataDir) -> Self {
        let file = ConfigFile::lock(&data_dir.config_file());
        let mut settings = file.map(|file| file.settings()).unwrap_or_default();
        settings.retain(|key, _| !RELOADED.iter().any(|start| key.starts_with(start)));
        Self(settings)
    }

    /// Returns a warning if the file has other settings now.
    fn changes(&self, data_dir: &DataDir) -> Option<String> {
        let Self(before) = self;
        let Self(now) = Self::read(data_dir);
        let keys = before.keys().chain(now.keys()).filter(|key| before.get(*key) != now.get(*key));
        let keys = Vec::from_iter(BTreeSet::from_iter(keys).iter().map(|key| format!("`{key}`")));
        let remedy =
            "a reload applies only tokens, prices and the certificate, so restart the node";
        (!keys.is_empty())
            .then(|| format!("the node ignores the change of {}; {remedy}", keys.join(", ")))
    }
}

/// Access settings, read from the config.
pub struct AccessSettings {
    pub tokens: Tokens,
    /// `None` if TLS is not configured.
    pub certificate: Option<ServerCertificate>,
}

impl AccessSettings {
    pub fn read(config: &Config, data_dir: &DataDir) -> anyhow::Result<Self> {
        let certificate = data_dir.certificate(config)?;
        Ok(Self { tokens: config.tokens()?, certificate })
    }
}

/// Reloads the running node as SIGHUP does.
#[derive(Serialize)]
pub struct ReloadAccess {}

#[derive(Serialize, Deserialize)]
pub struct Reloaded {
    /// The node's address for its clients.
    pub url: String,
    /// A warning about the changes of the config that the running node ignores.
    pub warning: Option<String>,
}

impl Operation for ReloadAccess {
    type Answer = Reloaded;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/local/reload";
}

/// Makes the running node refuse a token. The response is its hash, if the node had it.
#[derive(Serialize, Deserialize)]
pub struct RevokeToken {
    pub name: String,
}

impl Operation for RevokeToken {
    type Answer = Option<Digest>;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/revoke";
}

/// State for a reload, by SIGHUP or by a command.
pub struct Reload {
    pub data_dir: DataDir,
    pub at_start: StartSettings,
    pub addresses: Vec<SocketAddr>,
    pub is_behind_proxy: bool,
    pub exposure: Exposure,
    pub authenticator: Arc<Authenticator>,
    pub tls: Option<Tls>,
    pub market: Arc<Market>,
    pub token_limits: Arc<TokenLimitTable>,
}

impl Reload {
    pub fn route(self: Arc<Self>) -> Router {
        let authenticator = self.authenticator.clone();
        let revoke = async move |Json(RevokeToken { name }): Json<RevokeToken>| {
            Json(authenticator.revoke(|token| token.name.token() == Some(&name)).pop())
        };
        let reload = async move || match self.clone().execute_and_log().await {
            Ok(warning) => Ok(Json(Reloaded { url: self.url(), warning })),
            Err(error) => Err(HttpProblem::malformed(format!("{error:#}"))),
        };
        Router::new().route(ReloadAccess::PATH, post(reload)).route(RevokeToken::PATH, post(revoke))
    }

    /// Returns the address for clients, with a placeholder for what only the owner knows.
    fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        match self.addresses.first().filter(|_| !self.is_behind_proxy) {
            Some(all) if all.ip().is_unspecified() => format!("{scheme}://HOST:{}", all.port()),
            Some(address) => format!("{scheme}://{address}"),
            None => "https://HOST".to_owned(),
        }
    }

    /// Returns a warning about the changes that the node ignores.
    pub async fn execute_and_log(self: Arc<Self>) -> anyhow::Result<Option<String>> {
        let reloaded = blocking(move || self.execute()).await?;
        match &reloaded {
            Ok((tokens, _)) => tracing::info!(tokens, "reloaded tokens and certificate"),
            Err(error) => tracing::error!(
                "cannot reload tokens and certificate; the former ones stay in use: {error:#}"
            ),
        }
        reloaded.map(|(_, warning)| warning)
    }

    /// Replaces the tokens, the prices and the certificate, all or none; but a revocation always
    /// takes effect. Returns the number of tokens, and that warning.
    fn execute(&self) -> anyhow::Result<(usize, Option<String>)> {
        let _turn = ONE_AT_A_TIME.lock();
        self.replace_all().inspect_err(|_| self.apply_revocations())
    }

    fn apply_revocations(&self) {
        let Ok(file) = ConfigFile::lock(&self.data_dir.config_file()) else { return };
        // A file without tokens is more likely half written.
        if file.token_names().next().is_none() {
            return;
        }
        self.authenticator.revoke(|token: &Token| {
            let name = token.name.token().unwrap_or_default();
            match file.token(name) {
                Some(it) => it.hash != token.hash || it.expires.is_some_and(Expiry::has_passed),
                None => !file.token_names().any(|known| known == name),
            }
        });
    }

    fn replace_all(&self) -> anyhow::Result<(usize, Option<String>)> {
        self.data_dir.check_complete()?;
        let config = self.data_dir.read_config()?;
        let AccessSettings { tokens, certificate } = AccessSettings::read(&config, &self.data_dir)?;
        let exposure =
            Exposure::of(&self.addresses, &tokens, certificate.is_some(), self.is_behind_proxy)?;
        if exposure != self.exposure || certificate.is_some() != self.tls.is_some() {
            anyhow::bail!("TLS can only be turned on or off at a start; restart the node");
        }
        if config.market.is_on() != self.data_dir.config()?.market.is_on() {
            anyhow::bail!("`[market]` can only be turned on or off at a start; restart the node");
        }
        self.data_dir.record_tokens(&config)?;
        // A new token must not run before its account and its limits are known.
        self.market.offer(self.data_dir.market_terms(&config))?;
        self.token_limits.replace(config.token_limits());
        self.authenticator.set_shop(config.market.shop.is_some());
        let count = tokens.list().len();
        self.authenticator.replace(tokens);
        if let (Some(tls), Some(certificate)) = (&self.tls, certificate) {
            tls.replace(certificate);
        }
        let warning = self.at_start.changes(&self.data_dir);
        Ok((count, warning.inspect(|warning| tracing::warn!("{warning}"))))
    }
}

impl TokenRegistry for Reload {
    fn list(&self) -> anyhow::Result<Vec<(String, TokenEntry)>> {
        Ok(self.data_dir.read_config()?.tokens.into_iter().collect())
    }

    fn invite(&self, name: &str) -> anyhow::Result<String> {
        anyhow::ensure!(
            !self.data_dir.read_config()?.tokens.is_empty(),
            "the first token would lock you out; create your own first: `node token new me \
            --permission admin --save`"
        );
        let secret = self.data_dir.add_customer(name, TokenHolder::New)?;
        self.execute().map(|_| secret)
    }

    fn revoke(&self, name: &str) -> anyhow::Result<()> {
        let _turn = ONE_AT_A_TIME.lock();
        let mut hashes = self.authenticator.revoke(|token| token.name.token() == Some(name));
        hashes.extend(token_hashes(&self.data_dir.config_file(), name));
        anyhow::ensure!(!hashes.is_empty(), "there is no token `{name}`");
        let recorded = hashes.iter().try_for_each(|hash| self.data_dir.record_revocation(hash));
        recorded.context("the token works again after the next reload or start")
    }
}
