//! Corrupt and undecodable segments.

use super::{converted, file_of, params, pictures_of, scene, segment};
use container::segment::{Codec, CodecParams, SegmentReader};

fn error_of(segment: &[u8]) -> String {
    converted(segment, &["webm"]).unwrap_err().to_string()
}

#[test]
fn a_corrupt_frame_is_dropped_with_a_warning() {
    let pictures: Vec<_> = (0..6).map(|shift| scene((64, 64), shift)).collect();
    let mut video = segment(params((64, 64)), &pictures);
    let frames = SegmentReader::open(&video[..]).unwrap().header().frames.clone();
    let last = frames[5].bytes as usize;
    let start = video.len() - last;
    video[start..].fill(0);
    let (files, warnings) = converted(&video, &["y4m"]).unwrap();
    assert_eq!(pictures_of(&files[0].1).len(), 5);
    assert!(
        warnings[0].starts_with("1 of 6 frames are corrupt and were dropped: "),
        "{warnings:?}"
    );
}

#[test]
fn no_corrupt_byte_causes_a_panic() {
    let pictures: Vec<_> = (0..3).map(|shift| scene((64, 64), shift)).collect();
    let video = segment(params((64, 64)), &pictures);
    for index in 0..video.len() {
        let mut video = video.clone();
        video[index] ^= 0x55;
        let _ = converted(&video, &["png"]);
    }
}

#[test]
fn an_undecodable_segment_is_rejected_with_a_reason() {
    let video = |params| segment(params, &[scene((64, 64), 0)]);
    assert!(error_of(b"RIFF").contains("this is not a video segment"));
    let wrong = CodecParams { codec: Codec::H264, extradata: vec![1, 2], ..params((64, 64)) };
    assert!(error_of(&video(wrong)).starts_with("cannot decode the H.264 video: "));
    let wrong = CodecParams { codec: Codec::Vp8, ..params((64, 64)) };
    assert!(error_of(&video(wrong)).starts_with("cannot decode the VP8 video: "));
    assert!(!file_of(&video(params((64, 64))), "webm").is_empty());
}
