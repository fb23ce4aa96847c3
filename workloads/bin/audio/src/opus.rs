//! Ogg Opus (RFC 7845), by libopus.

use crate::failure::Failure;
use crate::mix::USUAL;
use crate::names::Names;
use crate::samples::{Block, Samples, frames};
use ogg::{PacketWriteEndInfo, PacketWriter};
use std::ptr::NonNull;
use unsafe_libopus::{OpusEncoder, OpusMSDecoder};

/// The rate of all files here. Opus itself decides which frequencies it keeps.
pub const RATE: u32 = 48_000;

/// Samples of a packet: 20 ms, the default of all encoders.
const PACKET: usize = 960;
/// The longest packet that a decoder may meet: 120 ms.
const PACKET_MAX: usize = 5_760;
/// Bytes of the largest packet that the encoder may write, as its documentation recommends.
const PACKET_BYTES_MAX: usize = 4_000;

/// Packets of an Ogg page: a second, so that players can seek, and little is lost with a page.
const PAGE_PACKETS: u64 = 50;

/// Number of the stream in the file. Other programs choose it at random, but each run of a job must
/// write the same bytes.
const SERIAL: u32 = 1;

/// Bits a second for one channel and for two, which sound like the original to most people.
const BITRATES: [u32; 2] = [64_000, 96_000];

/// Where the channels of [`USUAL`] speakers are in a packet: Opus has them in the order of Vorbis
/// (RFC 7845, section 5.1.1.2).
const ORDER: [&[usize]; 8] = [
    &[0],
    &[0, 1],
    &[0, 2, 1],
    &[0, 1, 2, 3],
    &[0, 2, 1, 3, 4],
    &[0, 2, 1, 5, 3, 4],
    &[0, 2, 1, 6, 5, 3, 4],
    &[0, 2, 1, 7, 5, 6, 3, 4],
];

struct Encoder(NonNull<OpusEncoder>);

impl Encoder {
    fn new(channels: usize, bitrate: u32) -> Result<Self, Failure> {
        let (mut error, application) = (0, unsafe_libopus::OPUS_APPLICATION_AUDIO);
        // SAFETY: the encoder is destroyed once, by `drop`. The requests have their documented
        // types.
        unsafe {
            let encoder = unsafe_libopus::opus_encoder_create(
                RATE as i32,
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

    /// Returns by how many samples the sound comes later than it went in.
    fn delay(&self) -> Result<u16, Failure> {
        let mut delay = 0_i32;
        // SAFETY: the request writes one number.
        let error = unsafe {
            let request = unsafe_libopus::OPUS_GET_LOOKAHEAD_REQUEST;
            unsafe_libopus::opus_encoder_ctl!(self.0.as_ptr(), request, &mut delay)
        };
        u16::try_from(delay).map_err(|_| failure(error))
    }

    /// Encodes [`PACKET`] samples of each channel, which alternate in `samples`.
    fn encode(&mut self, samples: &[f32]) -> Result<Vec<u8>, Failure> {
        let mut packet = vec![0; PACKET_BYTES_MAX];
        // SAFETY: the lengths are those of the buffers. `samples` has whole packets alone.
        let length = unsafe {
            unsafe_libopus::opus_encode_float(
                self.0.as_ptr(),
                samples.as_ptr(),
                PACKET as i32,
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
    Failure::Sound(format!("Opus cannot be written: {}", unsafe_libopus::opus_strerror(error)))
}

pub fn encode(
    mut samples: Samples,
    bitrate: Option<u32>,
    names: &Names,
) -> Result<Vec<u8>, Failure> {
    let channels = samples.channels();
    let bitrate = bitrate.unwrap_or(BITRATES[channels - 1]);
    let mut encoder = Encoder::new(channels, bitrate)?;
    let delay = encoder.delay()?;
    let mut file = OggFile::new(channels as u8, delay, names)?;
    let (mut waiting, mut length) = (vec![], 0);
    while let Some(block) = samples.next()? {
        length += frames(&block) as u64;
        for index in 0..frames(&block) {
            waiting.extend(block.iter().map(|channel| channel[index] as f32));
        }
        let whole = waiting.len() - waiting.len() % (PACKET * channels);
        for packet in waiting[..whole].chunks(PACKET * channels) {
            file.write(encoder.encode(packet)?, None)?;
        }
        waiting.drain(..whole);
    }
    // Silence moves the last samples through the encoder.
    let end = length + u64::from(delay);
    waiting.resize(PACKET * channels, 0.0);
    while file.position < end {
        file.write(encoder.encode(&waiting)?, Some(end))?;
        waiting.fill(0.0);
    }
    Ok(file.writer.into_inner())
}

struct OggFile {
    writer: PacketWriter<'static, Vec<u8>>,
    packets: u64,
    /// Samples of all packets.
    position: u64,
}

impl OggFile {
    /// Writes the headers: RFC 7845, section 5.
    fn new(channels: u8, delay: u16, names: &Names) -> Result<Self, Failure> {
        let mut head = b"OpusHead\x01".to_vec();
        head.push(channels);
        head.extend(delay.to_le_bytes());
        head.extend(RATE.to_le_bytes());
        // No gain, and the usual order of channels.
        head.extend([0; 3]);
        let encoder = b"libopus 1.3.1";
        let mut tags = b"OpusTags".to_vec();
        let add = |tags: &mut Vec<u8>, text: &[u8]| {
            tags.extend((text.len() as u32).to_le_bytes());
            tags.extend(text);
        };
        add(&mut tags, encoder);
        tags.extend((names.iter().count() as u32).to_le_bytes());
        for (field, value) in names.iter() {
            add(&mut tags, format!("{field}={value}").as_bytes());
        }
        let mut file = Self { writer: PacketWriter::new(vec![]), packets: 0, position: 0 };
        file.write_packet(head, PacketWriteEndInfo::EndPage, 0)?;
        file.write_packet(tags, PacketWriteEndInfo::EndPage, 0)?;
        Ok(file)
    }

    /// Writes a packet of sound. `end` is the position at which the sound ends, if it is known.
    fn write(&mut self, packet: Vec<u8>, end: Option<u64>) -> Result<(), Failure> {
        self.packets += 1;
        self.position += PACKET as u64;
        let (end_of, position) = match end {
            Some(end) if self.position >= end => (PacketWriteEndInfo::EndStream, end),
            _ if self.packets.is_multiple_of(PAGE_PACKETS) => {
                (PacketWriteEndInfo::EndPage, self.position)
            }
            _ => (PacketWriteEndInfo::NormalPacket, self.position),
        };
        self.write_packet(packet, end_of, position)
    }

    fn write_packet(
        &mut self,
        packet: Vec<u8>,
        end_of: PacketWriteEndInfo,
        position: u64,
    ) -> Result<(), Failure> {
        self.writer
            .write_packet(packet, SERIAL, end_of, position)
            .map_err(|error| Failure::Sound(format!("Opus cannot be written: {error}")))
    }
}

/// Decodes the packets of an Ogg Opus file.
pub struct Decoder {
    state: NonNull<OpusMSDecoder>,
    /// Where each channel is in a packet.
    order: &'static [usize],
    gain: f64,
    /// Samples at the beginning that are no part of the sound.
    delay: usize,
}

// SAFETY: the state has no references to anything else.
unsafe impl Send for Decoder {}

impl Decoder {
    /// Reads the identification header. Returns `None` if it is damaged, or if its channels are no
    /// speakers.
    pub fn new(head: &[u8]) -> Option<Self> {
        let channels = usize::from(*head.get(9)?);
        let order = *ORDER.get(channels.checked_sub(1)?)?;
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
        let (delay, gain) = ([head[10], head[11]], [head[16], head[17]]);
        // MP4 has the numbers in the other order, and its edit list has the delay.
        let (delay, gain) = match head[8] {
            0 => (0, i16::from_be_bytes(gain)),
            _ => (u16::from_le_bytes(delay), i16::from_le_bytes(gain)),
        };
        Some(Self {
            state: NonNull::new(state)?,
            order,
            // In steps of 1/256 dB.
            gain: 10_f64.powf(f64::from(gain) / 256.0 / 20.0),
            delay: delay.into(),
        })
    }

    /// Returns a bit for each channel.
    pub fn speakers(&self) -> u32 {
        USUAL[self.order.len() - 1]
    }

    /// Decodes a packet without its last `surplus` samples. Returns `None` if it is damaged.
    pub fn decode(&mut self, packet: &[u8], surplus: usize) -> Option<Block> {
        let channels = self.order.len();
        let mut samples = vec![0.0_f32; PACKET_MAX * channels];
        // SAFETY: the lengths are those of the buffers.
        let length = unsafe {
            unsafe_libopus::opus_multistream_decode_float(
                self.state.as_ptr(),
                packet.as_ptr(),
                i32::try_from(packet.len()).ok()?,
                samples.as_mut_ptr(),
                PACKET_MAX as i32,
                0,
            )
        };
        let length = usize::try_from(length).ok()?;
        let first = self.delay.min(length);
        self.delay -= first;
        let end = length.saturating_sub(surplus).max(first);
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
