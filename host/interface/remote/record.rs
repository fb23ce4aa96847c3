//! The remotes of a data directory. Each is a private file `NAME.json`, because it has a token.

use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::base::key::PublicKey;
use crate::base::private_file;
use crate::base::text::{is_name, name_type};

const VERSION: u32 = 1;

/// Longest record, which has room for a bundle of certificates.
const RECORD_BYTES_MAX: u64 = 2 << 20;

/// Name of a remote.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemoteName(String);

name_type!(RemoteName);

impl FromStr for RemoteName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let rule = "the name of a remote has 1 to 64 of a-z, 0-9, `.`, `_` and `-`; `remote add` \
            gives an address a name";
        is_name(text).then(|| Self(text.to_owned())).ok_or(rule)
    }
}

/// All that a client knows of another node.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoteRecord {
    version: u32,
    /// Scheme, host and path prefix, without a last slash.
    pub url: String,
    pub key: PublicKey,
    pub token: Option<String>,
    /// Certificates in PEM format, which are trusted instead of the system's.
    pub certificate: Option<String>,
}

impl RemoteRecord {
    /// Checks the address of a node.
    pub fn new(url: &str, key: PublicKey) -> anyhow::Result<Self> {
        let is_plain = |url: &reqwest::Url| {
            ["http", "https"].contains(&url.scheme())
                && url.username().is_empty()
                && url.password().or(url.query()).or(url.fragment()).is_none()
        };
        let url = reqwest::Url::parse(url).ok().filter(is_plain).context(
            "the address must look like https://node.example:7700, without a password or a query",
        )?;
        let url = url.as_str().trim_end_matches('/').to_owned();
        Ok(Self { version: VERSION, url, key, token: None, certificate: None })
    }

    /// Returns whether the token and the files would cross a network without encryption.
    pub fn is_exposed(&self) -> bool {
        let is_loopback = |host: &str| {
            let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
            address.map_or(host == "localhost", |address| address.is_loopback())
        };
        let url = reqwest::Url::parse(&self.url);
        !url.is_ok_and(|url| url.scheme() == "https" || url.host_str().is_some_and(is_loopback))
    }
}

/// The directory of the records.
#[derive(Clone)]
pub struct Remotes(PathBuf);

impl Remotes {
    pub fn in_state(state: &Path) -> Self {
        Self(state.join("remotes"))
    }

    /// Stores a new remote, and replaces none.
    pub fn add(&self, name: &RemoteName, record: &RemoteRecord) -> anyhow::Result<()> {
        let (path, text) = (self.path(name), serde_json::to_vec_pretty(record)?);
        ensure!(
            !path.exists(),
            "the remote `{name}` exists; run `node remote remove {name}` first"
        );
        private_file::make_directory(&self.0)
            .and_then(|()| private_file::create(&path, &text))
            .with_context(|| format!("cannot write `{}`", path.display()))
    }

    /// Replaces the key of a remote by one that a signed rotation has made its successor.
    pub fn pin(&self, name: &RemoteName, key: PublicKey) -> anyhow::Result<()> {
        let path = self.path(name);
        let text = serde_json::to_vec_pretty(&RemoteRecord { key, ..self.record(name)? })?;
        private_file::replace(&path, &text)
            .with_context(|| format!("cannot write `{}`", path.display()))
    }

    pub fn record(&self, name: &RemoteName) -> anyhow::Result<RemoteRecord> {
        let path = self.existing(name)?;
        let read = || {
            let text = private_file::read(&path, RECORD_BYTES_MAX)?;
            let record: RemoteRecord = serde_json::from_slice(&text)?;
            ensure!(record.version == VERSION, "a newer program has written it");
            Ok(record)
        };
        read().with_context(|| format!("cannot read `{}`", path.display()))
    }

    /// Returns the names in order.
    pub fn names(&self) -> io::Result<Vec<RemoteName>> {
        let entries = match std::fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?.collect::<io::Result<Vec<_>>>()?,
        };
        let name = |entry: &std::fs::DirEntry| {
            entry.file_name().to_str()?.strip_suffix(".json")?.parse().ok()
        };
        let mut names: Vec<RemoteName> = entries.iter().filter_map(name).collect();
        names.sort_unstable();
        Ok(names)
    }

    pub fn remove(&self, name: &RemoteName) -> anyhow::Result<()> {
        let path = self.existing(name)?;
        std::fs::remove_file(&path).with_context(|| format!("cannot remove `{}`", path.display()))
    }

    /// Returns the path for a proof of this key that an audit has refuted.
    pub fn evidence_against(&self, key: &PublicKey) -> PathBuf {
        self.0.join(format!("refuted-{}.proof", key.short()))
    }

    fn existing(&self, name: &RemoteName) -> anyhow::Result<PathBuf> {
        let path = self.path(name);
        if !path.exists() {
            bail!("there is no remote `{name}`; `node remote add` adds one");
        }
        Ok(path)
    }

    fn path(&self, name: &RemoteName) -> PathBuf {
        self.0.join(format!("{name}.json"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::key::NodeKey;

    #[test]
    fn plain_http_is_private_only_on_loopback() {
        let key = NodeKey::from_secret([1; 32]).public();
        let is_exposed = |url| RemoteRecord::new(url, key).ok().map(|record| record.is_exposed());
        for url in ["http://127.0.0.1:7700/", "http://[::1]", "http://LOCALHOST", "https://a.test"]
        {
            assert_eq!(is_exposed(url), Some(false), "{url}");
        }
        for url in ["http://a.test", "http://localhost.a.test", "http://192.0.2.1"] {
            assert_eq!(is_exposed(url), Some(true), "{url}");
        }
        for url in ["a.test:7700", "ftp://a.test", "https://u:p@a.test", "https://a.test/?x"] {
            assert_eq!(is_exposed(url), None, "{url}");
        }
    }
}
