//! `courier send --seal`: encrypts a bundle for a peer before the node gets it.

use std::time::Duration;

use anyhow::{Context as _, bail};
use compute_interface::client::runtime;
use compute_interface::event_stream::FollowingFile;
use compute_interface::terminal::print_error;

use super::CourierNode;
use crate::key::{KeyName, PublicKey};
use crate::sealed::seal;
use crate::wire::BundleName;
use crate::{HttpForwarder, SendError};

/// The recipient of a sealed bundle, and the name of its file.
pub struct Seal {
    to: PublicKey,
    name: Option<BundleName>,
}

impl Seal {
    /// Finds the peer, or else the default destination. It is an error if its node cannot open
    /// sealed bundles. If that cannot be asked, a note says so.
    pub fn new(
        peer: Option<KeyName>,
        name: Option<BundleName>,
        node: &CourierNode<'_>,
    ) -> anyhow::Result<Self> {
        let peer = peer.map_or_else(|| node.default_destination(), |peer| Ok(Some(peer)))?;
        let peer = peer.context("a bundle is sealed for one peer; name it with --to")?;
        let peers = node.peers()?;
        let peer = peers.named(&peer).ok_or(SendError::UnknownPeer(peer))?;
        let opens = runtime()?.block_on(HttpForwarder::new(Duration::ZERO)?.opens_sealed(peer));
        let whom = &peer.name;
        match opens {
            Some(true) => {}
            Some(false) => bail!(
                "the node of `{whom}` has an earlier version, which cannot open sealed bundles; \
                have it updated, or send without --seal"
            ),
            None => {
                let note = "cannot be asked whether it opens sealed bundles; nodes of the first \
                            release do not";
                print_error("note", &format_args!("the node of `{whom}` {note}"));
            }
        }
        Ok(Self { to: peer.public_key, name })
    }

    pub fn around(&self, file: FollowingFile) -> anyhow::Result<FollowingFile> {
        Ok(Box::new(seal(file, self.name.as_ref(), &self.to)?))
    }
}
