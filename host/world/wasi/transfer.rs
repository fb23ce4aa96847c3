//! Calls that read and write files.

use super::calls::random_gas;
use super::files::{APPEND, NEW_BYTES_PER_UNIT};
use crate::abi::{HostCall, HostState};
use crate::choice::Choice;
use crate::interrupt::HostInterrupt;
use crate::memory::{GuestMemory, pieces};
use crate::world::{
    Content, ContentKind, Descriptor, Errno, FILE_BYTES_MAX, Inode, Need, WasiResult,
};

/// Most buffers of one call.
const BUFFERS_MAX: u32 = 1_024;
const BUFFER_GAS: u64 = 32;

/// The descriptors that may be pipes or terminals on another host.
const STANDARD_INPUT: u32 = 0;
const STANDARD_OUTPUT: u32 = 1;

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Reads the pointer and length of each buffer of a call.
    fn buffers(&mut self, buffers: u32, count: u32) -> WasiResult<Vec<(u32, u32)>> {
        if count > BUFFERS_MAX {
            self.pay(0, 0)?;
            return Err(Errno::Invalid.into());
        }
        self.charge_gas(u64::from(count) * BUFFER_GAS)?;
        let table = self.bytes(buffers, count * 8)?;
        let (pairs, _) = table.as_chunks::<8>();
        let number = |bytes: &[u8]| u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
        let buffers = pairs.iter().map(|pair| (number(pair), number(&pair[4..])));
        Ok(buffers.filter(|(_, len)| *len > 0).collect())
    }

    /// Counts a transfer that could be short, and cuts its buffers if it is varied.
    fn shorten(&mut self, choice: Choice, fd: u32, buffers: &mut Vec<(u32, u32)>) {
        let Ok(&mut Descriptor { inode, position, .. }) = self.run.world().descriptor(fd) else {
            return;
        };
        let wanted: u64 = buffers.iter().map(|(_, len)| u64::from(*len)).sum();
        let bytes = match (choice, self.run.kind(inode)) {
            (Choice::Reads, ContentKind::Input) => {
                wanted.min(self.run.input.bytes().saturating_sub(position))
            }
            (Choice::Writes, ContentKind::Output) => wanted,
            _ => return,
        };
        let Some(mut left) = self.run.world().short_length(choice, position, bytes) else { return };
        buffers.retain_mut(|(_, len)| {
            *len = left.min((*len).into()) as u32;
            left -= u64::from(*len);
            *len > 0
        });
    }

    pub fn fd_read(&mut self, fd: u32, buffers: u32, count: u32, read: u32) -> WasiResult<()> {
        let mut buffers = self.buffers(buffers, count)?;
        let position = self.run.world().descriptor(fd).map(|it| it.position);
        if fd == STANDARD_INPUT {
            self.shorten(Choice::Reads, fd, &mut buffers);
        }
        let count = self.read_at(fd, &buffers, position.unwrap_or(0))?;
        self.run.world().descriptor(fd)?.position += count;
        self.write_bytes(read, &(count as u32).to_le_bytes())
    }

    pub fn fd_pread(
        &mut self,
        fd: u32,
        buffers: u32,
        count: u32,
        offset: u64,
        read: u32,
    ) -> WasiResult<()> {
        let buffers = self.buffers(buffers, count)?;
        self.refuse_pipe(fd, ContentKind::Stdin)?;
        let count = self.read_at(fd, &buffers, offset)?;
        self.write_bytes(read, &(count as u32).to_le_bytes())
    }

    /// Refuses a transfer at an offset if the descriptor is a pipe of this kind.
    fn refuse_pipe(&mut self, fd: u32, pipe: ContentKind) -> WasiResult<()> {
        let inode = self.run.world().descriptor(fd).map(|it| it.inode);
        if inode.is_ok_and(|inode| self.run.kind(inode) == pipe) {
            self.pay(0, 0)?;
            return Err(Errno::SeekOnPipe.into());
        }
        Ok(())
    }

    /// Reads a file from `position` on into the buffers. Returns the number of bytes.
    fn read_at(&mut self, fd: u32, buffers: &[(u32, u32)], position: u64) -> WasiResult<u64> {
        let wanted: u64 = buffers.iter().map(|(_, len)| u64::from(*len)).sum();
        let descriptor = self.run.world().descriptor(fd).copied();
        let kind = descriptor.map(|it| self.run.kind(it.inode));
        let is_input = matches!(kind, Ok(ContentKind::Input | ContentKind::Stdin));
        if is_input {
            self.run.input.fetch().map_err(HostInterrupt::from)?;
        }
        let cost = if is_input { self.run.input.cost(position, wanted) } else { wanted };
        let is_random = kind == Ok(ContentKind::Random);
        self.pay(cost, if is_random { random_gas(wanted) } else { 0 })?;
        let descriptor = descriptor?;
        if descriptor.can_read {
            self.observe(if is_random { Need::Seed } else { Need::Content(descriptor.inode) })?;
        }
        let end = self.run.end_of(descriptor.inode);
        if kind == Ok(ContentKind::Directory) {
            return Err(Errno::IsDirectory.into());
        }
        if !descriptor.can_read {
            return Err(Errno::BadFile.into());
        }
        if wanted > u64::from(u32::MAX) {
            return Err(Errno::Invalid.into());
        }
        let mut at = position;
        for (ptr, len) in buffers {
            let mut target = self.memory.part(*ptr, (*len).into())?;
            let count = end.saturating_sub(at).min((*len).into());
            if count == 0 {
                break;
            }
            target.end = target.start + count;
            for piece in pieces(target) {
                let piece = self.memory.overwrite(piece);
                read_node(self.run, descriptor.inode, at, piece)?;
                at += piece.len() as u64;
            }
        }
        Ok(at - position)
    }

    pub fn fd_write(&mut self, fd: u32, buffers: u32, count: u32, written: u32) -> WasiResult<()> {
        let mut buffers = self.buffers(buffers, count)?;
        if fd == STANDARD_OUTPUT {
            self.shorten(Choice::Writes, fd, &mut buffers);
        }
        let position = self.run.world().descriptor(fd).map_or(0, |it| it.position);
        let (end, count) = self.write_at(fd, &buffers, position)?;
        self.run.world().descriptor(fd)?.position = end;
        self.write_bytes(written, &(count as u32).to_le_bytes())
    }

    pub fn fd_pwrite(
        &mut self,
        fd: u32,
        buffers: u32,
        count: u32,
        offset: u64,
        written: u32,
    ) -> WasiResult<()> {
        let buffers = self.buffers(buffers, count)?;
        self.refuse_pipe(fd, ContentKind::Pipe)?;
        let (_, count) = self.write_at(fd, &buffers, offset)?;
        self.write_bytes(written, &(count as u32).to_le_bytes())
    }

    /// Writes the buffers to a file from `position` on, or at its end. Returns the position after
    /// the last byte, and the number of bytes.
    fn write_at(
        &mut self,
        fd: u32,
        buffers: &[(u32, u32)],
        position: u64,
    ) -> WasiResult<(u64, u64)> {
        let count: u64 = buffers.iter().map(|(_, len)| u64::from(*len)).sum();
        self.pay(count, 0)?;
        let Descriptor { inode, flags, can_write, .. } = *self.run.world().descriptor(fd)?;
        if !can_write || self.run.is_strict_directory(inode) {
            return Err(Errno::BadFile.into());
        }
        if count > u64::from(u32::MAX) {
            return Err(Errno::Invalid.into());
        }
        self.observe(Need::Content(inode))?;
        let size = self.run.size(inode);
        let start = if flags & APPEND == 0 { position } else { size };
        let end = start.checked_add(count).ok_or(Errno::FileTooBig)?;
        if count == 0 {
            return Ok((start, 0));
        }
        if let Content::Pipe(stream) = self.run.world().files.node(inode).content {
            self.charge_gas(count / 2)?;
            for (ptr, len) in buffers {
                let part = self.memory.part(*ptr, (*len).into())?;
                self.append_to_stream(stream, part)?;
            }
            return Ok((end, count));
        }
        match self.run.kind(inode) {
            ContentKind::Log => {
                for (ptr, len) in buffers {
                    let part = self.memory.part(*ptr, (*len).into())?;
                    self.append_log(part)?;
                }
                return Ok((end, count));
            }
            ContentKind::Null | ContentKind::Random => {
                for (ptr, len) in buffers {
                    self.memory.part(*ptr, (*len).into())?;
                }
                return Ok((end, count));
            }
            ContentKind::Output => self.grow_output(end, count)?,
            ContentKind::File if end > FILE_BYTES_MAX => return Err(Errno::FileTooBig.into()),
            ContentKind::File if end > size => {
                self.charge_copy(inode)?;
                // Bytes between the end of the file and the first written byte become zero.
                let zeros = start.saturating_sub(size);
                self.charge_gas((zeros + end - size) / NEW_BYTES_PER_UNIT)?;
                self.run.world().files.resize(inode, end)?;
            }
            ContentKind::File => self.charge_copy(inode)?,
            _ => return Err(Errno::ReadOnly.into()),
        }
        let mut at = start as usize;
        for (ptr, len) in buffers {
            for piece in pieces(self.memory.part(*ptr, (*len).into())?) {
                self.run.gas_meter.check_interrupt()?;
                let HostState { world, output, .. } = &mut *self.run;
                let file = world.as_mut().and_then(|world| world.files.own_bytes(inode).ok());
                let (source, target) = (self.memory.read(piece), file.unwrap_or(output));
                target[at..at + source.len()].copy_from_slice(source);
                at += source.len();
            }
        }
        let now = self.run.world().now();
        self.run.world().files.touch(inode, now);
        Ok((end, count))
    }

    /// Charges the copy of a file from an archive, which its first change needs.
    pub(crate) fn charge_copy(&mut self, inode: Inode) -> WasiResult<()> {
        if let Content::File(packed) = &self.run.world().files.node(inode).content
            && packed.is_shared()
        {
            let bytes = packed.len() as u64;
            self.pay(bytes, bytes / NEW_BYTES_PER_UNIT)?;
        }
        Ok(())
    }

    /// Allocates space for output up to `end`, of which the guest writes `count` bytes now. The
    /// output never becomes shorter, so a run that repeats a proof can end as soon as it has more.
    pub(crate) fn grow_output(&mut self, end: u64, count: u64) -> WasiResult<()> {
        // The host hashes and passes on each byte of output.
        let more =
            end.min(self.run.limits.output_bytes).saturating_sub(self.run.output.len() as u64);
        self.charge_gas(more.max(count) / 2)?;
        self.run.reserve_output(end)?;
        let end = end as usize;
        if end > self.run.output.len() {
            self.run.output.resize(end, 0);
        }
        Ok(())
    }
}

/// Copies bytes of a node that end within it.
fn read_node(run: &mut HostState, inode: Inode, at: u64, target: &mut [u8]) -> WasiResult<()> {
    let HostState { input, assets, output, world, gas_meter, .. } = run;
    let Some(world) = world else { return Ok(()) };
    if world.files.node(inode).content.kind() == ContentKind::Random {
        gas_meter.check_interrupt()?;
        world.fill_random(target);
        return Ok(());
    }
    let source: &[u8] = match &world.files.node(inode).content {
        Content::Input | Content::Stdin => {
            gas_meter.check_interrupt()?;
            return Ok(input.read(at, target).map_err(HostInterrupt::from)?);
        }
        Content::File(bytes) => bytes,
        Content::Output => output,
        Content::Asset(index) => match assets.get(*index) {
            Some(asset) => asset.bytes(),
            None => return Ok(()),
        },
        // Nobody reads a byte of these.
        Content::Directory(_)
        | Content::Link(_)
        | Content::Log
        | Content::Null
        | Content::Pipe(_)
        | Content::Random => return Err(Errno::BadFile.into()),
    };
    gas_meter.check_interrupt()?;
    target.copy_from_slice(&source[at as usize..][..target.len()]);
    Ok(())
}
