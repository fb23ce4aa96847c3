//! Whisper: the log-mel spectrogram, the timestamp rules, and transcription.

use std::f64::consts::{PI, TAU};

use hf_model::config::Config;
use hf_model::tokenizer::{AddSpecialTokens, Tokenizer};
use serde_json::{Value, json};

use crate::transcriber::activity::Activity;
use crate::transcriber::alignment::{split_words, warp};
use crate::transcriber::log_mel::{LogMel, SAMPLE_RATE};
use crate::transcriber::special_tokens::{Segment, SpecialTokens};

use super::tiny_model::{TinyModel, byte_tokenizer, noise};
use super::{assert_close, failure, run};

/// Special tokens in Whisper's order, from ID 256. The timestamp tokens follow them.
const SPECIAL_TOKENS: [&str; 9] = [
    "<|endoftext|>",
    "<|startoftranscript|>",
    "<|en|>",
    "<|de|>",
    "<|translate|>",
    "<|transcribe|>",
    "<|startofprev|>",
    "<|nospeech|>",
    "<|notimestamps|>",
];
const END: u32 = 256;
const TIMESTAMP: u32 = 265;
const TIMESTAMPS: usize = 1_501;

fn whisper() -> TinyModel {
    let (dim, ffn_dim, vocab_size) = (16, 24, TIMESTAMP as usize + TIMESTAMPS);
    let mut model = TinyModel {
        config: json!({
            "model_type": "whisper", "d_model": dim, "num_mel_bins": 80, "vocab_size": vocab_size,
            "encoder_layers": 1, "encoder_attention_heads": 2, "encoder_ffn_dim": ffn_dim,
            "decoder_layers": 1, "decoder_attention_heads": 2, "decoder_ffn_dim": ffn_dim,
            "max_source_positions": 1_500, "max_target_positions": 40,
            "activation_function": "gelu", "suppress_tokens": [7], "begin_suppress_tokens": [32],
        }),
        ..TinyModel::default()
    };
    model.files.insert("tokenizer.json", byte_tokenizer(&SPECIAL_TOKENS));
    model.weights("model.encoder.conv1", &[dim, 80, 3]);
    model.vector("model.encoder.conv1.bias", dim, 0.0);
    model.weights("model.encoder.conv2", &[dim, dim, 3]);
    model.vector("model.encoder.conv2.bias", dim, 0.0);
    model.weights("model.encoder.embed_positions", &[1_500, dim]);
    model.weights("model.decoder.embed_positions", &[40, dim]);
    model.weights("model.decoder.embed_tokens", &[vocab_size, dim]);
    for part in ["encoder", "decoder"] {
        let name = |name: &str| format!("model.{part}.layers.0.{name}");
        let attentions: &[&str] =
            if part == "encoder" { &["self_attn"] } else { &["self_attn", "encoder_attn"] };
        for attention in attentions {
            for projection in ["q", "v", "out"] {
                model.linear(&name(&format!("{attention}.{projection}_proj")), dim, dim);
            }
            model.weights(&name(&format!("{attention}.k_proj")), &[dim, dim]);
            model.norm(&name(&format!("{attention}_layer_norm")), dim);
        }
        model.linear(&name("fc1"), ffn_dim, dim);
        model.linear(&name("fc2"), dim, ffn_dim);
        model.norm(&name("final_layer_norm"), dim);
        model.norm(&format!("model.{part}.layer_norm"), dim);
    }
    model
}

fn special_tokens() -> SpecialTokens {
    let folder = whisper().save_without_weights();
    let tokenizer = Tokenizer::load(folder.path()).unwrap();
    SpecialTokens::load(&Config::load(folder.path()).unwrap(), &Value::Null, &tokenizer).unwrap()
}

/// Returns noise that is switched on and off five times a second.
pub fn syllables(seconds: usize) -> Vec<f32> {
    let samples = noise(3, seconds * SAMPLE_RATE).into_iter().enumerate();
    samples
        .map(|(at, x)| if (at * 5 / SAMPLE_RATE).is_multiple_of(2) { x / 10.0 } else { 0.0 })
        .collect()
}

fn transcript(model: &TinyModel, arguments: &[&str], samples: &[f32]) -> Value {
    let output = run(model, &[&["json"], arguments].concat(), &wav(samples));
    serde_json::from_slice(&output.unwrap()).unwrap()
}

/// Returns a 16-bit mono WAV file.
fn wav(samples: &[f32]) -> Vec<u8> {
    let bytes = 2 * samples.len() as u32;
    let mut file = b"RIFF".to_vec();
    file.extend((36 + bytes).to_le_bytes());
    file.extend(b"WAVEfmt \x10\0\0\0\x01\0\x01\0");
    file.extend((SAMPLE_RATE as u32).to_le_bytes());
    file.extend((2 * SAMPLE_RATE as u32).to_le_bytes());
    file.extend(b"\x02\0\x10\0data");
    file.extend(bytes.to_le_bytes());
    file.extend(samples.iter().flat_map(|sample| ((sample * 32_767.0) as i16).to_le_bytes()));
    file
}

/// Checks the loudest mel bin of pure tones, and the first mel bin of noise against a DFT in f64.
#[test]
fn the_log_mel_spectrogram_matches_a_dft() {
    let tone = |hertz: f64| -> Vec<f32> {
        (0..SAMPLE_RATE)
            .map(|at| (TAU * hertz * at as f64 / SAMPLE_RATE as f64).sin() as f32 / 2.0)
            .collect()
    };
    let log_mel = LogMel::new(80);
    // Below 1,000 Hz a mel is 66.7 Hz. The 80 bins span 45.245 mels.
    let mel_bin = |hertz: f64| hertz / (200.0 / 3.0) * 81.0 / 45.245 - 1.0;
    for hertz in [200.0, 440.0, 900.0] {
        let frames = log_mel.compute(&tone(hertz));
        let frame = &frames[50 * 80..][..80];
        let loudest = (0..80).max_by(|a, b| frame[*a].total_cmp(&frame[*b])).unwrap();
        assert!((loudest as f64 - mel_bin(hertz)).abs() <= 1.0, "{hertz} Hz: {loudest}");
    }
    let audio = noise(1, SAMPLE_RATE);
    let output = log_mel.compute(&audio);
    let window = |at: usize| 0.5 - 0.5 * (2.0 * PI * at as f64 / 400.0).cos();
    let power = |frame: usize, bin: usize| {
        let sum = |turn: fn(f64) -> f64| -> f64 {
            let samples = audio[frame * 160 - 200..][..400].iter().enumerate();
            let angle = |at: usize| TAU * (bin * at) as f64 / 400.0;
            samples.map(|(at, one)| f64::from(*one) * window(at) * turn(angle(at))).sum()
        };
        sum(f64::sin).powi(2) + sum(f64::cos).powi(2)
    };
    // The first filter is a triangle from 0 to twice 37.238 Hz, which contains only the 40 Hz bin.
    let edge = 45.245 / 81.0 * 200.0 / 3.0;
    let height = (2.0 - 40.0 / edge) * 2.0 / (2.0 * edge);
    for frame in [10, 47] {
        let reference = ((power(frame, 1) * height).log10() + 4.0) / 4.0;
        assert_close(&output[frame * 80..][..1], &[reference], 1e-3);
    }
}

#[test]
fn timestamp_tokens_follow_whispers_rules() {
    let special = special_tokens();
    let allowed = |part: &[u32]| {
        // Text tokens are more likely than timestamps, so no timestamp is forced.
        let mut logits = vec![0.0; TIMESTAMP as usize + TIMESTAMPS];
        logits[..TIMESTAMP as usize].fill(20.0);
        special.suppress(&mut logits, part);
        let is_allowed = |token: u32| logits[token as usize] > f32::MIN;
        let first = (TIMESTAMP..TIMESTAMP + TIMESTAMPS as u32).find(|token| is_allowed(*token));
        (is_allowed(65), is_allowed(END), first.map(|token| token - TIMESTAMP))
    };
    // A chunk starts with a timestamp, followed by text.
    assert_eq!(allowed(&[]), (false, false, Some(0)));
    assert_eq!(allowed(&[TIMESTAMP + 5]), (true, true, None));
    assert_eq!(allowed(&[TIMESTAMP + 5, 65]), (true, true, Some(6)));
    // A closing timestamp is followed by an opening one, or by the end of the text.
    assert_eq!(allowed(&[TIMESTAMP + 5, 65, TIMESTAMP + 9]), (false, true, Some(9)));
    assert_eq!(allowed(&[TIMESTAMP + 5, 65, TIMESTAMP + 9, TIMESTAMP + 9]), (true, true, None));
    let mut logits = vec![0.0; TIMESTAMP as usize + TIMESTAMPS];
    special.suppress(&mut logits, &[TIMESTAMP, 65]);
    assert_eq!((logits[66], logits[7]), (f32::MIN, f32::MIN), "a timestamp is forced");
}

#[test]
fn an_unfinished_segment_is_decoded_again() {
    let special = special_tokens();
    let segment = |start, end, token| Segment { start, end, tokens: vec![token] };
    let whole = [TIMESTAMP, 65, TIMESTAMP + 9, TIMESTAMP + 9, 66, TIMESTAMP + 20];
    assert_eq!(special.split(&whole, 1_500), (vec![segment(0, 9, 65), segment(9, 20, 66)], 1_500));
    assert_eq!(special.split(&whole[..4], 1_500), (vec![segment(0, 9, 65)], 9));
    assert_eq!(special.split(&whole[..5], 1_500), (vec![segment(0, 9, 65)], 9));
    assert_eq!(special.split(&whole[..2], 700), (vec![segment(0, 700, 65)], 700));
}

#[test]
fn audio_is_transcribed_in_each_format() {
    let (model, audio) = (whisper(), wav(&syllables(2)));
    let transcribe =
        |arguments: &[&str]| String::from_utf8(run(&model, arguments, &audio).unwrap()).unwrap();
    let json: Value = serde_json::from_str(&transcribe(&["json", "language=de"])).unwrap();
    assert_eq!((&json["language"], &json["duration"]), (&json!("de"), &json!(2.0)));
    assert!(transcribe(&["vtt", "language=de"]).starts_with("WEBVTT\n"));
    let text = transcribe(&["language=de"]);
    assert_eq!(text.trim(), json["text"]);
    let message = failure(&model, &["language=xx"], "");
    assert_eq!(message, "the model does not support the language `xx`; it supports en, de");
    let message = failure(&model, &[], "<!doctype html>");
    assert!(message.contains("not a supported audio file"), "{message}");
}

#[test]
fn silence_and_steady_noise_have_no_words() {
    let hiss: Vec<f32> = noise(5, 3 * SAMPLE_RATE).iter().map(|x| x / 20.0).collect();
    let hum: Vec<f32> = (0..3 * SAMPLE_RATE).map(|at| (at as f32 / 51.0).sin() / 2.0).collect();
    for background in [vec![0.0; 3 * SAMPLE_RATE], hiss, hum] {
        assert_eq!(transcript(&whisper(), &[], &background)["segments"], json!([]));
        let mut mixed = background;
        crate::math::add(&mut mixed[2 * SAMPLE_RATE..], &syllables(1));
        let active = Activity::detect(&mixed).within(0..mixed.len());
        assert_eq!(active, Some(2 * SAMPLE_RATE..3 * SAMPLE_RATE));
    }
}

#[test]
fn a_pause_before_the_speech_only_shifts_the_times() {
    let after = |seconds: usize| {
        let samples = [vec![0.0; seconds * SAMPLE_RATE], syllables(2)].concat();
        transcript(&whisper(), &["words"], &samples)
    };
    let (early, late) = (after(2), after(42));
    assert_eq!((&early["text"], &early["language"]), (&late["text"], &late["language"]));
    for list in ["segments", "words"] {
        let start = |output: &Value| output[list][0]["start"].as_f64().unwrap();
        assert!(start(&early) >= 1.8 && (start(&late) - start(&early) - 40.0).abs() < 1e-6);
    }
}

#[test]
fn the_model_or_the_option_names_the_language() {
    let language = |generation: Value, arguments: &[&str]| {
        let mut model = whisper();
        model.files.insert("generation_config.json", generation.to_string());
        transcript(&model, arguments, &[0.0; 9])["language"].clone()
    };
    assert_eq!(language(json!({ "language": "German" }), &[]), "de");
    assert_eq!(language(json!({ "forced_decoder_ids": [[1, 259]] }), &[]), "de");
    assert_eq!(language(json!({ "language": "<|de|>" }), &["language=auto"]), "en");
    assert_eq!(language(json!({}), &["language=de-AT"]), "de");
    assert_eq!(language(json!({ "is_multilingual": false }), &["language=en"]), "en");
}

#[test]
fn a_prompt_conditions_the_decoder() {
    let logprob = |arguments: &[&str]| {
        transcript(&whisper(), arguments, &syllables(1))["segments"][0]["avg_logprob"].as_f64()
    };
    let long = format!("prompt={}", "a, ".repeat(50));
    assert_ne!(logprob(&[]).unwrap(), logprob(&[&long]).unwrap());
    assert!(failure(&whisper(), &["prompt=<|de|>"], "").contains("special token"));
}

#[test]
fn time_warping_follows_the_attention() {
    let row = |heard: std::ops::Range<usize>| -> Vec<f32> {
        (0..9).map(|at| if heard.contains(&at) { 1.0 } else { -1.0 }).collect()
    };
    assert_eq!(warp(&[row(0..2), row(2..7), row(7..9)]), [0, 2, 7]);
}

#[test]
fn words_keep_their_punctuation_and_whole_characters() {
    let tokenizer = Tokenizer::load(whisper().save_without_weights().path()).unwrap();
    let split = |text: &str, is_spaced| -> Vec<(String, usize)> {
        let tokens = tokenizer.encode(text, AddSpecialTokens::No).unwrap();
        let words = split_words(&tokenizer, &tokens, is_spaced).unwrap();
        words.into_iter().map(|word| (word.text, word.end)).collect()
    };
    assert_eq!(split(" für, it's", true), [(" für,".into(), 5), (" it's".into(), 11)]);
    assert_eq!(split("東京。", false), [("東".into(), 3), ("京。".into(), 6)]);
}
