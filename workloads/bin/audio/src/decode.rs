//! Reads one sound of any known form, packet by packet.

use crate::failure::Failure;
use crate::mix::{MONO, STEREO, USUAL};
use crate::names::Names;
use crate::recording::{Form, Part, Recording};
use crate::request::{RATE_MAX, RATE_MIN};
use crate::samples::{Block, cut, frames};
use crate::{aac, gsm, mp4, opus, other};
use std::io::{Cursor, ErrorKind};
use std::ops::Range;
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

/// How exactly samples are stored.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Depth {
    /// 8, 16, 24 or 32 bits.
    Integer(u32),
    /// 32 bits.
    Float,
}

impl Depth {
    /// Lossy formats have no depth of their own. Theirs is that of a CD.
    const LOSSY: Self = Self::Integer(16);
}

/// Rounds a sample to the nearest integer of so many bits. Integers that were decoded from so many
/// bits return unchanged.
///
/// No noise is added (dither): an error of half a step of 16 bits is below what anyone hears, and
/// silence stays silent.
pub fn rounded(sample: f64, bits: u32) -> i32 {
    let full = 2_f64.powi(bits as i32 - 1);
    (sample * full).round_ties_even().clamp(-full, full - 1.0) as i32
}

/// A sound whose header and first packet have been read.
pub struct Source<'a> {
    recording: &'a Recording,
    form: &'static str,
    packets: Packets<'a>,
    codec: Codec,
    /// The next samples, which are already decoded.
    first: Option<Block>,
    /// Samples that belong to the sound. Encoders add some before it and after it.
    kept: Range<u64>,
    /// Position of the next block in all that was decoded.
    position: u64,
    /// Whether each sample counts, as in a finished lossless file. In others, what is damaged or
    /// missing is left out with a note, as players do.
    is_exact: bool,
    /// Samples that the header of a FLAC file promises. Other readers notice themselves if a
    /// lossless file ends too early.
    promised: Option<u64>,
    decoded: u64,
    /// Packets, and those that could not be decoded.
    packets_read: u64,
    packets_damaged: u64,
    pub rate: u32,
    /// A bit for each channel, in their order: `dwChannelMask` of WAVE_FORMAT_EXTENSIBLE.
    pub speakers: u32,
    pub depth: Depth,
    /// Whether the file names its speakers.
    has_speakers: bool,
    pub names: Names,
}

enum Packets<'a> {
    Read {
        reader: Box<dyn FormatReader + 'a>,
        track: u32,
    },
    /// Blocks of one length.
    Equal(std::slice::ChunksExact<'a, u8>),
}

enum Codec {
    Aac(Box<aac::Decoder>),
    Gsm(Box<gsm::Decoder>),
    Opus(opus::Decoder),
    Other(Box<dyn AudioDecoder>),
}

/// What a packet was decoded to. Rate and speakers may change in a stream.
struct Decoded {
    rate: u32,
    speakers: u32,
    block: Block,
}

impl<'a> Source<'a> {
    pub fn open(recording: &'a Recording, part: &Part) -> Result<Self, Failure> {
        let mut source = Self {
            recording,
            form: part.form.name(),
            packets: Packets::Equal(recording.part(part).chunks_exact(gsm::BLOCK)),
            codec: Codec::Gsm(Box::new(gsm::Decoder::new())),
            first: None,
            kept: 0..u64::MAX,
            position: 0,
            is_exact: false,
            promised: None,
            decoded: 0,
            packets_read: 0,
            packets_damaged: 0,
            rate: part.rate,
            speakers: MONO,
            depth: Depth::LOSSY,
            has_speakers: part.has_speakers,
            names: Names::default(),
        };
        let mut edit = None;
        if part.form != Form::Gsm {
            edit = source.read_header(part)?;
        }
        // The header of a container may be wrong about AAC, so the first packet decides.
        source.first = source.decode_next()?;
        source.check()?;
        if let Some(edit) = edit {
            source.kept = edit.samples(source.rate);
        }
        Ok(source)
    }

    fn read_header(&mut self, part: &Part) -> Result<Option<mp4::Edit>, Failure> {
        let (form, sound) = (self.form, self.recording.part(part));
        let refused = |error| other::coding(form, sound).unwrap_or_else(|| explained(form, error));
        let open = || reader(part.form, sound).map_err(refused);
        let unknown = || refused(Error::Unsupported("its coding is unknown"));
        let mut reader = open()?;
        self.names = Names::of(&mut *reader);
        // Of a film, the first track may be the picture.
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
            codec::CODEC_ID_AAC => aac::Decoder::needed(sound, parameters, open()?, track.id)
                .map(|decoder| Codec::Aac(Box::new(decoder)))
                .or_else(|| decoder(parameters)),
            _ => decoder(parameters),
        }
        .ok_or_else(unknown)?;
        self.promised = track.num_frames.filter(|_| part.form == Form::Flac);
        self.is_exact = match parameters.codec {
            // A recorder that was stopped did not write how long its file is.
            codec::CODEC_ID_FLAC => part.form != Form::Flac || self.promised.is_some(),
            codec => codec == codec::CODEC_ID_ALAC,
        };
        self.rate = parameters.sample_rate.unwrap_or_default();
        self.speakers = parameters.channels.as_ref().map_or(0, |all| self.speakers_of(all));
        self.depth = depth(parameters);
        let edit = mp4::Edit::of(sound, track, &self.names).filter(|_| part.form == Form::Mp4);
        self.packets = Packets::Read { track: track.id, reader };
        Ok(edit)
    }

    fn check(&self) -> Result<(), Failure> {
        let (form, rate) = (self.form, self.rate);
        if !(RATE_MIN..=RATE_MAX).contains(&rate) {
            return Err(Failure::Sound(format!(
                "the {form} file has {rate} samples a second; {RATE_MIN} to {RATE_MAX} can be read"
            )));
        }
        if self.speakers == 0 {
            return Err(Failure::Sound(format!(
                "the {form} file has no channels or more than eight; mix it down first"
            )));
        }
        Ok(())
    }

    /// Decodes the next samples. Returns `None` at the end.
    pub fn next(&mut self) -> Result<Option<Block>, Failure> {
        while self.position < self.kept.end {
            let block = match self.first.take() {
                Some(block) => block,
                None => match self.decode_next()? {
                    Some(block) => block,
                    None => return Ok(None),
                },
            };
            if let Some(block) = cut(block, &mut self.position, &self.kept) {
                return Ok(Some(block));
            }
        }
        self.check_end().map(|()| None)
    }

    fn decode_next(&mut self) -> Result<Option<Block>, Failure> {
        let form = self.form;
        loop {
            let packet = match &mut self.packets {
                Packets::Equal(blocks) => match blocks.next() {
                    Some(block) => Packet::new(0, Timestamp::ZERO, Duration::ZERO, block),
                    None => return self.check_end().map(|()| None),
                },
                Packets::Read { reader, track } => match reader.next_packet() {
                    Ok(Some(packet)) if packet.track_id != *track => continue,
                    Ok(Some(packet)) => packet,
                    Ok(None) => return self.check_end().map(|()| None),
                    Err(error) if self.is_exact => return Err(explained(form, error)),
                    // Nobody wrote the end of a stream, or of a recording without power.
                    Err(_) => return self.check_end().map(|()| None),
                },
            };
            self.packets_read += 1;
            let decoded = match self.decode(&packet) {
                Ok(decoded) => decoded,
                Err(error) if self.is_exact => {
                    return Err(match error {
                        // The file goes on: the packet itself is wrong.
                        Error::IoError(_) => {
                            explained(form, Error::DecodeError("a packet is too short"))
                        }
                        error => explained(form, error),
                    });
                }
                Err(_) => {
                    self.packets_damaged += 1;
                    continue;
                }
            };
            if self.decoded == 0 {
                (self.rate, self.speakers) = (decoded.rate, decoded.speakers);
            }
            if (self.rate, self.speakers) != (decoded.rate, decoded.speakers) {
                return Err(Failure::Sound(format!(
                    "the {form} file changes its channels or its rate after {:.3} seconds; cut it \
                     there first",
                    self.seconds(self.decoded)
                )));
            }
            self.decoded += frames(&decoded.block) as u64;
            if frames(&decoded.block) > 0 {
                return Ok(Some(decoded.block));
            }
        }
    }

    fn decode(&mut self, packet: &Packet) -> Result<Decoded, Error> {
        let (rate, speakers) = (self.rate, self.speakers);
        let damaged = Error::DecodeError("a packet");
        match &mut self.codec {
            Codec::Aac(decoder) => decoder
                .decode(&packet.data)
                .map(|(rate, speakers, block)| Decoded { rate, speakers, block })
                .ok_or(damaged),
            Codec::Gsm(decoder) => {
                Ok(Decoded { rate, speakers, block: vec![decoder.decode(&packet.data)] })
            }
            Codec::Opus(decoder) => {
                let surplus = packet.trim_end.get() as usize;
                let block = decoder.decode(&packet.data, surplus).ok_or(damaged)?;
                Ok(Decoded { rate: opus::RATE, speakers: decoder.speakers(), block })
            }
            Codec::Other(decoder) => {
                let decoded = decoder.decode(packet)?;
                let mut block = vec![];
                decoded.copy_to_vecs_planar(&mut block);
                let (rate, channels) = (decoded.spec().rate(), decoded.spec().channels().clone());
                Ok(Decoded { rate, speakers: self.speakers_of(&channels), block })
            }
        }
    }

    pub fn channels(&self) -> usize {
        self.speakers.count_ones() as usize
    }

    /// Returns how long so many samples of a channel are.
    pub fn seconds(&self, samples: u64) -> f64 {
        samples as f64 / f64::from(self.rate.max(1))
    }

    /// Returns a bit for each channel, or none if there are more than eight.
    fn speakers_of(&self, channels: &Channels) -> u32 {
        let usual = match channels.count() {
            0 => return 0,
            1 => return MONO,
            2 => return STEREO,
            count => USUAL.get(count - 1).copied().unwrap_or(0),
        };
        // The bits of the standard's eighteen speakers are the same.
        match channels {
            Channels::Positioned(positions)
                if self.has_speakers && usual != 0 && positions.bits() < 1 << 18 =>
            {
                positions.bits() as u32
            }
            _ => usual,
        }
    }

    /// Checks that a lossless sound is whole, and that most of another one is.
    fn check_end(&mut self) -> Result<(), Failure> {
        let form = self.form;
        if let Some(promised) = self.promised.filter(|promised| *promised > self.decoded) {
            return Err(Failure::Sound(format!(
                "the {form} file ends too early: {:.3} of {:.3} seconds are there; send the whole \
                 file",
                self.seconds(self.decoded),
                self.seconds(promised)
            )));
        }
        if let Codec::Other(decoder) = &mut self.codec
            && decoder.finalize().verify_ok == Some(false)
        {
            return Err(explained(form, Error::DecodeError("its samples have another checksum")));
        }
        let (all, damaged) = (self.packets_read, self.packets_damaged);
        if damaged * 2 > all {
            let reason = "most of its packets cannot be decoded";
            return Err(explained(form, Error::DecodeError(reason)));
        }
        if damaged > 0 {
            self.recording.note(format!(
                "the {form} file is damaged: {damaged} of {all} packets are left out"
            ));
        }
        Ok(())
    }
}

fn reader(form: Form, sound: &[u8]) -> Result<Box<dyn FormatReader + '_>, Error> {
    fn stream<'a>(source: impl MediaSource + 'a) -> MediaSourceStream<'a> {
        MediaSourceStream::new(Box::new(source), Default::default())
    }
    let whole = || stream(Cursor::new(sound));
    // Without a length, the reader of MPEG audio estimates none, by which it would cut the end off.
    let endless = || stream(ReadOnlySource::new(Cursor::new(sound)));
    let options = Default::default();
    Ok(match form {
        Form::Wav | Form::Gsm => Box::new(WavReader::try_new(whole(), options)?),
        Form::Flac => Box::new(FlacReader::try_new(whole(), options)?),
        Form::Ogg => Box::new(OggReader::try_new(whole(), options)?),
        Form::Aiff => Box::new(AiffReader::try_new(whole(), options)?),
        Form::Mp4 => Box::new(IsoMp4Reader::try_new(whole(), options)?),
        Form::Aac => Box::new(AdtsReader::try_new(endless(), options)?),
        Form::Mpeg => Box::new(MpaReader::try_new(endless(), options)?),
        Form::Caf => Box::new(CafReader::try_new(whole(), options)?),
        Form::Matroska => Box::new(MkvReader::try_new(whole(), options)?),
    })
}

fn decoder(parameters: &AudioCodecParameters) -> Option<Codec> {
    let options = AudioDecoderOptions::default().verify(true);
    let codecs = symphonia::default::get_codecs();
    let mut parameters = parameters.clone();
    if [codec::CODEC_ID_PCM_ALAW, codec::CODEC_ID_PCM_MULAW].contains(&parameters.codec) {
        // CAF files say how long a sample is in the file, and the decoder wants its true length.
        (parameters.bits_per_sample, parameters.bits_per_coded_sample) = (None, None);
    }
    codecs.make_audio_decoder(&parameters, &options).map(Codec::Other).ok()
}

fn depth(parameters: &AudioCodecParameters) -> Depth {
    match parameters.codec {
        codec::CODEC_ID_PCM_F32LE
        | codec::CODEC_ID_PCM_F32BE
        | codec::CODEC_ID_PCM_F64LE
        | codec::CODEC_ID_PCM_F64BE => Depth::Float,
        codec::CODEC_ID_MP2
        | codec::CODEC_ID_MP3
        | codec::CODEC_ID_AAC
        | codec::CODEC_ID_VORBIS
        | codec::CODEC_ID_OPUS
        | codec::CODEC_ID_ADPCM_MS
        | codec::CODEC_ID_ADPCM_IMA_WAV
        | codec::CODEC_ID_ADPCM_IMA_QT
        | codec::CODEC_ID_PCM_ALAW
        | codec::CODEC_ID_PCM_MULAW => Depth::LOSSY,
        _ => match parameters.bits_per_sample.or_else(|| apple_lossless_bits(parameters)) {
            Some(bits @ 1..=32) => Depth::Integer(bits.next_multiple_of(8)),
            _ => Depth::LOSSY,
        },
    }
}

/// Returns the bits of a sample by the header of Apple's lossless format, where they follow the
/// length of a packet and a version.
fn apple_lossless_bits(parameters: &AudioCodecParameters) -> Option<u32> {
    let header = parameters.extra_data.as_ref()?;
    (parameters.codec == codec::CODEC_ID_ALAC).then(|| header.get(5).copied().map(u32::from))?
}

fn explained(form: &str, error: Error) -> Failure {
    Failure::Sound(match error {
        Error::IoError(error) if error.kind() == ErrorKind::UnexpectedEof => {
            format!("the {form} file ends too early; send the whole file")
        }
        Error::Unsupported(reason) if reason.ends_with("missing moov atom") => {
            format!(
                "the {form} file was never finished, so nobody knows where its sound is; repair it \
                 first, for example with untrunc"
            )
        }
        Error::Unsupported(reason) => return other::unsupported(form, reason),
        error => format!("the {form} file is damaged: {error}"),
    })
}
