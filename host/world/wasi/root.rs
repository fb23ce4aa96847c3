//! The root tree, which the first call of WASI unpacks and pays for.

use super::demand::NODE_GAS;
use super::paths::COMPONENT_GAS;
use crate::abi::{HostCall, HostResult};
use crate::asset::{Asset, root_tree_of};
use crate::format::{NotAModule, format_of};
use crate::interrupt::HostInterrupt;
use crate::memory::GuestMemory;
use crate::world::{
    ArchiveEntry, ArchiveError, Errno, FileTime, WorldBuilder, names, read_archive,
};

/// Bytes of an archive for each unit of gas. To pass over a header of 512 bytes costs little.
const ARCHIVE_BYTES_PER_UNIT: u64 = 64;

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
        if start.settings.is_on_demand() {
            return self.begin_on_demand();
        }
        let mut builder = WorldBuilder::new(start, &assets);
        if let Some(root) = root_tree_of(&assets) {
            self.unpack(root, &mut builder)?;
        }
        self.run.world = Some(Box::new(builder.finish(&assets)));
        Ok(())
    }

    fn unpack(&mut self, root: &Asset, builder: &mut WorldBuilder) -> HostResult<()> {
        self.charge_gas(root.bytes().len() as u64 / ARCHIVE_BYTES_PER_UNIT)?;
        let unpacked = read_archive(root.bytes(), |entry| self.add_entry(root, entry, builder));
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
        Err(self.run.refuse_root(&message))
    }

    fn add_entry(
        &mut self,
        root: &Asset,
        entry: ArchiveEntry,
        builder: &mut WorldBuilder,
    ) -> Result<(), UnpackFailure> {
        let names = names(&entry.path);
        self.charge_gas(NODE_GAS + names.len() as u64 * COMPONENT_GAS)?;
        self.run.gas_meter.check_interrupt()?;
        let time = match entry.modified_s {
            0 => FileTime::START,
            seconds => FileTime::Absolute(seconds.saturating_mul(1_000_000_000)),
        };
        builder.add(&names, entry.content, root, time).map_err(|errno| {
            UnpackFailure::Entry(String::from_utf8_lossy(&entry.path).into(), errno)
        })
    }
}
