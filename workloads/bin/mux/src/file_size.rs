//! Derives the bitrates of a video from the size that its file may have.

use request::conversion::AudioRequest;
use request::video::{BITRATE_EXCESS_MAX, BITRATES};
use runtime::Failure;

/// Bytes of a container: its headers, and the index or block header of each frame and packet.
const HEADER_BYTES: f64 = 1_500.0;
const PACKET_BYTES: f64 = 10.0;
const AUDIO_PACKETS_PER_SECOND: f64 = 50.0;

/// The default bitrate of the audio is a share of the file's, within these bits per second.
const AUDIO_SHARE: f64 = 0.2;
const AUDIO_BITRATES: (f64, f64) = (24_000.0, 128_000.0);

/// The audio encoders have a variable bitrate, which may average this much above the nominal one.
const AUDIO_EXCESS_MAX: f64 = 1.25;

/// Returns the bitrate of the video track and the audio for a file of at most `bytes`.
pub fn bitrates(
    bytes: u64,
    seconds: f64,
    frames: f64,
    audio: AudioRequest,
) -> Result<(u32, AudioRequest), Failure> {
    let all = (bytes as f64 - HEADER_BYTES - PACKET_BYTES * frames) * 8.0 / seconds;
    let audio = match audio {
        AudioRequest::Default => {
            let bitrate = (all * AUDIO_SHARE).clamp(AUDIO_BITRATES.0, AUDIO_BITRATES.1);
            AudioRequest::Bitrate(bitrate as u32 / 1000 * 1000)
        }
        given => given,
    };
    let of_audio = match audio {
        AudioRequest::Bitrate(bitrate) => {
            f64::from(bitrate) * AUDIO_EXCESS_MAX + PACKET_BYTES * AUDIO_PACKETS_PER_SECOND * 8.0
        }
        _ => 0.0,
    };
    let of_video = ((all - of_audio) / BITRATE_EXCESS_MAX) as u32;
    if of_video < *BITRATES.start() {
        return Err(Failure::Usage(format!(
            "{bytes} bytes are too few for {seconds:.1} seconds; write a larger `filesize`, a \
             shorter range, or a lower bitrate for `audio`"
        )));
    }
    Ok((of_video.min(*BITRATES.end()), audio))
}

/// Rejects a finished file that exceeds its size.
pub fn check(bytes: u64, bytes_max: u64) -> Result<(), Failure> {
    if bytes > bytes_max {
        return Err(Failure::Input(format!(
            "the video needs {bytes} bytes, but `filesize` allows {bytes_max}; write a smaller \
             size, a lower `fps`, or a larger `filesize`"
        )));
    }
    Ok(())
}
