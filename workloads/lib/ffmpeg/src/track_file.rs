//! The track file: the packets of one demuxed audio track, which the workload `mux` passes to the
//! workload `audio`.
//!
//! A track file is [`MAGIC`], a header in the postcard format, and the bytes of all packets.

use crate::packet::Packet;
use crate::sys;
use crate::track::Parameters;
use serde::{Deserialize, Serialize};

/// Magic bytes of a track file. The last byte is the version of the format.
pub const MAGIC: [u8; 8] = *b"audiotr1";

#[derive(Serialize, Deserialize)]
struct Header<'a> {
    parameters: Parameters,
    /// The time at which the output starts.
    start: i64,
    /// A serialized [`Entry`] for each packet.
    entries: &'a [u8],
}

#[derive(Serialize, Deserialize)]
struct Entry<'a> {
    bytes: u32,
    pts: Option<i64>,
    new_extradata: &'a [u8],
    delay: u32,
    padding: u32,
    is_discarded: bool,
}

/// Collects the header of a track file.
#[derive(Default)]
pub struct Writer {
    entries: Vec<u8>,
}

impl Writer {
    pub fn push(&mut self, packet: &Packet) {
        let Packet { data, pts, dts, new_extradata, delay, padding, is_discarded, .. } = *packet;
        let (bytes, pts) = (data.len() as u32, pts.or(dts));
        let entry = Entry { bytes, pts, new_extradata, delay, padding, is_discarded };
        self.entries.extend(postcard::to_allocvec(&entry).expect("memory is the only limit"));
    }

    /// Returns all bytes before the first packet. The output starts at the time `start`.
    pub fn finish(self, parameters: Parameters, start: i64) -> Vec<u8> {
        let header = Header { parameters, start, entries: &self.entries };
        postcard::to_extend(&header, MAGIC.to_vec()).expect("memory is the only limit")
    }
}

/// Iterates over the packets of a track file.
pub struct Reader<'a> {
    pub parameters: Parameters,
    pub start: i64,
    entries: &'a [u8],
    data: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Returns `None` if the header is corrupt.
    pub fn open(file: &'a [u8]) -> Option<Self> {
        let (header, data) = postcard::take_from_bytes(file.strip_prefix(&MAGIC)?).ok()?;
        let Header { parameters, start, entries } = header;
        Some(Self { parameters, start: sys::time(start)?, entries, data })
    }
}

impl<'a> Iterator for Reader<'a> {
    type Item = Packet<'a>;

    fn next(&mut self) -> Option<Packet<'a>> {
        let (entry, entries) = postcard::take_from_bytes(self.entries).ok()?;
        let Entry { bytes, pts, new_extradata, delay, padding, is_discarded } = entry;
        let (data, rest) = self.data.split_at_checked(bytes as usize)?;
        (self.entries, self.data) = (entries, rest);
        Some(Packet { data, pts, new_extradata, delay, padding, is_discarded, ..Packet::default() })
    }
}
