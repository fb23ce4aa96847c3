//! `courier send --seal`: encrypts a bundle for a peer before the node gets it.

use anyhow::{Context as _, ensure};
use compute_interface::event_stream::FollowingFile;

use super::CourierNode;
use crate::SendError;
use crate::args::{FollowingBundle, SendArguments};
use crate::key::PublicKey;
use crate::sealed::{SEALED_NAME, seal};

/// The recipient of sealed bundles.
pub struct Seal {
    to: PublicKey,
    /// False if the destination only carries them on.
    is_destination: bool,
}

impl Seal {
    /// Finds the peer, or else the default destination.
    pub fn of(arguments: &SendArguments, node: &CourierNode<'_>) -> anyhow::Result<Option<Self>> {
        let Some(peer) = arguments.seal.clone() else { return Ok(None) };
        let destination = node.destination_of(arguments)?;
        let peer = peer.or_else(|| destination.clone());
        let peer = peer.context("a bundle is sealed for one peer; name it with --to")?;
        ensure!(
            !arguments.incremental || destination.as_ref() == Some(&peer),
            "an increment goes directly to its destination, and can be sealed only for that; use \
            `--to {peer}`, or send without --incremental"
        );
        let peers = node.peers()?;
        let peer = peers.named(&peer).ok_or(SendError::UnknownPeer(peer))?;
        let is_destination = destination.as_ref() == Some(&peer.name);
        Ok(Some(Self { to: peer.public_key, is_destination }))
    }

    /// Seals a file, and moves its name from the request into the bundle.
    pub fn around(
        &self,
        file: FollowingFile,
        request: &mut FollowingBundle,
    ) -> anyhow::Result<FollowingFile> {
        let name = std::mem::replace(&mut request.name, SEALED_NAME.parse().ok());
        let sealed = seal(file, name.as_ref(), &self.to)?;
        // With the digest, a carrier could confirm a guess of the content, and a sealed folder
        // would be a repeat of the unsealed one.
        request.file.content = None;
        if self.is_destination {
            request.file.sealed_name = name;
        }
        Ok(Box::new(sealed))
    }
}

/// Refuses `--seal carol` if `carol` is a peer, and not the destination, who could read the bundle.
pub fn check_word_after_seal(
    arguments: &SendArguments,
    node: &CourierNode<'_>,
) -> anyhow::Result<()> {
    // The only path cannot be meant as a peer.
    let Some(word) = arguments.after_seal.as_ref().filter(|_| arguments.paths.len() > 1) else {
        return Ok(());
    };
    ensure!(
        node.destination_of(arguments)?.as_ref() == Some(word)
            || node.peers()?.named(word).is_none(),
        "`--seal {word}` would seal for the destination, and take the peer `{word}` for the sender \
        or a file; write `--seal={word}` to seal for this peer, or else `--seal --sender {word}` \
        or `--files --seal ./{word}`"
    );
    Ok(())
}
