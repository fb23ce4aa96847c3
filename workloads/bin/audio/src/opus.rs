//! Ogg Opus encoder (RFC 7845), a wrapper of libopus.

use crate::samples::Samples;
use audio_decode::block::{frames, interleaved};
use audio_decode::{OPUS_RATE, Tags};
use ogg::{PacketWriteEndInfo, PacketWriter};
use runtime::Failure;
use std::ptr::NonNull;
use unsafe_libopus::OpusEncoder;

/// Frames of a packet: 20 ms, the usual default.
const PACKET_FRAMES: usize = 960;
/// Size of the packet buffer, as the libopus documentation recommends.
const PACKET_BYTES_MAX: usize = 4_000;

/// Packets of an Ogg page: one second, which bounds seek granularity and the loss of a bad page.
const PAGE_PACKETS: u64 = 50;

/// The Ogg serial number. Other programs choose it at random, but a job must be deterministic.
const SERIAL: u32 = 1;

/// Default bitrates for mono and stereo, which are transparent to most listeners.
const BITRATES: [u32; 2] = [64_000, 96_000];
struct Encoder(NonNull<OpusEncoder>);

impl Encoder {
    fn new(channels: usize, bitrate: u32) -> Result<Self, Failure> {
        let (mut error, application) = (0, unsafe_libopus::OPUS_APPLICATION_AUDIO);
        // SAFETY: the encoder is destroyed once, by `drop`. The requests have their documented
        // types.
        unsafe {
            let encoder = unsafe_libopus::opus_encoder_create(
                OPUS_RATE as i32,
                channels as i32,
                application,
                &mut error,
            );
            let encoder = Self(NonNull::new(encoder).ok_or_else(|| failure(error))?);
            let state = encoder.0.as_ptr();
            for (request, value) in [
                (unsafe_libopus::OPUS_SET_BITRATE_REQUEST, bitrate as i32),
                (unsafe_libopus::OPUS_SET_VBR_CONSTRAINT_REQUEST, 0),
                (unsafe_libopus::OPUS_SET_COMPLEXITY_REQUEST, 10),
            ] {
                match unsafe_libopus::opus_encoder_ctl!(state, request, value) {
                    unsafe_libopus::OPUS_OK => {}
                    error => return Err(failure(error)),
                }
            }
            Ok(encoder)
        }
    }

    /// Returns the encoder delay, in frames.
    fn pre_skip(&self) -> Result<u16, Failure> {
        let mut pre_skip = 0_i32;
        // SAFETY: the request writes one number.
        let error = unsafe {
            let request = unsafe_libopus::OPUS_GET_LOOKAHEAD_REQUEST;
            unsafe_libopus::opus_encoder_ctl!(self.0.as_ptr(), request, &mut pre_skip)
        };
        u16::try_from(pre_skip).map_err(|_| failure(error))
    }

    /// Encodes [`PACKET_FRAMES`] interleaved frames.
    fn encode(&mut self, samples: &[f32]) -> Result<Vec<u8>, Failure> {
        let mut packet = vec![0; PACKET_BYTES_MAX];
        // SAFETY: the lengths are those of the buffers. `samples` holds exactly one packet.
        let length = unsafe {
            unsafe_libopus::opus_encode_float(
                self.0.as_ptr(),
                samples.as_ptr(),
                PACKET_FRAMES as i32,
                packet.as_mut_ptr(),
                PACKET_BYTES_MAX as i32,
            )
        };
        packet.truncate(usize::try_from(length).map_err(|_| failure(length))?);
        Ok(packet)
    }
}

impl Drop for Encoder {
    fn drop(&mut self) {
        // SAFETY: `opus_encoder_create` made it, and nothing uses it any more.
        unsafe { unsafe_libopus::opus_encoder_destroy(self.0.as_ptr()) }
    }
}

fn failure(error: i32) -> Failure {
    Failure::Input(format!("cannot encode Opus: {}", unsafe_libopus::opus_strerror(error)))
}

pub fn encode(mut samples: Samples, bitrate: Option<u32>, tags: &Tags) -> Result<Vec<u8>, Failure> {
    let channels = samples.spec.channels();
    let bitrate = bitrate.unwrap_or(BITRATES[channels - 1]);
    let mut encoder = Encoder::new(channels, bitrate)?;
    let pre_skip = encoder.pre_skip()?;
    let mut file = OggWriter::new(channels as u8, pre_skip, tags)?;
    let (mut pending, mut length) = (vec![], 0);
    while let Some(block) = samples.next()? {
        length += frames(&block) as u64;
        pending.extend(interleaved(&block).map(|sample| sample as f32));
        let whole = pending.len() - pending.len() % (PACKET_FRAMES * channels);
        for packet in pending[..whole].chunks(PACKET_FRAMES * channels) {
            file.write(encoder.encode(packet)?, None)?;
        }
        pending.drain(..whole);
    }
    // Silence flushes the encoder.
    let end = length + u64::from(pre_skip);
    pending.resize(PACKET_FRAMES * channels, 0.0);
    while file.position < end {
        file.write(encoder.encode(&pending)?, Some(end))?;
        pending.fill(0.0);
    }
    Ok(file.writer.into_inner())
}

struct OggWriter {
    writer: PacketWriter<'static, Vec<u8>>,
    packets: u64,
    /// The granule position: frames of all packets so far.
    position: u64,
}

impl OggWriter {
    /// Writes the identification and comment headers: RFC 7845, section 5.
    fn new(channels: u8, pre_skip: u16, tags: &Tags) -> Result<Self, Failure> {
        let mut head = b"OpusHead\x01".to_vec();
        head.push(channels);
        head.extend(pre_skip.to_le_bytes());
        head.extend(OPUS_RATE.to_le_bytes());
        // No output gain, and channel mapping family 0.
        head.extend([0; 3]);
        let mut comments = b"OpusTags".to_vec();
        let add = |comments: &mut Vec<u8>, text: &str| {
            comments.extend((text.len() as u32).to_le_bytes());
            comments.extend(text.as_bytes());
        };
        add(&mut comments, "libopus 1.3.1");
        comments.extend((tags.iter().count() as u32).to_le_bytes());
        for (field, value) in tags.iter() {
            add(&mut comments, &format!("{field}={value}"));
        }
        let mut file = Self { writer: PacketWriter::new(vec![]), packets: 0, position: 0 };
        file.write_packet(head, PacketWriteEndInfo::EndPage, 0)?;
        file.write_packet(comments, PacketWriteEndInfo::EndPage, 0)?;
        Ok(file)
    }

    /// Writes an audio packet. `end` is the final granule position, once it is known.
    fn write(&mut self, packet: Vec<u8>, end: Option<u64>) -> Result<(), Failure> {
        self.packets += 1;
        self.position += PACKET_FRAMES as u64;
        let (boundary, position) = match end {
            Some(end) if self.position >= end => (PacketWriteEndInfo::EndStream, end),
            _ if self.packets.is_multiple_of(PAGE_PACKETS) => {
                (PacketWriteEndInfo::EndPage, self.position)
            }
            _ => (PacketWriteEndInfo::NormalPacket, self.position),
        };
        self.write_packet(packet, boundary, position)
    }

    fn write_packet(
        &mut self,
        packet: Vec<u8>,
        boundary: PacketWriteEndInfo,
        position: u64,
    ) -> Result<(), Failure> {
        self.writer
            .write_packet(packet, SERIAL, boundary, position)
            .map_err(|error| Failure::Input(format!("cannot write the Ogg stream: {error}")))
    }
}
