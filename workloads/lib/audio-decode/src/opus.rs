//! Opus decoder (RFC 6716, RFC 7845), a wrapper of libopus.

use crate::block::Block;
use crate::channels::DEFAULT_LAYOUTS;
use std::ptr::NonNull;
use unsafe_libopus::OpusMSDecoder;

/// Opus is always decoded at 48 kHz, whatever its bandwidth.
pub const RATE: u32 = 48_000;

/// Frames of the longest packet: 120 ms.
const FRAMES_MAX: usize = 5_760;

/// For each channel of [`DEFAULT_LAYOUTS`], its index in the Vorbis order that Opus uses (RFC 7845,
/// section 5.1.1.2).
const CHANNEL_ORDER: [&[usize]; 8] = [
    &[0],
    &[0, 1],
    &[0, 2, 1],
    &[0, 1, 2, 3],
    &[0, 2, 1, 3, 4],
    &[0, 2, 1, 5, 3, 4],
    &[0, 2, 1, 6, 5, 3, 4],
    &[0, 2, 1, 7, 5, 6, 3, 4],
];

pub struct Decoder {
    state: NonNull<OpusMSDecoder>,
    /// A row of [`CHANNEL_ORDER`].
    order: &'static [usize],
    gain: f64,
    /// Frames that remain to be discarded at the start.
    pre_skip: usize,
}

// SAFETY: the state has no references to anything else.
unsafe impl Send for Decoder {}

impl Decoder {
    /// Parses the identification header. Returns `None` if it is corrupt or has an unsupported
    /// channel mapping family.
    pub fn new(head: &[u8]) -> Option<Self> {
        let channels = usize::from(*head.get(9)?);
        let order = *CHANNEL_ORDER.get(channels.checked_sub(1)?)?;
        let (streams, coupled, mapping) = match *head.get(18)? {
            0 if channels <= 2 => (1, channels as u8 - 1, &[0, 1][..channels]),
            1 => (*head.get(19)?, *head.get(20)?, head.get(21..21 + channels)?),
            _ => return None,
        };
        let mut error = 0;
        // SAFETY: the decoder is destroyed once, by `drop`. `mapping` has a byte for each channel.
        let state = unsafe {
            unsafe_libopus::opus_multistream_decoder_create(
                RATE as i32,
                channels as i32,
                streams.into(),
                coupled.into(),
                mapping.as_ptr(),
                &mut error,
            )
        };
        let (pre_skip, gain) = ([head[10], head[11]], [head[16], head[17]]);
        // In MP4 (version 0) the fields are big-endian, and the edit list has the pre-skip.
        let (pre_skip, gain) = match head[8] {
            0 => (0, i16::from_be_bytes(gain)),
            _ => (u16::from_le_bytes(pre_skip), i16::from_le_bytes(gain)),
        };
        Some(Self {
            state: NonNull::new(state)?,
            order,
            // The output gain is in units of 1/256 dB.
            gain: 10_f64.powf(f64::from(gain) / 256.0 / 20.0),
            pre_skip: pre_skip.into(),
        })
    }

    pub fn layout(&self) -> u32 {
        DEFAULT_LAYOUTS[self.order.len() - 1]
    }

    /// Decodes a packet and drops its last `padding` frames. Returns `None` if it is corrupt.
    pub fn decode(&mut self, packet: &[u8], padding: usize) -> Option<Block> {
        let channels = self.order.len();
        let mut samples = vec![0.0_f32; FRAMES_MAX * channels];
        // SAFETY: the lengths are those of the buffers.
        let length = unsafe {
            unsafe_libopus::opus_multistream_decode_float(
                self.state.as_ptr(),
                packet.as_ptr(),
                i32::try_from(packet.len()).ok()?,
                samples.as_mut_ptr(),
                FRAMES_MAX as i32,
                0,
            )
        };
        let length = usize::try_from(length).ok()?;
        let first = self.pre_skip.min(length);
        self.pre_skip -= first;
        let end = length.saturating_sub(padding).max(first);
        let channel = |channel: &usize| {
            let samples = samples[first * channels..end * channels].iter();
            let samples = samples.skip(*channel).step_by(channels);
            samples.map(|sample| f64::from(*sample) * self.gain).collect()
        };
        Some(self.order.iter().map(channel).collect())
    }
}

impl Drop for Decoder {
    fn drop(&mut self) {
        // SAFETY: `opus_multistream_decoder_create` made it, and nothing uses it any more.
        unsafe { unsafe_libopus::opus_multistream_decoder_destroy(self.state.as_ptr()) }
    }
}
