//! Collects the packets of an audio track as the recipe of a track file.

use crate::locate::Locator;
use crate::movie::{AudioTrack, NS_PER_SECOND, rescale};
use crate::recipe::Recipe;
use crate::slice::Slice;
use ffmpeg::{Packet, Track, track_file};
use runtime::Failure;
use std::io::{Read, Seek};

/// Matroska rounds the encoder delay to milliseconds, so a start this close to 0 means 0.
const ROUNDING_NS: i64 = 1_000_000;

pub struct AudioIndex<'a> {
    track: &'a Track,
    locator: Locator,
    header: track_file::Writer,
    data: Recipe,
    /// The end of the encoder delay, which may span several packets.
    delay_end: Option<i64>,
    /// The times of the first and the last sample that is played.
    start: Option<i64>,
    end: i64,
    /// The last time and the packets since, and their average duration before. A transport stream
    /// has a time for every few packets, and no durations.
    last: Option<(i64, i64)>,
    average_ns: i64,
}

impl<'a> AudioIndex<'a> {
    pub fn new(track: &'a Track) -> Self {
        let (locator, header, data) = Default::default();
        let (delay_end, start, last, average_ns) = Default::default();
        Self { track, locator, header, data, delay_end, start, end: i64::MIN, last, average_ns }
    }

    pub fn add<R: Read + Seek>(
        &mut self,
        slice: &mut Slice<R>,
        packet: &Packet,
        read_to: u64,
    ) -> Result<(), Failure> {
        self.data.append(&self.locator.locate(slice, packet, read_to)?.recipe);
        self.header.push(packet);
        let time = packet.pts.or(packet.dts);
        let duration = self.duration(time, packet.duration);
        let Some(time) = time else {
            self.end = self.end.saturating_add(duration);
            return Ok(());
        };
        let delay = if packet.delay > 0 { packet.delay } else { self.track.delay };
        let rate = self.track.parameters.rate.max(1);
        let delay_end =
            *self.delay_end.get_or_insert(time + rescale(delay.into(), rate.into(), NS_PER_SECOND));
        if !packet.is_discarded {
            self.start.get_or_insert(time.max(delay_end));
            self.end = self.end.max(time + duration);
        }
        Ok(())
    }

    /// Returns the duration of the next packet, which is estimated if `stored` is 0.
    fn duration(&mut self, time: Option<i64>, stored: i64) -> i64 {
        if let Some((last, packets)) = &mut self.last {
            *packets += 1;
            self.average_ns = time.map_or(self.average_ns, |time| (time - *last).max(0) / *packets);
        }
        self.last = time.map(|time| (time, 0)).or(self.last);
        if stored > 0 { stored } else { self.average_ns }
    }

    /// Returns `None` if the track has no samples.
    pub fn finish(self) -> Option<AudioTrack> {
        let start_ns = self.start.map(|start| if start.abs() < ROUNDING_NS { 0 } else { start })?;
        let mut file = Recipe::default();
        file.add_literal(&self.header.finish(self.track.parameters.clone(), start_ns));
        file.append(&self.data);
        Some(AudioTrack { file, start_ns, end_ns: self.end })
    }
}
