//! Commands for peers and invitations.

use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use compute_interface::access::Secret;
use compute_interface::remote::{Invitation, Invitee};

use crate::args::PeerCommand;
use crate::base::time::millis;
use crate::events::{CourierEvent, peer_line};
use crate::key::{KeyName, PublicKey, Rotation};
use crate::store::DestinationTag;
use crate::wire::invitation_key;
use crate::{Address, Courier, ForwardError, Peer, Peers, PeersError};

pub async fn execute(
    courier: &Courier,
    command: PeerCommand,
    mut reply: impl FnMut(CourierEvent),
) -> anyhow::Result<()> {
    let line = |peer: &Peer| CourierEvent::Peer(peer_line(courier, peer));
    match command {
        PeerCommand::Add { name, key, address, default } => {
            if default {
                check_default(courier, &name)?;
            }
            let peer = add(courier, name, &key, address).await?;
            if default {
                courier.set_default_peer(Some(peer.name.clone()))?;
            }
            reply(line(&peer));
        }
        PeerCommand::Default { name } => {
            check_default(courier, &name)?;
            let peer = courier.peers().named(&name).cloned().ok_or(PeersError::NoSuchName(name))?;
            courier.set_default_peer(Some(peer.name.clone()))?;
            reply(line(&peer));
        }
        PeerCommand::Follow { text, .. } => {
            let rotation = Rotation::read(text.as_bytes())?;
            check_other_node(courier, rotation.successor())?;
            reply(line(&courier.change_peers(|peers| peers.follow(&rotation))?));
        }
        PeerCommand::List => courier.peers().list().iter().map(line).for_each(reply),
        PeerCommand::Remove { name } => {
            reply(remove(courier, name.clone())?);
            if !courier.store.page(DestinationTag::of(Some(&name)), None, u64::MAX, 1)?.is_empty() {
                let what = format!(
                    "bundles wait for `{name}`, and go to the next peer with its key or its name; \
                    `node courier list` shows them, and `drop` deletes them"
                );
                reply(CourierEvent::Warning { what });
            }
        }
    }
    Ok(())
}

pub fn invite(
    courier: &Courier,
    name: KeyName,
    url: &str,
    expires: Duration,
) -> anyhow::Result<CourierEvent> {
    ensure!(!expires.is_zero(), "the invitation would expire at once; give it more time");
    let url = url.parse::<Address>()?.to_string();
    let token = Secret::generate()?.as_str().to_owned();
    let expires_ms = courier.now_ms().saturating_add(millis(expires));
    courier.invite(name.clone(), invitation_key(&token).public(), expires_ms)?;
    let invitation = Invitation { url, key: courier.public_key(), token }.link(Invitee::Peer);
    Ok(CourierEvent::Invited { name, invitation, expires_ms })
}

async fn add(
    courier: &Courier,
    name: KeyName,
    link_or_key: &str,
    address: Option<String>,
) -> anyhow::Result<Peer> {
    let invitation = Invitation::read(link_or_key, Invitee::Peer);
    let public_key = match &invitation {
        Some(invitation) => invitation.key,
        None if link_or_key.contains("://") => bail!(
            "the link is not a complete invitation for the courier; `node courier invite` on the \
            other node prints one"
        ),
        None => link_or_key.trim().parse()?,
    };
    check_other_node(courier, public_key)?;
    let address = address.as_ref().or(invitation.as_ref().map(|invitation| &invitation.url));
    let peer = Peer { name, public_key, address: address.map(|url| url.parse()).transpose()? };
    if let Some(Invitation { token, .. }) = invitation {
        // A conflict in this node's list must not use up the invitation.
        Peers::clone(&courier.peers()).add(peer.clone())?;
        let key = invitation_key(&token);
        let joined = courier.http()?.join(&peer, courier.public_key(), &key).await;
        joined.map_err(|error| match error {
            ForwardError::Refused { .. } => anyhow!(error),
            _ => anyhow!("{error}; check that its node serves there, and repeat this command"),
        })?;
    }
    courier.change_peers(|peers| peers.add(peer.clone()))?;
    courier.follow_rename(&peer)?;
    Ok(peer)
}

fn remove(courier: &Courier, name: KeyName) -> anyhow::Result<CourierEvent> {
    if courier.withdraw_invitation(&name)? && courier.peers().named(&name).is_none() {
        return Ok(CourierEvent::InvitationWithdrawn { name });
    }
    if courier.default_peer.read().as_ref() == Some(&name) {
        courier.set_default_peer(None)?;
    }
    let removed = courier.change_peers(|peers| peers.remove(&name))?;
    Ok(CourierEvent::PeerRemoved(peer_line(courier, &removed)))
}

fn check_other_node(courier: &Courier, key: PublicKey) -> anyhow::Result<()> {
    ensure!(
        key != courier.public_key(),
        "the key {key} is this node's own; use the key of another node"
    );
    Ok(())
}

fn check_default(courier: &Courier, name: &KeyName) -> anyhow::Result<()> {
    match &courier.settings().destination {
        Some(other) if other != name => bail!(
            "`courier.destination` in config.toml makes `{other}` the default destination; change \
            or remove that setting"
        ),
        _ => Ok(()),
    }
}
