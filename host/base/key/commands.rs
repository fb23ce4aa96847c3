//! Released items that this program no longer calls.

#![allow(deprecated)]

use std::path::PathBuf;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::{KeyError, Keyring, PublicKey, RetiredKey, Signer};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "command")]
pub enum KeyRequest {
    /// Replace the node's key by a new one.
    Rotate,
    /// Make the key in a backup the node's key, if it has none.
    Import { file: PathBuf },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "answer")]
pub enum KeyAnswer {
    Rotated { public_key: PublicKey, former: PublicKey },
    Imported { public_key: PublicKey },
}

/// Executes `request`. `signer` is this process's signer, if it signs. No other process may sign
/// with the keyring's key.
pub fn execute(
    keyring: &Keyring,
    signer: Option<&Signer>,
    request: KeyRequest,
    now: SystemTime,
) -> Result<KeyAnswer, KeyError> {
    match request {
        KeyRequest::Rotate => {
            let RetiredKey { rotation, .. } = match signer {
                Some(signer) => signer.rotate(keyring, now)?,
                None => keyring.rotate(now)?,
            };
            Ok(KeyAnswer::Rotated { public_key: rotation.successor(), former: rotation.former() })
        }
        KeyRequest::Import { file } => {
            let public_key = match signer {
                Some(signer) => signer.import(keyring, &file, now)?,
                None => keyring.import(&file)?,
            };
            Ok(KeyAnswer::Imported { public_key })
        }
    }
}
