//! Demuxes and decodes one stream, packet by packet.

use crate::block::{Block, frames, trim};
use crate::channels::{DEFAULT_LAYOUTS, MONO, STEREO};
use crate::container::Container;
use crate::convert::Spec;
use crate::input::{Input, Stream};
use crate::tags::Tags;
use crate::{aac, gsm, mp4, opus, unsupported};
use runtime::Failure;
use std::io::{Cursor, ErrorKind};
use std::ops::{Range, RangeInclusive};
use symphonia::core::audio::Channels;
use symphonia::core::codecs::CodecParameters;
use symphonia::core::codecs::audio::well_known as codec;
use symphonia::core::codecs::audio::{AudioCodecParameters, AudioDecoder, AudioDecoderOptions};
use symphonia::core::errors::Error;
use symphonia::core::formats::{FormatReader, TrackType};
use symphonia::core::io::{MediaSource, MediaSourceStream, ReadOnlySource};
use symphonia::core::packet::Packet;
use symphonia::core::units::{Duration, Timestamp};
use symphonia::default::formats::{
    AdtsReader, AiffReader, CafReader, FlacReader, IsoMp4Reader, MkvReader, MpaReader, OggReader,
    WavReader,
};

/// Supported sample rates, in Hz. Only corrupt headers have others.
pub const SAMPLE_RATES: RangeInclusive<u32> = 1_000..=768_000;

/// The sample format of a file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum BitDepth {
    /// 8, 16, 24 or 32 bits.
    Integer(u32),
    /// 32 bits.
    Float,
}

impl BitDepth {
    /// Lossy codecs have no bit depth, and count as 16 bits.
    const LOSSY: Self = Self::Integer(16);
}

/// The decoder of one stream.
pub struct StreamDecoder<'a> {
    input: &'a Input,
    container: &'static str,
    packets: Packets<'a>,
    codec: Codec,
    /// The first block, which `open` has decoded.
    first: Option<Block>,
    /// The frames without encoder delay and padding.
    played: Range<u64>,
    /// Position of the next block, in frames.
    position: u64,
    /// Whether corruption is an error, as in a finalized lossless file. Otherwise corrupt packets
    /// are skipped with a warning, as players do.
    is_strict: bool,
    /// Frames that a FLAC header declares. The other lossless demuxers detect truncation
    /// themselves.
    declared: Option<u64>,
    decoded: u64,
    packets_read: u64,
    packets_corrupt: u64,
    pub spec: Spec,
    pub depth: BitDepth,
    has_layout: bool,
    pub tags: Tags,
}

enum Packets<'a> {
    Demuxed {
        reader: Box<dyn FormatReader + 'a>,
        track: u32,
    },
    /// Packets of a fixed size.
    Fixed(std::slice::ChunksExact<'a, u8>),
}

enum Codec {
    Aac(Box<aac::Decoder>),
    Gsm(Box<gsm::Decoder>),
    Opus(opus::Decoder),
    Other(Box<dyn AudioDecoder>),
}

impl<'a> StreamDecoder<'a> {
    pub fn open(input: &'a Input, stream: &Stream) -> Result<Self, Failure> {
        let mut source = Self {
            input,
            container: stream.container.name(),
            packets: Packets::Fixed(input.bytes(stream).chunks_exact(gsm::BLOCK_BYTES)),
            codec: Codec::Gsm(Box::new(gsm::Decoder::new())),
            first: None,
            played: 0..u64::MAX,
            position: 0,
            is_strict: false,
            declared: None,
            decoded: 0,
            packets_read: 0,
            packets_corrupt: 0,
            spec: Spec { rate: stream.rate, layout: MONO },
            depth: BitDepth::LOSSY,
            has_layout: stream.has_layout,
            tags: Tags::default(),
        };
        let mut edit = None;
        if stream.container != Container::Gsm {
            edit = source.read_header(stream)?;
        }
        // The first packet overrides the container's header, which may be wrong about AAC.
        source.first = source.decode_next()?;
        source.check()?;
        if let Some(edit) = edit {
            source.played = edit.samples(source.spec.rate);
        }
        Ok(source)
    }

    fn read_header(&mut self, stream: &Stream) -> Result<Option<mp4::Edit>, Failure> {
        let (container, bytes) = (self.container, self.input.bytes(stream));
        let rejected = |error| {
            unsupported::codec(container, bytes).unwrap_or_else(|| failure(container, error))
        };
        let open = || reader(stream.container, bytes).map_err(rejected);
        let unknown = || rejected(Error::Unsupported("unknown codec"));
        let mut reader = open()?;
        self.tags = Tags::read(&mut *reader);
        // The first track may be video.
        let track = reader.default_track(TrackType::Audio);
        let Some((track, CodecParameters::Audio(parameters))) =
            track.and_then(|track| track.codec_params.as_ref().map(|codec| (track, codec)))
        else {
            return Err(unknown());
        };
        self.codec = match parameters.codec {
            codec::CODEC_ID_OPUS => {
                let head = parameters.extra_data.as_deref().unwrap_or_default();
                opus::Decoder::new(head).map(Codec::Opus)
            }
            codec::CODEC_ID_AAC => aac::Decoder::if_needed(bytes, parameters, open()?, track.id)
                .map(|decoder| Codec::Aac(Box::new(decoder)))
                .or_else(|| decoder(parameters)),
            _ => decoder(parameters),
        }
        .ok_or_else(unknown)?;
        self.declared = track.num_frames.filter(|_| stream.container == Container::Flac);
        self.is_strict = match parameters.codec {
            // An interrupted recorder leaves the length unset.
            codec::CODEC_ID_FLAC => stream.container != Container::Flac || self.declared.is_some(),
            codec => codec == codec::CODEC_ID_ALAC,
        };
        self.spec.rate = parameters.sample_rate.unwrap_or_default();
        self.spec.layout = parameters.channels.as_ref().map_or(0, |all| self.layout_of(all));
        self.depth = depth(parameters);
        let edit = mp4::Edit::read(bytes, track, &self.tags)
            .filter(|_| stream.container == Container::Mp4);
        self.packets = Packets::Demuxed { track: track.id, reader };
        Ok(edit)
    }

    fn check(&self) -> Result<(), Failure> {
        let (container, rate) = (self.container, self.spec.rate);
        if !SAMPLE_RATES.contains(&rate) {
            let (min, max) = SAMPLE_RATES.into_inner();
            return Err(Failure::Input(format!(
                "the {container} file has a sample rate of {rate} Hz; {min} to {max} Hz are \
                 supported"
            )));
        }
        if self.spec.layout == 0 {
            return Err(Failure::Input(format!(
                "the {container} file has no channels or more than eight; downmix it first"
            )));
        }
        Ok(())
    }

    /// Decodes the next block. Returns `None` at the end.
    pub fn next(&mut self) -> Result<Option<Block>, Failure> {
        while self.position < self.played.end {
            let block = match self.first.take() {
                Some(block) => block,
                None => match self.decode_next()? {
                    Some(block) => block,
                    None => return Ok(None),
                },
            };
            if let Some(block) = trim(block, &mut self.position, &self.played) {
                return Ok(Some(block));
            }
        }
        self.check_end().map(|()| None)
    }

    fn decode_next(&mut self) -> Result<Option<Block>, Failure> {
        let container = self.container;
        loop {
            let packet = match &mut self.packets {
                Packets::Fixed(blocks) => match blocks.next() {
                    Some(block) => Packet::new(0, Timestamp::ZERO, Duration::ZERO, block),
                    None => return self.check_end().map(|()| None),
                },
                Packets::Demuxed { reader, track } => match reader.next_packet() {
                    Ok(Some(packet)) if packet.track_id != *track => continue,
                    Ok(Some(packet)) => packet,
                    Ok(None) => return self.check_end().map(|()| None),
                    Err(error) if self.is_strict => return Err(failure(container, error)),
                    // A captured stream or an interrupted recording ends abruptly.
                    Err(_) => return self.check_end().map(|()| None),
                },
            };
            self.packets_read += 1;
            let (spec, block) = match self.decode(&packet) {
                Ok(decoded) => decoded,
                Err(error) if self.is_strict => {
                    return Err(match error {
                        // The packet is corrupt; the file is not truncated.
                        Error::IoError(_) => {
                            failure(container, Error::DecodeError("a packet is too short"))
                        }
                        error => failure(container, error),
                    });
                }
                Err(_) => {
                    self.packets_corrupt += 1;
                    continue;
                }
            };
            if self.decoded == 0 {
                self.spec = spec;
            }
            if self.spec != spec {
                return Err(Failure::Input(format!(
                    "the {container} file changes its channel layout or sample rate after {:.3} \
                     seconds; split it there first",
                    self.spec.seconds(self.decoded)
                )));
            }
            self.decoded += frames(&block) as u64;
            if frames(&block) > 0 {
                return Ok(Some(block));
            }
        }
    }

    fn decode(&mut self, packet: &Packet) -> Result<(Spec, Block), Error> {
        let corrupt = Error::DecodeError("invalid packet");
        match &mut self.codec {
            Codec::Aac(decoder) => decoder.decode(&packet.data).ok_or(corrupt),
            Codec::Gsm(decoder) => Ok((self.spec, vec![decoder.decode(&packet.data)])),
            Codec::Opus(decoder) => {
                let padding = packet.trim_end.get() as usize;
                let block = decoder.decode(&packet.data, padding).ok_or(corrupt)?;
                Ok((Spec { rate: opus::RATE, layout: decoder.layout() }, block))
            }
            Codec::Other(decoder) => {
                let decoded = decoder.decode(packet)?;
                let mut block = vec![];
                decoded.copy_to_vecs_planar(&mut block);
                let (rate, channels) = (decoded.spec().rate(), decoded.spec().channels().clone());
                Ok((Spec { rate, layout: self.layout_of(&channels) }, block))
            }
        }
    }

    /// Returns the channel layout, or zero for more than eight channels.
    fn layout_of(&self, channels: &Channels) -> u32 {
        let default = match channels.count() {
            0 => return 0,
            1 => return MONO,
            2 => return STEREO,
            count => DEFAULT_LAYOUTS.get(count - 1).copied().unwrap_or(0),
        };
        // Symphonia's first 18 positions are those of the WAV channel mask.
        match channels {
            Channels::Positioned(positions)
                if self.has_layout && default != 0 && positions.bits() < 1 << 18 =>
            {
                positions.bits() as u32
            }
            _ => default,
        }
    }

    /// Checks that a lossless stream was complete, and that most of any other stream was decoded.
    fn check_end(&mut self) -> Result<(), Failure> {
        let container = self.container;
        if let Some(declared) = self.declared.filter(|declared| *declared > self.decoded) {
            return Err(Failure::Input(format!(
                "the {container} file is truncated: it has {:.3} of {:.3} seconds; send the whole \
                 file",
                self.spec.seconds(self.decoded),
                self.spec.seconds(declared)
            )));
        }
        if let Codec::Other(decoder) = &mut self.codec
            && decoder.finalize().verify_ok == Some(false)
        {
            return Err(failure(container, Error::DecodeError("checksum mismatch")));
        }
        let (all, corrupt) = (self.packets_read, self.packets_corrupt);
        if corrupt * 2 > all {
            let reason = "most of its packets cannot be decoded";
            return Err(failure(container, Error::DecodeError(reason)));
        }
        if corrupt > 0 {
            self.input.warn(format!(
                "the {container} file is corrupt: {corrupt} of {all} packets were skipped"
            ));
        }
        Ok(())
    }
}

fn reader(container: Container, bytes: &[u8]) -> Result<Box<dyn FormatReader + '_>, Error> {
    fn stream<'a>(source: impl MediaSource + 'a) -> MediaSourceStream<'a> {
        MediaSourceStream::new(Box::new(source), Default::default())
    }
    let seekable = || stream(Cursor::new(bytes));
    // Given a length, the MPEG audio demuxer would estimate a duration and drop what lies beyond.
    let unseekable = || stream(ReadOnlySource::new(Cursor::new(bytes)));
    let options = Default::default();
    Ok(match container {
        Container::Wav | Container::Gsm => Box::new(WavReader::try_new(seekable(), options)?),
        Container::Flac => Box::new(FlacReader::try_new(seekable(), options)?),
        Container::Ogg => Box::new(OggReader::try_new(seekable(), options)?),
        Container::Aiff => Box::new(AiffReader::try_new(seekable(), options)?),
        Container::Mp4 => Box::new(IsoMp4Reader::try_new(seekable(), options)?),
        Container::Aac => Box::new(AdtsReader::try_new(unseekable(), options)?),
        Container::Mpeg => Box::new(MpaReader::try_new(unseekable(), options)?),
        Container::Caf => Box::new(CafReader::try_new(seekable(), options)?),
        Container::Matroska => Box::new(MkvReader::try_new(seekable(), options)?),
    })
}

fn decoder(parameters: &AudioCodecParameters) -> Option<Codec> {
    let options = AudioDecoderOptions::default().verify(true);
    let codecs = symphonia::default::get_codecs();
    let mut parameters = parameters.clone();
    if [codec::CODEC_ID_PCM_ALAW, codec::CODEC_ID_PCM_MULAW].contains(&parameters.codec) {
        // CAF declares the coded sample size, but the decoder expects the decoded one.
        (parameters.bits_per_sample, parameters.bits_per_coded_sample) = (None, None);
    }
    codecs.make_audio_decoder(&parameters, &options).map(Codec::Other).ok()
}

fn depth(parameters: &AudioCodecParameters) -> BitDepth {
    match parameters.codec {
        codec::CODEC_ID_PCM_F32LE
        | codec::CODEC_ID_PCM_F32BE
        | codec::CODEC_ID_PCM_F64LE
        | codec::CODEC_ID_PCM_F64BE => BitDepth::Float,
        codec::CODEC_ID_MP2
        | codec::CODEC_ID_MP3
        | codec::CODEC_ID_AAC
        | codec::CODEC_ID_VORBIS
        | codec::CODEC_ID_OPUS
        | codec::CODEC_ID_ADPCM_MS
        | codec::CODEC_ID_ADPCM_IMA_WAV
        | codec::CODEC_ID_ADPCM_IMA_QT
        | codec::CODEC_ID_PCM_ALAW
        | codec::CODEC_ID_PCM_MULAW => BitDepth::LOSSY,
        _ => match parameters.bits_per_sample.or_else(|| alac_bits(parameters)) {
            Some(bits @ 1..=32) => BitDepth::Integer(bits.next_multiple_of(8)),
            _ => BitDepth::LOSSY,
        },
    }
}

/// Reads the bit depth from the ALAC magic cookie, where it follows the frame length and a version.
fn alac_bits(parameters: &AudioCodecParameters) -> Option<u32> {
    let header = parameters.extra_data.as_ref()?;
    (parameters.codec == codec::CODEC_ID_ALAC).then(|| header.get(5).copied().map(u32::from))?
}

fn failure(container: &str, error: Error) -> Failure {
    Failure::Input(match error {
        Error::IoError(error) if error.kind() == ErrorKind::UnexpectedEof => {
            format!("the {container} file is truncated; send the whole file")
        }
        Error::Unsupported(reason) if reason.ends_with("missing moov atom") => {
            format!(
                "the {container} file was not finalized and has no index (`moov` box); repair it \
                 first, for example with untrunc"
            )
        }
        Error::Unsupported(reason) => return unsupported::feature(container, reason),
        error => format!("the {container} file is corrupt: {error}"),
    })
}
