//! The form `courier send FILE SENDER`. Its second word must be no plausible file or destination:
//! that file would not be sent, or the first one would go to the wrong peer.

use std::path::Path;

use anyhow::bail;
use compute_interface::remote::Remotes;

use super::CourierNode;
use crate::args::SendArguments;
use crate::key::KeyName;
use crate::wire::Sender;

/// Returns the sender that the second of two words names, or `None` if the word is a file.
pub fn sender_in(
    second: &Path,
    arguments: &SendArguments,
    node: &CourierNode<'_>,
) -> anyhow::Result<Option<Sender>> {
    let (exists, word) = (second.symlink_metadata().is_ok(), second.to_string_lossy());
    let sender = match word.parse::<Sender>() {
        Ok(sender) if arguments.on.is_none() => sender,
        _ if exists => return Ok(None),
        Ok(_) => bail!("there is no file `{word}`, and a sender cannot be used with --on"),
        Err(rule) => bail!("there is no file `{word}`, and {rule}"),
    };
    let (meaning, remedy) = if exists {
        ("a second file", "add --files to send both".to_owned())
    } else if let Some(peer) = other_peer(&word, arguments, node)? {
        ("the destination", format!("write `--to {peer}` to send to this peer"))
    } else if arguments.after_seal.as_ref().is_some_and(|name| name.as_str() == word)
        && node.destination_of(arguments)?.is_none_or(|name| name.as_str() != word)
    {
        ("the peer to seal for", "write `--seal=PEER` to seal for a peer".to_owned())
    } else if word.contains(':') {
        ("a destination", "write `--to PEER` to name the destination".to_owned())
    } else if arguments.to.is_none() && is_remote(&word, node)? {
        ("a remote", format!("write `--on {word} --to PEER` to send through this remote"))
    } else if looks_like_path(&word) {
        ("a second file, which does not exist", "correct its name".to_owned())
    } else {
        return Ok(Some(sender));
    };
    bail!("`{word}` may be the sender or {meaning}; {remedy}, or write `--sender {word}`")
}

/// Returns the peer that `word` refers to, unless the bundle goes there, or `--to` says otherwise.
fn other_peer(
    word: &str,
    arguments: &SendArguments,
    node: &CourierNode<'_>,
) -> anyhow::Result<Option<KeyName>> {
    if arguments.to.is_some() {
        return Ok(None);
    }
    let (word, destination) = (word.to_ascii_lowercase(), node.default_destination()?);
    // `bob`, `@bob`, `me@bob:in`, `bob/in`, `bob@example.org` and `bob,carol`.
    let parts: Vec<_> = word.split(['@', ':', '/', ',']).collect();
    for peer in node.peers()?.list() {
        let names = [peer.name.to_string(), peer.public_key.to_string(), peer.public_key.short()];
        let is_named = names.iter().any(|name| parts.contains(&name.as_str()));
        if is_named && destination.as_ref() != Some(&peer.name) {
            return Ok(Some(peer.name.clone()));
        }
    }
    Ok(None)
}

fn is_remote(word: &str, node: &CourierNode<'_>) -> anyhow::Result<bool> {
    let names = Remotes::in_state(&node.state).names()?;
    Ok(names.iter().any(|name| name.as_str().eq_ignore_ascii_case(word)))
}

fn looks_like_path(word: &str) -> bool {
    // `data/b`, or a pattern that the shell has found no file for.
    let has_syntax = word.contains(['/', '\\', '*', '?', '[', '{', '~']);
    // `b.cvs`, but not `alice@example.org`.
    let has_extension = word.contains('.') && !word.contains('@');
    has_syntax || has_extension || word == "-"
}
