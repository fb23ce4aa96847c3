//! `UploadedAssets`: assets that a token has sent once, for many runs. Each is a mapped temporary
//! file, which counts towards the token's share of the spool.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_base::shares::{Pool, Share, ShareRefused};
use compute_jobs::job::{Asset, Tenant};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Time after its last use at which an asset expires.
const IDLE_MAX: Duration = Duration::from_secs(10 * 60);

/// Most assets of all tokens. Each is one of the 65,530 mappings that Linux allows a process.
const ASSETS_KEPT_MAX: u64 = 16_384;

pub struct UploadedAssets {
    kept: Mutex<HashMap<(Tenant, Digest), UploadedAsset>>,
    slots: Pool<Tenant>,
}

struct UploadedAsset {
    asset: Asset,
    expires: Instant,
    _slot: Share<Tenant>,
}

impl Default for UploadedAssets {
    fn default() -> Self {
        Self { kept: Mutex::default(), slots: Pool::new(ASSETS_KEPT_MAX) }
    }
}

impl UploadedAssets {
    pub fn insert(self: &Arc<Self>, tenant: &Tenant, asset: Asset) -> Result<(), ShareRefused> {
        let (key, expires) = ((tenant.clone(), asset.digest()), Instant::now() + IDLE_MAX);
        let uploaded = UploadedAsset { asset, expires, _slot: self.slots.reserve(tenant, 1)? };
        if self.kept.lock().insert(key.clone(), uploaded).is_none() {
            tokio::spawn(self.clone().expire(key));
        }
        Ok(())
    }

    /// Returns an asset of this tenant, and postpones its expiry.
    pub fn find(&self, tenant: &Tenant, digest: Digest) -> Option<Asset> {
        let mut kept = self.kept.lock();
        let uploaded = kept.get_mut(&(tenant.clone(), digest))?;
        uploaded.expires = Instant::now() + IDLE_MAX;
        Some(uploaded.asset.clone())
    }

    pub(crate) fn forget(&self, tenant: &Tenant) {
        self.kept.lock().retain(|(owner, _), _| owner != tenant);
    }

    async fn expire(self: Arc<Self>, key: (Tenant, Digest)) {
        let next_check = || {
            let mut kept = self.kept.lock();
            let expires = kept.get(&key)?.expires;
            if expires <= Instant::now() {
                kept.remove(&key);
                return None;
            }
            Some(expires)
        };
        while let Some(time) = next_check() {
            tokio::time::sleep_until(time).await;
        }
    }
}
