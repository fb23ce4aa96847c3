//! Packets: the coded data of a video frame, or of some milliseconds of audio.

use crate::sys;

#[derive(Clone, Copy, Debug, Default)]
pub struct Packet<'a> {
    pub data: &'a [u8],
    /// Index of the track in the file.
    pub track: usize,
    /// Presentation and decode time.
    pub pts: Option<i64>,
    pub dts: Option<i64>,
    /// 0 if it is unknown.
    pub duration: i64,
    /// An offset in the file at or before the data.
    pub position: Option<u64>,
    /// Replaces the track's extradata from this packet on, unless it is empty.
    pub new_extradata: &'a [u8],
    /// Audio samples to drop from the start of this packet on, and at its end.
    pub delay: u32,
    pub padding: u32,
    pub is_keyframe: bool,
    /// Whether the packet is only decoded, because it lies outside the edit list.
    pub is_discarded: bool,
    /// Whether the file's timestamps jump before this packet. The demuxer has removed the jump.
    pub follows_discontinuity: bool,
    pub is_encrypted: bool,
    /// Whether the container supplies a palette, which the decoders do not support.
    pub has_palette: bool,
}

impl Packet<'_> {
    /// # Safety
    ///
    /// The pointers of `raw` must stay valid for the packet's lifetime.
    pub(crate) unsafe fn from_raw(raw: &sys::Packet) -> Self {
        Self {
            // SAFETY: the caller promises it.
            data: unsafe { sys::bytes(raw.data, raw.bytes) },
            track: raw.track as usize,
            pts: sys::time(raw.pts),
            dts: sys::time(raw.dts),
            duration: sys::time(raw.duration).unwrap_or(0).max(0),
            position: u64::try_from(raw.position).ok(),
            // SAFETY: the caller promises it.
            new_extradata: unsafe { sys::bytes(raw.new_extradata, raw.new_extradata_bytes) },
            delay: raw.delay,
            padding: raw.padding,
            is_keyframe: raw.is_keyframe != 0,
            is_discarded: raw.is_discarded != 0,
            follows_discontinuity: false,
            is_encrypted: raw.is_encrypted != 0,
            has_palette: raw.has_palette != 0,
        }
    }

    /// Returns the fields that a decoder reads.
    pub(crate) fn to_raw(self) -> sys::Packet {
        sys::Packet {
            pts: self.pts.unwrap_or(sys::NO_TIME),
            data: self.data.as_ptr(),
            bytes: self.data.len() as u32,
            new_extradata: self.new_extradata.as_ptr(),
            new_extradata_bytes: self.new_extradata.len() as u32,
            delay: self.delay,
            padding: self.padding,
            is_discarded: self.is_discarded.into(),
            ..sys::Packet::default()
        }
    }
}
