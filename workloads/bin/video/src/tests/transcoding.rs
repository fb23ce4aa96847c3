//! Size, orientation, timing and quality of the output.

use super::{converted, difference, file_of, params, pictures_of, scene, segment};
use crate::picture::Picture;
use crate::tone_map;
use container::segment::{Codec, CodecParams, ColorInfo, SegmentHeader, SegmentReader};

/// The error that a high quality may cause in a smooth picture.
const LOSS_MAX: u8 = 6;

fn output_size(params: CodecParams, argument: &str) -> (u32, u32) {
    let size = (params.width, params.height);
    let segment = segment(params, &[scene(size, 0)]);
    let picture = pictures_of(&file_of(&segment, argument)).remove(0);
    (picture.width, picture.height)
}

#[test]
fn a_size_bounds_the_auto_oriented_picture() {
    let portrait = || CodecParams { orientation: 6, ..params((320, 180)) };
    for (params, option, expected) in [
        (params((320, 180)), "90", (160, 90)),
        (portrait(), "90", (90, 160)),
        (portrait(), "90x90", (50, 90)),
        (params((320, 180)), "160x", (160, 90)),
        (params((320, 180)), "x45", (80, 46)),
        (params((320, 180)), "720", (320, 180)),
        (params((321, 181)), "", (320, 180)),
        (CodecParams { pixel_aspect: [16, 11], ..params((352, 288)) }, "", (512, 288)),
        (CodecParams { pixel_aspect: [8, 9], ..params((360, 240)) }, "", (360, 270)),
    ] {
        let found = output_size(params.clone(), &format!("y4m {option}"));
        assert_eq!(found, expected, "{params:?} {option}");
    }
}

#[test]
fn each_exif_orientation_is_applied() {
    let expected = scene((160, 96), 0);
    for orientation in 1..=8 {
        // Each orientation is its own inverse, except the two 90-degree rotations.
        let inverse = match orientation {
            6 => 8,
            8 => 6,
            same => same,
        };
        let stored = expected.clone().oriented(inverse);
        let params = CodecParams { orientation, ..params((stored.width, stored.height)) };
        let found = pictures_of(&file_of(&segment(params, &[stored]), "y4m")).remove(0);
        assert!(difference(&expected, &found) <= LOSS_MAX, "{orientation}");
    }
}

#[test]
fn transcoding_keeps_frames_and_timestamps() {
    let pictures: Vec<Picture> = (0..12).map(|shift| scene((160, 90), 4 * shift)).collect();
    for (format, codec) in [("webm", Codec::Vp9), ("mp4", Codec::H264)] {
        let video =
            file_of(&segment(params((160, 90)), &pictures), &format!("{format} quality=95"));
        let header = SegmentReader::open(&video[..]).unwrap().header().clone();
        assert_eq!((header.params.codec, header.params.color.matrix), (codec, 6));
        assert_eq!((header.timescale, header.end), (1000, 120));
        let times: Vec<i64> = header.frames.iter().map(|frame| frame.time).collect();
        assert_eq!(times, (0..12).map(|number| number * 10).collect::<Vec<_>>());
        let found = pictures_of(&file_of(&video, "y4m"));
        assert_eq!(found.len(), 12);
        for (picture, found) in pictures.iter().zip(&found) {
            assert!(difference(picture, found) <= LOSS_MAX, "{format}");
        }
    }
}

#[test]
fn an_animated_webp_merges_identical_frames() {
    let duration_ms = |frame: &[u8]| u32::from_le_bytes([frame[12], frame[13], frame[14], 0]);
    for (shifts, expected) in [([0, 40, 40, 80], &[10, 20, 10][..]), ([0; 4], &[40])] {
        let pictures = shifts.map(|shift| scene((64, 48), shift));
        let file = file_of(&segment(params((64, 48)), &pictures), "webp 24");
        assert!(file.starts_with(b"RIFF") && file[24..30] == [31, 0, 0, 23, 0, 0]);
        let (mut found, mut rest) = (vec![], &file[44..]);
        while let Some(chunk) = rest.strip_prefix(b"ANMF") {
            let (length, chunk) = chunk.split_at(4);
            let length = u32::from_le_bytes(length.try_into().unwrap()) as usize;
            found.push(duration_ms(&chunk[..length]));
            rest = &chunk[length.next_multiple_of(2)..];
        }
        assert!(rest.is_empty());
        assert_eq!(found, expected);
    }
}

#[test]
fn a_video_that_is_too_small_for_h264_works_as_webm() {
    for size in [(64, 10), (2, 64)] {
        let video = segment(params(size), &[scene(size, 0)]);
        let failure = converted(&video, &["mp4"]).unwrap_err().to_string();
        assert!(failure.ends_with("write a larger size, or webm"), "{failure}");
        assert!(converted(&video, &["webm"]).is_ok());
    }
}

#[test]
fn hdr_is_tone_mapped_to_sdr() {
    let hdr = ColorInfo { primaries: 9, transfer: 16, matrix: 9, is_full_range: Some(false) };
    let video = segment(CodecParams { color: hdr, ..params((64, 64)) }, &[scene((64, 64), 0)]);
    let new = file_of(&video, "webm");
    assert_eq!(SegmentReader::open(&new[..]).unwrap().header().params.color, tone_map::SDR);
    let (mapped, original) = (pictures_of(&file_of(&video, "y4m")), scene((64, 64), 0));
    assert!(difference(&mapped[0], &original) > LOSS_MAX);
}

#[test]
fn frames_that_are_not_shown_are_dropped() {
    let pictures: Vec<Picture> = (0..6).map(|shift| scene((64, 64), 10 * shift)).collect();
    let video = segment(params((64, 64)), &pictures);
    let mut header = SegmentReader::open(&video[..]).unwrap().header().clone();
    let frames = video[video.len() - header.frame_bytes() as usize..].to_vec();
    header.frames.iter_mut().take(4).for_each(|frame| frame.is_shown = false);
    let found = pictures_of(&file_of(&[header.to_bytes(), frames].concat(), "y4m"));
    assert_eq!(found.len(), 2);
    assert!(difference(&pictures[4], &found[0]) <= LOSS_MAX);
}

#[test]
fn a_higher_quality_gives_a_larger_file() {
    let pictures: Vec<Picture> = (0..4).map(|shift| scene((320, 180), 9 * shift)).collect();
    let video = segment(params((320, 180)), &pictures);
    for format in ["webm", "mp4"] {
        let sizes: Vec<usize> = ["0", "40", "80", "100"]
            .map(|quality| file_of(&video, &format!("{format} quality={quality}")).len())
            .to_vec();
        assert!(sizes.is_sorted_by(|one, other| one < other), "{format}: {sizes:?}");
    }
}

#[test]
fn one_run_writes_several_outputs() {
    let video = segment(params((64, 64)), &[scene((64, 64), 0)]);
    let (files, warnings) = converted(&video, &["webm 32", "still.png"]).unwrap();
    assert_eq!([&files[0].0, &files[1].0], ["film.webm", "still.png"]);
    assert!(files[1].1.starts_with(b"\x89PNG") && warnings.is_empty());
    let header: SegmentHeader = SegmentReader::open(&files[0].1[..]).unwrap().header().clone();
    assert_eq!((header.params.width, header.params.height), (32, 32));
}
