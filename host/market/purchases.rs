//! The buyer's own books: what each paid command has agreed to, ordered and got.
//!
//! | path in `state/purchases/SELLER_KEY/ACCOUNT/` | content |
//! |---|---|
//! | `TIME-ID.jsonl` | the `PurchaseRecord`s of one command |
//! | `last.statement` | the newest statement, which all later ones must continue |
//! | `accepted` | the number of entries that are not compared any more |

mod log;
mod compare;
mod booked;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_base::key::PublicKey;
use compute_base::private_file;
use compute_base::storage::if_exists;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::booked::BookedCharges;
pub use self::compare::{PurchaseHistory, Strictness};
pub use self::log::PurchaseLog;
use super::account::Account;
use super::seal::json;
use super::statement::SignedStatement;

const LAST_STATEMENT: &str = "last.statement";
const ACCEPTED: &str = "accepted";
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The books of one account at one seller.
pub struct BuyerBooks {
    /// A directory for each key of the seller, the current one first.
    directories: Vec<PathBuf>,
}

impl BuyerBooks {
    pub fn of(state: &Path, key: &PublicKey, others: &[PublicKey], account: &Account) -> Self {
        let mut directories = Vec::new();
        for key in [key].into_iter().chain(others) {
            let directory = state.join(format!("purchases/{key}/{account}"));
            if !directories.contains(&directory) {
                directories.push(directory);
            }
        }
        Self { directories }
    }

    pub(crate) fn last_statement(&self) -> anyhow::Result<Option<SignedStatement>> {
        self.read(LAST_STATEMENT)
    }

    pub(crate) fn last_statement_path(&self) -> PathBuf {
        self.find(LAST_STATEMENT).unwrap_or_default()
    }

    pub(crate) fn keep_statement(&self, statement: &SignedStatement) -> anyhow::Result<()> {
        self.write(LAST_STATEMENT, statement)
    }

    pub(crate) fn accept(&self, entries: u64) -> anyhow::Result<()> {
        self.write(ACCEPTED, &entries)
    }

    fn find(&self, name: &str) -> Option<PathBuf> {
        self.directories.iter().map(|directory| directory.join(name)).find(|path| path.exists())
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> anyhow::Result<Option<T>> {
        let Some(path) = self.find(name) else { return Ok(None) };
        let read = || {
            let bytes = if_exists(private_file::read(&path, FILE_BYTES_MAX))?;
            anyhow::Ok(bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
        };
        read().with_context(|| format!("cannot read `{}`; restore or remove it", path.display()))
    }

    fn write(&self, name: &str, content: &impl Serialize) -> anyhow::Result<()> {
        let path = self.directories[0].join(name);
        private_file::make_directory(&self.directories[0])
            .and_then(|()| private_file::replace(&path, &json(content)))
            .with_context(|| format!("cannot write `{}`", path.display()))
    }
}
