//! HTTP clients. Each pinned key has its own, because a client pools connections by address: a
//! shared one would use a connection for a key that was never checked on it.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::{Client, ClientBuilder};

use crate::base::http_client;
use crate::base::pace::Pace;
use crate::forward::{ForwardError, Message};
use crate::key::PublicKey;
use crate::peers::PEERS_MAX;
use crate::{Address, Peer, tls};

/// Idle connections that stay open for each peer: their number and their maximum age. More
/// connections than concurrent attempts are useless, and the peer has closed older ones.
const IDLE_PER_PEER_MAX: usize = 32;
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Time limit to connect. TCP and TLS need three round trips, which take seconds over a satellite.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Failure to set up HTTP.
#[derive(Debug, thiserror::Error)]
#[error("cannot set up HTTP to other nodes: {cause}")]
pub struct HttpSetupError {
    cause: Box<dyn std::error::Error + Send + Sync>,
}

#[derive(Debug)]
pub struct PeerClients {
    /// Client for `http://` and `https://`.
    web: Client,
    // No owner: only the node's owner gives a peer an address.
    pinned: Mutex<HashMap<PublicKey, Client>>,
}

impl PeerClients {
    pub fn new() -> Result<Self, HttpSetupError> {
        Ok(Self { web: build(http_client::builder())?, pinned: Mutex::default() })
    }

    pub fn of(&self, peer: &Peer) -> Result<Client, ForwardError> {
        if !peer.address.as_ref().is_some_and(Address::is_pinned) {
            return Ok(self.web.clone());
        }
        let mut pinned = self.pinned.lock();
        if let Some(client) = pinned.get(&peer.public_key) {
            return Ok(client.clone());
        }
        let client = build(tls::client_config(peer.public_key).map(http_client::builder_with))
            .map_err(|error| ForwardError::Io { message: Message::new(&error.to_string()) })?;
        if pinned.len() >= PEERS_MAX {
            pinned.clear();
        }
        pinned.insert(peer.public_key, client.clone());
        Ok(client)
    }
}

fn build(builder: Result<ClientBuilder, rustls::Error>) -> Result<Client, HttpSetupError> {
    builder
        .map_err(|cause| HttpSetupError { cause: cause.into() })?
        .pool_max_idle_per_host(IDLE_PER_PEER_MAX)
        .pool_idle_timeout(IDLE_TIMEOUT)
        .connect_timeout(CONNECT_TIMEOUT)
        // The receiver gives up after the same time without a byte.
        .tcp_user_timeout(Pace::DELIVERY.pause_max)
        .build()
        .map_err(|cause| HttpSetupError { cause: cause.into() })
}
