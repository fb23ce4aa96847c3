//! MP4 muxer (ISO/IEC 14496-12). It writes `moov` before `mdat` (fast start), so that playback can
//! begin during the download.

use crate::concat::{ConcatAudio, ConcatFrame, Concatenation, Item};
use crate::encoded_audio::AudioCodec;
use crate::movie::{NS_PER_SECOND, rescale};
use crate::recipe::Recipe;
use crate::segment::{Codec, CodecParams, ColorInfo};
use crate::slice::Slice;
use runtime::Failure;
use shiguredo_mp4::bitstream::aac::{
    Mp4aSampleEntryConfig, build_mp4a_box, parse_audio_specific_config,
};
use shiguredo_mp4::bitstream::opus::{ChannelCount, OpusSampleEntryConfig, build_opus_box};
use shiguredo_mp4::bitstream::vp9::{Vp9SampleEntryConfig, build_vp09_box, parse_frame_header};
use shiguredo_mp4::boxes::{
    Av01Box, Avc1Box, Brand, Co64Box, EdtsBox, ElstBox, ElstEntry, FtypBox, Hvc1Box, MoovBox,
    SampleEntry, UnknownBox, VisualSampleEntryFields,
};
use shiguredo_mp4::mux::{Mp4FileMuxer, Sample};
use shiguredo_mp4::{
    BoxSize, BoxType, Decode, Either, Encode, FixedPointNumber, Mp4FileTime, TrackKind,
};
use std::io::{Read, Seek};
use std::num::NonZeroU32;

/// Video and audio are interleaved in chunks of one second, which keeps the sample tables small.
const INTERLEAVE_NS: i64 = NS_PER_SECOND;

/// Length of an `mdat` header with a 64-bit size.
const MDAT_HEADER_BYTES: u64 = 16;

/// Bytes of a VP9 frame that suffice to parse its header.
const FRAME_HEADER_BYTES: u64 = 64;

pub fn recipe<R: Read + Seek>(
    movie: &Concatenation,
    slice: &mut Slice<R>,
) -> Result<Recipe, Failure> {
    let mut muxer = Mp4FileMuxer::new().map_err(failure)?;
    let start = muxer.initial_boxes_bytes().len() as u64;
    let video = video_entry(movie, slice)?;
    let audio = movie.audio.as_ref().map(audio_entry).transpose()?;
    let (mut content, mut at) = (Recipe::default(), start);
    for item in movie.interleave(INTERLEAVE_NS) {
        let mut sample = match item {
            Item::Frame(index) => {
                content.add_range(movie.frames[index].range.clone());
                frame(movie, index)?
            }
            Item::Packet(index) => {
                let Some(audio) = &movie.audio else { continue };
                audio.ranges(index).for_each(|range| content.add_range(range));
                packet(audio, index)
            }
        };
        sample.sample_entry = match item {
            Item::Frame(0) => Some(video.clone()),
            Item::Packet(0) => audio.clone(),
            _ => None,
        };
        sample.data_offset = at;
        at += sample.data_size as u64;
        muxer.append_sample(&sample).map_err(failure)?;
    }
    let mut moov = muxer.finalize().map_err(failure)?.moov_box().clone();
    set_edits(movie, &mut moov);
    clear_dates(&mut moov);
    let ftyp = ftyp(movie.params.codec).encode_to_vec().map_err(failure)?;
    // `co64` offsets have a fixed size, so the length of `moov` does not depend on them.
    move_chunks(&mut moov, 0);
    let first = moov.encode_to_vec().map_err(failure)?.len() as u64;
    let new_start = ftyp.len() as u64 + first + MDAT_HEADER_BYTES;
    move_chunks(&mut moov, new_start as i64 - start as i64);
    let mut file = Recipe::default();
    file.add_literal(&ftyp);
    file.add_literal(&moov.encode_to_vec().map_err(failure)?);
    file.add_literal(&1_u32.to_be_bytes());
    file.add_literal(b"mdat");
    file.add_literal(&(MDAT_HEADER_BYTES + content.len()).to_be_bytes());
    file.append(&content);
    Ok(file)
}

fn failure(error: impl std::fmt::Display) -> Failure {
    Failure::input(format!("cannot write the MP4 file: {error}"))
}

fn ftyp(codec: Codec) -> FtypBox {
    let mut compatible_brands = vec![Brand::ISOM, Brand::ISO2, Brand::MP41];
    match codec {
        Codec::H264 => compatible_brands.push(Brand::AVC1),
        Codec::Av1 => compatible_brands.push(Brand::AV01),
        Codec::Hevc | Codec::Vp8 | Codec::Vp9 | Codec::Other => {}
    }
    FtypBox { major_brand: Brand::ISOM, minor_version: 512, compatible_brands }
}

fn frame(movie: &Concatenation, index: usize) -> Result<Sample, Failure> {
    let ConcatFrame { range, time, dts, is_keyframe } = &movie.frames[index];
    let next = movie.frames.get(index + 1).map_or(movie.end, |next| next.dts);
    let shift = time - dts;
    Ok(Sample {
        track_kind: TrackKind::Video,
        sample_entry: None,
        keyframe: *is_keyframe,
        timescale: NonZeroU32::new(movie.timescale).unwrap_or(NonZeroU32::MIN),
        duration: u32::try_from(next - dts)
            .map_err(|_| failure("a frame's duration is too long"))?,
        composition_time_offset: movie.has_reordering.then_some(shift),
        data_offset: 0,
        data_size: (range.end - range.start) as usize,
    })
}

fn packet(audio: &ConcatAudio, index: usize) -> Sample {
    Sample {
        track_kind: TrackKind::Audio,
        sample_entry: None,
        keyframe: true,
        timescale: NonZeroU32::new(audio.encoded.rate).unwrap_or(NonZeroU32::MIN),
        duration: audio.encoded.packets[index].samples,
        composition_time_offset: None,
        data_offset: 0,
        data_size: audio.ranges(index).map(|range| range.end - range.start).sum::<u64>() as usize,
    }
}

/// Writes edit lists with each track's start time, which also trim the audio's delay and padding.
fn set_edits(movie: &Concatenation, moov: &mut MoovBox) {
    let movie_timescale = i64::from(moov.mvhd_box.timescale.get());
    let first = movie.frames.first().map_or(0, |frame| frame.dts);
    let mut length = 0;
    for track in &mut moov.trak_boxes {
        let is_audio = track.mdia_box.hdlr_box.handler_type == *b"soun";
        let (start_ns, from, played_ns) = match &movie.audio {
            Some(audio) if is_audio => {
                (audio.start_ns, audio.encoded.delay.into(), audio.duration_ns())
            }
            _ => (movie.ns(first), 0, movie.ns(movie.end - first)),
        };
        let ticks = |ns| rescale(ns, NS_PER_SECOND, movie_timescale) as u64;
        let edit = |edit_duration, media_time| ElstEntry {
            edit_duration,
            media_time,
            media_rate: FixedPointNumber::new(1, 0),
        };
        let mut entries = vec![edit(ticks(played_ns), from)];
        if ticks(start_ns) > 0 {
            entries.insert(0, edit(ticks(start_ns), -1));
        }
        track.tkhd_box.duration = ticks(start_ns) + ticks(played_ns);
        length = length.max(track.tkhd_box.duration);
        track.edts_box =
            Some(EdtsBox { elst_box: Some(ElstBox { entries }), unknown_boxes: vec![] });
    }
    moov.mvhd_box.duration = length;
}

/// Sets all dates to 0, which means unknown. The library writes 1970, and photo libraries would
/// take that for the date of the recording.
fn clear_dates(moov: &mut MoovBox) {
    let (movie, unknown) = (&mut moov.mvhd_box, [Mp4FileTime::from_secs(0); 2]);
    [movie.creation_time, movie.modification_time] = unknown;
    for track in &mut moov.trak_boxes {
        let (header, media) = (&mut track.tkhd_box, &mut track.mdia_box.mdhd_box);
        [header.creation_time, header.modification_time] = unknown;
        [media.creation_time, media.modification_time] = unknown;
    }
}

/// Adds `by` to all chunk offsets.
fn move_chunks(moov: &mut MoovBox, by: i64) {
    for track in &mut moov.trak_boxes {
        let offsets = &mut track.mdia_box.minf_box.stbl_box.stco_or_co64_box;
        let old: Vec<u64> = match offsets {
            Either::A(short) => short.chunk_offsets.iter().copied().map(u64::from).collect(),
            Either::B(long) => std::mem::take(&mut long.chunk_offsets),
        };
        let chunk_offsets = old.iter().map(|offset| offset.saturating_add_signed(by)).collect();
        *offsets = Either::B(Co64Box { chunk_offsets });
    }
}

fn video_entry<R: Read + Seek>(
    movie: &Concatenation,
    slice: &mut Slice<R>,
) -> Result<SampleEntry, Failure> {
    let CodecParams { codec, extradata, width, height, .. } = &movie.params;
    let dimension = |dimension: u32| {
        u16::try_from(dimension).map_err(|_| failure("a dimension exceeds 65535 pixels"))
    };
    let (width, height) = (dimension(*width)?, dimension(*height)?);
    let visual = VisualSampleEntryFields {
        data_reference_index: VisualSampleEntryFields::DEFAULT_DATA_REFERENCE_INDEX,
        width,
        height,
        horizresolution: VisualSampleEntryFields::DEFAULT_HORIZRESOLUTION,
        vertresolution: VisualSampleEntryFields::DEFAULT_VERTRESOLUTION,
        frame_count: VisualSampleEntryFields::DEFAULT_FRAME_COUNT,
        compressorname: VisualSampleEntryFields::NULL_COMPRESSORNAME,
        depth: VisualSampleEntryFields::DEFAULT_DEPTH,
    };
    let unknown_boxes = extra_boxes(&movie.params);
    Ok(match codec {
        Codec::H264 => SampleEntry::Avc1(Avc1Box {
            visual,
            avcc_box: decoded(*b"avcC", extradata)?,
            unknown_boxes,
        }),
        Codec::Hevc => SampleEntry::Hvc1(Hvc1Box {
            visual,
            hvcc_box: decoded(*b"hvcC", extradata)?,
            unknown_boxes,
        }),
        Codec::Av1 => SampleEntry::Av01(Av01Box {
            visual,
            av1c_box: decoded(*b"av1C", extradata)?,
            unknown_boxes,
        }),
        Codec::Vp9 => {
            let first = movie.frames.first().map_or(0, |frame| frame.range.start);
            let header = slice.read(first, FRAME_HEADER_BYTES)?;
            let header = parse_frame_header(&header).map_err(failure)?;
            let color = &movie.params.color;
            let config = Vp9SampleEntryConfig {
                level: Vp9SampleEntryConfig::LEVEL_UNDEFINED,
                colour_primaries: color.primaries,
                transfer_characteristics: color.transfer,
                matrix_coefficients: color.matrix,
                width,
                height,
            };
            let entry = build_vp09_box(&header, &config).map_err(failure)?;
            SampleEntry::Vp09(shiguredo_mp4::boxes::Vp09Box { unknown_boxes, ..entry })
        }
        Codec::Vp8 => return Err(failure("players do not support VP8 in MP4; use webm")),
        Codec::Other => unreachable!("a concatenation rejects this codec"),
    })
}

fn decoded<T: Decode>(kind: [u8; 4], content: &[u8]) -> Result<T, Failure> {
    let whole = unknown(kind, content.to_vec()).encode_to_vec().map_err(failure)?;
    Ok(T::decode(&whole).map_err(failure)?.0)
}

fn unknown(kind: [u8; 4], payload: Vec<u8>) -> UnknownBox {
    let box_type = BoxType::Normal(kind);
    let box_size = BoxSize::with_payload_size(box_type, payload.len() as u64);
    UnknownBox { box_type, box_size, payload }
}

/// Returns the `colr` and `pasp` boxes, where they are needed.
fn extra_boxes(params: &CodecParams) -> Vec<UnknownBox> {
    let mut boxes = vec![];
    let ColorInfo { primaries, transfer, matrix, is_full_range } = params.color;
    if params.color != ColorInfo::UNSPECIFIED {
        let mut content = b"nclx".to_vec();
        [primaries, transfer, matrix].iter().for_each(|code| content.extend([0, *code]));
        content.push(if is_full_range == Some(true) { 0x80 } else { 0 });
        boxes.push(unknown(*b"colr", content));
    }
    if params.pixel_aspect[0] != params.pixel_aspect[1] {
        boxes.push(unknown(*b"pasp", params.pixel_aspect.map(u32::to_be_bytes).concat()));
    }
    boxes
}

fn audio_entry(audio: &ConcatAudio) -> Result<SampleEntry, Failure> {
    let config = &audio.encoded.config;
    if audio.encoded.codec == AudioCodec::Aac {
        let config = parse_audio_specific_config(config).map_err(failure)?;
        // The buffer size and the bitrates are unknown.
        let unknown =
            Mp4aSampleEntryConfig { es_id: 1, buffer_size_db: 0, max_bitrate: 0, avg_bitrate: 0 };
        return Ok(SampleEntry::Mp4a(build_mp4a_box(&config, &unknown).map_err(failure)?));
    }
    let channel_count = match audio.encoded.channels {
        1 => ChannelCount::Mono,
        2 => ChannelCount::Stereo,
        _ => return Err(failure("the audio has more than two channels")),
    };
    Ok(SampleEntry::Opus(build_opus_box(&OpusSampleEntryConfig {
        channel_count,
        pre_skip: audio.encoded.delay,
        input_sample_rate: audio.encoded.rate,
        output_gain: i16::from_le_bytes([config[16], config[17]]),
    })))
}
