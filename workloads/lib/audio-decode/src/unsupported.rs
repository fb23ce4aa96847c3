//! Errors that name an unsupported file type or codec, and a remedy.

use runtime::Failure;

const SUPPORTED: &str =
    "supported formats are wav, flac, mp3, ogg, opus, m4a, aac, aiff, au, caf and webm";

const CONVERT: &str = "convert it to flac first, for example with ffmpeg";

/// Offset, magic bytes, file type and remedy.
const SIGNATURES: &[(usize, &[u8], &str, &str)] = &[
    (0, b"MThd", "a MIDI file", "render it with a synthesizer first"),
    (0, b"\x30\x26\xb2\x75", "a WMA or WMV file", CONVERT),
    (0, b"#!AMR", "an AMR file", CONVERT),
    (0, b".snd", "an AU file with an unsupported encoding", CONVERT),
    (0, b"riff\x2e\x91\xcf\x11", "a Wave64 file", CONVERT),
    (0, b"wvpk", "a WavPack file", CONVERT),
    (0, b"MAC ", "a Monkey's Audio file", CONVERT),
    (0, b"MPCK", "a Musepack file", CONVERT),
    (0, b"MP+", "a Musepack file", CONVERT),
    (0, b"TTA1", "a True Audio file", CONVERT),
    (0, b"DSD ", "a DSD file", CONVERT),
    (0, b"FRM8", "a DSD file", CONVERT),
    (0, b"\x0b\x77", "a Dolby Digital file", CONVERT),
    (0, b"\x7f\xfe\x80\x01", "a DTS file", CONVERT),
    (0, b".RMF", "a RealMedia file", CONVERT),
    (0, b"FLV", "a Flash video", CONVERT),
    (8, b"AVI ", "an AVI video", CONVERT),
    (0, b"\0\0\x01\xba", "an MPEG video", CONVERT),
    (188, b"G\x40", "an MPEG transport stream", CONVERT),
    (0, b"PK\x03\x04", "a ZIP archive", "unpack it first"),
    (0, b"\x1f\x8b", "a gzip file", "unpack it first"),
    (0, b"<", "an HTML or XML document", "download the audio file itself"),
    (0, b"#EXTM3U", "a playlist", "download the audio file itself"),
    (8, b"WEBP", "an image", "use the workload `image`"),
    (0, b"\x89PNG", "an image", "use the workload `image`"),
    (0, b"\xff\xd8\xff", "an image", "use the workload `image`"),
];

fn find(bytes: &[u8]) -> Option<(&'static str, &'static str)> {
    let is = |offset: usize, name| bytes.get(offset..).is_some_and(|rest| rest.starts_with(name));
    let (_, _, name, remedy) = SIGNATURES.iter().find(|(offset, name, ..)| is(*offset, name))?;
    Some((name, remedy))
}

pub fn is_known(bytes: &[u8]) -> bool {
    find(bytes).is_some()
}

/// Returns the error for a file without a supported container.
pub fn file_type(bytes: &[u8]) -> Failure {
    Failure::Input(match find(bytes) {
        _ if bytes.is_empty() => format!("the slice is empty; {SUPPORTED}"),
        Some((name, remedy)) => {
            format!("this is {name}, not a supported audio file; {remedy}")
        }
        None => format!("unknown audio format; {SUPPORTED}"),
    })
}

/// Identifiers of unsupported codecs in MP4, Ogg and Matroska, and their names.
const CODEC_IDS: &[(&[u8], &str)] = &[
    (b"samr", "AMR"),
    (b"sawb", "AMR-WB"),
    (b"ac-3", "Dolby Digital"),
    (b"ec-3", "Dolby Digital Plus"),
    (b"ac-4", "Dolby AC-4"),
    (b"dtsc", "DTS"),
    (b"sqcp", "QCELP"),
    (b"Speex   ", "Speex"),
    (b"A_AC3", "Dolby Digital"),
    (b"A_EAC3", "Dolby Digital Plus"),
    (b"A_DTS", "DTS"),
    (b"A_TRUEHD", "Dolby TrueHD"),
];

/// Format tags of unsupported codecs in WAV, and their names.
const WAV_FORMAT_TAGS: &[(u16, &str)] = &[
    (0x0014, "G.723"),
    (0x0022, "TrueSpeech"),
    (0x0042, "G.723.1"),
    (0x0045, "G.726"),
    (0x0064, "G.726"),
    (0x0065, "G.722"),
    (0x0083, "G.729"),
    (0x0130, "ACELP"),
    (0x0161, "WMA"),
    (0x0270, "ATRAC3"),
    (0x028f, "G.722"),
    (0x2000, "Dolby Digital"),
    (0x2001, "DTS"),
];

/// Returns an error if the format tag is that of a known, unsupported codec.
pub fn wav_codec(format: u16) -> Option<Failure> {
    let (_, name) = WAV_FORMAT_TAGS.iter().find(|(number, _)| *number == format)?;
    Some(unsupported_codec("WAV", name))
}

/// Bytes at each end of a file that are searched for a codec identifier.
const SEARCH_BYTES: usize = 65_536;

/// Returns an error if the file contains the identifier of a known, unsupported codec.
pub fn codec(container: &str, bytes: &[u8]) -> Option<Failure> {
    let ends = [
        &bytes[..bytes.len().min(SEARCH_BYTES)],
        &bytes[bytes.len().saturating_sub(SEARCH_BYTES)..],
    ];
    let has = |name: &[u8]| ends.iter().any(|end| end.windows(name.len()).any(|at| at == name));
    let (_, name) = CODEC_IDS.iter().find(|(name, _)| has(name))?;
    Some(unsupported_codec(container, name))
}

fn unsupported_codec(container: &str, name: &str) -> Failure {
    Failure::Input(format!("the {container} file uses the unsupported codec {name}; {CONVERT}"))
}

/// Returns the error for a feature that a demuxer or decoder does not support.
pub fn feature(container: &str, reason: &str) -> Failure {
    Failure::Input(format!("the {container} file is not supported: {reason}; {CONVERT}"))
}
