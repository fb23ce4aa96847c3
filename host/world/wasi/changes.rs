//! The output `changes`: an archive with the standard streams and the changed files.
//! docs/wasi.md lists its entries.

use std::io::{self, Write};
use std::ops::Range;

use crate::abi::{HostCall, HostResult, HostState};
use crate::asset::root_tree_of;
use crate::interrupt::HostInterrupt;
use crate::memory::{GuestMemory, pieces};
use crate::outcome::Outcome;
use crate::streams::{HEADER_BYTES, SeparateStreams, StandardStream};
use crate::world::{ArchiveWriter, FileChange, FirstFiles, World};
use compute_meter::{MeterState, output_gas};

/// Names at the top of the archive.
pub const STDOUT: &str = "stdout";
pub const STDERR: &str = "stderr";
pub const LONG_STDOUT: &str = "stdout.blake3";
pub const LONG_STDERR: &str = "stderr.blake3";
pub const ORDER: &str = "order";
pub const WRITTEN: &str = "written";
pub const LINKS: &str = "links";
pub const REMOVED: &str = "removed";
pub const MOVED: &str = "moved";
pub const SCRATCH: &str = "scratch";

/// Bytes by which the archive of the streams can exceed their transcript: three headers, the
/// padding of three files, and the end.
const STREAMS_OVERHEAD_BYTES: u64 = 4_096;

/// Longest transcript of a process that its output has. A longer one leaves only digests, and then
/// passes through memory in smaller parts.
const KEPT_BYTES_MAX: u64 = 16 << 20;
const PASSING_BYTES_MAX: u64 = 128 << 10;

/// Gas to compare one file or directory with its first state.
const COMPARISON_GAS: u64 = 256;

/// A path in the archive, and the bytes of its file; `None` for an empty directory.
type OutputEntry<'a> = (String, Option<&'a [u8]>);

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Appends a part of the guest's memory to a stream. The log gets standard error too.
    pub(crate) fn append_to_stream(
        &mut self,
        stream: StandardStream,
        part: Range<u64>,
    ) -> HostResult<()> {
        if stream == StandardStream::Error {
            self.append_log(part.clone())?;
        }
        let Self { memory, run, .. } = self;
        for piece in pieces(part) {
            run.gas_meter.check_interrupt()?;
            let bytes = memory.read(piece);
            let more = HEADER_BYTES + bytes.len();
            run.make_room_in_transcript(more)?;
            run.output.try_reserve(more).map_err(|_| HostInterrupt::HostMemory)?;
            run.output.extend(stream.header(bytes.len()).ok_or(HostInterrupt::HostMemory)?);
            run.output.extend_from_slice(bytes);
        }
        Ok(())
    }
}

impl HostState {
    fn make_room_in_transcript(&mut self, more: usize) -> HostResult<()> {
        let length = (self.output.len() + more) as u64;
        let room = self.limits.output_bytes.checked_sub(STREAMS_OVERHEAD_BYTES);
        let room = room.filter(|room| length <= *room || self.is_on_demand());
        let room = room.ok_or(Outcome::OutputLimit)?;
        let kept_max = match self.long_streams {
            Some(_) => PASSING_BYTES_MAX,
            // The other half is for the written files.
            None => KEPT_BYTES_MAX.min(room / 2),
        };
        if self.is_on_demand() && length > kept_max {
            self.pass_transcript_on();
        }
        Ok(())
    }

    /// Streams and hashes the transcript, and empties it.
    fn pass_transcript_on(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.drain(&self.output);
        }
        self.long_streams.get_or_insert_default().add(&self.output);
        self.output.clear();
    }

    /// Returns the names and the bytes of the files that stand for the streams.
    fn stream_files(&mut self) -> Vec<(&'static str, Vec<u8>)> {
        if self.long_streams.is_some() {
            self.pass_transcript_on();
        }
        if let Some(long) = &self.long_streams {
            let digests = long.0.iter().map(|hasher| format!("{}\n", hasher.finish()).into_bytes());
            return [LONG_STDOUT, LONG_STDERR].into_iter().zip(digests).collect();
        }
        let SeparateStreams { output, error, order } = SeparateStreams::of_transcript(&self.output);
        vec![(STDOUT, output), (STDERR, error), (ORDER, order)]
    }

    /// Replaces the transcript of a guest that has exited by the archive, and returns its gas.
    pub(crate) fn finish_with_changes(&mut self, state: MeterState) -> HostResult<u64> {
        let nodes = self.world.as_ref().map_or(0, |world| world.files.nodes());
        let state = self.gas_meter.charge(state, nodes as u64 * COMPARISON_GAS)?;
        let mut files = self.stream_files();
        let mut entries = Vec::new();
        if let Some(world) = &self.world {
            let first = world.first_files(root_tree_of(&self.assets));
            add_changes(world, &first, &mut entries)?;
            files.push((MOVED, moves_among(world, &entries, self.limits.output_bytes)?));
            files.push((SCRATCH, world.new_in_scratch(&first)));
            self.met.scratch = world.scratch_loss(&first);
        }
        entries.extend(entries_of(&files));
        let archive = self.archive_of(entries)?;
        let state = self.gas_meter.charge(state, output_gas(archive.len() as u64))?;
        let gas = self.gas_meter.finish(state)?;
        self.output = archive;
        Ok(gas)
    }

    /// Does the same for a guest that was stopped. Its files may be incomplete, so it leaves only
    /// its streams, for which the limit has room.
    pub(crate) fn keep_only_streams(&mut self) -> HostResult<()> {
        let streams = self.stream_files();
        self.output = self.archive_of(entries_of(&streams))?;
        Ok(())
    }

    /// Packs the entries as those of an output tree: in the order of their names, and each after
    /// its directories. Without entries, the output is empty.
    fn archive_of(&self, mut entries: Vec<OutputEntry<'_>>) -> HostResult<Vec<u8>> {
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        entries.sort_by(|(one, _), (other, _)| one.split('/').cmp(other.split('/')));
        let bytes = BoundedBytes { bytes: Vec::new(), bytes_max: self.limits.output_bytes };
        let mut archive = ArchiveWriter::new(bytes, self.world_start.settings.time_unix_ms / 1_000);
        let mut pack = || {
            let mut last = "";
            for (path, content) in &entries {
                let shared = last.bytes().zip(path.bytes()).take_while(|(a, b)| a == b).count();
                for (end, _) in path.match_indices('/').filter(|(end, _)| *end >= shared) {
                    archive.directory(&path.as_bytes()[..end])?;
                }
                match content {
                    Some(bytes) => archive.file(path.as_bytes(), bytes)?,
                    None => archive.directory(path.as_bytes())?,
                }
                last = path;
            }
            archive.end()
        };
        match pack() {
            Ok(()) => Ok(std::mem::take(&mut archive.destination().bytes)),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                Err(Outcome::OutputLimit.into())
            }
            Err(_) => Err(HostInterrupt::HostMemory),
        }
    }
}

fn add_changes<'a>(
    world: &'a World,
    first: &FirstFiles,
    entries: &mut Vec<OutputEntry<'a>>,
) -> HostResult<()> {
    // The last path that is no directory. All that was below it is gone, and needs no entry.
    let mut replaced = None;
    let listed = world.changes(first, None, |path, change, bytes| {
        if replaced.as_ref().is_some_and(|above| path.starts_with(above)) {
            return;
        }
        let (top, content) = match change {
            FileChange::Written => (WRITTEN, Some(bytes)),
            FileChange::Directory => (WRITTEN, None),
            FileChange::Link => (LINKS, Some(bytes)),
            FileChange::Removed => (REMOVED, Some(bytes)),
        };
        replaced = content.map(|_| format!("{path}/"));
        entries.push((format!("{top}{path}"), content));
    });
    listed.map_err(|_| Outcome::OutputLimit.into())
}

/// Returns the former and the last path of each written file that has moved, each with a zero byte.
fn moves_among(world: &World, entries: &[OutputEntry<'_>], bytes_max: u64) -> HostResult<Vec<u8>> {
    let written = entries.iter().filter_map(|(name, _)| name.strip_prefix(WRITTEN)?.get(1..));
    let mut moves = Vec::new();
    for path in written {
        if let Some(former) = world.former_path(path) {
            moves.extend(format!("{former}\0{path}\0").bytes());
        }
        if moves.len() as u64 > bytes_max {
            return Err(Outcome::OutputLimit.into());
        }
    }
    Ok(moves)
}

fn entries_of<'a>(files: &'a [(&str, Vec<u8>)]) -> Vec<OutputEntry<'a>> {
    let files = files.iter().filter(|(_, bytes)| !bytes.is_empty());
    files.map(|(name, bytes)| ((*name).to_owned(), Some(&bytes[..]))).collect()
}

struct BoundedBytes {
    bytes: Vec<u8>,
    bytes_max: u64,
}

impl Write for BoundedBytes {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if (self.bytes.len() + bytes.len()) as u64 > self.bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.try_reserve(bytes.len())?;
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
