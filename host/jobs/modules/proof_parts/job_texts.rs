//! `JobTexts`: the arguments, environments and scripts of one tenant, as files under their digests.
//!
//! Eviction is mark and sweep. A sweep reads all proofs of the tenant, so it runs only after the
//! folder has grown by half. The file `usage` spares each command a listing of the folder.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use compute_base::digest::Digest;
use compute_base::storage::{Reserve, if_exists};
use compute_base::{pause, private_file};
use parking_lot::Mutex;

/// Prefix of the names of unfinished files.
pub const TEMPORARY: &str = ".new-";
const USAGE: &str = "usage";

/// Files count in whole blocks, so the limit on bytes also limits their number.
const BLOCK_BYTES: u64 = 4 << 10;

/// Pause between the sweeps of a folder that kept proofs have filled.
const FULL_SWEEP_EVERY: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub struct TextQuota {
    /// Size from which no text is added.
    pub bytes_max: u64,
    /// Size of the newest texts that a sweep keeps although no proof names them.
    pub spare_bytes: u64,
}

pub struct JobTexts {
    path: PathBuf,
    quota: TextQuota,
    reserve: Option<Reserve>,
    /// The texts that are pinned, or were used since the last sweep began. Each has a file.
    in_use: Mutex<HashSet<Arc<Digest>>>,
    /// The end of the last sweep. Locked during a sweep.
    swept: Mutex<Option<Instant>>,
}

/// The size of a folder now, and after its last sweep.
#[derive(Clone, Copy)]
struct FolderUsage {
    bytes: u64,
    swept_bytes: u64,
}

impl JobTexts {
    pub fn new(path: PathBuf, quota: TextQuota, reserve: Option<Reserve>) -> Self {
        Self { path, quota, reserve, in_use: Mutex::default(), swept: Mutex::default() }
    }

    /// Keeps a text, and returns its pin: no sweep evicts the text while that exists. `named`
    /// returns the digests that the kept proofs name, and is called only for a sweep.
    pub fn keep(
        &self,
        digest: Digest,
        text: &[u8],
        named: impl FnOnce() -> io::Result<HashSet<Digest>>,
    ) -> io::Result<Arc<Digest>> {
        if let Some(pin) = self.in_use.lock().get(&digest) {
            return Ok(pin.clone());
        }
        if let Err(error) = self.sweep_if_due(named) {
            tracing::warn!("cannot evict texts from `{}`: {error}", self.path.display());
        }
        let mut in_use = self.in_use.lock();
        if let Some(pin) = in_use.get(&digest) {
            return Ok(pin.clone());
        }
        self.write(digest, text)?;
        let pin = Arc::new(digest);
        in_use.insert(pin.clone());
        Ok(pin)
    }

    pub fn write(&self, digest: Digest, text: &[u8]) -> io::Result<()> {
        pause::wait_for_backup();
        let path = self.path.join(digest.to_string());
        let bytes = text.len() as u64;
        // A crash can leave a file without its bytes.
        if let Ok(found) = private_file::open_regular(&path)
            && found.metadata()?.len() == bytes
        {
            return found.set_modified(SystemTime::now());
        }
        if let Some(reserve) = &self.reserve {
            reserve.check(bytes).map_err(io::Error::other)?;
        }
        let mut file = private_file::temporary_in(&self.path, TEMPORARY)?;
        let (usage_file, mut usage) = self.open_usage()?;
        if usage.bytes >= self.quota.bytes_max {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        usage.bytes += bytes.next_multiple_of(BLOCK_BYTES);
        usage.write_to(&usage_file)?;
        file.write_all(text)?;
        file.persist(path)?;
        Ok(())
    }

    fn sweep_if_due(&self, named: impl FnOnce() -> io::Result<HashSet<Digest>>) -> io::Result<()> {
        let Some(mut swept) = self.swept.try_lock() else { return Ok(()) };
        let Some((_, before)) = if_exists(self.open_usage())? else { return Ok(()) };
        let TextQuota { bytes_max, spare_bytes } = self.quota;
        let growth = before.bytes.saturating_sub(before.swept_bytes);
        let has_paused = swept.is_none_or(|end| end.elapsed() >= FULL_SWEEP_EVERY);
        let is_due = match before.bytes >= bytes_max {
            true => growth >= spare_bytes || has_paused,
            false => growth >= spare_bytes.max(before.swept_bytes / 2),
        };
        if !is_due {
            return Ok(());
        }
        // Before the proofs are read: a run releases its pins only after its proof is stored.
        self.in_use.lock().retain(|pin| Arc::strong_count(pin) > 1);
        let left = named().and_then(|named| self.evict_except(&named));
        *swept = Some(Instant::now());
        // A sweep that has failed is not repeated for each text either.
        let swept_bytes = *left.as_ref().unwrap_or(&before.bytes);
        let (usage_file, now) = self.open_usage()?;
        let bytes = swept_bytes.saturating_add(now.bytes.saturating_sub(before.bytes));
        FolderUsage { bytes, swept_bytes }.write_to(&usage_file)?;
        if left? >= bytes_max {
            tracing::warn!(
                "`{}` has reached its limit of {bytes_max} bytes, so `node verify` needs the \
                arguments, environment and script of further jobs; lower `store.proofs_max`",
                self.path.display()
            );
        }
        Ok(())
    }

    /// Evicts the texts that are not named, in use or spare. Returns the size of the rest.
    fn evict_except(&self, named: &HashSet<Digest>) -> io::Result<u64> {
        let mut left = 0;
        let mut unnamed = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name();
            let Some(found) = if_exists(entry.metadata())?.filter(|_| name != USAGE) else {
                continue;
            };
            let bytes = found.len().next_multiple_of(BLOCK_BYTES);
            let digest = name.to_str().and_then(|name| name.parse::<Digest>().ok());
            match digest.is_some_and(|digest| named.contains(&digest)) {
                true => left += bytes,
                false => unnamed.push((found.modified()?, name, digest, bytes)),
            }
        }
        unnamed.sort();
        let mut spare = self.quota.spare_bytes.min(self.quota.bytes_max.saturating_sub(left) / 2);
        for (_, name, digest, bytes) in unnamed.into_iter().rev() {
            let in_use = self.in_use.lock();
            match bytes <= spare || digest.is_some_and(|digest| in_use.contains(&digest)) {
                true => left += bytes,
                false => _ = if_exists(fs::remove_file(self.path.join(name)))?,
            }
            spare = spare.saturating_sub(bytes);
        }
        Ok(left)
    }

    /// Opens, locks and reads the file `usage`. The next sweep corrects one that is damaged.
    fn open_usage(&self) -> io::Result<(File, FolderUsage)> {
        let path = self.path.join(USAGE);
        let file =
            private_file::open(&path, OpenOptions::new().read(true).write(true).create(true))?;
        file.lock()?;
        let mut numbers = [[0; 8]; 2];
        file.read_at(numbers.as_flattened_mut(), 0)?;
        let [bytes, swept_bytes] = numbers.map(u64::from_le_bytes);
        Ok((file, FolderUsage { bytes, swept_bytes }))
    }
}

impl FolderUsage {
    fn write_to(self, file: &File) -> io::Result<()> {
        file.write_all_at([self.bytes, self.swept_bytes].map(u64::to_le_bytes).as_flattened(), 0)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tempfile::TempDir;

    use super::*;

    const QUOTA: TextQuota =
        TextQuota { bytes_max: 20 * BLOCK_BYTES, spare_bytes: 4 * BLOCK_BYTES };

    fn open(directory: &TempDir) -> JobTexts {
        JobTexts::new(directory.path().to_owned(), QUOTA, None)
    }

    /// Keeps the text `[number]`, while proofs name the numbers below `named`.
    fn keep(texts: &JobTexts, number: u8, named: u8) -> io::Result<Arc<Digest>> {
        let digest = |number| Digest::of(&[number]);
        texts.keep(digest(number), &[number], || Ok((0..named).map(digest).collect()))
    }

    fn kept(directory: &TempDir) -> Vec<u8> {
        let has = |number: &u8| directory.path().join(Digest::of(&[*number]).to_string()).exists();
        (0..=u8::MAX).filter(has).collect()
    }

    #[test]
    fn a_flood_evicts_no_text_of_a_proof_or_an_active_run() {
        let directory = tempfile::tempdir().unwrap();
        let texts = open(&directory);
        let _pin = keep(&texts, 2, 2).unwrap();
        (0..200).for_each(|number| drop(keep(&texts, number, 2).unwrap()));
        let kept = kept(&directory);
        assert!(kept.starts_with(&[0, 1, 2]) && kept.len() <= 11, "{kept:?}");
    }

    #[test]
    fn short_commands_share_the_limit_and_rarely_sweep() {
        let directory = tempfile::tempdir().unwrap();
        let sweeps = Cell::new(0);
        let named = || {
            sweeps.set(sweeps.get() + 1);
            Ok(HashSet::new())
        };
        for number in 0..100 {
            open(&directory).keep(Digest::of(&[number]), &[number], named).unwrap();
        }
        assert_eq!((sweeps.get(), kept(&directory).len()), (24, 8));
    }

    #[test]
    fn a_full_folder_takes_no_text_until_proofs_are_evicted() {
        let directory = tempfile::tempdir().unwrap();
        let texts = open(&directory);
        (0..30).for_each(|number| assert_eq!(keep(&texts, number, 30).is_ok(), number < 20));
        assert_eq!(kept(&directory), Vec::from_iter(0..20));
        keep(&open(&directory), 30, 19).unwrap();
        assert_eq!(kept(&directory), Vec::from_iter((0..19).chain([30])));
    }

    #[test]
    fn nothing_is_evicted_while_the_proofs_cannot_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let texts = open(&directory);
        for number in 0..15 {
            texts.keep(Digest::of(&[number]), &[number], || Err(io::Error::other("disk"))).unwrap();
        }
        assert_eq!(kept(&directory).len(), 15);
    }

    #[test]
    fn a_damaged_usage_is_counted_again() {
        let directory = tempfile::tempdir().unwrap();
        keep(&open(&directory), 0, 1).unwrap();
        fs::write(directory.path().join(USAGE), [0xff; 16]).unwrap();
        keep(&open(&directory), 1, 1).unwrap();
        assert_eq!(open(&directory).open_usage().unwrap().1.bytes, 2 * BLOCK_BYTES);
    }
}
