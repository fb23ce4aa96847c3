//! Trees of files: the one that a program begins with, and the one that is its output.

use std::io::{self, Write};

use super::paths::{COMPONENT_GAS, NODE_GAS};
use crate::abi::{HostCall, HostResult, HostState};
use crate::asset::Asset;
use crate::format::{NotAModule, format_of};
use crate::interrupt::HostInterrupt;
use crate::memory::GuestMemory;
use crate::outcome::Outcome;
use crate::world::{
    ArchiveContent, ArchiveEntry, ArchiveError, ArchiveWriter, Content, ContentKind, Errno,
    FileBytes, Files, OutputSource, ROOT, ROOT_TREE, World, WorldVersion, is_file_name,
    read_archive,
};
use compute_meter::{MeterState, output_gas};

/// Bytes of an archive for each unit of gas. To pass over a header of 512 bytes costs little.
const ARCHIVE_BYTES_PER_UNIT: u64 = 64;

/// Files that the remark on a missing output names.
const WRITTEN_MAX: usize = 5;

/// Bytes of the header of an entry.
const HEADER_BYTES: u64 = 512;

/// The reason why a tree cannot be unpacked.
enum UnpackFailure {
    Archive(ArchiveError),
    Entry(String, Errno),
    Interrupt(HostInterrupt),
}

impl From<ArchiveError> for UnpackFailure {
    fn from(error: ArchiveError) -> Self {
        Self::Archive(error)
    }
}

impl From<HostInterrupt> for UnpackFailure {
    fn from(interrupt: HostInterrupt) -> Self {
        Self::Interrupt(interrupt)
    }
}

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Creates the world if this is the first call of WASI. Charges each file in it.
    pub fn begin_world(&mut self) -> HostResult<()> {
        if self.run.world.is_some() {
            return Ok(());
        }
        let (start, assets) = (self.run.world_start.clone(), self.run.assets.clone());
        self.charge_gas(assets.len() as u64 * NODE_GAS)?;
        let root = start.settings.asset_names.iter().position(|name| name == ROOT_TREE);
        let mut world = Box::new(World::new(start, assets.len()));
        if let Some(root) = root.and_then(|index| assets.get(index)) {
            self.unpack(root, &mut world.files)?;
        }
        if world.start.settings.version >= WorldVersion::V4 {
            world.add_devices();
        }
        self.run.world = Some(world);
        Ok(())
    }

    fn unpack(&mut self, root: &Asset, files: &mut Files) -> HostResult<()> {
        self.charge_gas(root.bytes().len() as u64 / ARCHIVE_BYTES_PER_UNIT)?;
        let unpacked = read_archive(root.bytes(), |entry| self.add_entry(root, entry, files));
        let message = match unpacked {
            Ok(()) => return Ok(()),
            Err(UnpackFailure::Interrupt(interrupt)) => return Err(interrupt),
            Err(UnpackFailure::Archive(error)) => match format_of(root.bytes()) {
                Err(NotAModule::Known { what, .. }) if !what.contains("tar") => {
                    format!("this looks like {what}; a tar archive without compression is expected")
                }
                _ => error.to_string(),
            },
            Err(UnpackFailure::Entry(path, errno)) => {
                let reason = match errno {
                    Errno::Exists => "exists already",
                    Errno::ReadOnly => "is in /in or /assets, which the node fills",
                    Errno::NotDirectory => "is below something that is no directory",
                    Errno::NoEntry => "is a link to a file that does not come before it",
                    Errno::NoSpace => "is beyond the limit on files",
                    _ => "is no valid path",
                };
                format!("`{path}` {reason}")
            }
        };
        self.run.append_log(format!("root tree: {message}\n").as_bytes())?;
        Err(Outcome::BadRootTree.into())
    }

    fn add_entry(
        &mut self,
        root: &Asset,
        entry: ArchiveEntry,
        files: &mut Files,
    ) -> Result<(), UnpackFailure> {
        let names = names(&entry.path);
        self.charge_gas(NODE_GAS + names.len() as u64 * COMPONENT_GAS)?;
        self.run.gas_meter.check_interrupt()?;
        let time = match entry.modified_s {
            0 => self.run.world_start.settings.time_unix_ms.saturating_mul(1_000_000),
            seconds => seconds.saturating_mul(1_000_000_000),
        };
        add(files, &names, entry.content, root, time).map_err(|errno| {
            UnpackFailure::Entry(String::from_utf8_lossy(&entry.path).into(), errno)
        })
    }
}

impl World {
    /// Returns the files with which this world began, except for the assets and the times. `root`
    /// is its root tree.
    pub fn first_files(&self, root: Option<&Asset>) -> Files {
        let mut world = Self::new(self.start.clone(), 0);
        if let Some(root) = root {
            // Neither step fails: a world exists only after both have succeeded.
            let _ = read_archive::<ArchiveError>(root.bytes(), |entry| {
                let _ = add(&mut world.files, &names(&entry.path), entry.content, root, 0);
                Ok(())
            });
        }
        if world.start.settings.version >= WorldVersion::V4 {
            world.add_devices();
        }
        world.files
    }
}

/// Returns the names of a path in an archive.
fn names(path: &[u8]) -> Vec<&[u8]> {
    path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b".")).collect()
}

/// Adds an entry to the tree, and the directories above it that are missing.
fn add(
    files: &mut Files,
    names: &[&[u8]],
    content: ArchiveContent,
    root: &Asset,
    time: u64,
) -> Result<(), Errno> {
    if !names.iter().all(|name| std::str::from_utf8(name).is_ok_and(is_file_name)) {
        return Err(Errno::Invalid);
    }
    // The path `./` means the top directory.
    let Some((name, above)) = names.split_last() else { return Ok(()) };
    let mut parent = ROOT;
    for name in above {
        parent = files.enter_directory(parent, name, time)?;
    }
    let content = match content {
        ArchiveContent::Directory => return files.enter_directory(parent, name, time).map(drop),
        ArchiveContent::File(part) => Content::File(FileBytes::Packed(root.bytes().clone(), part)),
        ArchiveContent::Link(target) => Content::Link(target.into()),
        ArchiveContent::SameFile(path) => {
            let file = files.find(&self::names(&path)).ok_or(Errno::NoEntry)?;
            return match files.node(file).content.kind() {
                ContentKind::File => files.link(parent, name, file, time),
                _ => Err(Errno::NoEntry),
            };
        }
    };
    files.create(parent, name, content, time).map(drop)
}

impl HostState {
    /// Takes the output of a program that has ended with `code` from its files, unless standard
    /// output is the output. Returns the state after the charge for it.
    pub fn take_output(&mut self, code: i32, state: MeterState) -> HostResult<MeterState> {
        let name = match self.world_start.settings.output.clone() {
            OutputSource::Stdout => return Ok(state),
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
