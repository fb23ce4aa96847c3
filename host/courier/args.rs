//! Arguments of `node courier`. They are also the operation that the command sends to its node,
//! without the fields that only the command's own process uses.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use compute_interface::remote::{Invitation, Invitee, RemoteName};
use serde::{Deserialize, Serialize};

use crate::base::quantity::duration;
use crate::key::KeyName;
use crate::send::SentFile;
use crate::wire::{BundleName, IdPrefix, Sender};

#[derive(Subcommand, Serialize, Deserialize)]
#[command(after_help = COURIER_EXAMPLES)]
pub enum CourierCommand {
    /// Print an invitation, with which one other node becomes a peer and can send bundles here
    Invite {
        /// The name that the other node gets here; an earlier invitation for it is withdrawn
        name: KeyName,
        /// The address at which it reaches this node: courier://HOST:PORT for `serve
        /// --courier-listen`, or the URL of the main listener [default: that of the running node]
        #[arg(long)]
        url: Option<String>,
        /// How long the invitation is valid
        #[arg(long, value_name = "TIME", default_value = "7d", value_parser = duration)]
        expires: Duration,
    },
    /// Accept files for a peer, and print the id of each receipt when both are on disk
    #[serde(skip)]
    Send(Box<SendArguments>),
    /// The request of `send` to its node.
    #[command(skip)]
    Accept(AcceptRequest),
    /// The request that precedes the increments of a folder.
    #[command(skip)]
    BeginFolder { name: BundleName, to: KeyName, expires: Option<Duration> },
    /// Write a received bundle to a directory, under the name of its file or folder
    Save {
        /// The id that `courier list --received` shows; its first digits are enough
        id: IdPrefix,
        /// The directory to write to, which is created if it does not exist [default: the current
        /// one]
        #[serde(skip)]
        directory: Option<PathBuf>,
        /// Replace a file of that name; a folder replaces nothing
        #[arg(long)]
        force: bool,
        /// A backup of this node's former key, for a bundle that was sealed before a rotation
        #[arg(long = "key-file", value_name = "FILE")]
        #[serde(skip)]
        key: Option<PathBuf>,
    },
    /// Carry a received bundle on to another peer, and print the id of its new receipt
    Onward {
        /// The id of a received bundle; its first digits are enough
        id: IdPrefix,
        /// The next destination
        #[arg(long, value_name = "PEER")]
        to: KeyName,
    },
    /// Forward all pending bundles now
    Flush {
        /// How long to retry failed attempts
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
        retry_for: Duration,
    },
    /// Print one line for each receipt, the oldest first
    List {
        /// Receipts that are still to be forwarded (the default, which also notes dead ones)
        #[arg(long)]
        pending: bool,
        /// Dead receipts, with the reason
        #[arg(long, conflicts_with_all = ["pending"])]
        dead: bool,
        /// Receipts that were acknowledged, with the credit
        #[arg(long, conflicts_with_all = ["pending", "dead"])]
        acked: bool,
        /// Bundles that were received for this node, each with the file that holds it
        #[arg(long, conflicts_with_all = ["pending", "dead", "acked"])]
        received: bool,
    },
    /// Print all details of a receipt
    Show {
        /// The id that `send` printed; its first digits are enough
        id: IdPrefix,
    },
    /// Retry receipts now, also dead ones
    Retry {
        /// The ids that `courier list` prints
        #[arg(required_unless_present = "dead")]
        ids: Vec<IdPrefix>,
        /// All dead receipts
        #[arg(long, conflicts_with = "ids")]
        dead: bool,
    },
    /// Delete receipts with their bundles, or received bundles
    Drop {
        /// The ids that `courier list` prints
        #[arg(required = true)]
        ids: Vec<IdPrefix>,
    },
    /// Free the space of old received bundles, and of old files in the inbox's .kept
    Prune(PruneArguments),
    /// Write pending bundles to a directory on a removable medium
    Export {
        /// An existing directory, such as that of a USB stick
        directory: PathBuf,
        /// Only bundles for this peer
        #[arg(long, value_name = "PEER")]
        to: Option<KeyName>,
    },
    /// Import a directory: bundles for this node, and acknowledgements of exported bundles
    Import {
        /// The directory that `export` wrote to
        directory: PathBuf,
    },
    /// Manage the nodes that this node exchanges bundles with
    #[command(subcommand, after_help = PEER_EXAMPLES)]
    Peer(PeerCommand),
    /// Print the credit that was earned
    Rewards,
    /// Export acknowledgements, and verify acknowledgements of other nodes
    #[command(subcommand, after_help = ACK_EXAMPLES)]
    Ack(AckCommand),
    /// Check the courier's store, and rebuild it where it is damaged
    Fsck,
}

impl CourierCommand {
    /// Returns whether the command stores something new, and so creates a node where there is none.
    pub const fn adds_state(&self) -> bool {
        matches!(
            self,
            Self::Invite { .. }
                | Self::Send(_)
                | Self::Import { .. }
                | Self::Peer(PeerCommand::Add { .. })
        )
    }

    pub(crate) const fn is_flush(&self) -> bool {
        matches!(self, Self::Flush { .. } | Self::Export { .. })
    }

    /// Returns whether the command may wait for a network or a removable drive.
    pub(crate) fn is_long(&self) -> bool {
        match self {
            Self::Peer(PeerCommand::Add { key, .. }) => {
                Invitation::read(key, Invitee::Peer).is_some()
            }
            _ => self.is_flush() || matches!(self, Self::Import { .. }),
        }
    }
}

#[derive(Args, Clone)]
pub struct SendArguments {
    /// The files or folders to send, or `-` for standard input; of exactly two words, the second is
    /// the sender, unless --files, --sender or --on is given; it is refused if it may be a file or
    /// a destination
    #[arg(value_name = "FILE", required = true)]
    pub paths: Vec<PathBuf>,
    /// Take every word as a file, also the second of two; use it with patterns such as *.txt
    #[arg(long)]
    pub files: bool,
    /// The sender of the bundles [default: this node, by the short form of its key]
    #[arg(long, value_name = "NAME")]
    pub sender: Option<Sender>,
    /// The peer that receives them [default: the default destination]
    #[arg(long, value_name = "PEER")]
    pub to: Option<KeyName>,
    /// How long to try to deliver them, such as 12h or 7d [default: `courier.expires_ms` in the
    /// config, or else a year]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub expires: Option<Duration>,
    /// Name under which the peer gets a single file or folder [default: its own name]
    #[arg(long)]
    pub name: Option<BundleName>,
    /// Leave out the files and the entries of folders that match, as in .gitignore; can be repeated
    #[arg(long, value_name = "PATTERN")]
    pub exclude: Vec<String>,
    /// Send only what has changed in each folder, and merge that into the peer's copy
    #[arg(long, conflicts_with = "on")]
    pub incremental: bool,
    /// Also delete the peer's copies of files that the folder no longer has
    #[arg(long, requires = "incremental")]
    pub delete: bool,
    /// Continue the folder of this name, although it was sent from another path
    #[arg(long, requires = "incremental")]
    pub merge: bool,
    /// Deliver a file even if the peer still has it as the newest version
    #[arg(long)]
    pub again: bool,
    /// Encrypt each file and its name for this peer alone [default: the one of --to]
    #[arg(long, value_name = "PEER", num_args = 0..=1, require_equals = true)]
    pub seal: Option<Option<KeyName>>,
    /// The word after `--seal` and a space, which is among the `paths`.
    #[arg(skip)]
    pub after_seal: Option<KeyName>,
    /// Let this remote carry them to its peer of --to, with the token as the sender
    #[arg(long, value_name = "REMOTE", requires = "to", conflicts_with = "sender")]
    pub on: Option<RemoteName>,
}

/// The bytes of the bundles follow the request, in their order.
#[derive(Serialize, Deserialize)]
pub struct AcceptRequest {
    pub sender: Option<Sender>,
    pub to: Option<KeyName>,
    pub expires: Option<Duration>,
    pub bundles: Vec<FollowingBundle>,
}

#[derive(Serialize, Deserialize)]
pub struct FollowingBundle {
    pub name: Option<BundleName>,
    pub file: SentFile,
    /// `None` for all bytes up to the end.
    pub bytes: Option<u64>,
}

#[derive(Args, Serialize, Deserialize)]
pub struct PruneArguments {
    /// Only what has arrived or was replaced at least this long ago, such as 30d
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub older_than: Duration,
    /// Only what came from this peer
    #[arg(long)]
    pub peer: Option<KeyName>,
    /// Print what would be removed, and remove nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Also remove the former versions of files that increments have changed, such as a shorter log
    #[arg(long)]
    pub versions: bool,
    /// Also remove files of which the inbox has no other copy
    #[arg(long)]
    pub force: bool,
}

const COURIER_EXAMPLES: &str = "\
Examples:
  node courier invite anna                       # on bob's node: print an invitation
  node courier peer add bob INVITATION --default
  node courier send Documents                    # print the id of the receipt
  node courier send Photos --incremental         # only what has changed
  node courier send --files *.txt                # send any number of files
  node courier send site --exclude '*.log'       # leave out entries of a folder
  node courier send bundle.bin alice --to bob    # name another sender
  node courier flush                             # forward all pending bundles
  node courier list --dead                       # list dead bundles, and why
  node courier list --received                   # list received bundles
  node courier save 3f9a Documents               # save one under its name
  node courier prune --older-than 30d            # free the space of old ones
  node courier rewards                           # show the earned credit

Exit codes: 0 all forwarded, 1 some remain or are dead, 2 an error, 130 interrupted (nothing is
lost).";

#[derive(Subcommand, Serialize, Deserialize)]
pub enum PeerCommand {
    /// Add a peer, and pin its key
    Add {
        /// Your name for the peer
        name: KeyName,
        /// The peer's invitation, or the key that its `node key show` prints (`-` is standard
        /// input)
        #[arg(value_name = "INVITATION_OR_KEY")]
        key: String,
        /// The peer's address: courier://HOST:PORT, or an HTTP or HTTPS URL [default: that of the
        /// invitation]; without one, the peer is reached through directories only
        address: Option<String>,
        /// Make it the default destination
        #[arg(long)]
        default: bool,
    },
    /// Make a peer the default destination, for bundles that are sent without --to
    Default {
        /// The name of the peer
        name: KeyName,
    },
    /// Replace the pinned key of a peer, as the rotation statement signed by its former key says
    Follow {
        /// The statement that the peer's `node key rotate` wrote
        #[serde(skip)]
        statement: PathBuf,
        /// Content of that file.
        #[arg(skip)]
        text: String,
    },
    /// Print one line for each peer: its key, its name and its address
    List,
    /// Remove a peer or its invitation; its pending bundles wait until it is added again
    Remove {
        /// The name of the peer
        name: KeyName,
    },
}

const PEER_EXAMPLES: &str = "\
Examples:
  node courier peer add bob d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a http://192.0.2.7:7700
  node courier peer add bob - --default < invitation.txt
  node courier peer list
  node courier peer follow bob.rotation     # after bob's `node key rotate`
  node courier peer remove bob

This node accepts bundles from peers only. An acknowledgement counts only if the pinned key of the
peer has signed it.";

#[derive(Subcommand, Serialize, Deserialize)]
pub enum AckCommand {
    /// Write the acknowledgement of a receipt to a file, as evidence
    Export {
        /// The id that `send` printed; its first digits are enough
        id: IdPrefix,
        /// The file to write; an existing file is left unchanged
        #[serde(skip)]
        file: PathBuf,
    },
    /// Check whether files are acknowledgements, of which bundle, and signed by whom
    Verify {
        /// The files that `ack export` wrote
        #[arg(required = true)]
        #[serde(skip)]
        files: Vec<PathBuf>,
    },
}

const ACK_EXAMPLES: &str = "\
Examples:
  node courier ack export 3f9a bundle.ack
  node courier ack verify bundle.ack

Exit codes of verify: 0 all are valid, 1 one is not, 2 an error.";
