//! Errors that name an unsupported file type, and a remedy.

use runtime::Failure;

const SUPPORTED: &str =
    "supported formats are wav, flac, mp3, ogg, opus, m4a, aac, aiff, wma and most videos";

pub const CONVERT: &str = "convert it to flac first: ffmpeg -i INPUT new.flac";

/// Offset, magic bytes, file type and remedy.
const SIGNATURES: &[(usize, &[u8], &str, &str)] = &[
    (0, b"MThd", "a MIDI file", "render it with a synthesizer first"),
    (0, b"MPCK", "a Musepack file", CONVERT),
    (0, b"MP+", "a Musepack file", CONVERT),
    (0, b"TTA1", "a True Audio file", CONVERT),
    (0, b"DSD ", "a DSD file", CONVERT),
    (0, b"FRM8", "a DSD file", CONVERT),
    (0, b".RMF", "a RealMedia file", CONVERT),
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
