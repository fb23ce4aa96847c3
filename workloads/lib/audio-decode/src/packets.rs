//! The packets of a stream's audio track, and what its container says about their duration.

use crate::container::Container;
use crate::input::{Input, Stream, truncation_warning};
use crate::tags::Tags;
use crate::unsupported;
use ffmpeg::{Demuxer, Kind, Mode, NS_PER_SECOND, Packet, Parameters, Track, select, track_file};
use runtime::Failure;

/// The iTunes tag with the encoder delay and padding.
const GAPLESS_TAG: &str = "ITUNSMPB";

/// The coarsest usual unit of an edit list: QuickTime's 1/600 second.
const EDIT_UNIT_NS: i64 = NS_PER_SECOND / 600;

pub struct Packets<'a> {
    input: &'a Input,
    stream: &'a Stream,
    source: Source<'a>,
    pub parameters: Parameters,
    /// The time at which the output starts, if that is not the time of the first sample.
    pub start: Option<i64>,
    /// The duration that the header declares.
    pub duration: Option<i64>,
    /// The first packet's time, which is negative by the encoder delay in MP4.
    first_pts: Option<i64>,
    track_index: usize,
    pub tags: Tags,
}

enum Source<'a> {
    Demuxer(Demuxer<'a>),
    TrackFile(track_file::Reader<'a>),
}

impl<'a> Packets<'a> {
    pub fn open(
        input: &'a Input,
        stream: &'a Stream,
        choice: Option<&str>,
    ) -> Result<Self, Failure> {
        let new = |source, parameters, start| Self {
            input,
            stream,
            source,
            parameters,
            start,
            duration: None,
            first_pts: None,
            track_index: 0,
            tags: Tags::default(),
        };
        if stream.container == Container::Track {
            let reader = track_file::Reader::open(input.bytes(stream))
                .ok_or_else(|| Failure::input("the header of the track file is corrupt"))?;
            let (parameters, start) = (reader.parameters.clone(), Some(reader.start));
            return Ok(new(Source::TrackFile(reader), parameters, start));
        }
        let open = || demuxer(input.bytes(stream), stream.container, Mode::Play);
        let mut demuxer = open()?;
        let tracks = demuxer.tracks().to_vec();
        let wanted = select::Wanted { choice, partner: None, remedy: unsupported::CONVERT };
        let audio = select::audio(&tracks, wanted, || open().ok())?;
        let track = audio.track.ok_or_else(|| Failure::input("the file has no audio track"))?;
        audio.notes.into_iter().for_each(|note| input.warn(note));
        demuxer.select(vec![track.index]);
        let tags = Tags::read(&demuxer);
        let packets =
            new(Source::Demuxer(demuxer), track.parameters.clone(), start(&tracks, track));
        Ok(Self { duration: track.duration, track_index: track.index, tags, ..packets })
    }

    /// Returns the next packet, or `None` at the end.
    pub fn next(&mut self) -> Result<Option<Packet<'_>>, Failure> {
        let packet = match &mut self.source {
            Source::Demuxer(demuxer) => demuxer.next_packet().map(|(packet, _)| packet),
            Source::TrackFile(reader) => reader.next(),
        };
        if packet.is_some_and(|packet| packet.is_encrypted) {
            return Err(select::encrypted());
        }
        self.first_pts = self.first_pts.or(packet.and_then(|packet| packet.pts));
        Ok(packet)
    }

    /// Warns about the damage that the demuxer has skipped. Returns whether the file is truncated.
    pub fn report_damage(&self) -> bool {
        let Source::Demuxer(demuxer) = &self.source else { return false };
        let (damage, container) = (demuxer.damage(), self.stream.container);
        if damage.resumed_at.is_some() {
            self.input
                .warn(format!("the {} file is damaged; the damage is skipped", container.name()));
        }
        if damage.has_late_track {
            self.input.warn("a track that begins in the middle of the file is left out".into());
        }
        // The scan of the input has told the length of a truncated WAV file.
        if damage.is_truncated && container != Container::Wav {
            self.input.warn(truncation_warning(container));
        }
        damage.is_truncated
    }

    /// Returns the frames of an MP4 track without the encoder's padding, which FFmpeg keeps. All
    /// packets must have been read.
    pub fn played_frames(&self, rate: u32) -> Option<u64> {
        let is_lossy_mp4 = self.stream.container == Container::Mp4 && !self.parameters.is_lossless;
        if !is_lossy_mp4 || self.start.is_some() {
            return None;
        }
        let frames = |ns: i64| (ns as f64 * f64::from(rate) / NS_PER_SECOND as f64).round() as u64;
        if let Some((_, text)) = self.tags.iter().find(|(field, _)| *field == GAPLESS_TAG) {
            // Zero, encoder delay, padding and length, in hexadecimal.
            return u64::from_str_radix(text.split_whitespace().nth(3)?, 16).ok();
        }
        // The sample table is more exact than an edit that ends with it.
        let unedited = demuxer(self.input.bytes(self.stream), Container::Mp4, Mode::Header).ok()?;
        let exact = unedited.tracks().get(self.track_index)?.duration? + self.first_pts?.min(0);
        let edited = self.duration?;
        Some(frames(if exact < edited + EDIT_UNIT_NS { exact } else { edited }))
    }
}

fn demuxer(file: &[u8], container: Container, mode: Mode) -> Result<Demuxer<'_>, Failure> {
    let name = container.name();
    match Demuxer::of_bytes(file, container.demuxer(), mode) {
        Ok(demuxer) => demuxer.ok_or_else(|| unsupported::file_type(file)),
        Err(error) if error.is_missing_index() => Err(Failure::Input(format!(
            "the {name} file was not finalized and has no index (`moov` box); repair it first, for \
             example with untrunc"
        ))),
        Err(error) => Err(Failure::Input(format!("the {name} file is corrupt: {error}"))),
    }
}

/// Returns the start of a video whose audio begins later, so that times in the output are those in
/// a player.
fn start(tracks: &[Track], audio: &Track) -> Option<i64> {
    let videos = tracks.iter().filter(|it| it.kind == Kind::Video && it.belongs_with(audio));
    videos.filter_map(|track| track.start).min().filter(|video| Some(*video) < audio.start)
}
