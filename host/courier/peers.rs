//! Peers: the nodes with which this one exchanges bundles. Each has a local name, a pinned key, and
//! perhaps an address. A line of the file `state/courier/peers` has the name, the key, and the
//! address if there is one.

mod address;
mod default;

use std::path::Path;

pub use self::address::Address;
pub use self::default::DefaultPeer;
use crate::base::line_file::{LineFile, LineList};
use crate::key::{KeyName, PublicKey, Rotation};

/// Maximum number of peers. An owner cannot maintain a longer list by hand.
pub const PEERS_MAX: usize = 1_000;

/// Another node.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Peer {
    pub name: KeyName,
    /// `None` if the peer can be reached by directory only. It may deliver bundles all the same.
    pub address: Option<Address>,
    /// Pinned key. It verifies the peer's acknowledgements; a key in a reply never does.
    pub public_key: PublicKey,
}

/// Reason why a change of the list is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeersError {
    #[error(
        "the name `{name}` belongs to the peer with the key {key}; use another name, or remove \
        that peer first with `node courier peer remove {name}`"
    )]
    NameTaken { name: KeyName, key: PublicKey },
    #[error(
        "the key {key} belongs to the peer `{name}`; use that name, or remove that peer first with \
        `node courier peer remove {name}`"
    )]
    KeyTaken { name: KeyName, key: PublicKey },
    #[error(
        "no peer has the key {0}, which the statement replaces; `node courier peer list` \
        shows the keys"
    )]
    NoSuchKey(PublicKey),
    #[error(
        "no peer has the name `{0}`; `node courier peer list` shows the names, and `node courier \
        peer add {0} INVITATION` adds a node that has run `node courier invite`"
    )]
    NoSuchName(KeyName),
    #[error(
        "the list has {PEERS_MAX} peers, which is the maximum; remove unused ones with `node \
        courier peer remove NAME`"
    )]
    TooMany,
}

/// Result of [`Peers::add`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddedPeer {
    New,
    /// The peer existed with the same address.
    AsBefore,
    /// The peer existed, and its address changed from this one, or from none.
    Moved {
        from: Option<Address>,
    },
}

/// List of peers. Each name and each key is unique.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers(Vec<Peer>);

impl Peers {
    /// Returns the file of the list in the state directory `state`.
    pub fn file_in(state: &Path) -> LineFile<Self> {
        let directory = state.join("courier");
        LineFile::new(directory.join("peers"), directory.join("peers.lock"))
    }

    /// Returns the peers in the order in which they were added.
    pub fn list(&self) -> &[Peer] {
        &self.0
    }

    pub fn named(&self, name: &KeyName) -> Option<&Peer> {
        self.0.iter().find(|peer| peer.name == *name)
    }

    pub fn of_key(&self, key: &PublicKey) -> Option<&Peer> {
        self.0.iter().find(|peer| peer.public_key == *key)
    }

    /// Adds a peer. If a peer with this name and key exists, its address is replaced or removed. If
    /// a peer has only one of the two, nothing changes, and the error names that peer.
    pub fn add(&mut self, peer: Peer) -> Result<AddedPeer, PeersError> {
        let is_same =
            |other: &&mut Peer| other.name == peer.name || other.public_key == peer.public_key;
        let Some(existing) = self.0.iter_mut().find(is_same) else {
            if self.0.len() >= PEERS_MAX {
                return Err(PeersError::TooMany);
            }
            self.0.push(peer);
            return Ok(AddedPeer::New);
        };
        let (name, key) = (existing.name.clone(), existing.public_key);
        if key != peer.public_key {
            return Err(PeersError::NameTaken { name, key });
        }
        if name != peer.name {
            return Err(PeersError::KeyTaken { name, key });
        }
        if existing.address == peer.address {
            return Ok(AddedPeer::AsBefore);
        }
        Ok(AddedPeer::Moved { from: std::mem::replace(&mut existing.address, peer.address) })
    }

    /// Pins the successor's key for the peer that has the former key. Its name and address stay. If
    /// a peer has the successor's key already, and none has the former key, nothing changes.
    pub fn follow(&mut self, rotation: &Rotation) -> Result<Peer, PeersError> {
        let (former, successor) = (rotation.former(), rotation.successor());
        let at = self.0.iter().position(|peer| peer.public_key == former);
        match (at, self.of_key(&successor)) {
            (None, Some(followed)) => Ok(followed.clone()),
            (None, None) => Err(PeersError::NoSuchKey(former)),
            (Some(_), Some(other)) => {
                Err(PeersError::KeyTaken { name: other.name.clone(), key: successor })
            }
            (Some(at), None) => {
                self.0[at].public_key = successor;
                Ok(self.0[at].clone())
            }
        }
    }

    pub fn remove(&mut self, name: &KeyName) -> Result<Peer, PeersError> {
        let at = self.0.iter().position(|peer| peer.name == *name);
        Ok(self.0.remove(at.ok_or_else(|| PeersError::NoSuchName(name.clone()))?))
    }
}

impl LineList for Peers {
    const TITLE: &'static str = "compute-host courier peers v1";
    /// Rounded up: a line has a name of 64 bytes, a key of 64 and an address.
    const BYTES_MAX: u64 = 1 << 20;
    const ENTRIES: &'static str = "peers";
    const LINE: &'static str = "a peer's name, key and address";

    fn add_line(&mut self, line: &str) -> Option<()> {
        let mut words = line.split(' ');
        let (name, public_key) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let address = words.next().map(str::parse).transpose().ok()?;
        let is_new = words.next().is_none()
            && self.add(Peer { name, address, public_key }) == Ok(AddedPeer::New);
        is_new.then_some(())
    }

    fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|Peer { name, address, public_key }| match address {
            Some(address) => format!("{name} {public_key} {address}"),
            None => format!("{name} {public_key}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::line_file::{LineFileError, NotALineFile};
    use crate::key::NodeKey;

    fn key(secret: u64) -> PublicKey {
        let mut bytes = [9; 32];
        bytes[..8].copy_from_slice(&secret.to_le_bytes());
        NodeKey::from_secret(bytes).public()
    }

    fn name(text: &str) -> KeyName {
        text.parse().unwrap()
    }

    fn peer(text: &str, secret: u64, address: Option<&str>) -> Peer {
        Peer {
            name: name(text),
            address: address.map(|text| text.parse().unwrap()),
            public_key: key(secret),
        }
    }

    #[test]
    fn names_and_keys_are_unique() {
        let mut peers = Peers::default();
        assert_eq!(peers.add(peer("a", 1, None)), Ok(AddedPeer::New));
        assert_eq!(peers.add(peer("b", 2, Some("http://b"))), Ok(AddedPeer::New));
        let before = peers.clone();
        assert_eq!(peers.add(peer("a", 1, None)), Ok(AddedPeer::AsBefore));
        let taken = PeersError::NameTaken { name: name("a"), key: key(1) };
        assert_eq!(peers.add(peer("a", 3, None)), Err(taken.clone()));
        assert_eq!(peers.add(peer("a", 2, None)), Err(taken), "the key belongs to another peer");
        assert_eq!(
            peers.add(peer("c", 2, None)),
            Err(PeersError::KeyTaken { name: name("b"), key: key(2) })
        );
        assert_eq!(peers, before);
        assert_eq!(peers.named(&name("b")), peers.of_key(&key(2)));
        assert_eq!((peers.named(&name("c")), peers.of_key(&key(3))), (None, None));
        assert_eq!(peers.remove(&name("c")), Err(PeersError::NoSuchName(name("c"))));
        assert_eq!(peers.remove(&name("a")), Ok(peer("a", 1, None)));
        assert_eq!(peers.list(), [peer("b", 2, Some("http://b"))]);
    }

    #[test]
    fn follow_replaces_the_key_of_one_peer() {
        let secret = |n: u8| NodeKey::from_secret([n; 32]);
        let rotation = Rotation::sign(&secret(1), 5, &secret(2), 6);
        let of = |name: &str, n: u8| Peer {
            public_key: secret(n).public(),
            ..peer(name, 0, Some("http://b"))
        };
        let mut peers = Peers::default();
        peers.add(of("a", 3)).unwrap();
        assert_eq!(peers.follow(&rotation), Err(PeersError::NoSuchKey(secret(1).public())));
        peers.add(of("b", 1)).unwrap();
        assert_eq!(peers.follow(&rotation), Ok(of("b", 2)));
        assert_eq!(
            peers.follow(&rotation),
            Ok(of("b", 2)),
            "the same rotation again changes nothing"
        );
        assert_eq!(peers.list(), [of("a", 3), of("b", 2)]);
        peers.add(of("c", 1)).unwrap();
        let taken = PeersError::KeyTaken { name: name("b"), key: secret(2).public() };
        assert_eq!(peers.follow(&rotation), Err(taken));
    }

    #[test]
    fn add_replaces_the_address_of_an_existing_peer() {
        let mut peers = Peers::default();
        peers.add(peer("a", 1, None)).unwrap();
        for (address, from) in [
            (Some("http://a:1"), None),
            (Some("http://a:2"), Some("http://a:1")),
            (None, Some("http://a:2")),
        ] {
            let from = from.map(|text| text.parse().unwrap());
            assert_eq!(peers.add(peer("a", 1, address)), Ok(AddedPeer::Moved { from }));
            assert_eq!(peers.list(), [peer("a", 1, address)]);
        }
    }

    #[test]
    fn a_list_has_one_text() {
        let mut peers = Peers::default();
        peers.add(peer("a", 1, None)).unwrap();
        peers.add(peer("b", 2, Some("https://b.example.org:8443/compute"))).unwrap();
        let text = format!(
            "compute-host courier peers v1\na {}\nb {} https://b.example.org:8443/compute\n",
            key(1),
            key(2)
        );
        assert_eq!(peers.to_text(), text);
        assert_eq!(Peers::from_bytes(text.as_bytes()), Ok(peers));
    }

    #[test]
    fn an_invalid_line_is_named() {
        let (one, two) = (key(1), key(2));
        let read = |lines: &str| {
            let text = format!("{}\n{lines}", Peers::TITLE);
            Peers::from_bytes(text.as_bytes()).map(|peers| peers.0.len())
        };
        let line = |number| Err(NotALineFile::Line { number, expected: Peers::LINE });
        assert_eq!(read(""), Ok(0));
        assert_eq!(read(&format!("a {one}\nb {two} http://b\n")), Ok(2));
        assert_eq!(read(&format!("\na {one}\n\n")), Ok(1), "an empty line is no peer");
        for wrong in [
            "b\n",
            &format!("a {two}\n"),
            &format!("b {one}\n"),
            &format!("a {one}\n"),
            &format!("a {one} http://a\n"),
        ] {
            assert_eq!(read(&format!("a {one}\n{wrong}")), line(3), "{wrong}");
        }
        for wrong in ["a  ", "self ", "A "] {
            assert_eq!(read(&format!("{wrong}{one}\n")), line(2), "{wrong}");
        }
        for wrong in [" b", " ftp://b", " http://b http://c"] {
            assert_eq!(read(&format!("a {one}{wrong}\n")), line(2), "{wrong}");
        }
    }

    #[test]
    fn the_longest_list_is_stored_and_read() {
        let state = tempfile::tempdir().unwrap();
        let file = Peers::file_in(state.path());
        let many = |n: usize| {
            let (name, address) = (format!("{n:x<64}"), format!("http://h/{n:x<503}"));
            peer(&name, n as u64, Some(&address))
        };
        let mut full = Peers::default();
        (0..PEERS_MAX).for_each(|n| drop(full.add(many(n)).unwrap()));
        let replace = |peers: &mut Peers| {
            peers.clone_from(&full);
            Ok::<_, LineFileError>(())
        };
        file.change(replace).unwrap();
        assert_eq!(file.read().unwrap(), full);
        assert_eq!(full.add(many(PEERS_MAX)), Err(PeersError::TooMany));
        let more = format!("{}more {}\n", full.to_text(), key(u64::MAX));
        let error = NotALineFile::Line { number: PEERS_MAX + 2, expected: Peers::LINE };
        assert_eq!(Peers::from_bytes(more.as_bytes()), Err(error));
    }
}
