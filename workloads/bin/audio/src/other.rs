//! Files that are no sound, or one that cannot be read here: their names, and what to do.

use crate::failure::Failure;

const FORMS: &str = "wav, flac, mp3, ogg, opus, m4a, aac, aiff, au, caf and webm can be read";

const CONVERT: &str = "convert it to flac first, for example with ffmpeg";

/// First bytes, their offset, a name and a remedy.
const OTHERS: &[(usize, &[u8], &str, &str)] = &[
    (0, b"MThd", "a MIDI file", "render it with a synthesizer first"),
    (0, b"\x30\x26\xb2\x75", "a WMA or WMV file", CONVERT),
    (0, b"#!AMR", "an AMR file of a telephone", CONVERT),
    (0, b".snd", "an AU file of a rare kind", CONVERT),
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
    (0, b"\x1f\x8b", "compressed by gzip", "unpack it first"),
    (0, b"<", "a web page or another text", "download the sound itself"),
    (0, b"#EXTM3U", "a playlist", "download the sound itself"),
    (8, b"WEBP", "a picture", "use the workload media"),
    (0, b"\x89PNG", "a picture", "use the workload media"),
    (0, b"\xff\xd8\xff", "a picture", "use the workload media"),
];

fn find(bytes: &[u8]) -> Option<(&'static str, &'static str)> {
    let is = |offset: usize, name| bytes.get(offset..).is_some_and(|rest| rest.starts_with(name));
    let (_, _, name, remedy) = OTHERS.iter().find(|(offset, name, ..)| is(*offset, name))?;
    Some((name, remedy))
}

pub fn is_known(bytes: &[u8]) -> bool {
    find(bytes).is_some()
}

/// Says what the file is, if that is known.
pub fn explained(bytes: &[u8]) -> Failure {
    Failure::Sound(match find(bytes) {
        _ if bytes.is_empty() => format!("the slice is empty, not a sound; {FORMS}"),
        Some((name, remedy)) => {
            format!("this is {name}, not a sound that can be read; {remedy}")
        }
        None => format!("this is no sound of a known form; {FORMS}"),
    })
}

/// Codings that are often inside of other containers: how the container calls them, and a name.
const CODINGS: &[(&[u8], &str)] = &[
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

/// Codings of WAV files that no decoder here knows, by the first number of their header.
const IN_WAV: &[(u16, &str)] = &[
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

/// Says which coding of a WAV file cannot be read, if it is known.
pub fn in_wav(format: u16) -> Option<Failure> {
    let (_, name) = IN_WAV.iter().find(|(number, _)| *number == format)?;
    Some(Failure::Sound(format!("the WAV file has its sound as {name}; {CONVERT}")))
}

/// Bytes at both ends of a container in which the name of a coding is searched.
const SEARCHED: usize = 65_536;

/// Says which coding of a container cannot be read, if it is known.
pub fn coding(form: &str, bytes: &[u8]) -> Option<Failure> {
    let ends =
        [&bytes[..bytes.len().min(SEARCHED)], &bytes[bytes.len().saturating_sub(SEARCHED)..]];
    let has = |name: &[u8]| ends.iter().any(|end| end.windows(name.len()).any(|at| at == name));
    let (_, name) = CODINGS.iter().find(|(name, _)| has(name))?;
    Some(Failure::Sound(format!("the {form} file has its sound as {name}; {CONVERT}")))
}

/// Says why a form cannot be read, in the words of its decoder.
pub fn unsupported(form: &str, reason: &str) -> Failure {
    Failure::Sound(format!("the {form} file has a form that cannot be read: {reason}; {CONVERT}"))
}
