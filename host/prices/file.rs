//! Formats of the price board's two files. Numbers are little-endian, and payloads are bincode 1.3
//! with integers of fixed size.
//!
//! The board: 8 bytes of magic, a version (u16), the payload's length in bytes (u64), the payload,
//! and the BLAKE3 digest of all that in a domain of its own (32 bytes). The payload is [`Payload`].
//!
//! The journal has the offers since the board was saved: length (u16), the payload's checksum (8
//! bytes of its BLAKE3 digest in a domain of its own), and the payload, a [`JournalEntry`]; then
//! the next one. A write that a crash has torn ends the sequence.

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::path::Path;

use bincode::Options as _;

use super::offer::{Lane, Offer, Price, ProviderName};
use super::window::OfferWindow;
use super::{ModuleStanding, PriceBoard, Settings};
use crate::base::private_file;
use crate::digest::Digest;
use crate::storage::{if_exists, unused_path};

const MAGIC: [u8; 8] = *b"\x89PRICES\n";
const VERSION: u16 = 2;
const FORMER_VERSION: u16 = 1;
const HEAD_BYTES: usize = MAGIC.len() + size_of::<u16>() + size_of::<u64>();
const DOMAIN: &str = "compute-host price board";
const JOURNAL_DOMAIN: &str = "compute-host price journal v1";

/// Largest file that is read. The largest board has 1,300,000 offers of 92 bytes each, if all are
/// by providers with the longest names.
pub const FILE_BYTES_MAX: u64 = 128 << 20;

/// Revision of the board, names of the providers, and the lanes.
type Payload = (u64, Vec<ProviderName>, Vec<(Lane, ModuleStanding, Vec<StoredOffer>)>);

/// Payload of [`FORMER_VERSION`].
type FormerPayload = (Vec<ProviderName>, Vec<(Lane, Vec<StoredOffer>)>);

/// Price, index of the provider's name, and time. The oldest offer is the first.
type StoredOffer = (Price, u32, u64);

/// Revision of the board after an offer, the offer, and the standing of its module.
pub type JournalEntry = (u64, Offer, ModuleStanding);

/// Result of loading a board. `Display` is the message for the owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadResult {
    /// There was no file.
    Fresh,
    Loaded,
    /// The file is not a board of this program. It was moved aside, and the board starts empty.
    Lost {
        name: &'static str,
        message: String,
    },
}

impl LoadResult {
    /// All values of [`LoadResult::name`].
    pub const NAMES: [&str; 5] = ["fresh", "loaded", "damaged", "foreign_version", "unreadable"];

    /// Returns a stable name for programs.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Fresh => "fresh",
            Self::Loaded => "loaded",
            Self::Lost { name, .. } => name,
        }
    }

    /// Returns true if offers were lost, so that the owner needs a warning.
    pub const fn is_loss(&self) -> bool {
        matches!(self, Self::Lost { .. })
    }
}

impl fmt::Display for LoadResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fresh => "there is no saved price board; it starts empty",
            Self::Loaded => "the saved price board is loaded",
            Self::Lost { message, .. } => message,
        })
    }
}

#[derive(Debug, thiserror::Error)]
enum NotABoard {
    #[error("is damaged: {0}")]
    Damaged(String),
    #[error("has version {0}, which another version of this program wrote")]
    ForeignVersion(u16),
    #[error("cannot be read ({0})")]
    Unreadable(#[from] io::Error),
}

/// Loads the saved board, with expired offers removed and these settings applied; an empty board if
/// that fails. A file that is not a valid board is moved aside.
pub fn load(path: &Path, settings: &Settings, now_ms: u64) -> (PriceBoard, LoadResult) {
    let why = match read(path).and_then(|bytes| decode(&bytes, settings, now_ms)) {
        Ok(board) => return (board, LoadResult::Loaded),
        Err(why) => why,
    };
    let name = match &why {
        NotABoard::Unreadable(error) if error.kind() == io::ErrorKind::NotFound => {
            return (PriceBoard::new(settings), LoadResult::Fresh);
        }
        NotABoard::Unreadable(_) => "unreadable",
        NotABoard::Damaged(_) => "damaged",
        NotABoard::ForeignVersion(_) => "foreign_version",
    };
    let aside = unused_path(path, "damaged");
    let moved = std::fs::rename(path, &aside).and_then(|()| private_file::sync_directory_of(path));
    let location = match moved {
        Ok(()) => format!("it was moved to `{}`", aside.display()),
        Err(error) => {
            format!("it could not be moved ({error}); move it before the next save replaces it")
        }
    };
    let message = format!("the price board starts empty: `{}` {why}; {location}", path.display());
    (PriceBoard::new(settings), LoadResult::Lost { name, message })
}

/// Adds the offers in the journal of the board at `path`.
pub fn replay(board: &mut PriceBoard, path: &Path) -> Result<(), String> {
    let path = path.with_extension("journal");
    let loss = |why: &str| format!("offers in `{}` may be lost: {why}", path.display());
    let journal = if_exists(read_or_retry(&path)).map_err(|error| loss(&error.to_string()))?;
    let mut rest = journal.as_deref().unwrap_or_default();
    while !rest.is_empty() {
        let (revision, offer, standing) =
            next_entry(&mut rest).ok_or_else(|| loss("it is damaged or incomplete"))?;
        // The process may have been killed between saving the board and emptying the journal.
        if revision > board.revision {
            board.record_of(&offer, standing);
            board.revision = revision;
        }
    }
    Ok(())
}

/// Returns the damage of the board at `path` or of its journal, and changes nothing.
pub fn inspect(path: &Path, settings: &Settings) -> Option<String> {
    match read(path).and_then(|bytes| decode(&bytes, settings, 0)) {
        Err(why) if path.exists() => Some(format!("the price board `{}` {why}", path.display())),
        _ => replay(&mut PriceBoard::new(settings), path).err(),
    }
}

/// Returns a copy of the saved board, which another process may be using; `None` if there is no
/// valid one. Changes no file.
pub fn saved_board(path: &Path, settings: &Settings, now_ms: u64) -> Option<PriceBoard> {
    let mut board = read(path).and_then(|bytes| decode(&bytes, settings, now_ms)).ok()?;
    // A running node may be writing the last entry.
    let _ = replay(&mut board, path);
    Some(board)
}

fn read(path: &Path) -> Result<Vec<u8>, NotABoard> {
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() {
        return Err(NotABoard::Damaged("it is not a regular file".to_owned()));
    }
    if metadata.len() > FILE_BYTES_MAX {
        let bytes = metadata.len();
        let why = format!("it has {bytes} bytes; a board has at most {FILE_BYTES_MAX}");
        return Err(NotABoard::Damaged(why));
    }
    Ok(read_or_retry(path)?)
}

/// A file that cannot be read is given up, so one failed read must not decide that.
fn read_or_retry(path: &Path) -> io::Result<Vec<u8>> {
    let read = || private_file::read_shared(path, FILE_BYTES_MAX);
    read().or_else(|_| read())
}

fn options() -> impl bincode::Options {
    let options = bincode::DefaultOptions::new().with_fixint_encoding();
    options.with_limit(FILE_BYTES_MAX).reject_trailing_bytes()
}

pub fn encode(board: &PriceBoard) -> Vec<u8> {
    let (mut indices, mut providers) = (HashMap::new(), Vec::new());
    let mut stored = |offer: &Offer| {
        let index = *indices.entry(offer.provider.clone()).or_insert_with(|| {
            providers.push(offer.provider.clone());
            providers.len() as u32 - 1
        });
        (offer.price, index, offer.time_ms)
    };
    let lanes = board.lanes.iter();
    let lanes = lanes
        .map(|(lane, window)| (*lane, window.standing, window.offers().map(&mut stored).collect()))
        .collect();
    let payload: Payload = (board.revision, providers, lanes);
    let payload = options().serialize(&payload).expect("a board is shorter than the limit");
    let length = (payload.len() as u64).to_le_bytes();
    let mut bytes = [&MAGIC[..], &VERSION.to_le_bytes(), &length, &payload].concat();
    bytes.extend_from_slice(Digest::in_domain(DOMAIN, &bytes).as_bytes());
    bytes
}

fn decode(bytes: &[u8], settings: &Settings, now_ms: u64) -> Result<PriceBoard, NotABoard> {
    let damaged = |why: &str| NotABoard::Damaged(why.to_owned());
    if !bytes.starts_with(&MAGIC) {
        return Err(damaged("it does not begin like a price board"));
    }
    let (framed, checksum) =
        bytes.split_last_chunk::<32>().ok_or_else(|| damaged("it is too short"))?;
    if Digest::in_domain(DOMAIN, framed).as_bytes() != checksum {
        return Err(damaged("its checksum does not match its content"));
    }
    let (head, payload) =
        framed.split_at_checked(HEAD_BYTES).ok_or_else(|| damaged("it is too short"))?;
    let payload = match u16::from_le_bytes([head[8], head[9]]) {
        VERSION => options().deserialize(payload),
        // The next offer for a module looks up its standing.
        FORMER_VERSION => {
            options().deserialize(payload).map(|(providers, lanes): FormerPayload| {
                let lanes = lanes.into_iter();
                let lanes = lanes.map(|(lane, offers)| (lane, ModuleStanding::Unknown, offers));
                (0, providers, lanes.collect())
            })
        }
        version => return Err(NotABoard::ForeignVersion(version)),
    };
    let payload: Result<Payload, _> = payload;
    let (revision, providers, lanes) = payload.map_err(|error| damaged(&error.to_string()))?;
    let mut board = PriceBoard { revision, ..PriceBoard::new(settings) };
    for (lane, standing, offers) in lanes {
        let mut window = OfferWindow::new(board.limits, standing);
        for (price, provider, time_ms) in offers {
            let provider = providers.get(provider as usize).cloned();
            let provider = provider.ok_or_else(|| damaged("an offer has no provider"))?;
            window.append(Offer { price, lane, provider, time_ms });
        }
        board.lanes.insert(lane, window);
    }
    // Also expires offers, and applies the limits of the windows.
    board.evict_lanes(board.module_lanes_max(), ModuleStanding::Stored, now_ms);
    Ok(board)
}

/// Appends an entry to a journal.
pub fn append(journal: &mut Vec<u8>, entry: &JournalEntry) {
    let payload = options().serialize(entry).expect("an offer is shorter than the limit");
    journal.extend((payload.len() as u16).to_le_bytes());
    journal.extend(&Digest::in_domain(JOURNAL_DOMAIN, &payload).as_bytes()[..8]);
    journal.extend(payload);
}

/// Removes the first entry of a journal and returns it; `None` if there is none, or it is torn.
pub fn next_entry(journal: &mut &[u8]) -> Option<JournalEntry> {
    let (length, rest) = journal.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk::<8>()?;
    let (payload, rest) = rest.split_at_checked(usize::from(u16::from_le_bytes(*length)))?;
    *journal = rest;
    let is_whole = Digest::in_domain(JOURNAL_DOMAIN, payload).as_bytes().starts_with(checksum);
    if is_whole { options().deserialize(payload).ok() } else { None }
}

#[cfg(test)]
mod tests;
