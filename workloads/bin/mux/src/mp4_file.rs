//! Writes MP4 (ISO/IEC 14496-12), with the index in front, so that a player begins while it loads.

use crate::coded_sound::SoundCodec;
use crate::failure::Failure;
use crate::film::{NS_PER_SECOND, converted};
use crate::joined::{Item, Joined, JoinedFrame, JoinedSound};
use crate::part::{Codec, Coding, Colours};
use crate::recipe::Recipe;
use crate::slice::Slice;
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
use shiguredo_mp4::{BoxSize, BoxType, Decode, Either, Encode, FixedPointNumber, TrackKind};
use std::io::{Read, Seek};
use std::num::NonZeroU32;

/// Frames and packets alternate by the second, so that the index stays short.
const GROUP_NS: i64 = NS_PER_SECOND;

/// Header of `mdat` with a length of 64 bits.
const CONTENT_HEADER_BYTES: u64 = 16;

/// Bytes of a frame that name its form.
const FRAME_HEADER_BYTES: u64 = 64;

pub fn recipe<R: Read + Seek>(film: &Joined, slice: &mut Slice<R>) -> Result<Recipe, Failure> {
    let mut index = Mp4FileMuxer::new().map_err(failure)?;
    let start = index.initial_boxes_bytes().len() as u64;
    let picture = picture_entry(film, slice)?;
    let sound = film.sound.as_ref().map(sound_entry).transpose()?;
    let (mut content, mut at) = (Recipe::default(), start);
    for item in film.items(GROUP_NS) {
        let mut sample = match item {
            Item::Frame(index) => {
                content.add_range(film.frames[index].range.clone());
                frame(film, index)?
            }
            Item::Packet(index) => {
                let Some(sound) = &film.sound else { continue };
                sound.ranges(index).for_each(|range| content.add_range(range));
                packet(sound, index)
            }
        };
        sample.sample_entry = match item {
            Item::Frame(0) => Some(picture.clone()),
            Item::Packet(0) => sound.clone(),
            _ => None,
        };
        sample.data_offset = at;
        at += sample.data_size as u64;
        index.append_sample(&sample).map_err(failure)?;
    }
    let mut moov = index.finalize().map_err(failure)?.moov_box().clone();
    set_edits(film, &mut moov);
    let kind = kind(film.coding.codec).encode_to_vec().map_err(failure)?;
    // The offsets have a fixed length, so the first index is as long as the second.
    move_chunks(&mut moov, 0);
    let first = moov.encode_to_vec().map_err(failure)?.len() as u64;
    let new_start = kind.len() as u64 + first + CONTENT_HEADER_BYTES;
    move_chunks(&mut moov, new_start as i64 - start as i64);
    let mut file = Recipe::default();
    file.add_literal(&kind);
    file.add_literal(&moov.encode_to_vec().map_err(failure)?);
    file.add_literal(&1_u32.to_be_bytes());
    file.add_literal(b"mdat");
    file.add_literal(&(CONTENT_HEADER_BYTES + content.len()).to_be_bytes());
    file.append(&content);
    Ok(file)
}

fn failure(error: impl std::fmt::Display) -> Failure {
    Failure::film(format!("the MP4 file cannot be written: {error}"))
}

fn kind(codec: Codec) -> FtypBox {
    let mut compatible_brands = vec![Brand::ISOM, Brand::ISO2, Brand::MP41];
    match codec {
        Codec::H264 => compatible_brands.push(Brand::AVC1),
        Codec::Av1 => compatible_brands.push(Brand::AV01),
        Codec::Hevc | Codec::Vp8 | Codec::Vp9 => {}
    }
    FtypBox { major_brand: Brand::ISOM, minor_version: 512, compatible_brands }
}

fn frame(film: &Joined, index: usize) -> Result<Sample, Failure> {
    let JoinedFrame { range, time, decoding_time, is_key } = &film.frames[index];
    let next = film.frames.get(index + 1).map_or(film.end, |next| next.decoding_time);
    let shift = time - decoding_time;
    Ok(Sample {
        track_kind: TrackKind::Video,
        sample_entry: None,
        keyframe: *is_key,
        timescale: NonZeroU32::new(film.ticks_per_second).unwrap_or(NonZeroU32::MIN),
        duration: u32::try_from(next - decoding_time)
            .map_err(|_| failure("a frame is shown for too long"))?,
        composition_time_offset: film.has_moved_frames.then_some(shift),
        data_offset: 0,
        data_size: (range.end - range.start) as usize,
    })
}

fn packet(sound: &JoinedSound, index: usize) -> Sample {
    Sample {
        track_kind: TrackKind::Audio,
        sample_entry: None,
        keyframe: true,
        timescale: NonZeroU32::new(sound.coded.rate).unwrap_or(NonZeroU32::MIN),
        duration: sound.coded.packets[index].samples,
        composition_time_offset: None,
        data_offset: 0,
        data_size: sound.ranges(index).map(|range| range.end - range.start).sum::<u64>() as usize,
    }
}

/// Says when each track begins, and which samples at the ends of the sound are not played.
fn set_edits(film: &Joined, moov: &mut MoovBox) {
    let per_second = i64::from(moov.mvhd_box.timescale.get());
    let first = film.frames.first().map_or(0, |frame| frame.decoding_time);
    let mut length = 0;
    for track in &mut moov.trak_boxes {
        let is_sound = track.mdia_box.hdlr_box.handler_type == *b"soun";
        let (start_ns, from, played_ns) = match &film.sound {
            Some(sound) if is_sound => (sound.start_ns, sound.coded.delay.into(), sound.heard_ns()),
            _ => (film.ns(first), 0, film.ns(film.end - first)),
        };
        let units = |ns| converted(ns, NS_PER_SECOND, per_second) as u64;
        let edit = |edit_duration, media_time| ElstEntry {
            edit_duration,
            media_time,
            media_rate: FixedPointNumber::new(1, 0),
        };
        let mut entries = vec![edit(units(played_ns), from)];
        if units(start_ns) > 0 {
            entries.insert(0, edit(units(start_ns), -1));
        }
        track.tkhd_box.duration = units(start_ns) + units(played_ns);
        length = length.max(track.tkhd_box.duration);
        track.edts_box =
            Some(EdtsBox { elst_box: Some(ElstBox { entries }), unknown_boxes: vec![] });
    }
    moov.mvhd_box.duration = length;
}

/// Moves the offsets of all chunks.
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

fn picture_entry<R: Read + Seek>(
    film: &Joined,
    slice: &mut Slice<R>,
) -> Result<SampleEntry, Failure> {
    let Coding { codec, parameters, width, height, .. } = &film.coding;
    let side =
        |side: u32| u16::try_from(side).map_err(|_| failure("a side has above 65535 pixels"));
    let (width, height) = (side(*width)?, side(*height)?);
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
    let unknown_boxes = extra_boxes(&film.coding);
    Ok(match codec {
        Codec::H264 => SampleEntry::Avc1(Avc1Box {
            visual,
            avcc_box: decoded(*b"avcC", parameters)?,
            unknown_boxes,
        }),
        Codec::Hevc => SampleEntry::Hvc1(Hvc1Box {
            visual,
            hvcc_box: decoded(*b"hvcC", parameters)?,
            unknown_boxes,
        }),
        Codec::Av1 => SampleEntry::Av01(Av01Box {
            visual,
            av1c_box: decoded(*b"av1C", parameters)?,
            unknown_boxes,
        }),
        Codec::Vp9 => {
            let first = film.frames.first().map_or(0, |frame| frame.range.start);
            let header = slice.read(first, FRAME_HEADER_BYTES)?;
            let header = parse_frame_header(&header).map_err(failure)?;
            let colours = &film.coding.colours;
            let config = Vp9SampleEntryConfig {
                level: Vp9SampleEntryConfig::LEVEL_UNDEFINED,
                colour_primaries: colours.primaries,
                transfer_characteristics: colours.transfer,
                matrix_coefficients: colours.matrix,
                width,
                height,
            };
            let entry = build_vp09_box(&header, &config).map_err(failure)?;
            SampleEntry::Vp09(shiguredo_mp4::boxes::Vp09Box { unknown_boxes, ..entry })
        }
        Codec::Vp8 => return Err(failure("no player reads VP8 in it; write webm")),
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

/// Returns the boxes for colours and for the form of a pixel.
fn extra_boxes(coding: &Coding) -> Vec<UnknownBox> {
    let mut boxes = vec![];
    let Colours { primaries, transfer, matrix, is_full_range } = coding.colours;
    if coding.colours != Colours::UNSPECIFIED {
        let mut content = b"nclx".to_vec();
        [primaries, transfer, matrix].iter().for_each(|code| content.extend([0, *code]));
        content.push(if is_full_range == Some(true) { 0x80 } else { 0 });
        boxes.push(unknown(*b"colr", content));
    }
    if coding.pixel_aspect[0] != coding.pixel_aspect[1] {
        boxes.push(unknown(*b"pasp", coding.pixel_aspect.map(u32::to_be_bytes).concat()));
    }
    boxes
}

fn sound_entry(sound: &JoinedSound) -> Result<SampleEntry, Failure> {
    let head = &sound.coded.head;
    if sound.coded.codec == SoundCodec::Aac {
        let config = parse_audio_specific_config(head).map_err(failure)?;
        // The largest frame that a decoder must hold is unknown, as are the bitrates.
        let unknown =
            Mp4aSampleEntryConfig { es_id: 1, buffer_size_db: 0, max_bitrate: 0, avg_bitrate: 0 };
        return Ok(SampleEntry::Mp4a(build_mp4a_box(&config, &unknown).map_err(failure)?));
    }
    let channel_count = match sound.coded.channels {
        1 => ChannelCount::Mono,
        2 => ChannelCount::Stereo,
        _ => return Err(failure("its sound has at most two channels")),
    };
    Ok(SampleEntry::Opus(build_opus_box(&OpusSampleEntryConfig {
        channel_count,
        pre_skip: sound.coded.delay,
        input_sample_rate: sound.coded.rate,
        output_gain: i16::from_le_bytes([head[16], head[17]]),
    })))
}
