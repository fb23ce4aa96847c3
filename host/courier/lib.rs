//! Courier: store-and-forward of bundles between nodes, with credit for the carriers.
//!
//! A `Courier` belongs to one node. `wire` has the signed statements that nodes exchange, and
//! `sealed` encrypts a bundle for one node. `store` has the records of one node, and `peers` lists
//! the nodes that it knows, to which `invitations` adds. `send` accepts a bundle, and `identity`
//! tells a repeat from a new version of its file, which `versions` states and confirms.
//! A `flush` attempts all pending deliveries: `attempt` makes one attempt for one receipt through a
//! `Forwarder`, and `circuit_breaker` and `backoff` limit their rate. `receive` is the receiving
//! side, and `parts` resumes an interrupted bundle there. `removable_media` moves bundles
//! between nodes without a network. `rewards` copies credit to the market's ledger. `work` is the
//! loop of a serving node.
//! `repeats` spares a delivery if the destination still has the bytes.
//! `rotation` keeps sealed bundles readable when the node's key changes.
//! `tls` ties the certificate of the courier's listener to the node's key.
//! `replies` decides whether a reply settles its receipt, and `increments` what the destination
//! reports about a folder. `extract` and `unpack` turn a received bundle into files, which `inbox`
//! publishes, and `prune` frees their space.
//! `args` has the owner's commands, and `events` the replies. `command_line` sends a command,
//! `routes` receives it, and `commands` executes it.

pub mod wire;
pub mod sealed;
pub mod tls;
pub mod store;
mod settings;
mod peers;
mod invitations;
mod identity;
mod versions;
mod backoff;
mod forward;
mod replies;
mod circuit_breaker;
mod quotas;
mod repeats;
mod attempt;
mod rewards;
mod flush;
mod unpack;
mod extract;
mod increments;
mod inbox;
mod rotation;
mod receive;
mod parts;
mod send;
mod events;
mod privacy;
mod removable_media;
mod find;
mod args;
mod prune;
mod commands;
mod metrics;
mod listing;
mod work;
mod routes;
pub mod command_line;

use compute_base::{self as base, digest, key, storage};
use compute_folders::file_tree;
use compute_proof as proof;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use compute_market::Market;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;

use self::flush::FlushTurns;
pub use self::flush::{FlushEvent, FlushMode, Summary};
use self::forward::HttpSetupError;
pub use self::forward::{
    BundleContent, ForwardError, ForwardOutcome, Forwarder, HttpForwarder, OutboundBundle,
    SignedReply,
};
use self::inbox::CourierInbox;
use self::increments::HeldFolders;
use self::invitations::IssuedInvitations;
pub use self::listing::CourierListing;
use self::metrics::AttemptTimes;
pub use self::metrics::TABLE as METRICS;
use self::parts::{IncomingPart, PartialLease, PartialLeases, ReceivedPart};
pub use self::peers::Peer;
use self::peers::{Address, DefaultPeer, Peers, PeersError};
use self::quotas::CarrierQuotas;
use self::receive::{Admission, DeliveryRefusal, IncomingBundle};
pub use self::rotation::has_received;
pub use self::routes::{ClosedCourier, CourierService, carrier_routes};
use self::send::SendError;
pub use self::send::SentFile;
pub use self::settings::Settings;
use self::store::{CourierStore, CourierStoreError, CourierTally};
use self::versions::FileStatement;
use self::wire::CourierFileId;
use crate::base::line_file::{LineFile, LineFileError};
use crate::base::time::Clock;
use crate::key::{KeyName, Keyring, PublicKey, Signer};
use crate::storage::RecordCheck;

/// Continues a message about a missing destination.
const FIRST_PEER: &str = ", because this node has no peer; run `node courier invite NAME` on the \
    receiver, and then `node courier peer add NAME INVITATION --default` here";

#[derive(Debug, thiserror::Error)]
pub enum CourierError {
    #[error(transparent)]
    Store(#[from] CourierStoreError),
    #[error(transparent)]
    PeersFile(#[from] LineFileError),
    #[error(transparent)]
    Peers(#[from] PeersError),
    #[error(transparent)]
    Http(#[from] HttpSetupError),
    #[error(
        "the courier has failed: {0}; if this happens again, stop the node and run `node \
        courier fsck`"
    )]
    Task(#[from] tokio::task::JoinError),
}

/// Fails if a node could not read its list of peers.
pub fn check_peers(state: &Path) -> Result<(), LineFileError> {
    Peers::file_in(state).read().map(drop)
}

fn directory_in(state: &Path) -> PathBuf {
    state.join("courier")
}

/// The courier of one node. No other process may have its store open.
pub struct Courier {
    store: CourierStore,
    signer: Arc<Signer>,
    keyring: Keyring,
    /// Write-locked during a rotation of the key, and read-locked while a bundle is stored.
    rotation: RwLock<()>,
    peers_file: LineFile<Peers>,
    /// Content of the peers file.
    peers: RwLock<Arc<Peers>>,
    default_file: LineFile<DefaultPeer>,
    /// Content of the default file.
    default_peer: RwLock<Option<KeyName>>,
    invitations: LineFile<IssuedInvitations>,
    settings: Settings,
    clock: Clock,
    http: OnceLock<Arc<HttpForwarder>>,
    quotas: CarrierQuotas,
    inbox: Option<CourierInbox>,
    folders: HeldFolders,
    partial_leases: PartialLeases,
    /// Failures of the store that prevented a bundle from being received or forwarded, in this
    /// process.
    storage_failures: AtomicU64,
    attempts: AttemptTimes,
    /// Locks for decisions about the versions of a file, by the first byte of its id.
    files: [Mutex<()>; 256],
    flushes: FlushTurns,
    /// Notified when there is new work to flush.
    new_work: watch::Sender<()>,
    /// The ledger of rewards. Locked while they are recorded.
    market: Mutex<Option<Arc<Market>>>,
}

impl Courier {
    /// Opens the courier with its files in `courier/` of the state directory.
    pub fn open(
        state: &Path,
        signer: Arc<Signer>,
        settings: Settings,
        clock: Clock,
    ) -> Result<Self, CourierError> {
        Self::open_with(state, signer, settings, clock, RecordCheck::AtOpening)
    }

    pub fn open_with(
        state: &Path,
        signer: Arc<Signer>,
        settings: Settings,
        clock: Clock,
        check: RecordCheck,
    ) -> Result<Self, CourierError> {
        let store = CourierStore::open_with(&directory_in(state), check)?;
        store.reindex()?;
        let peers_file = Peers::file_in(state);
        let peers = RwLock::new(Arc::new(peers_file.read()?));
        let default_file = DefaultPeer::file_in(state);
        let default_peer = RwLock::new(default_file.read()?.0);
        let quotas = CarrierQuotas::new(&settings);
        Ok(Self {
            store,
            signer,
            keyring: Keyring::new(state.to_owned()),
            rotation: RwLock::default(),
            peers_file,
            peers,
            default_file,
            default_peer,
            invitations: IssuedInvitations::file_in(state),
            settings,
            clock,
            http: OnceLock::new(),
            quotas,
            inbox: None,
            folders: HeldFolders::default(),
            partial_leases: PartialLeases::default(),
            storage_failures: AtomicU64::new(0),
            attempts: AttemptTimes::default(),
            files: [const { Mutex::new(()) }; 256],
            flushes: FlushTurns::default(),
            new_work: watch::Sender::new(()),
            market: Mutex::default(),
        })
    }

    pub fn public_key(&self) -> PublicKey {
        self.signer.public()
    }

    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn tally(&self) -> CourierTally {
        self.store.tally()
    }

    pub const fn store(&self) -> &CourierStore {
        &self.store
    }

    pub(crate) fn peers(&self) -> Arc<Peers> {
        self.peers.read().clone()
    }

    /// Changes the list of peers, in the file and in memory.
    pub fn change_peers<T>(
        &self,
        change: impl FnOnce(&mut Peers) -> Result<T, PeersError>,
    ) -> Result<T, CourierError> {
        let changed = self.peers_file.change(|peers| Ok::<_, CourierError>(change(peers)?))?;
        // The lock comes first, so that an earlier list cannot replace a later one.
        let mut peers = self.peers.write();
        *peers = Arc::new(self.peers_file.read()?);
        self.new_work.send_replace(());
        Ok(changed)
    }

    /// Returns the default destination: that of the config, or else that of a command.
    pub(crate) fn default_destination(&self) -> Option<KeyName> {
        self.settings.destination.clone().or_else(|| self.default_peer.read().clone())
    }

    pub(crate) fn set_default_peer(&self, name: Option<KeyName>) -> Result<(), LineFileError> {
        let mut default_peer = self.default_peer.write();
        self.default_file.change(|DefaultPeer(stored)| {
            stored.clone_from(&name);
            Ok::<_, LineFileError>(())
        })?;
        *default_peer = name;
        self.new_work.send_replace(());
        Ok(())
    }

    /// Returns the peer for a destination, or the reason why there is none.
    pub(crate) fn peer_for(&self, destination: Option<&KeyName>) -> Result<Peer, String> {
        let Some(name) = destination.cloned().or_else(|| self.default_destination()) else {
            if self.peers().list().is_empty() {
                return Err(format!("there is no destination{FIRST_PEER}"));
            }
            return Err("no default destination is set; set one with `node courier peer default \
            NAME`, or send the bundle again with --to"
                .to_owned());
        };
        self.peers().named(&name).cloned().ok_or_else(|| {
            format!(
                "no peer has the name `{name}`; add it with `node courier peer add \
                {name} KEY ADDRESS`"
            )
        })
    }

    /// Returns the peer as [`Courier::peer_for`] does, if it has an address.
    pub(crate) fn peer_over_http(&self, destination: Option<&KeyName>) -> Result<Peer, String> {
        let peer = self.peer_for(destination)?;
        if peer.address.is_some() {
            return Ok(peer);
        }
        let name = &peer.name;
        Err(format!(
            "the peer `{name}` has no address; add one with `node courier peer add {name} \
            KEY ADDRESS`, or use `node courier export`"
        ))
    }

    /// Returns the forwarder over HTTP. The first call creates it, because that reads the system's
    /// certificates.
    pub fn http(&self) -> Result<Arc<HttpForwarder>, CourierError> {
        if let Some(forwarder) = self.http.get() {
            return Ok(forwarder.clone());
        }
        let forwarder = HttpForwarder::new(Duration::from_millis(self.settings.timeout_ms))?;
        Ok(self.http.get_or_init(|| Arc::new(forwarder)).clone())
    }

    pub fn now_ms(&self) -> u64 {
        (self.clock)()
    }

    fn lock_file(&self, file: &CourierFileId) -> Vec<MutexGuard<'_, ()>> {
        self.lock_files(std::iter::once(*file))
    }

    /// All callers take the locks in one order.
    fn lock_files(&self, files: impl Iterator<Item = CourierFileId>) -> Vec<MutexGuard<'_, ()>> {
        let locks = BTreeSet::from_iter(files.map(|file| usize::from(file.as_bytes()[0])));
        locks.into_iter().map(|at| self.files[at].lock()).collect()
    }

    /// Returns a random number for delays that should differ between nodes.
    fn random(&self) -> u64 {
        let mut bytes = [0; 8];
        // If the system has no randomness yet, the time is enough.
        match rustix::rand::getrandom(&mut bytes, rustix::rand::GetRandomFlags::NONBLOCK) {
            Ok(8) => u64::from_le_bytes(bytes),
            _ => self.now_ms().wrapping_mul(0x9e37_79b9_7f4a_7c15),
        }
    }

    /// Counts a failure of the store that the caller has logged.
    pub(crate) fn count_storage_failure(&self) {
        self.storage_failures.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of store failures since this process opened the store.
    pub(crate) fn storage_failures(&self) -> u64 {
        self.storage_failures.load(Ordering::Relaxed)
    }
}
