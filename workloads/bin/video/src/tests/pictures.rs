//! Sizes, turns, times and qualities of the new pictures.

use super::{coding, converted, difference, file_of, part, pictures_of, scene};
use crate::picture::Picture;
use crate::tone;
use film::part::{Codec, Coding, Colours, Head, PartReader};

/// Loss of a good quality on a smooth picture.
const LOSS_MAX: u8 = 6;

fn upright_size(coding: Coding, argument: &str) -> (u32, u32) {
    let size = (coding.width, coding.height);
    let part = part(coding, &[scene(size, 0)]);
    let picture = pictures_of(&file_of(&part, argument)).remove(0);
    (picture.width, picture.height)
}

#[test]
fn a_size_bounds_the_upright_picture() {
    let portrait = || Coding { orientation: 6, ..coding((320, 180)) };
    for (coding, word, expected) in [
        (coding((320, 180)), "90", (160, 90)),
        (portrait(), "90", (90, 160)),
        (portrait(), "90x90", (50, 90)),
        (coding((320, 180)), "160x", (160, 90)),
        (coding((320, 180)), "x45", (80, 46)),
        (coding((320, 180)), "720", (320, 180)),
        (coding((321, 181)), "", (320, 180)),
        (Coding { pixel_aspect: [16, 11], ..coding((352, 288)) }, "", (512, 288)),
        (Coding { pixel_aspect: [8, 9], ..coding((360, 240)) }, "", (360, 270)),
    ] {
        let found = upright_size(coding.clone(), &format!("y4m {word}"));
        assert_eq!(found, expected, "{coding:?} {word}");
    }
}

#[test]
fn each_orientation_becomes_upright() {
    let upright = scene((160, 96), 0);
    for orientation in 1..=8 {
        // A turn back is the same turn, but for the two quarter turns.
        let back = match orientation {
            6 => 8,
            8 => 6,
            same => same,
        };
        let stored = upright.clone().turned(back);
        let coding = Coding { orientation, ..coding((stored.width, stored.height)) };
        let found = pictures_of(&file_of(&part(coding, &[stored]), "y4m")).remove(0);
        assert!(difference(&upright, &found) <= LOSS_MAX, "{orientation}");
    }
}

#[test]
fn a_film_keeps_its_frames_and_times() {
    let pictures: Vec<Picture> = (0..12).map(|shift| scene((160, 90), 4 * shift)).collect();
    for (format, codec) in [("webm", Codec::Vp9), ("mp4", Codec::H264)] {
        let film = file_of(&part(coding((160, 90)), &pictures), &format!("{format} quality=95"));
        let head = PartReader::open(&film[..]).unwrap().head().clone();
        assert_eq!((head.coding.codec, head.coding.colours.matrix), (codec, 6));
        assert_eq!((head.ticks_per_second, head.end), (1000, 120));
        let times: Vec<i64> = head.frames.iter().map(|frame| frame.time).collect();
        assert_eq!(times, (0..12).map(|number| number * 10).collect::<Vec<_>>());
        let found = pictures_of(&file_of(&film, "y4m"));
        assert_eq!(found.len(), 12);
        for (picture, found) in pictures.iter().zip(&found) {
            assert!(difference(picture, found) <= LOSS_MAX, "{format}");
        }
    }
}

#[test]
fn an_animation_has_a_frame_for_each_picture_that_differs() {
    let duration_ms = |frame: &[u8]| u32::from_le_bytes([frame[12], frame[13], frame[14], 0]);
    for (shifts, expected) in [([0, 40, 40, 80], &[10, 20, 10][..]), ([0; 4], &[40])] {
        let pictures = shifts.map(|shift| scene((64, 48), shift));
        let file = file_of(&part(coding((64, 48)), &pictures), "webp 24");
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
fn a_picture_that_is_too_small_for_h264_becomes_webm() {
    for size in [(64, 10), (2, 64)] {
        let film = part(coding(size), &[scene(size, 0)]);
        let failure = converted(&film, &["mp4"]).unwrap_err().to_string();
        assert!(failure.ends_with("write a larger size, or webm"), "{failure}");
        assert!(converted(&film, &["webm"]).is_ok());
    }
}

#[test]
fn a_film_of_hdr_gets_ordinary_colours() {
    let hdr = Colours { primaries: 9, transfer: 16, matrix: 9, is_full_range: Some(false) };
    let film = part(Coding { colours: hdr, ..coding((64, 64)) }, &[scene((64, 64), 0)]);
    let new = file_of(&film, "webm");
    assert_eq!(PartReader::open(&new[..]).unwrap().head().coding.colours, tone::ORDINARY);
    let (bright, toned) = (pictures_of(&file_of(&film, "y4m")), scene((64, 64), 0));
    assert!(difference(&bright[0], &toned) > LOSS_MAX);
}

#[test]
fn frames_that_are_not_shown_are_left_out() {
    let pictures: Vec<Picture> = (0..6).map(|shift| scene((64, 64), 10 * shift)).collect();
    let film = part(coding((64, 64)), &pictures);
    let mut head = PartReader::open(&film[..]).unwrap().head().clone();
    let frames = film[film.len() - head.frame_bytes() as usize..].to_vec();
    head.frames.iter_mut().take(4).for_each(|frame| frame.is_shown = false);
    let found = pictures_of(&file_of(&[head.to_bytes(), frames].concat(), "y4m"));
    assert_eq!(found.len(), 2);
    assert!(difference(&pictures[4], &found[0]) <= LOSS_MAX);
}

#[test]
fn a_better_quality_is_larger() {
    let pictures: Vec<Picture> = (0..4).map(|shift| scene((320, 180), 9 * shift)).collect();
    let film = part(coding((320, 180)), &pictures);
    for format in ["webm", "mp4"] {
        let sizes: Vec<usize> = ["0", "40", "80", "100"]
            .map(|quality| file_of(&film, &format!("{format} quality={quality}")).len())
            .to_vec();
        assert!(sizes.is_sorted_by(|one, other| one < other), "{format}: {sizes:?}");
    }
}

#[test]
fn one_run_writes_several_outputs() {
    let film = part(coding((64, 64)), &[scene((64, 64), 0)]);
    let (files, notes) = converted(&film, &["webm 32", "still.png"]).unwrap();
    assert_eq!([&files[0].0, &files[1].0], ["film.webm", "still.png"]);
    assert!(files[1].1.starts_with(b"\x89PNG") && notes.is_empty());
    let head: Head = PartReader::open(&files[0].1[..]).unwrap().head().clone();
    assert_eq!((head.coding.width, head.coding.height), (32, 32));
}
