//! Calls on paths. A path begins at a directory that is open, and never leads above it.

use super::demand::NODE_GAS;
use super::files::{FLAGS, READ_RIGHT, WRITE_RIGHT};
use crate::abi::HostCall;
use crate::memory::GuestMemory;
use crate::world::{
    Content, ContentKind, Descriptor, Errno, FileBytes, Inode, NAME_BYTES_MAX, Need, ROOT,
    WasiResult, WorldVersion,
};

/// Maximum bytes of a path, and of a link's target.
const PATH_BYTES_MAX: u64 = 4_096;
/// Most symbolic links on the way of one path.
const LINKS_MAX: usize = 40;

/// Gas for each component of a path, and for each directory above one that moves.
pub const COMPONENT_GAS: u64 = 128;

/// Flag of a lookup that follows a symbolic link at the end of its path.
const FOLLOW: u32 = 1;

/// Flags of `path_open`.
const CREATE: u32 = 1;
const ONLY_DIRECTORY: u32 = 2;
const EXCLUSIVE: u32 = 4;
const TRUNCATE: u32 = 8;

/// The purpose of a path's last name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastName {
    Existing,
    /// The call writes something new there, so an alias gives way.
    New,
    /// The same, except that the alias of a device stays.
    NewOrDevice,
}

/// The directory entry to which a path resolves.
struct ResolvedPath {
    parent: Inode,
    /// The last name of the path. Empty if the path ends with `.` or `..`.
    name: Vec<u8>,
    /// The node of that name, if there is one.
    node: Option<Inode>,
    /// Whether the path ends with a slash, so that it can only mean a directory.
    is_directory: bool,
}

impl ResolvedPath {
    /// Returns the node, which must exist.
    fn existing(&self) -> WasiResult<Inode> {
        Ok(self.node.ok_or(Errno::NoEntry)?)
    }

    /// Returns the name of an entry to create or remove.
    fn entry(&self) -> WasiResult<(Inode, &[u8])> {
        if self.name.is_empty() {
            Err(Errno::Invalid.into())
        } else {
            Ok((self.parent, &self.name))
        }
    }
}

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Reads a path from the guest's memory.
    fn path(&mut self, ptr: u32, len: u32) -> WasiResult<Vec<u8>> {
        let bytes = u64::from(len).min(PATH_BYTES_MAX);
        // The host passes over each byte several times.
        self.pay(bytes, bytes)?;
        if u64::from(len) > PATH_BYTES_MAX {
            return Err(Errno::NameTooLong.into());
        }
        let path = self.bytes(ptr, len)?.to_vec();
        if std::str::from_utf8(&path).is_err() {
            return Err(Errno::IllegalSequence.into());
        }
        if path.contains(&0) { Err(Errno::Invalid.into()) } else { Ok(path) }
    }

    /// Resolves a path that begins at the directory `fd`.
    fn lookup(
        &mut self,
        fd: u32,
        path: &[u8],
        is_followed: bool,
        last: LastName,
    ) -> WasiResult<ResolvedPath> {
        let start = self.run.world().descriptor(fd)?.inode;
        self.run.world().files.directory(start)?;
        if path.is_empty() {
            return Err(Errno::NoEntry.into());
        }
        // The directories from the start to the current one.
        let mut directories = vec![start];
        let mut rest = self.reversed(path)?;
        let (mut links, mut is_directory) = (0, path.ends_with(b"/"));
        loop {
            let parent = *directories.last().unwrap_or(&start);
            let Some(name) = rest.pop() else {
                let (name, node) = (Vec::new(), Some(parent));
                return Ok(ResolvedPath { parent, name, node, is_directory: true });
            };
            match &*name {
                b"." => continue,
                b".." => {
                    directories.pop();
                    if directories.is_empty() {
                        return Err(Errno::NotPermitted.into());
                    }
                    continue;
                }
                _ if name.len() > NAME_BYTES_MAX => return Err(Errno::NameTooLong.into()),
                _ => {}
            }
            let is_last = rest.is_empty();
            self.observe(Need::Name(parent, &name))?;
            self.run.world().read_directory(parent)?;
            let files = &self.run.world().files;
            let directory = files.directory(parent)?;
            let found = directory.find(&name);
            let is_device =
                |inode| matches!(files.node(inode).content, Content::Null | Content::Random);
            let node = match last {
                LastName::NewOrDevice if found.is_some_and(is_device) => found,
                LastName::New | LastName::NewOrDevice if is_last => {
                    files.find_in_the_way(directory, &name)
                }
                _ => found,
            };
            let content = node.map(|node| &self.run.world().files.node(node).content);
            if let Some(Content::Link(target)) = content
                && (!is_last || is_followed || is_directory)
            {
                let target = target.clone();
                links += 1;
                if links > LINKS_MAX {
                    return Err(Errno::TooManyLinks.into());
                }
                self.charge_gas(target.len() as u64)?;
                is_directory |= is_last && target.ends_with(b"/");
                rest.extend(self.reversed(&target)?);
                continue;
            }
            if is_last {
                return Ok(ResolvedPath { parent, name, node, is_directory });
            }
            let node = node.ok_or(Errno::NoEntry)?;
            // Otherwise `file/..` would be a path.
            self.run.world().files.directory(node)?;
            directories.push(node);
        }
    }

    /// Resolves the path of an entry to create or to move. A slash at the end of its path does not
    /// lead through a symbolic link.
    fn lookup_entry(&mut self, fd: u32, path: &[u8], last: LastName) -> WasiResult<ResolvedPath> {
        let name_end = path.iter().rposition(|byte| *byte != b'/').map_or(0, |last| last + 1);
        let resolved = self.lookup(fd, &path[..name_end], false, last)?;
        Ok(ResolvedPath {
            is_directory: resolved.is_directory || name_end < path.len(),
            ..resolved
        })
    }

    /// Returns the names of a path, the last one first. Charges all that is done with each.
    fn reversed(&mut self, path: &[u8]) -> WasiResult<Vec<Vec<u8>>> {
        if path.starts_with(b"/") {
            return Err(Errno::NotPermitted.into());
        }
        // The host also finds the end of an empty component.
        let components = 1 + path.iter().filter(|byte| **byte == b'/').count() as u64;
        self.charge_gas((1 + components) * COMPONENT_GAS)?;
        let names = path.split(|byte| *byte == b'/').filter(|name| !name.is_empty());
        let mut names: Vec<Vec<u8>> = names.map(<[u8]>::to_vec).collect();
        names.reverse();
        Ok(names)
    }

    /// Returns whether `inode` is `ancestor`, or below it.
    fn is_within(&mut self, mut inode: Inode, ancestor: Inode) -> WasiResult<bool> {
        while inode != ancestor && inode != ROOT {
            self.charge_gas(COMPONENT_GAS)?;
            inode = self.run.world().files.directory(inode)?.parent;
        }
        Ok(inode == ancestor)
    }

    pub fn path_open(
        &mut self,
        fd: u32,
        lookup: u32,
        ptr: u32,
        len: u32,
        how: u32,
        rights: u64,
        _inherited: u64,
        flags: u32,
        result: u32,
    ) -> WasiResult<()> {
        let path = self.path(ptr, len)?;
        let flags = u16::try_from(flags).ok().filter(|flags| flags & !FLAGS == 0);
        let flags = flags.ok_or(Errno::Invalid)?;
        let [is_created, only_directory, is_exclusive, is_truncated] =
            [CREATE, ONLY_DIRECTORY, EXCLUSIVE, TRUNCATE].map(|flag| how & flag != 0);
        if is_created && only_directory {
            return Err(Errno::Invalid.into());
        }
        let is_followed = lookup & FOLLOW != 0 && !(is_created && is_exclusive);
        // SQLite opens an existing database with `CREATE`, for reading and writing.
        let is_new = is_created && (is_exclusive || is_truncated || rights & READ_RIGHT == 0);
        let last = match is_new {
            true if self.run.world_start.settings.version >= WorldVersion::V5 => {
                LastName::NewOrDevice
            }
            true => LastName::New,
            false => LastName::Existing,
        };
        let resolved = self.lookup(fd, &path, is_followed, last)?;
        let (can_read, can_write) = (rights & READ_RIGHT != 0, rights & WRITE_RIGHT != 0);
        // Nothing changes if no descriptor is left for the file.
        self.run.world().free_descriptor()?;
        let inode = match resolved.node {
            Some(_) if is_created && is_exclusive => return Err(Errno::Exists.into()),
            Some(inode) => inode,
            None if !is_created => return Err(Errno::NoEntry.into()),
            None if resolved.is_directory => return Err(Errno::IsDirectory.into()),
            None => {
                self.charge_gas(NODE_GAS)?;
                let world = self.run.world();
                let now = world.now();
                world.files.create(
                    resolved.parent,
                    &resolved.name,
                    Content::File(FileBytes::Own(Vec::new())),
                    now,
                )?
            }
        };
        let is_read_only = self.run.world().files.node(inode).is_read_only();
        let refuses_writer = !only_directory || self.run.is_strict_directory(inode);
        match self.run.kind(inode) {
            ContentKind::Directory if (can_write && refuses_writer) || is_truncated => {
                return Err(Errno::IsDirectory.into());
            }
            ContentKind::Directory => {}
            _ if only_directory || resolved.is_directory => return Err(Errno::NotDirectory.into()),
            ContentKind::Link => return Err(Errno::TooManyLinks.into()),
            ContentKind::File if is_read_only && (can_write || is_truncated) => {
                return Err(Errno::ReadOnly.into());
            }
            ContentKind::File if is_truncated => {
                let world = self.run.world();
                let now = world.now();
                world.files.resize(inode, 0)?;
                world.files.touch(inode, now);
            }
            ContentKind::File | ContentKind::Null | ContentKind::Random => {}
            _ if can_write || is_truncated => return Err(Errno::ReadOnly.into()),
            _ => {}
        }
        let opened = Descriptor { inode, position: 0, flags, can_read, can_write };
        let number = self.run.world().open(opened)?;
        self.write_bytes(result, &number.to_le_bytes())
    }

    pub fn path_filestat_get(
        &mut self,
        fd: u32,
        lookup: u32,
        ptr: u32,
        len: u32,
        result: u32,
    ) -> WasiResult<()> {
        let path = self.path(ptr, len)?;
        self.charge_gas(8)?;
        let inode = self.found(fd, &path, lookup)?;
        self.observe(Need::Attributes(inode))?;
        let status = self.run.status(inode);
        self.write_bytes(result, &status)
    }

    /// Returns the existing node of a path.
    fn found(&mut self, fd: u32, path: &[u8], lookup: u32) -> WasiResult<Inode> {
        let resolved = self.lookup(fd, path, lookup & FOLLOW != 0, LastName::Existing)?;
        let inode = resolved.existing()?;
        if resolved.is_directory && !self.run.world().files.node(inode).is_directory() {
            return Err(Errno::NotDirectory.into());
        }
        Ok(inode)
    }

    pub fn path_filestat_set_times(
        &mut self,
        fd: u32,
        lookup: u32,
        ptr: u32,
        len: u32,
        accessed: u64,
        modified: u64,
        flags: u32,
    ) -> WasiResult<()> {
        let path = self.path(ptr, len)?;
        let inode = self.found(fd, &path, lookup)?;
        self.set_times(inode, accessed, modified, flags)
    }

    pub fn path_create_directory(&mut self, fd: u32, ptr: u32, len: u32) -> WasiResult<()> {
        let path = self.path(ptr, len)?;
        self.charge_gas(NODE_GAS)?;
        let resolved = self.lookup_entry(fd, &path, LastName::New)?;
        if resolved.node.is_some() {
            return Err(Errno::Exists.into());
        }
        let world = self.run.world();
        let now = world.now();
        world.files.create_directory(resolved.parent, &resolved.name, now)?;
        Ok(())
    }

    pub fn path_remove_directory(&mut self, fd: u32, ptr: u32, len: u32) -> WasiResult<()> {
        let path = self.path(ptr, len)?;
        let resolved = self.lookup(fd, &path, false, LastName::Existing)?;
        let (parent, name) = resolved.entry()?;
        let inode = resolved.existing()?;
        self.observe(Need::Listing(inode))?;
        let world = self.run.world();
        if !world.files.node(inode).is_directory() {
            return Err(Errno::NotDirectory.into());
        }
        let now = world.now();
        Ok(world.files.remove_directory(parent, name, now)?)
    }

    pub fn path_unlink_file(&mut self, fd: u32, ptr: u32, len: u32) -> WasiResult<()> {
        let path = self.path(ptr, len)?;
        let resolved = self.lookup(fd, &path, false, LastName::Existing)?;
        let inode = resolved.existing()?;
        let world = self.run.world();
        if world.files.node(inode).is_directory() {
            return Err(Errno::IsDirectory.into());
        }
        if resolved.is_directory {
            return Err(Errno::NotDirectory.into());
        }
        let ((parent, name), now) = (resolved.entry()?, world.now());
        Ok(world.files.unlink(parent, name, now)?)
    }

    pub fn path_rename(
        &mut self,
        fd: u32,
        ptr: u32,
        len: u32,
        new_fd: u32,
        new_ptr: u32,
        new_len: u32,
    ) -> WasiResult<()> {
        let (path, new_path) = (self.path(ptr, len)?, self.path(new_ptr, new_len)?);
        let from = self.lookup_entry(fd, &path, LastName::Existing)?;
        let to = self.lookup_entry(new_fd, &new_path, LastName::New)?;
        let inode = from.existing()?;
        let world = self.run.world();
        let must_be_directory = from.is_directory || to.is_directory;
        if must_be_directory && !world.files.node(inode).is_directory() {
            return Err(Errno::NotDirectory.into());
        }
        if from.name.is_empty() || to.name.is_empty() {
            return Err(Errno::Busy.into());
        }
        let now = world.now();
        if world.files.node(inode).is_directory() && self.is_within(to.parent, inode)? {
            return Err(Errno::Invalid.into());
        }
        self.observe_whole(inode)?;
        to.node.map_or(Ok(()), |replaced| self.observe(Need::Listing(replaced)))?;
        Ok(self.run.world().files.rename(from.parent, &from.name, to.parent, &to.name, now)?)
    }

    pub fn path_link(
        &mut self,
        fd: u32,
        lookup: u32,
        ptr: u32,
        len: u32,
        new_fd: u32,
        new_ptr: u32,
        new_len: u32,
    ) -> WasiResult<()> {
        let (path, new_path) = (self.path(ptr, len)?, self.path(new_ptr, new_len)?);
        if lookup & FOLLOW != 0 {
            return Err(Errno::Invalid.into());
        }
        let inode = self.found(fd, &path, lookup)?;
        let to = self.lookup(new_fd, &new_path, false, LastName::New)?;
        if to.node.is_some() {
            return Err(Errno::Exists.into());
        }
        match self.run.kind(inode) {
            ContentKind::File | ContentKind::Link | ContentKind::Null | ContentKind::Random => {}
            ContentKind::Directory => return Err(Errno::NotPermitted.into()),
            // The input and the assets are on a file system of their own.
            _ => return Err(Errno::ReadOnly.into()),
        }
        if to.is_directory {
            return Err(Errno::NoEntry.into());
        }
        self.observe(Need::Content(inode))?;
        let world = self.run.world();
        let now = world.now();
        Ok(world.files.link(to.parent, &to.name, inode, now)?)
    }

    pub fn path_symlink(
        &mut self,
        ptr: u32,
        len: u32,
        fd: u32,
        new_ptr: u32,
        new_len: u32,
    ) -> WasiResult<()> {
        let (target, path) = (self.path(ptr, len)?, self.path(new_ptr, new_len)?);
        self.charge_gas(NODE_GAS)?;
        if target.starts_with(b"/") {
            return Err(Errno::NotPermitted.into());
        }
        if target.is_empty() {
            return Err(Errno::NoEntry.into());
        }
        let resolved = self.lookup(fd, &path, false, LastName::New)?;
        if resolved.node.is_some() {
            return Err(Errno::Exists.into());
        }
        if resolved.is_directory {
            return Err(Errno::NoEntry.into());
        }
        let world = self.run.world();
        let (content, now) = (Content::Link(target.into()), world.now());
        world.files.create(resolved.parent, &resolved.name, content, now)?;
        Ok(())
    }

    /// Writes the target of a link, as far as it fits the buffer.
    pub fn path_readlink(
        &mut self,
        fd: u32,
        ptr: u32,
        len: u32,
        target_ptr: u32,
        target_len: u32,
        result: u32,
    ) -> WasiResult<()> {
        let path = self.path(ptr, len)?;
        self.pay(target_len.into(), 0)?;
        let inode = self.lookup(fd, &path, false, LastName::Existing)?.existing()?;
        let Content::Link(target) = &self.run.world().files.node(inode).content else {
            return Err(Errno::Invalid.into());
        };
        let count = target.len().min(target_len as usize);
        let target = target[..count].to_vec();
        self.write_bytes(target_ptr, &target)?;
        self.write_bytes(result, &(count as u32).to_le_bytes())
    }
}
