//! Access to a cluster: its servers, and the credentials for them. As a file, it is one line of
//! JSON, which must stay secret.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use nkeys::KeyPair;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::connection::{ClusterAddress, Connection, ConnectionError, ServerLogin, SignedLogin};
use super::diagnosis::expired;
use crate::base::private_file;
use crate::base::text;
use crate::base::time::{system_clock, timestamp};
use crate::job::OwnerName;

/// Largest file with an access.
const FILE_BYTES_MAX: u64 = 64 << 10;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Days before the end of an access from which on its user is reminded, once a day.
const REMINDER_DAYS: u64 = 14;

/// Access of a node to a cluster.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterAccess {
    pub servers: ClusterAddress,
    pub owner: OwnerName,
    /// `None` for a server on this machine that lets everybody in.
    pub login: Option<Login>,
    /// The file that it was read from. A new one there counts from the next connection on.
    #[serde(skip)]
    pub file: Option<PathBuf>,
}

/// Credentials for the servers of a cluster.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// CA certificate for the servers' certificates, in PEM.
    pub authority: String,
    /// The user's permissions, as a JWT of NATS, and the secret of its key.
    pub jwt: String,
    pub seed: String,
    /// The secret that signs invitations. Only nodes that accept slices have it.
    pub issuer: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("cannot read `{}`: {cause}", path.display())]
    Read { path: PathBuf, cause: io::Error },
    #[error(
        "`{}` gives no access to a cluster; expected is the address of a server on this machine, \
        such as nats://127.0.0.1:4222, or a file from `node cluster init` or `node cluster invite`",
        path.display()
    )]
    NotAnAccess { path: PathBuf },
    #[error(
        "the servers `{0}` are not on this machine, and everybody who reaches them could read and \
        change the work of the cluster; make one with credentials (`node cluster init`)"
    )]
    Exposed(ClusterAddress),
}

impl ClusterAccess {
    /// Reads an access: the address of a server on this machine, or the path of a file.
    pub fn read(text: &str) -> Result<Self, AccessError> {
        if let Ok(servers) = text.parse::<ClusterAddress>() {
            return match servers.is_local() {
                true => Ok(Self { servers, owner: OwnerName::local(), login: None, file: None }),
                false => Err(AccessError::Exposed(servers)),
            };
        }
        Self::read_file(Path::new(text))
    }

    fn read_file(path: &Path) -> Result<Self, AccessError> {
        let bytes = private_file::read_shared_secret(path, FILE_BYTES_MAX)
            .map_err(|cause| AccessError::Read { path: path.to_owned(), cause })?;
        let access: Option<Self> = serde_json::from_str(&text::decoded_lossy(&bytes)).ok();
        let access = access.ok_or_else(|| AccessError::NotAnAccess { path: path.to_owned() })?;
        Ok(Self { file: Some(path.to_owned()), ..access })
    }

    /// Connects to the servers, now or as soon as one of them can be reached.
    pub async fn connect(&self, name: &str) -> Result<Connection, ConnectionError> {
        let login = self.login.as_ref().map(|login| {
            let authority = login.authority.clone();
            let renewable = Arc::new(RenewableLogin(Mutex::new(self.clone())));
            tokio::spawn(remind(Arc::downgrade(&renewable)));
            ServerLogin { authority, sign: Box::new(move |nonce| renewable.renew()?.sign(nonce)) }
        });
        Connection::open(&self.servers, &self.owner.to_string(), login, name).await
    }

    /// Returns the one line of the file.
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).expect("an access serializes to JSON") + "\n"
    }
}

/// The login of a connection, which its user can renew without a restart.
struct RenewableLogin(Mutex<ClusterAccess>);

impl RenewableLogin {
    /// Returns the login of the file, or the last one if the file cannot be read.
    fn renew(&self) -> Result<Login, String> {
        let mut known = self.0.lock();
        let file = known.file.as_deref();
        if let Some(Ok(new)) = file.map(ClusterAccess::read_file) {
            let [was, is] = [&*known, &new]
                .map(|access| (&access.owner, access.login.as_ref().map(|login| &login.authority)));
            if was != is {
                let file = file.unwrap_or(Path::new("")).display();
                return Err(format!(
                    "`{file}` is now the access of another owner or cluster; start again to use it"
                ));
            }
            *known = new;
        }
        known.login.clone().ok_or_else(|| "the access has no login".to_owned())
    }
}

/// Reminds the user of the end of an access, as long as its connection is there.
async fn remind(login: Weak<RenewableLogin>) {
    while let Some(expires_ms) = login.upgrade().map(|it| it.renew().ok()?.expires_ms()) {
        if let Some(reminder) = expires_ms.and_then(|it| reminder(it, system_clock())) {
            tracing::warn!("{reminder}");
        }
        tokio::time::sleep(DAY).await;
    }
}

/// Returns what the user of an access must know about its end, if it is near.
fn reminder(expires_ms: u64, now_ms: u64) -> Option<String> {
    let Some(left_ms) = expires_ms.checked_sub(now_ms).filter(|left_ms| *left_ms > 0) else {
        return Some(expired(expires_ms));
    };
    let days = left_ms / DAY.as_millis() as u64;
    (days < REMINDER_DAYS).then(|| {
        let time = timestamp(expires_ms);
        format!(
            "the access expires soon, at {time}; replace its file with a new one (`node cluster \
            invite`), which needs no restart"
        )
    })
}

impl Login {
    /// Returns the time since 1970 at which the login expires; `None` if it never does.
    fn expires_ms(&self) -> Option<u64> {
        let claims = BASE64URL_NOPAD.decode(self.jwt.split('.').nth(1)?.as_bytes()).ok()?;
        let claims: Value = serde_json::from_slice(&claims).ok()?;
        claims["exp"].as_u64()?.checked_mul(1_000)
    }

    /// Signs the challenge of a server.
    fn sign(&self, nonce: &[u8]) -> Result<SignedLogin, String> {
        let key = KeyPair::from_seed(&self.seed).map_err(|error| error.to_string())?;
        let signature = key.sign(nonce).map_err(|error| error.to_string())?;
        Ok(SignedLogin { jwt: self.jwt.clone(), signature, expires_ms: self.expires_ms() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_of_another_machine_needs_credentials() {
        assert!(ClusterAccess::read("nats://127.0.0.1:4222").unwrap().login.is_none());
        let error = ClusterAccess::read("nats://10.0.0.5:4222").err().unwrap().to_string();
        assert!(error.contains("node cluster init"), "{error}");
    }
    #[test]
    fn a_reminder_comes_before_the_end_of_an_access() {
        let day = DAY.as_millis() as u64;
        for (left_days, expected) in [(15, None), (13, Some("soon")), (0, Some("expired"))] {
            let reminder = reminder(100 * day, (100 - left_days) * day);
            assert_eq!(reminder.is_some(), expected.is_some(), "{left_days}");
            assert!(reminder.is_none_or(|text| text.contains(expected.unwrap())), "{left_days}");
        }
    }
}
