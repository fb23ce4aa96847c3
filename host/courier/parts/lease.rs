//! Leases: only one request at a time uses a partial bundle. The latest one wins, because a carrier
//! sends it when it has given up the connection of the former one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::store::PartialId;

/// Limit on the wait until a former request has ended. It only completes its current write.
const TAKE_OVER_MAX: Duration = Duration::from_secs(5);

/// Partial bundles that are in use. The sender of each tells its request to end.
type BundlesInUse = HashMap<PartialId, watch::Sender<bool>>;

#[derive(Default)]
pub struct PartialLeases(Arc<Mutex<BundlesInUse>>);

/// Permission to use a partial bundle, until this value is dropped.
pub struct PartialLease {
    id: PartialId,
    in_use: Arc<Mutex<BundlesInUse>>,
    superseded: watch::Receiver<bool>,
}

impl PartialLeases {
    /// Returns `None` if another request uses the bundle.
    pub fn try_take(&self, id: &PartialId) -> Option<PartialLease> {
        self.take_or_wait(id).ok()
    }

    /// Ends the request that uses the bundle, and waits for it. Returns `None` if that takes too
    /// long.
    pub async fn take(&self, id: PartialId) -> Option<PartialLease> {
        let take = async {
            loop {
                match self.take_or_wait(&id) {
                    Ok(lease) => return lease,
                    Err(former) => {
                        former.send_replace(true);
                        // The last receiver is that of the former lease.
                        former.closed().await;
                    }
                }
            }
        };
        tokio::time::timeout(TAKE_OVER_MAX, take).await.ok()
    }

    fn take_or_wait(&self, id: &PartialId) -> Result<PartialLease, watch::Sender<bool>> {
        let mut in_use = self.0.lock();
        if let Some(former) = in_use.get(id) {
            return Err(former.clone());
        }
        let (supersede, superseded) = watch::channel(false);
        in_use.insert(id.clone(), supersede);
        Ok(PartialLease { id: id.clone(), in_use: self.0.clone(), superseded })
    }
}

impl PartialLease {
    pub const fn id(&self) -> &PartialId {
        &self.id
    }

    /// Completes when another request waits for this lease.
    pub fn superseded(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut superseded = self.superseded.clone();
        async move { drop(superseded.wait_for(|superseded| *superseded).await) }
    }
}

impl Drop for PartialLease {
    fn drop(&mut self) {
        self.in_use.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Digest;
    use crate::key::NodeKey;
    use crate::proof::Blob;
    use crate::wire::Delivery;

    fn id(receipt: u8) -> PartialId {
        let key = NodeKey::from_secret([1; 32]).public();
        PartialId::of(&Delivery {
            receipt: [receipt; 16].into(),
            bundle: Blob { blake3: Digest::of(b"bundle"), bytes: 6 },
            sender: "alice".parse().unwrap(),
            destination: key,
            carrier: key,
            hops: 1,
            expires_ms: 0,
        })
    }

    #[test]
    fn the_latest_request_takes_over_a_partial_bundle() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let leases = PartialLeases::default();
            let first = leases.take(id(1)).await.unwrap();
            assert!(leases.try_take(&id(1)).is_none());
            assert!(leases.try_take(&id(2)).is_some(), "another bundle is free");
            let end_first = async {
                first.superseded().await;
                drop(first);
            };
            let (second, ()) = tokio::join!(leases.take(id(1)), end_first);
            assert!(leases.try_take(&id(1)).is_none());
            drop(second.unwrap());
            assert!(leases.try_take(&id(1)).is_some());
        });
    }
}
