//! Damaged films, and films that cannot be converted.

use super::{coding, converted, file_of, part, pictures_of, scene};
use film::part::{Codec, Coding, PartReader};

fn refusal(part: &[u8]) -> String {
    converted(part, &["webm"]).unwrap_err().to_string()
}

#[test]
fn a_damaged_frame_is_left_out_with_a_note() {
    let pictures: Vec<_> = (0..6).map(|shift| scene((64, 64), shift)).collect();
    let mut film = part(coding((64, 64)), &pictures);
    let frames = PartReader::open(&film[..]).unwrap().head().frames.clone();
    let last = frames[5].bytes as usize;
    let start = film.len() - last;
    film[start..].fill(0);
    let (files, notes) = converted(&film, &["y4m"]).unwrap();
    assert_eq!(pictures_of(&files[0].1).len(), 5);
    assert!(notes[0].starts_with("1 of 6 frames are damaged and left out: "), "{notes:?}");
}

#[test]
fn no_damage_causes_a_panic() {
    let pictures: Vec<_> = (0..3).map(|shift| scene((64, 64), shift)).collect();
    let film = part(coding((64, 64)), &pictures);
    for index in 0..film.len() {
        let mut film = film.clone();
        film[index] ^= 0x55;
        let _ = converted(&film, &["png"]);
    }
}

#[test]
fn a_film_that_cannot_be_read_is_refused_with_a_reason() {
    let film = |coding| part(coding, &[scene((64, 64), 0)]);
    assert!(refusal(b"RIFF").contains("this is no part of a film"));
    let wrong = Coding { codec: Codec::H264, parameters: vec![1, 2], ..coding((64, 64)) };
    assert!(refusal(&film(wrong)).contains("parameter sets"));
    let wrong = Coding { codec: Codec::Vp8, ..coding((64, 64)) };
    assert!(refusal(&film(wrong)).starts_with("the film's VP8 cannot be read: "));
    assert!(!file_of(&film(coding((64, 64))), "webm").is_empty());
}
