//! One signature for several proofs. The signer signs the root of a Merkle tree over the proofs
//! that were finished at about the same time. Each proof has its Merkle path, so it needs no other
//! one.
//!
//! A leaf is the digest of a salt and of the proof's bytes before the salt. A node is the digest of
//! its two children. A last node without a sibling goes up unchanged, as in RFC 9162. Leaves, nodes
//! and the signed statement have domains of their own. The salt keeps others in the batch from
//! testing guesses about a proof.

use serde::{Deserialize, Serialize};

use crate::key::{NodeKey, PublicKey};
use compute_primitives::digest::Digest;

/// Most proofs under one signature.
pub const BATCH_MAX: usize = 256;

const LEAF_DOMAIN: &str = "compute-host proof batch leaf v2";
const NODE_DOMAIN: &str = "compute-host proof batch node v2";
const SALT_DOMAIN: &str = "compute-host proof batch salt v2";

/// The position of a proof in its batch, with its Merkle path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BatchPlace {
    pub salt: Salt,
    /// Number of proofs in the batch, from 1 to [`BATCH_MAX`].
    pub size: u32,
    /// Position among them, from 0 on.
    pub index: u32,
    /// The siblings of the leaf and of each node above it, from below.
    pub path: Vec<Digest>,
}

/// 16 bytes that only the signer could predict. As text, 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Salt(pub [u8; 16]);

impl From<Salt> for String {
    fn from(Salt(bytes): Salt) -> Self {
        format!("{:032x}", u128::from_be_bytes(bytes))
    }
}

impl TryFrom<String> for Salt {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u128::from_str_radix(&text, 16).map(|number| Self(number.to_be_bytes()))
    }
}

impl BatchPlace {
    /// Returns how many siblings a proof at `index` of `size` has on its way up.
    pub fn path_len(mut index: u32, mut size: u32) -> usize {
        let mut len = 0;
        while size > 1 {
            len += usize::from(index ^ 1 < size);
            (index, size) = (index / 2, size.div_ceil(2));
        }
        len
    }

    /// Returns the root of the batch in which `content` has this position. `content` are the
    /// proof's bytes before the salt.
    pub fn root(&self, content: &[u8]) -> Digest {
        let (mut index, mut size, mut path) = (self.index, self.size, self.path.iter());
        let mut digest = leaf(&self.salt, content);
        while size > 1 {
            if index ^ 1 < size
                && let Some(sibling) = path.next()
            {
                digest =
                    if index % 2 == 0 { node(&digest, sibling) } else { node(sibling, &digest) };
            }
            (index, size) = (index / 2, size.div_ceil(2));
        }
        digest
    }
}

/// Returns the bytes that the signer of a batch signs.
pub fn statement(signer: &PublicKey, size: u32, root: &Digest) -> Vec<u8> {
    [signer.as_bytes().as_slice(), &size.to_le_bytes(), root.as_bytes()].concat()
}

/// Builds the tree over `contents`, the bytes of each proof before its salt. Returns the root and
/// the position of each proof.
pub fn build(contents: &[Vec<u8>], key: &NodeKey) -> (Digest, Vec<BatchPlace>) {
    let size = contents.len() as u32;
    let mut positions: Vec<BatchPlace> = (0..size)
        .zip(contents)
        .map(|(index, content)| {
            let salt = Salt(key.salt(SALT_DOMAIN, content));
            BatchPlace { salt, size, index, path: Vec::new() }
        })
        .collect();
    let mut level: Vec<Digest> = positions
        .iter()
        .zip(contents)
        .map(|(position, content)| leaf(&position.salt, content))
        .collect();
    let mut height = 0;
    while level.len() > 1 {
        for position in &mut positions {
            let sibling = (position.index >> height) ^ 1;
            position.path.extend(level.get(sibling as usize));
        }
        let pairs = level.chunks(2);
        level = pairs
            .map(|pair| match pair {
                [left, right] => node(left, right),
                _ => pair[0],
            })
            .collect();
        height += 1;
    }
    (level[0], positions)
}

fn leaf(salt: &Salt, content: &[u8]) -> Digest {
    Digest::in_domain(LEAF_DOMAIN, &[&salt.0, content].concat())
}

fn node(left: &Digest, right: &Digest) -> Digest {
    Digest::in_domain(NODE_DOMAIN, &[*left.as_bytes(), *right.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_merkle_path_leads_to_the_root_and_no_other_does() {
        let key = NodeKey::from_secret([1; 32]);
        for size in [1, 2, 3, 7, 8, 255, 256] {
            let contents: Vec<Vec<u8>> =
                (0..size).map(|number: u32| number.to_le_bytes().to_vec()).collect();
            let (root, positions) = build(&contents, &key);
            for (position, content) in positions.iter().zip(&contents) {
                let len = BatchPlace::path_len(position.index, position.size);
                assert_eq!((position.root(content), position.path.len()), (root, len));
                let other = |change: &dyn Fn(&mut BatchPlace)| {
                    let mut position = position.clone();
                    change(&mut position);
                    position.root(content)
                };
                assert_ne!(other(&|position| position.salt.0[15] ^= 1), root);
                if size > 1 {
                    assert_ne!(other(&|position| position.path[0] = Digest::of(b"")), root);
                }
                if position.index ^ 1 < size {
                    assert_ne!(other(&|position| position.index ^= 1), root);
                }
                if len > 1 {
                    assert_ne!(other(&|position| position.path.reverse()), root);
                }
                assert_ne!(position.root(b"another proof"), root);
            }
        }
    }
}
