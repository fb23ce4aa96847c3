//! Messages of a cluster. Each has a head in JSON, which says what the bytes behind it are.
//!
//! | subject                          | from   | to      | head              | reply         |
//! |----------------------------------|--------|---------|-------------------|---------------|
//! | `cluster.who`                    | node   | members | none              | none          |
//! | `cluster.beat.OWNER.MEMBER`      | member | nodes   | [`Heartbeat`]     | none          |
//! | `cluster.member.OWNER.MEMBER`    | node   | member  | [`MemberMessage`] | [`NatsReply`] |
//! | `cluster.node.NODE.OWNER.MEMBER` | member | node    | [`Report`]        | [`NatsReply`] |
//!
//! A member's credentials allow only the subjects with its owner's name, so the server vouches for
//! that name.
//!
//! A message is a `u32` length, little-endian, that many bytes of JSON, and the body.

use std::fmt;

use bytes::{Buf as _, Bytes};
use data_encoding::HEXLOWER;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::job::OwnerName;
use crate::key::PublicKey;
use crate::limits::Limits;
use crate::proof::Blob;
use crate::sandbox::{EncodedWorld, SeedAndTime};

/// Asks all members for a [`Heartbeat`].
pub const DISCOVER: &str = "cluster.who";
/// All heartbeats.
pub const HEARTBEATS: &str = "cluster.beat.*.*";

/// Longest message, in bytes. By default, the servers carry a mebibyte, with their own headers.
pub const MESSAGE_BYTES_MAX: usize = 960 << 10;

/// Bytes of an output or of another content in one message.
pub const PIECE_BYTES: usize = 512 << 10;

/// Bytes of a log that fit into the message with its result.
pub const SENT_LOG_BYTES_MAX: u64 = 256 << 10;

/// Slowest link of a member that counts: 2 Mbit/s. A transfer may take as long as over such a link.
pub const BYTES_PER_SECOND_MIN: u64 = 256 << 10;

/// Longest head, in bytes. The longest are those of 256 slices with long ids.
const HEAD_BYTES_MAX: usize = 384 << 10;

/// The name of a node in its cluster, until the node stops. Nobody can guess it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(String);

impl NodeId {
    pub fn new(random: [u8; 16]) -> Self {
        Self(HEXLOWER.encode(&random))
    }

    /// Returns the subject at which a node gets the reports of all members of an owner.
    pub fn reports_subject(&self, owner: &OwnerName) -> String {
        format!("cluster.node.{self}.{owner}.*")
    }

    /// Returns the subject at which this node gets the reports of one member.
    pub fn report_subject(&self, member: &MemberId) -> String {
        format!("cluster.node.{self}.{member}")
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MemberId {
    pub owner: OwnerName,
    pub id: NodeId,
}

impl MemberId {
    /// Returns the subject at which a member says that it is there.
    pub fn heartbeat_subject(&self) -> String {
        format!("cluster.beat.{self}")
    }

    /// Returns the subject at which a member gets its work.
    pub fn work_subject(&self) -> String {
        format!("cluster.member.{self}")
    }

    /// Returns the member that a subject names at its end.
    pub fn at_end_of(subject: &str) -> Option<Self> {
        let mut words = subject.rsplit('.');
        let id = NodeId(words.next()?.to_owned());
        Some(Self { owner: words.next()?.parse().ok()?, id })
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.owner, self.id)
    }
}

/// The name of a batch at the node that sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BatchId(pub u64);

/// Counts the functions and settings for guests that are no part of the execution profile. A member
/// without one would refuse each job that needs it.
pub const ABI_REVISION: u32 = 3;

/// A member, as it describes itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The key that signs the member's proofs.
    pub key: PublicKey,
    /// Price for 10^9 gas, in the units of the price board.
    pub price: u64,
    /// Number of guests that it runs at once.
    pub jobs: u64,
    /// Digest of the execution profile. Members with another one are of no use.
    pub profile: Digest,
    /// A member below the node's [`ABI_REVISION`] gets no work.
    #[serde(default)]
    pub abi_revision: u32,
    /// True since revision 2. A node of 0.7.0 gives paid runs only to such a member.
    #[serde(default)]
    pub takes_allowances: bool,
    /// Version of the program.
    pub version: String,
    /// The batches that it has, with the nodes that sent them.
    pub batches: Vec<(NodeId, BatchId)>,
    /// Whether it wants no more work.
    pub is_leaving: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberMessage {
    /// Runs a guest on some slices.
    Run(Box<BatchHead>),
    /// Stops a batch of this node, whose results nobody wants any more.
    Stop(NodeId, BatchId),
    /// Tells why the member gets no work from this node.
    NoWork(String),
}

/// Slices of one tenant, for one guest with the same arguments, assets and limits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BatchHead {
    pub batch: BatchId,
    /// The node that wants the results, and has the contents.
    pub from: NodeId,
    /// A name of the tenant that tells nothing about it.
    pub tenant: String,
    pub workload: String,
    pub module: Digest,
    pub args: Digest,
    pub environment: Digest,
    pub assets: Vec<Digest>,
    /// The settings of the world, without the environment and the name of the input.
    pub world: EncodedWorld,
    /// The settings of `world` that differ from batch to batch, for the member's snapshots.
    #[serde(default)]
    pub unpinned: SeedAndTime,
    pub limits: Limits,
    pub timeout_ms: Option<u64>,
    pub slices: Vec<BatchSlice>,
    /// The contents in the body, in their order. The member asks for the others.
    pub contents: Vec<Blob>,
    /// Limit of the log, from a node that takes a long one in pieces, behind the output. That in
    /// `limits` is at most [`SENT_LOG_BYTES_MAX`].
    #[serde(default)]
    pub log_bytes: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BatchSlice {
    pub id: String,
    pub input: Digest,
    pub input_name: String,
    /// Whether an earlier result will not do.
    pub is_run_again: bool,
    /// The gas that the buyer can pay for, if that is below the job's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gas_allowed: Option<u64>,
}

/// A message about a batch, to the node that sent the batch.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Report {
    /// Asks for a content, from this offset on. Unless `is_direct`, the reply may be that it is in
    /// a store.
    Content { batch: BatchId, content: Digest, offset: u64, is_direct: bool },
    /// A piece of an output that is too long for the results. The pieces come in order. A long log
    /// follows its output.
    Output { batch: BatchId, slice: usize, offset: u64 },
    /// Some results. The body has the proof, the output and the log of each run that ended.
    Results { batch: BatchId, results: Vec<SliceResult> },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SliceResult {
    /// Position of the slice in its batch.
    pub slice: usize,
    pub end: SliceEnd,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SliceEnd {
    /// The lengths of the parts in the body. Without a length, the output came before.
    Ran { proof: usize, output: Option<usize>, log: usize },
    /// The guest's time limit has passed.
    Deadline,
    /// The guest has exceeded its allowance.
    Unpaid,
    /// The member could not run the slice.
    Failed { code: String, message: String },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NatsReply {
    /// The message has been understood and dealt with.
    Done,
    /// The member has enough work.
    Busy,
    /// The member cannot do such work.
    Refused(String),
    /// The node has no such batch for this member, or the batch has no such content.
    Unknown,
    /// A piece of a content, whose whole length is `bytes`.
    Piece { bytes: u64 },
    /// The content is at this address for some minutes.
    Stored { bytes: u64, address: String },
}

#[derive(Debug, thiserror::Error)]
#[error("this is no message of this version")]
pub struct NotAMessage;

pub fn encode(head: &impl Serialize, body: &[&[u8]]) -> Bytes {
    let mut bytes = vec![0; 4];
    serde_json::to_writer(&mut bytes, head).expect("each head serializes to JSON");
    let length = (bytes.len() - 4) as u32;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    body.iter().for_each(|part| bytes.extend_from_slice(part));
    bytes.into()
}

/// Returns the head and the body of a message.
pub fn decode<H: DeserializeOwned>(mut bytes: Bytes) -> Result<(H, Bytes), NotAMessage> {
    let length = bytes.try_get_u32_le().map_err(|_| NotAMessage)? as usize;
    if length > HEAD_BYTES_MAX.min(bytes.len()) {
        return Err(NotAMessage);
    }
    let head = bytes.split_to(length);
    Ok((serde_json::from_slice(&head).map_err(|_| NotAMessage)?, bytes))
}

/// Splits `length` bytes off the body of a message.
pub fn take(body: &mut Bytes, length: usize) -> Result<Bytes, NotAMessage> {
    if length <= body.len() { Ok(body.split_to(length)) } else { Err(NotAMessage) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_as_it_was_written() {
        let report = Report::Content {
            batch: BatchId(7),
            content: Digest::of(b"x"),
            offset: 3,
            is_direct: true,
        };
        let bytes = encode(&report, &[b"one", b"", b"two"]);
        let (head, mut body) = decode::<Report>(bytes.clone()).unwrap();
        assert!(matches!(head, Report::Content { batch: BatchId(7), offset: 3, .. }));
        assert_eq!(take(&mut body, 3).unwrap(), "one");
        assert!(take(&mut body, 4).is_err());
        assert_eq!(take(&mut body, 3).unwrap(), "two");
        for length in 0..bytes.len() - 6 {
            assert!(decode::<Report>(bytes.slice(..length)).is_err(), "{length}");
        }
        assert!(decode::<Heartbeat>(bytes).is_err(), "another kind of message");
        assert!(decode::<Report>(Bytes::from_static(b"\xff\xff\xff\xff{}")).is_err());
    }

    #[test]
    fn a_subject_ends_with_the_member() {
        let node = NodeId::new([1; 16]);
        let member = MemberId { owner: "anna".parse().unwrap(), id: NodeId::new([2; 16]) };
        for subject in [node.report_subject(&member), member.heartbeat_subject()] {
            assert_eq!(MemberId::at_end_of(&subject).as_ref(), Some(&member));
        }
        for subject in ["", "x", ".x", "A.x"] {
            assert_eq!(MemberId::at_end_of(subject), None, "{subject:?}");
        }
    }
}
