//! Calls on open descriptors.

use crate::abi::{HostCall, HostState};
use crate::choice::Choice;
use crate::memory::GuestMemory;
use crate::world::{
    Content, ContentKind, Descriptor, Errno, FILE_BYTES_MAX, FileTime, Inode, Need, OutputSource,
    ROOT, WasiResult, WorldVersion,
};

/// File types, as `wasi_snapshot_preview1` numbers them.
const UNKNOWN: u8 = 0;
const CHARACTER_DEVICE: u8 = 2;
const DIRECTORY: u8 = 3;
const REGULAR_FILE: u8 = 4;
const SYMBOLIC_LINK: u8 = 7;

/// Flag of a descriptor that writes at the end of its file.
pub const APPEND: u16 = 1;
/// All flags of a descriptor. Those for synchronised writes change nothing.
pub const FLAGS: u16 = 0b1_1111;

/// Rights of a descriptor. Only those to read and to write are ever missing.
const ALL_RIGHTS: u64 = (1 << 30) - 1;
pub const READ_RIGHT: u64 = 1 << 1;
pub const WRITE_RIGHT: u64 = 1 << 6;
/// The right to list a directory. Programs take a file that has it for one that can be read.
const LIST_RIGHT: u64 = 1 << 14;
/// The rights that no directory has: to seek, tell, write, allocate, and set a size.
const FILE_RIGHTS: u64 = 1 << 2 | 1 << 5 | WRITE_RIGHT | 1 << 8 | 1 << 19 | 1 << 22;

/// Bytes by which a file grows for each unit of gas. They need new memory of the host.
pub const NEW_BYTES_PER_UNIT: u64 = 8;

pub const fn file_type(kind: ContentKind) -> u8 {
    match kind {
        ContentKind::Directory => DIRECTORY,
        ContentKind::Link => SYMBOLIC_LINK,
        ContentKind::Null | ContentKind::Random => CHARACTER_DEVICE,
        ContentKind::Pipe | ContentKind::Stdin => UNKNOWN,
        _ => REGULAR_FILE,
    }
}

impl HostState {
    /// Returns whether a node is a directory that refuses the calls for files, as from world 5.
    pub(super) fn is_strict_directory(&mut self, inode: Inode) -> bool {
        self.world_start.settings.version >= WorldVersion::V5
            && self.kind(inode) == ContentKind::Directory
    }

    /// Returns the length of a file, and 0 for a directory.
    pub fn size(&mut self, inode: Inode) -> u64 {
        // The input notes each query of its length, so only a call for its size may query it.
        match &self.world().files.node(inode).content {
            // The length of the log depends on a limit that is not part of the job.
            Content::Directory(_) | Content::Log | Content::Null | Content::Random => 0,
            Content::Pipe(_) | Content::Stdin => 0,
            Content::File(bytes) => bytes.size(),
            Content::Link(target) => target.len() as u64,
            Content::Input => self.input.bytes(),
            Content::Output => self.output.len() as u64,
            Content::Asset(index) => {
                let index = *index;
                self.asset_len(index).unwrap_or(0)
            }
        }
    }

    /// Returns the position at which a reader finds the end of a file.
    pub(crate) fn end_of(&mut self, inode: Inode) -> u64 {
        match self.kind(inode) {
            ContentKind::Random => u64::MAX,
            ContentKind::Stdin => self.input.bytes(),
            _ => self.size(inode),
        }
    }

    pub fn kind(&mut self, inode: Inode) -> ContentKind {
        self.world().files.node(inode).content.kind()
    }

    /// Returns the status of a node in the layout that guests read.
    pub fn status(&mut self, inode: Inode) -> [u8; 64] {
        let size = self.size(inode);
        let world = self.world();
        world.meet(Choice::Metadata);
        let node = world.files.node(inode);
        let times = [node.accessed, node.modified, node.changed];
        let [accessed, modified, changed] = times.map(|time| world.read_file_time(inode, time));
        let node = world.files.node(inode);
        let mut status = [0; 64];
        let mut put = |at: usize, number: u64| {
            status[at..at + 8].copy_from_slice(&number.to_le_bytes());
        };
        // The device; the times of the last access, modification and change.
        put(0, 1);
        put(8, inode ^ world.inode_mask());
        // The top directory has no entry.
        put(24, if inode == ROOT { 1 } else { node.links });
        put(32, size);
        put(40, accessed);
        put(48, modified);
        put(56, changed);
        status[16] = file_type(node.content.kind());
        status
    }
}

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    pub fn fd_seek(&mut self, fd: u32, offset: u64, whence: u32, result: u32) -> WasiResult<()> {
        self.pay(8, 0)?;
        let Descriptor { inode, position, .. } = *self.run.world().descriptor(fd)?;
        match self.run.kind(inode) {
            ContentKind::Directory => return Err(Errno::BadFile.into()),
            ContentKind::Pipe | ContentKind::Stdin => return Err(Errno::SeekOnPipe.into()),
            _ => {}
        }
        let base = match whence {
            0 => 0,
            1 => position,
            2 => self.observe(Need::Attributes(inode)).map(|()| self.run.size(inode))?,
            _ => return Err(Errno::Invalid.into()),
        };
        let position =
            base.checked_add_signed(offset.cast_signed()).filter(|at| *at <= i64::MAX as u64);
        let position = position.ok_or(Errno::Invalid)?;
        self.run.world().descriptor(fd)?.position = position;
        self.write_bytes(result, &position.to_le_bytes())
    }

    pub fn fd_tell(&mut self, fd: u32, result: u32) -> WasiResult<()> {
        self.fd_seek(fd, 0, 1, result)
    }

    pub fn fd_close(&mut self, fd: u32) -> WasiResult<()> {
        self.pay(0, 0)?;
        Ok(self.run.world().close(fd)?)
    }

    pub fn fd_renumber(&mut self, from: u32, to: u32) -> WasiResult<()> {
        self.pay(0, 0)?;
        Ok(self.run.world().renumber(from, to)?)
    }

    pub fn fd_fdstat_get(&mut self, fd: u32, result: u32) -> WasiResult<()> {
        self.pay(24, 0)?;
        let Descriptor { inode, flags, can_read, can_write, .. } =
            *self.run.world().descriptor(fd)?;
        let kind = self.run.kind(inode);
        let missing = if kind == ContentKind::Directory {
            if self.run.is_strict_directory(inode) { FILE_RIGHTS } else { 0 }
        } else {
            let [read, write] = [(can_read, READ_RIGHT), (can_write, WRITE_RIGHT)]
                .map(|(can, right)| if can { 0 } else { right });
            LIST_RIGHT | read | write
        };
        let mut status = [0; 24];
        status[0] = file_type(kind);
        status[2..4].copy_from_slice(&flags.to_le_bytes());
        status[8..16].copy_from_slice(&(ALL_RIGHTS & !missing).to_le_bytes());
        status[16..24].copy_from_slice(&ALL_RIGHTS.to_le_bytes());
        self.write_bytes(result, &status)
    }

    pub fn fd_fdstat_set_flags(&mut self, fd: u32, flags: u32) -> WasiResult<()> {
        self.pay(0, 0)?;
        let descriptor = self.run.world().descriptor(fd)?;
        let flags = u16::try_from(flags).ok().filter(|flags| flags & !FLAGS == 0);
        descriptor.flags = flags.ok_or(Errno::Invalid)?;
        Ok(())
    }

    pub fn fd_fdstat_set_rights(&mut self, fd: u32, _base: u64, _inherited: u64) -> WasiResult<()> {
        self.pay(0, 0)?;
        self.run.world().descriptor(fd)?;
        Err(Errno::NotSupported.into())
    }

    pub fn fd_filestat_get(&mut self, fd: u32, result: u32) -> WasiResult<()> {
        self.pay(64, 0)?;
        let inode = self.run.world().descriptor(fd)?.inode;
        self.observe(Need::Attributes(inode))?;
        let status = self.run.status(inode);
        self.write_bytes(result, &status)
    }

    pub fn fd_filestat_set_size(&mut self, fd: u32, bytes: u64) -> WasiResult<()> {
        if bytes > 0 {
            self.observe_open(fd, Need::Content)?;
        }
        let inode = self.run.world().descriptor(fd).map(|it| it.inode);
        let size = inode.map_or(0, |inode| self.run.size(inode));
        self.pay(bytes.min(FILE_BYTES_MAX).saturating_sub(size), 0)?;
        let Descriptor { inode, can_write, .. } = *self.run.world().descriptor(fd)?;
        if !can_write {
            return Err(Errno::Invalid.into());
        }
        match self.run.kind(inode) {
            ContentKind::File if bytes > FILE_BYTES_MAX => return Err(Errno::FileTooBig.into()),
            ContentKind::File => {
                if bytes > 0 {
                    self.charge_copy(inode)?;
                }
                self.charge_gas(bytes.saturating_sub(size) / NEW_BYTES_PER_UNIT)?;
                self.run.world().files.resize(inode, bytes)?;
            }
            ContentKind::Output if bytes >= size => self.grow_output(bytes, 0)?,
            _ => return Err(Errno::Invalid.into()),
        }
        let now = self.run.world().now();
        self.run.world().files.touch(inode, now);
        Ok(())
    }

    pub fn fd_allocate(&mut self, fd: u32, offset: u64, bytes: u64) -> WasiResult<()> {
        self.observe_open(fd, Need::Attributes)?;
        let inode = self.run.world().descriptor(fd).map(|it| it.inode);
        if inode.is_ok_and(|inode| self.run.is_strict_directory(inode)) {
            self.pay(0, 0)?;
            return Err(Errno::BadFile.into());
        }
        let size = inode.map_or(0, |inode| self.run.size(inode));
        match offset.checked_add(bytes) {
            Some(end) if end > size => self.fd_filestat_set_size(fd, end),
            end => {
                self.pay(0, 0)?;
                self.run.world().descriptor(fd)?;
                end.map_or(Err(Errno::FileTooBig.into()), |_| Ok(()))
            }
        }
    }

    pub fn fd_filestat_set_times(
        &mut self,
        fd: u32,
        accessed: u64,
        modified: u64,
        flags: u32,
    ) -> WasiResult<()> {
        self.pay(16, 0)?;
        let inode = self.run.world().descriptor(fd)?.inode;
        self.set_times(inode, accessed, modified, flags)
    }

    /// Sets the times that `flags` select, to the given ones or to now.
    pub(super) fn set_times(
        &mut self,
        inode: Inode,
        accessed: u64,
        modified: u64,
        flags: u32,
    ) -> WasiResult<()> {
        let now = self.run.world().now();
        let chosen = |set: u32, set_now: u32, time: u64| match (flags & set, flags & set_now) {
            (0, 0) => Ok(None),
            (_, 0) => Ok(Some(FileTime::Absolute(time))),
            (0, _) => Ok(Some(now)),
            _ => Err(Errno::Invalid),
        };
        if flags > 0b1111 {
            return Err(Errno::Invalid.into());
        }
        let (accessed, modified) = (chosen(1, 2, accessed)?, chosen(4, 8, modified)?);
        if self.run.world().files.node(inode).is_read_only() {
            return Err(Errno::ReadOnly.into());
        }
        self.observe(Need::Attributes(inode))?;
        // The output `changes` has no times, so a file with a new one counts as written.
        if modified.is_some()
            && self.run.world_start.settings.output == OutputSource::Changes
            && self.run.kind(inode) == ContentKind::File
        {
            self.observe(Need::Content(inode))?;
            self.charge_copy(inode)?;
            self.run.world().files.own_bytes(inode)?;
        }
        let node = self.run.world().files.node_mut(inode);
        node.accessed = accessed.unwrap_or(node.accessed);
        node.modified = modified.unwrap_or(node.modified);
        node.changed = now;
        Ok(())
    }

    pub fn fd_advise(&mut self, fd: u32, _offset: u64, _len: u64, advice: u32) -> WasiResult<()> {
        self.pay(0, 0)?;
        let inode = self.run.world().descriptor(fd)?.inode;
        if self.run.world().files.node(inode).is_directory() {
            return Err(Errno::BadFile.into());
        }
        if advice > 5 { Err(Errno::Invalid.into()) } else { Ok(()) }
    }

    pub fn fd_sync(&mut self, fd: u32) -> WasiResult<()> {
        self.pay(0, 0)?;
        self.run.world().descriptor(fd)?;
        Ok(())
    }

    pub fn fd_datasync(&mut self, fd: u32) -> WasiResult<()> {
        self.fd_sync(fd)
    }

    pub fn fd_prestat_get(&mut self, fd: u32, result: u32) -> WasiResult<()> {
        self.pay(8, 0)?;
        let name = self.run.world().preopened(fd)?;
        // The tag of a directory is 0.
        self.write_bytes(result, &[&[0; 4][..], &(name.len() as u32).to_le_bytes()].concat())
    }

    pub fn fd_prestat_dir_name(&mut self, fd: u32, ptr: u32, len: u32) -> WasiResult<()> {
        self.pay(len.into(), 0)?;
        let name = self.run.world().preopened(fd)?;
        if (len as usize) < name.len() {
            return Err(Errno::NameTooLong.into());
        }
        self.write_bytes(ptr, name)
    }
}
