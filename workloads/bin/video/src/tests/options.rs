//! Crop, frame rate, keyframe interval and bitrate.

use super::{converted, difference, file_of, params, pictures_of, scene, segment};
use crate::picture::Picture;
use container::segment::{CodecParams, SegmentHeader, SegmentReader};

fn header_of(segment: &[u8]) -> SegmentHeader {
    SegmentReader::open(segment).unwrap().header().clone()
}

/// Returns a segment of gradients that brighten, at 100 frames per second.
fn fade(frames: u32) -> Vec<u8> {
    let pictures: Vec<Picture> = (0..frames).map(|shift| scene((64, 48), shift)).collect();
    segment(params((64, 48)), &pictures)
}

/// Returns half a second of a moving texture, which needs more bits than any test allows it.
fn texture() -> Vec<u8> {
    let picture = |number: u32| {
        let mut picture = scene((96, 64), 0);
        for (index, sample) in (0_u32..).zip(&mut picture.planes[0]) {
            let noise = |seed: u32| (seed.wrapping_pow(2).wrapping_mul(2_654_435_761) >> 27) as u8;
            *sample += noise(index + number) + noise(index + 9_973 * number) / 2;
        }
        picture
    };
    segment(params((96, 64)), &(0..50).map(picture).collect::<Vec<_>>())
}

#[test]
fn a_crop_refers_to_the_auto_oriented_picture() {
    for orientation in 1..=8 {
        let video = segment(CodecParams { orientation, ..params((96, 64)) }, &[scene((96, 64), 0)]);
        let whole = pictures_of(&file_of(&video, "y4m")).remove(0);
        let expected = Picture::from_rows((32, 20), (16, 10), |plane, width, row| {
            let shift = u32::from(plane > 0);
            let start = ((6 >> shift) + row) * (whole.width >> shift) + (10 >> shift);
            &whole.planes[plane][start as usize..][..width as usize]
        });
        let found = pictures_of(&file_of(&video, "y4m crop=10,6,32x20")).remove(0);
        assert_eq!(difference(&expected, &found), 0, "{orientation}");
    }
    let scaled = pictures_of(&file_of(&fade(1), "y4m 10 crop=1,1,63x21")).remove(0);
    assert_eq!((scaled.width, scaled.height), (30, 10));
    let failure = converted(&fade(1), &["webm crop=2,0,64x48"]).unwrap_err().to_string();
    assert!(failure.contains("which has 64x48 pixels"), "{failure}");
}

#[test]
fn a_frame_rate_drops_or_repeats_frames() {
    let video = fade(8);
    let all = pictures_of(&file_of(&video, "y4m"));
    let twice: Vec<usize> = (0..16).map(|number| number / 2).collect();
    for (fps, numbers) in [("25", &[0, 4][..]), ("40", &[0, 2, 5, 7]), ("200", &twice)] {
        let expected: Vec<Picture> = numbers.iter().map(|number| all[*number].clone()).collect();
        assert!(pictures_of(&file_of(&video, &format!("y4m fps={fps}"))) == expected, "{fps}");
    }
    let header = header_of(&file_of(&video, "mp4 fps=29.97"));
    let times: Vec<i64> = header.frames.iter().map(|frame| frame.time).collect();
    assert_eq!((header.timescale, times, header.end), (30_000, vec![0, 1001, 2002], 3003));
}

#[test]
fn each_keyframe_interval_starts_with_a_keyframe() {
    let video = fade(25);
    for output in ["webm", "webm speed=8", "mp4"] {
        let header = header_of(&file_of(&video, &format!("{output} keyframes=0.075s")));
        let keyframes = header.frames.iter().filter(|frame| frame.is_keyframe);
        let times: Vec<i64> = keyframes.map(|frame| frame.time).collect();
        assert_eq!(times, [0, 80, 150, 230], "{output}");
    }
}

#[test]
fn a_segment_meets_its_bitrate_or_warns() {
    let video = texture();
    for output in ["webm", "webm speed=8", "mp4"] {
        for kbps in [150, 800] {
            let bytes = file_of(&video, &format!("{output} bitrate={kbps}k")).len();
            let share = bytes as f64 * 8.0 / 0.5 / f64::from(kbps * 1000);
            assert!((0.9..=1.05).contains(&share), "{output} at {kbps}k: {share}");
        }
        let (_, warnings) = converted(&video, &[&format!("{output} bitrate=10k")]).unwrap();
        assert!(warnings.concat().contains("exceed the bitrate"), "{output}: {warnings:?}");
    }
}
