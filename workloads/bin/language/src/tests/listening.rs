//! Whisper: the spectrum, the rules of its marks, and a whole sound.

use std::f64::consts::{PI, TAU};

use serde_json::json;

use super::tiny::{Tiny, bytes_tokenizer, noise};
use super::{answer, assert_near, failure};
use crate::config::Config;
use crate::speech::marks::{Marks, Passage};
use crate::speech::spectrum::{RATE, Spectrum};
use crate::words::Words;

/// Marks in the order of Whisper's vocabulary, from the token 256 on. Those of time follow.
const MARKS: [&str; 8] = [
    "<|endoftext|>",
    "<|startoftranscript|>",
    "<|en|>",
    "<|de|>",
    "<|translate|>",
    "<|transcribe|>",
    "<|nospeech|>",
    "<|notimestamps|>",
];
const END: u32 = 256;
const TIME: u32 = 264;
const TIMES: usize = 1_501;

fn whisper() -> Tiny {
    let (width, inner, words) = (16, 24, TIME as usize + TIMES);
    let mut model = Tiny {
        config: json!({
            "model_type": "whisper", "d_model": width, "num_mel_bins": 80, "vocab_size": words,
            "encoder_layers": 1, "encoder_attention_heads": 2, "encoder_ffn_dim": inner,
            "decoder_layers": 1, "decoder_attention_heads": 2, "decoder_ffn_dim": inner,
            "max_source_positions": 1_500, "max_target_positions": 40,
            "activation_function": "gelu", "suppress_tokens": [7], "begin_suppress_tokens": [32],
        }),
        ..Tiny::default()
    };
    model.files.insert("tokenizer.json", bytes_tokenizer(&MARKS));
    model.weights("model.encoder.conv1", &[width, 80, 3]);
    model.vector("model.encoder.conv1.bias", width, 0.0);
    model.weights("model.encoder.conv2", &[width, width, 3]);
    model.vector("model.encoder.conv2.bias", width, 0.0);
    model.weights("model.encoder.embed_positions", &[1_500, width]);
    model.weights("model.decoder.embed_positions", &[40, width]);
    model.weights("model.decoder.embed_tokens", &[words, width]);
    for part in ["encoder", "decoder"] {
        let name = |name: &str| format!("model.{part}.layers.0.{name}");
        let attentions: &[&str] =
            if part == "encoder" { &["self_attn"] } else { &["self_attn", "encoder_attn"] };
        for attention in attentions {
            for side in ["q", "v", "out"] {
                model.linear(&name(&format!("{attention}.{side}_proj")), width, width);
            }
            model.weights(&name(&format!("{attention}.k_proj")), &[width, width]);
            model.norm(&name(&format!("{attention}_layer_norm")), width);
        }
        model.linear(&name("fc1"), inner, width);
        model.linear(&name("fc2"), width, inner);
        model.norm(&name("final_layer_norm"), width);
        model.norm(&format!("model.{part}.layer_norm"), width);
    }
    model
}

fn marks() -> Marks {
    let folder = whisper().save_without_weights();
    let words = Words::read(folder.path()).unwrap();
    Marks::read(folder.path(), &Config::read(folder.path()).unwrap(), &words).unwrap()
}

/// Returns a WAV of one channel with 16 bits.
fn wav(samples: &[f32]) -> Vec<u8> {
    let bytes = 2 * samples.len() as u32;
    let mut file = b"RIFF".to_vec();
    file.extend((36 + bytes).to_le_bytes());
    file.extend(b"WAVEfmt \x10\0\0\0\x01\0\x01\0");
    file.extend((RATE as u32).to_le_bytes());
    file.extend((2 * RATE as u32).to_le_bytes());
    file.extend(b"\x02\0\x10\0data");
    file.extend(bytes.to_le_bytes());
    file.extend(samples.iter().flat_map(|sample| ((sample * 32_767.0) as i16).to_le_bytes()));
    file
}

/// The transform of one moment in plain floats, and the loudest band of a pure tone.
#[test]
fn the_spectrum_is_that_of_fourier() {
    let tone = |hertz: f64| -> Vec<f32> {
        (0..RATE).map(|at| (TAU * hertz * at as f64 / RATE as f64).sin() as f32 / 2.0).collect()
    };
    let spectrum = Spectrum::new(80);
    // A band has 66.7 Hz up to 1,000 Hz in steps of the ear, of which 80 bands take 45.245.
    let band = |hertz: f64| hertz / (200.0 / 3.0) * 81.0 / 45.245 - 1.0;
    for hertz in [200.0, 440.0, 900.0] {
        let moments = spectrum.of(&tone(hertz));
        let moment = &moments[50 * 80..][..80];
        let loudest = (0..80).max_by(|a, b| moment[*a].total_cmp(&moment[*b])).unwrap();
        assert!((loudest as f64 - band(hertz)).abs() <= 1.0, "{hertz} Hz in the band {loudest}");
    }
    // All bands together have the energy of noise by plain sums (Parseval), as they share it.
    let sound = noise(1, RATE);
    let found = spectrum.of(&sound);
    let window = |at: usize| 0.5 - 0.5 * (2.0 * PI * at as f64 / 400.0).cos();
    let power = |moment: usize, wave: usize| {
        let sum = |turn: fn(f64) -> f64| -> f64 {
            let samples = sound[moment * 160 - 200..][..400].iter().enumerate();
            let angle = |at: usize| TAU * (wave * at) as f64 / 400.0;
            samples.map(|(at, one)| f64::from(*one) * window(at) * turn(angle(at))).sum()
        };
        sum(f64::sin).powi(2) + sum(f64::cos).powi(2)
    };
    // The first band is a triangle from 0 to twice 37.238 Hz, in which only 40 Hz lies.
    let edge = 45.245 / 81.0 * 200.0 / 3.0;
    let height = (2.0 - 40.0 / edge) * 2.0 / (2.0 * edge);
    for moment in [10, 47] {
        let plain = ((power(moment, 1) * height).log10() + 4.0) / 4.0;
        assert_near(&found[moment * 80..][..1], &[plain], 1e-3);
    }
}

#[test]
fn marks_of_time_follow_their_rules() {
    let marks = marks();
    let allowed = |part: &[u32]| {
        // Words are likelier than marks, or else a mark would be due.
        let mut scores = vec![0.0; TIME as usize + TIMES];
        scores[..TIME as usize].fill(20.0);
        marks.restrict(&mut scores, part);
        let is_allowed = |token: u32| scores[token as usize] > f32::MIN;
        let first = (TIME..TIME + TIMES as u32).find(|token| is_allowed(*token));
        (is_allowed(65), is_allowed(END), first.map(|token| token - TIME))
    };
    // A part begins with a time, which a text follows.
    assert_eq!(allowed(&[]), (false, false, Some(0)));
    assert_eq!(allowed(&[TIME + 5]), (true, true, None));
    assert_eq!(allowed(&[TIME + 5, 65]), (true, true, Some(6)));
    // The end of a text is also the beginning of the next, or all ends.
    assert_eq!(allowed(&[TIME + 5, 65, TIME + 9]), (false, true, Some(9)));
    assert_eq!(allowed(&[TIME + 5, 65, TIME + 9, TIME + 9]), (true, true, None));
    let mut scores = vec![0.0; TIME as usize + TIMES];
    marks.restrict(&mut scores, &[TIME, 65]);
    assert_eq!((scores[66], scores[7]), (f32::MIN, f32::MIN), "all marks together are likelier");
}

#[test]
fn a_passage_that_is_cut_off_is_heard_again() {
    let marks = marks();
    let passage = |start, end, token| Passage { start, end, tokens: vec![token] };
    let whole = [TIME, 65, TIME + 9, TIME + 9, 66, TIME + 20];
    assert_eq!(marks.split(&whole, 1_500), (vec![passage(0, 9, 65), passage(9, 20, 66)], 1_500));
    assert_eq!(marks.split(&whole[..4], 1_500), (vec![passage(0, 9, 65)], 9));
    assert_eq!(marks.split(&whole[..5], 1_500), (vec![passage(0, 9, 65)], 9));
    assert_eq!(marks.split(&whole[..2], 700), (vec![passage(0, 700, 65)], 700));
}

#[test]
fn a_sound_is_written_down_in_each_form() {
    let (model, sound) = (whisper(), wav(&noise(3, 2 * RATE)));
    let write =
        |arguments: &[&str]| String::from_utf8(answer(&model, arguments, &sound).unwrap()).unwrap();
    let json: serde_json::Value = serde_json::from_str(&write(&["json", "language=de"])).unwrap();
    assert_eq!((&json["language"], &json["duration"]), (&json!("de"), &json!(2.0)));
    assert!(write(&["vtt", "language=de"]).starts_with("WEBVTT\n"));
    let text = write(&["language=de"]);
    assert_eq!(text.trim(), json["text"]);
    let refused = failure(&model, &["language=xx"], "");
    assert_eq!(refused, "the model does not know the language `xx`; it knows en, de");
    let refused = failure(&model, &[], "<!doctype html>");
    assert!(refused.contains("not a sound that can be read"), "{refused}");
}
