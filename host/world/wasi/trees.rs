//! The outputs that are taken from the files of a program: one file, or the tree in `/out`.

use std::io::{self, Write};

use crate::abi::{HostResult, HostState};
use crate::interrupt::HostInterrupt;
use crate::outcome::Outcome;
use crate::world::{ArchiveWriter, Content, Files, OutputSource};
use compute_meter::{MeterState, output_gas};

/// Files that the remark on a missing output names.
const WRITTEN_MAX: usize = 5;

/// Bytes of the header of an entry.
const HEADER_BYTES: u64 = 512;

impl HostState {
    /// Takes the output of a program that has ended with `code` from its files, unless standard
    /// output is the output. Returns the state after the charge for it.
    pub fn take_output(&mut self, code: i32, state: MeterState) -> HostResult<MeterState> {
        let name = match self.world_start.settings.output.clone() {
            OutputSource::Stdout | OutputSource::Changes => return Ok(state),
            OutputSource::Tree => {
                let world = self.world.take();
                let packed = self.pack_output(world.as_ref().map(|world| &world.files), state);
                self.world = world;
                return packed;
            }
            OutputSource::File(name) => name,
        };
        let file = self.world.as_mut().and_then(|world| world.files.take_file(&name));
        match file {
            Some(bytes) => {
                // The host hashes and passes on these bytes.
                let state = self.gas_meter.charge(state, output_gas(bytes.len() as u64))?;
                self.reserve_output(bytes.len() as u64)?;
                self.output = bytes;
                Ok(state)
            }
            None if code == 0 => {
                let world = self.world.as_ref();
                self.met.written = world.map(|world| world.files.written(WRITTEN_MAX));
                Err(Outcome::NoOutputFile.into())
            }
            None => Ok(state),
        }
    }

    /// Packs the directories and files in `/out`, in the order of their names.
    fn pack_output(
        &mut self,
        files: Option<&Files>,
        mut state: MeterState,
    ) -> HostResult<MeterState> {
        let time_s = self.world_start.settings.time_unix_ms / 1_000;
        let mut archive = ArchiveWriter::new(OutputWriter { run: self, failure: None }, time_s);
        // Entries that are not packed yet, the next one last: the length of the path above, the
        // name, and the node.
        let mut waiting = Vec::new();
        let mut path = Vec::new();
        let top = files.and_then(|files| Some((files, files.find(&[b"out"])?)));
        let list = |files: &Files, inode, above: usize, waiting: &mut Vec<_>| {
            let Ok(directory) = files.directory(inode) else { return };
            let entries = directory.by_name().into_iter().rev();
            waiting.extend(entries.map(|(name, inode)| (above, name.to_vec(), inode)));
        };
        if let Some((files, inode)) = top {
            list(files, inode, 0, &mut waiting);
        }
        let is_empty = waiting.is_empty();
        while let (Some(files), Some((above, name, inode))) = (files, waiting.pop()) {
            path.truncate(above);
            if above > 0 {
                path.push(b'/');
            }
            path.extend(name);
            let node = files.node(inode);
            let bytes: &[u8] = match &node.content {
                Content::Directory(_) => b"",
                Content::File(bytes) => bytes,
                _ => continue,
            };
            let run = &mut archive.destination().run;
            run.gas_meter.check_interrupt()?;
            let moved = HEADER_BYTES + path.len() as u64 + bytes.len() as u64;
            state = run.gas_meter.charge(state, output_gas(moved))?;
            let written = if node.is_directory() {
                list(files, inode, path.len(), &mut waiting);
                archive.directory(&path)
            } else {
                archive.file(&path, bytes)
            };
            written.map_err(|_| archive.destination().failure())?;
        }
        archive.end().map_err(|_| archive.destination().failure())?;
        if is_empty {
            let run = &mut archive.destination().run;
            run.met.written = files.map(|files| files.written(WRITTEN_MAX));
        }
        Ok(state)
    }
}

/// Writes to the output of a run, up to its limit.
struct OutputWriter<'a> {
    run: &'a mut HostState,
    /// The reason why the last write failed.
    failure: Option<HostInterrupt>,
}

impl OutputWriter<'_> {
    /// Returns the reason why a write failed. The names in the world are valid in an archive, so
    /// nothing else can fail.
    fn failure(&mut self) -> HostInterrupt {
        self.failure.take().unwrap_or(HostInterrupt::HostMemory)
    }
}

impl Write for OutputWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Err(interrupt) =
            self.run.reserve_output((self.run.output.len() + bytes.len()) as u64)
        {
            self.failure = Some(interrupt);
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.run.output.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
