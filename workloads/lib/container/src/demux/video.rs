//! Collects the packets of a video track as an index of frames.

use super::order::{Order, Timing, presentation_times};
use crate::locate::Locator;
use crate::movie::{
    NS_PER_SECOND, RandomAccess, Sample, VideoTrack, decodable, leading_frames, rescale,
};
use crate::nal;
use crate::segment::{Codec, CodecParams};
use crate::slice::Slice;
use crate::source::Source;
use crate::store::FrameStore;
use ffmpeg::{Field, Packet, Parameters, Parser, PictureHeader, Track};
use runtime::Failure;
use shiguredo_mp4::bitstream::vp9::{Vp9FrameSize, parse_frame_header};
use std::io::{Read, Seek};

/// A segment includes other data between the pieces of a frame, up to some packets of a transport
/// stream. This keeps the plan small.
const GAP_BYTES_MAX: usize = 2_048;

/// A coarser timescale, such as the frame rate in AVI, is refined, so that trims are exact.
const TIMESCALE_MIN: u32 = 1_000;

/// The duration of a frame in a raw stream that names no frame rate, as in ffmpeg.
const FRAME_NS_DEFAULT: i64 = NS_PER_SECOND / 25;

pub struct VideoIndex<'a> {
    track: &'a Track,
    /// The parameters with the current extradata.
    params: CodecParams,
    timescale: u32,
    parser: Option<Parser>,
    locator: Locator,
    store: FrameStore,
    /// The frames, whose times are set at the end.
    samples: Vec<Sample>,
    timings: Vec<Timing>,
    /// The frames from which decoding starts anew, besides the first.
    run_starts: Vec<usize>,
    /// The frames that the container marks as keyframes, and their number of pixels.
    keyframes: Vec<(usize, u64)>,
    next_dts: i64,
    /// The field that the last frame has, if it still lacks the other.
    first_field: Option<Field>,
    /// Whether a frame has replaced the SPS of the extradata.
    has_other_sps: bool,
}

impl<'a> VideoIndex<'a> {
    pub fn new(track: &'a Track) -> Self {
        let Parameters { codec, extradata, size: [width, height], .. } = track.parameters.clone();
        let mut store = FrameStore::default();
        store.set_extradata(extradata.clone());
        Self {
            track,
            params: CodecParams {
                codec: Codec::named(&codec),
                extradata,
                width,
                height,
                pixel_aspect: track.pixel_aspect.unwrap_or([1, 1]),
                orientation: track.orientation,
                color: track.color,
            },
            timescale: track.timescale * TIMESCALE_MIN.div_ceil(track.timescale),
            parser: Parser::open(&track.parameters),
            locator: Locator::with_gaps(GAP_BYTES_MAX),
            store,
            samples: vec![],
            timings: vec![],
            run_starts: vec![],
            keyframes: vec![],
            next_dts: 0,
            first_field: None,
            has_other_sps: false,
        }
    }

    /// Returns the time of the first frame.
    pub fn start(&self) -> i64 {
        self.timings.first().map_or(0, |first| first.pts.unwrap_or(first.dts))
    }

    pub fn add<R: Read + Seek>(
        &mut self,
        slice: &mut Slice<R>,
        packet: &Packet,
        read_to: u64,
    ) -> Result<(), Failure> {
        let has_new_extradata = self.update_extradata(packet.new_extradata);
        let (location, bytes) = (self.locator.locate(slice, packet, read_to)?, packet.data.len());
        let header = self.parse(packet);
        let first_field = std::mem::replace(&mut self.first_field, header.field);
        if let (Some(first), Some(second), Some(last)) =
            (first_field, header.field, self.samples.last_mut())
            && first != second
        {
            self.store.extend(&mut last.frame, &location);
            last.bytes = last.bytes.saturating_add(bytes as u32);
            self.first_field = None;
            return Ok(());
        }

        let is_keyframe = packet.is_keyframe || self.track.is_intra_only;
        // An edit goes back to the keyframe before its start.
        let goes_back = packet.dts.zip(self.timings.last()).is_some_and(|(dts, it)| dts < it.dts);
        if has_new_extradata || packet.follows_discontinuity || is_keyframe && goes_back {
            self.run_starts.push(self.samples.len());
        }
        let access = if is_keyframe { self.access(packet.data) } else { RandomAccess::None };
        if is_keyframe {
            let pixels = u64::from(header.size[0]) * u64::from(header.size[1]);
            self.keyframes.push((self.samples.len(), pixels));
        }
        // The duration of a packet with one field is that of the field.
        let stored = if header.field.is_some() { 0 } else { packet.duration };
        let durations = [stored, header.duration, self.track.frame_duration];
        let duration = durations.into_iter().find(|it| *it > 0).unwrap_or(FRAME_NS_DEFAULT);
        let dts = packet.dts.unwrap_or(self.next_dts);
        self.next_dts = dts.saturating_add(duration).min(i64::MAX / 4);
        let order = match self.params.codec {
            Codec::H264 | Codec::Hevc => Order::Counted {
                is_idr: access == RandomAccess::ClosedGop,
                count: header.order_count,
            },
            _ if header.is_b_frame => Order::Bidirectional,
            _ => Order::Reference,
        };
        self.timings.push(Timing { pts: packet.pts, dts, order });
        self.samples.push(Sample {
            frame: self.store.add(&location),
            bytes: bytes as u32,
            time: 0,
            duration: u32::try_from(self.ticks(duration)).unwrap_or(u32::MAX).max(1),
            access,
            is_shown: !packet.is_discarded,
        });
        Ok(())
    }

    pub fn finish(mut self, warnings: &mut Vec<String>) -> VideoTrack {
        for (index, time) in
            presentation_times(&std::mem::take(&mut self.timings)).iter().enumerate()
        {
            self.samples[index].time = self.ticks(*time);
        }
        let (probe, probe_bytes) =
            self.probe().map_or_else(Default::default, |it| (it.frame, it.bytes));
        let Track { parameters, crop, pixel_aspect, .. } = self.track.clone();
        let source = Source { parameters, crop, pixel_aspect, probe_bytes, runs: vec![] };
        self.store.set_source(source, probe);

        let (mut runs, mut dropped, mut shown_to) = (vec![], 0, i64::MIN);
        let ends = self.run_starts.iter().copied().chain([self.samples.len()]);
        for (start, end) in [0].into_iter().chain(self.run_starts.iter().copied()).zip(ends) {
            // A recording of a broadcast starts between two keyframes.
            let keys = &self.keyframes[self.keyframes.partition_point(|(key, _)| *key < start)..];
            let key = keys.first().map(|(key, _)| *key).filter(|key| *key < end).unwrap_or(start);
            let run = &mut self.samples[start..end];
            let first = key - start;
            let leading = match run.get(first).map(|sample| sample.access) {
                Some(RandomAccess::ClosedGop) | None => 0..0,
                Some(_) => leading_frames(run, first),
            };
            for (index, sample) in run.iter_mut().enumerate() {
                if index < first || leading.contains(&index) || sample.time <= shown_to {
                    dropped += usize::from(std::mem::take(&mut sample.is_shown));
                }
            }
            let shown = run.iter().filter(|sample| sample.is_shown);
            shown_to = shown.map(|sample| sample.time).max().unwrap_or(shown_to);
            runs.push(decodable(&run[first..]));
        }
        runs.retain(|run| !run.is_empty());
        if dropped > 0 {
            warnings
                .push(format!("{dropped} frames lack their keyframe or overlap, and are dropped"));
        }
        VideoTrack { params: self.params, timescale: self.timescale, store: self.store, runs }
    }

    /// Returns whether the extradata has changed.
    fn update_extradata(&mut self, new: &[u8]) -> bool {
        let is_new = !new.is_empty() && new != self.params.extradata;
        if is_new {
            self.params.extradata = new.to_vec();
            self.store.set_extradata(new.to_vec());
            let parameters =
                Parameters { extradata: new.to_vec(), ..self.track.parameters.clone() };
            (self.parser, self.has_other_sps) = (Parser::open(&parameters), false);
        }
        is_new
    }

    fn parse(&mut self, packet: &Packet) -> PictureHeader {
        let header = match (self.params.codec, &mut self.parser) {
            // FFmpeg's parser of VP9 finds no size.
            (Codec::Vp9, _) => {
                let size = vp9_size(packet.data).unwrap_or_default();
                PictureHeader { size, ..PictureHeader::default() }
            }
            // The parser of HEVC reads the whole frame, which is rarely worth it.
            (Codec::Hevc, _) if packet.pts.is_some() && !packet.is_keyframe => Default::default(),
            (_, Some(parser)) => parser.parse(packet.data),
            (_, None) => PictureHeader::default(),
        };
        PictureHeader { field: header.field.filter(|_| self.params.codec == Codec::H264), ..header }
    }

    /// Checks a keyframe of the container, which may be damaged or need earlier frames.
    fn access(&mut self, frame: &[u8]) -> RandomAccess {
        match self.params.codec {
            Codec::H264 | Codec::Hevc => {
                match nal::frame_sps(&self.params, frame) {
                    Some(sps) => self.has_other_sps = Some(sps) != nal::extradata_sps(&self.params),
                    None if self.has_other_sps => return RandomAccess::None,
                    None => {}
                }
                nal::access(&self.params, frame)
            }
            Codec::Vp9 if vp9_size(frame).is_none() => RandomAccess::None,
            Codec::Vp8 | Codec::Vp9 | Codec::Av1 => RandomAccess::ClosedGop,
            Codec::Other => RandomAccess::OpenGop,
        }
    }

    /// Returns the probe frame: among the keyframes with the most pixels, that of median size. It
    /// is typical of the video, and its copies take at most twice the bytes of all keyframes.
    fn probe(&self) -> Option<Sample> {
        let usable = || {
            let keys = self.keyframes.iter().map(|(index, pixels)| (self.samples[*index], *pixels));
            keys.filter(|(sample, _)| sample.access != RandomAccess::None)
        };
        let most = usable().map(|(_, pixels)| pixels).max()?;
        let mut largest: Vec<_> = usable().filter(|(_, pixels)| *pixels == most).collect();
        largest.sort_by_key(|(sample, _)| sample.bytes);
        Some(largest[largest.len() / 2].0)
    }

    fn ticks(&self, ns: i64) -> i64 {
        rescale(ns, NS_PER_SECOND, self.timescale.into())
    }
}

/// Returns the size that the header of a VP9 frame states, as that of a keyframe does.
fn vp9_size(frame: &[u8]) -> Option<[u32; 2]> {
    match parse_frame_header(frame).ok()?.frame_size {
        Vp9FrameSize::Resolved { width, height } => Some([width, height]),
        _ => None,
    }
}
