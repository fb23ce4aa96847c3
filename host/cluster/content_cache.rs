//! `ContentCache`: the contents that a member has, in running batches, in memory and on disk.
//!
//! All tenants share them. A node names only contents that the job itself has provided, so a digest
//! gives a tenant nothing of another.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use moka::policy::EvictionPolicy;
use parking_lot::Mutex;

use crate::base::blocking::blocking;
use crate::digest::Digest;
use crate::job::{Asset, Tenant};
use crate::modules::ContentFiles;
use crate::sandbox::mapped::{MAPPED_BYTES_MIN, check_unchanged, is_mapped};

/// Bytes of contents that stay in memory for later batches.
const KEPT_BYTES_MAX: u64 = 256 << 20;
/// Files that stay mapped, so that a later batch need not hash them again.
const MAPPED_MAX: u64 = 64;

/// The content of one digest. The batch that loads it holds the lock. If that batch fails or is
/// stopped, the next one tries.
type ContentSlot = tokio::sync::Mutex<Option<Asset>>;

/// A content that other batches get without a fetch while this exists, even if no cache takes it.
pub struct HeldContent {
    pub asset: Asset,
    _slot: Arc<ContentSlot>,
}

/// The place in which a content stays for later batches.
#[derive(Clone, Copy)]
pub enum KeptIn<'a> {
    /// For arguments and variables, which may be secret.
    Memory,
    /// For modules and assets. The file counts for this tenant.
    Disk(&'a Tenant),
}

pub struct ContentCache {
    /// At most the contents of the running batches.
    held: Mutex<HashMap<Digest, Weak<ContentSlot>>>,
    recent: moka::sync::Cache<Digest, Asset>,
    files: Arc<ContentFiles>,
}

impl ContentCache {
    pub fn new(files: ContentFiles) -> Self {
        let weight = |_: &Digest, asset: &Asset| match is_mapped(asset) {
            true => (KEPT_BYTES_MAX / MAPPED_MAX) as u32,
            false => u32::try_from(asset.bytes().len()).unwrap_or(u32::MAX).max(1024),
        };
        // No owner: whatever is missing is read from disk, where each tenant has its share.
        let recent = moka::sync::Cache::builder().max_capacity(KEPT_BYTES_MAX).weigher(weight);
        let recent = recent.eviction_policy(EvictionPolicy::lru()).build();
        Self { held: Mutex::default(), recent, files: Arc::new(files) }
    }

    /// Returns a content. Awaits `fetch` only if the member neither has it nor is fetching it.
    pub async fn get<E>(
        &self,
        digest: Digest,
        place: KeptIn<'_>,
        fetch: impl Future<Output = Result<Asset, E>>,
    ) -> Result<HeldContent, E> {
        let slot = self.slot(digest);
        let mut loaded = slot.lock().await;
        let known = self.recent.get(&digest).or_else(|| loaded.take());
        let asset = match known.filter(|known| check_unchanged(known).is_ok()) {
            Some(known) => known,
            None => {
                let asset = match place {
                    KeptIn::Memory => fetch.await?,
                    KeptIn::Disk(tenant) => self.load(digest, tenant, fetch).await?,
                };
                self.recent.insert(digest, asset.clone());
                asset
            }
        };
        *loaded = Some(asset.clone());
        drop(loaded);
        if let KeptIn::Disk(tenant) = place {
            let files = self.files.clone();
            let tenant = tenant.clone();
            let used = asset.clone();
            // This fails only while the process ends.
            let _ = blocking(move || files.touch(&used, &tenant)).await;
        }
        Ok(HeldContent { asset, _slot: slot })
    }

    /// Closes the files that were evicted or cleaned, which frees their space.
    pub fn close_removed(&self) {
        for (digest, asset) in &self.recent {
            if is_mapped(&asset) && !self.files.contains(&digest) {
                self.recent.invalidate(&*digest);
            }
        }
        self.recent.run_pending_tasks();
    }

    fn slot(&self, digest: Digest) -> Arc<ContentSlot> {
        let mut held = self.held.lock();
        held.get(&digest).and_then(Weak::upgrade).unwrap_or_else(|| {
            let slot = Arc::default();
            held.retain(|_, slot| slot.strong_count() > 0);
            held.insert(digest, Arc::downgrade(&slot));
            slot
        })
    }

    /// Reads a content from disk, or else fetches and stores it.
    async fn load<E>(
        &self,
        digest: Digest,
        tenant: &Tenant,
        fetch: impl Future<Output = Result<Asset, E>>,
    ) -> Result<Asset, E> {
        let files = self.files.clone();
        if let Ok(Some(stored)) = blocking(move || files.read(&digest)).await {
            return Ok(stored);
        }
        let fetched = fetch.await?;
        let files = self.files.clone();
        let tenant = tenant.clone();
        let content = fetched.clone();
        let mapped = blocking(move || {
            if let Err(why) = files.store(&content, &tenant) {
                tracing::warn!("cannot keep the content `{digest}` on disk: {why}");
            }
            (content.bytes().len() as u64 >= MAPPED_BYTES_MIN).then(|| files.read(&digest))?
        });
        Ok(mapped.await.ok().flatten().unwrap_or(fetched))
    }
}
