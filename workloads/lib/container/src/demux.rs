//! Indexes a video file with FFmpeg's demuxers.

mod audio;
mod order;
mod video;

use crate::movie::{ALPHA_WARNING, Movie, NS_PER_SECOND};
use crate::slice::Slice;
use audio::AudioIndex;
use ffmpeg::select::{self, Wanted};
use ffmpeg::{Damage, Demuxer, Kind, Mode, Track};
use runtime::Failure;
use std::cell::RefCell;
use std::io::{Read, Seek};
use video::VideoIndex;

const CONVERT: &str = "convert it first: ffmpeg -i INPUT -pix_fmt yuv420p new.mp4";
const CONVERT_AUDIO: &str =
    "omit it with `audio=no`, or convert it first: ffmpeg -i INPUT -c:v copy -c:a flac new.mkv";

/// The tracks to read, each by its number or language. `None` selects the best one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selection<'a> {
    pub video: Option<&'a str>,
    pub audio: Option<&'a str>,
    pub omits_audio: bool,
}

/// Reads all packets of the selected tracks.
pub fn demux<R: Read + Seek>(slice: &mut Slice<R>, wanted: Selection) -> Result<Movie, Failure> {
    let slice = RefCell::new(slice);
    let mut demuxer = open(&slice)?;
    let tracks = demuxer.tracks().to_vec();
    let best_video = |partner| {
        let wanted = Wanted { choice: wanted.video, partner, remedy: CONVERT };
        select::video(&tracks, wanted)?.ok_or_else(|| {
            Failure::input("the file has no video track; convert its audio to opus, flac or wav")
        })
    };
    let partner = Some(best_video(None)?);
    let wanted_audio = Wanted { choice: wanted.audio, partner, remedy: CONVERT_AUDIO };
    let select::Audio { track: audio_track, notes } = match wanted.omits_audio {
        true => select::Audio::default(),
        false => select::audio(&tracks, wanted_audio, || open(&slice).ok())?,
    };
    // An audio track that the user has named can be in another program.
    let video_track = best_video(audio_track)?;
    demuxer.select([video_track].into_iter().chain(audio_track).map(|it| it.index).collect());

    let (mut video, mut audio) = (VideoIndex::new(video_track), audio_track.map(AudioIndex::new));
    while let Some((packet, read_to)) = demuxer.next_packet() {
        if packet.is_encrypted {
            return Err(select::encrypted());
        }
        if packet.has_palette {
            return Err(Failure::Input(format!(
                "video with a palette is not supported; {CONVERT}"
            )));
        }
        let slice = &mut **slice.borrow_mut();
        match &mut audio {
            Some(audio) if packet.track != video_track.index => {
                audio.add(slice, &packet, read_to)?
            }
            _ => video.add(slice, &packet, read_to)?,
        }
    }

    let mut warnings = warnings(demuxer.damage(), video_track, video.start());
    warnings.extend(notes);
    let other_videos = select::omitted(&tracks, Kind::Video, Some(video_track));
    let omitted = other_videos.filter(|_| wanted.video.is_none()).into_iter();
    let omitted = omitted.chain(select::omitted(&tracks, Kind::Subtitles, None)).collect();
    let (video, audio) = (video.finish(&mut warnings), audio.and_then(AudioIndex::finish));
    Ok(Movie { video, audio, warnings, omitted })
}

fn open<'a, R: Read + Seek>(slice: &'a RefCell<&mut Slice<R>>) -> Result<Demuxer<'a>, Failure> {
    let length = slice.borrow().length();
    if length == 0 {
        return Err(Failure::input("the file is empty; copy or record the video again"));
    }
    let read = |offset, buffer: &mut [u8]| {
        let mut slice = slice.borrow_mut();
        slice.reader_at(offset).ok().and_then(|reader| reader.read(buffer).ok()).unwrap_or(0)
    };
    match Demuxer::open(read, length, c"", Mode::Index) {
        Ok(Some(demuxer)) => Ok(demuxer),
        Ok(None) => {
            Err(Failure::Input(format!("unknown video format; if it is a video, {CONVERT}")))
        }
        Err(error) if error.is_missing_index() => Err(Failure::input(
            "the video is truncated before its index (`moov` box), which cameras write last; copy \
             it again, or repair it, for example with untrunc",
        )),
        Err(error) => Err(Failure::Input(format!("the video's header is corrupt: {error}"))),
    }
}

/// Returns the notes about damage, and about the properties of a track that the output lacks.
fn warnings(damage: Damage, track: &Track, start_ns: i64) -> Vec<String> {
    let resumed = damage.resumed_at.map(|time| {
        let seconds = (time - start_ns).max(0) as f64 / NS_PER_SECOND as f64;
        format!("the video is damaged, first before {seconds:.1} seconds; the damage is skipped")
    });
    let notes = [
        (damage.is_truncated, "the video is truncated; it ends with its last complete frame"),
        (damage.has_late_track, "a track that begins in the middle of the file is left out"),
        (track.has_alpha, ALPHA_WARNING),
        (track.needs_dolby_vision, "Dolby Vision profile 5 is not supported; the colors are wrong"),
    ];
    let notes = notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_string());
    resumed.into_iter().chain(notes).collect()
}
