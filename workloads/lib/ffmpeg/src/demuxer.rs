//! Reads the tracks, tags and packets of a file.

use crate::error::{Error, call};
use crate::packet::Packet;
use crate::sys;
use crate::timestamps::Timestamps;
use crate::track::{Kind, Track};
use std::ffi::{CStr, c_void};
use std::marker::PhantomData;
use std::ptr::{null, null_mut};

/// Consecutive errors after which the rest of a file counts as unreadable. An MP4 file has one for
/// each damaged frame.
const ERRORS_MAX: u32 = 10_000;

/// Fills a buffer from an offset of the file, and returns the number of bytes.
type ReadAt<'a> = Box<dyn FnMut(u64, &mut [u8]) -> usize + 'a>;

#[derive(Clone, Copy, PartialEq)]
pub enum Mode {
    /// Reads only the header, and ignores edit lists.
    Header,
    /// Infers the timestamps that the container lacks.
    Play,
    /// Returns only stored timestamps. Without its decoders, FFmpeg infers wrong ones for video.
    Index,
}

/// The damage that a demuxer has skipped.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Damage {
    /// The time of the first intact packet after the first damage.
    pub resumed_at: Option<i64>,
    /// Whether no intact packet follows the last damage.
    pub is_truncated: bool,
    /// Whether an audio or video track starts too late to be among the tracks.
    pub has_late_track: bool,
}

pub struct Demuxer<'a> {
    handle: sys::Handle,
    /// Owned. The shim has a copy of this pointer.
    read: *mut ReadAt<'a>,
    borrow: PhantomData<ReadAt<'a>>,
    length: u64,
    tracks: Vec<Track>,
    selected: Vec<usize>,
    timestamps: Timestamps,
    damage: Damage,
    /// The offset of damage that the analysis has skipped, until a packet lies beyond it.
    damage_ahead: Option<u64>,
}

impl<'a> Demuxer<'a> {
    /// Opens a file of `length` bytes. `format` is FFmpeg's name of a demuxer, or empty to detect
    /// it. Returns `None` if the format is unknown.
    pub fn open(
        read: impl FnMut(u64, &mut [u8]) -> usize + 'a,
        length: u64,
        format: &CStr,
        mode: Mode,
    ) -> Result<Option<Self>, Error> {
        let mut demuxer = Self {
            handle: null_mut(),
            read: Box::into_raw(Box::new(Box::new(read) as ReadAt)),
            borrow: PhantomData,
            length,
            tracks: vec![],
            selected: vec![],
            timestamps: Timestamps::for_files(),
            damage: Damage::default(),
            damage_ahead: None,
        };
        let reader =
            sys::Reader { state: demuxer.read.cast(), length: length as i64, read: on_read };
        let options = match mode {
            Mode::Header => c"ignore_editlist=1",
            Mode::Play => c"",
            Mode::Index => c"fflags=+nofillin",
        };
        let (format, options, handle) = (format.as_ptr(), options.as_ptr(), &mut demuxer.handle);
        // SAFETY: the reader lives until `drop` has closed the demuxer.
        if !call(|| unsafe { sys::shim_open_demuxer(&reader, format, options, handle) })? {
            return Ok(None);
        }
        if mode != Mode::Header {
            sys::shim_clear_log();
            // SAFETY: the demuxer is open.
            unsafe { sys::shim_analyze(demuxer.handle) };
            demuxer.damage_ahead = sys::shim_damage_position().try_into().ok();
        }
        let status = demuxer.status();
        if status.allows_discontinuities != 0 {
            demuxer.timestamps = Timestamps::for_streams();
        }
        demuxer.tracks = (0..status.tracks).map(|index| demuxer.track(index)).collect();
        Ok(Some(demuxer))
    }

    /// Opens a file in memory.
    pub fn of_bytes(file: &'a [u8], format: &CStr, mode: Mode) -> Result<Option<Self>, Error> {
        let read = |offset: u64, buffer: &mut [u8]| {
            let rest = &file[offset.min(file.len() as u64) as usize..];
            let bytes = rest.len().min(buffer.len());
            buffer[..bytes].copy_from_slice(&rest[..bytes]);
            bytes
        };
        Self::open(read, file.len() as u64, format, mode)
    }

    /// Returns FFmpeg's name of the demuxer, such as `mp3`.
    pub fn format(&self) -> String {
        // SAFETY: the shim returns a C string.
        unsafe { sys::string(self.status().format) }
    }

    pub fn tracks(&self) -> &[Track] {
        &self.tracks
    }

    /// Returns the tags of a track, or else of the file, with FFmpeg's keys.
    pub fn tags(&self, track: Option<&Track>) -> Vec<(String, String)> {
        let index = track.map_or(-1, |track| self.tracks[track.index].index as i32);
        let (mut tags, mut tag) = (vec![], null());
        // SAFETY: the track exists, and the shim returns NULL or two C strings.
        unsafe {
            while let Some(next) = sys::shim_next_tag(self.handle, index, tag).as_ref() {
                tags.push((sys::string(next.key), sys::string(next.value)));
                tag = next;
            }
        }
        tags
    }

    /// Selects the tracks whose packets are returned.
    pub fn select(&mut self, indexes: Vec<usize>) {
        for index in (0..self.tracks.len()).filter(|index| !indexes.contains(index)) {
            // SAFETY: the track exists.
            unsafe { sys::shim_skip_track(self.handle, index as u32) };
        }
        self.selected = indexes;
    }

    /// Returns the next packet of a selected track, and the offset up to which the file has been
    /// read. Skips damage.
    pub fn next_packet(&mut self) -> Option<(Packet<'_>, u64)> {
        let (mut raw, mut errors) = (sys::Packet::default(), 0);
        while errors < ERRORS_MAX {
            // SAFETY: the demuxer is open.
            let result = call(|| unsafe { sys::shim_read_packet(self.handle, &mut raw) });
            let status = self.status();
            self.damage.is_truncated |= result.is_err() || sys::shim_damage_position() >= 0;
            match result {
                Ok(true) => errors = 0,
                Ok(false) => break,
                Err(_) => {
                    errors += 1;
                    continue;
                }
            }
            // SAFETY: the packet stays valid until the next read, which borrows `self` mutably.
            let mut packet = unsafe { Packet::from_raw(&raw) };
            if packet.track >= self.tracks.len() {
                let kind = self.track(raw.track).kind;
                self.damage.has_late_track |= matches!(kind, Kind::Video | Kind::Audio);
            }
            if !self.selected.contains(&packet.track) || packet.data.is_empty() {
                continue;
            }
            if raw.is_corrupt != 0 {
                self.damage.is_truncated = true;
                // The decoder conceals other damage, but the file ends within this packet.
                if packet.position.is_some_and(|at| at + u64::from(raw.bytes) >= self.length) {
                    continue;
                }
            }
            let passed = self.damage_ahead.take_if(|offset| packet.position > Some(*offset));
            self.damage.is_truncated |= passed.is_some();
            self.timestamps.correct(&mut packet);
            // Packets before the end of a truncated file may follow one that lies beyond it.
            let is_intact = raw.is_corrupt == 0 && status.has_passed_end == 0;
            if is_intact && std::mem::take(&mut self.damage.is_truncated) {
                self.damage.resumed_at.get_or_insert(packet.pts.or(packet.dts).unwrap_or(0));
            }
            return Some((packet, status.position as u64));
        }
        self.damage.is_truncated |=
            self.status().has_passed_end != 0 || self.damage_ahead.is_some();
        None
    }

    /// Returns the damage, once all packets are read.
    pub fn damage(&self) -> Damage {
        self.damage
    }

    fn status(&self) -> sys::Status {
        let mut status = sys::Status::default();
        // SAFETY: the demuxer is open.
        unsafe { sys::shim_get_status(self.handle, &mut status) };
        status
    }

    fn track(&self, index: u32) -> Track {
        let mut raw = sys::Track::default();
        // SAFETY: the index comes from the shim, which returns valid pointers.
        unsafe {
            sys::shim_get_track(self.handle, index, &mut raw);
            Track::from_raw(index as usize, &raw)
        }
    }
}

impl Drop for Demuxer<'_> {
    fn drop(&mut self) {
        // SAFETY: nothing uses the demuxer any more, and so nothing uses the reader.
        unsafe {
            sys::shim_close_demuxer(self.handle);
            drop(Box::from_raw(self.read));
        }
    }
}

unsafe extern "C" fn on_read(state: *mut c_void, offset: i64, buffer: *mut u8, bytes: u32) -> u32 {
    // SAFETY: the state is a demuxer's reader, and the buffer has room for the bytes.
    let (read, buffer) = unsafe {
        (&mut *state.cast::<ReadAt>(), std::slice::from_raw_parts_mut(buffer, bytes as usize))
    };
    read(offset as u64, buffer).min(bytes as usize) as u32
}
