//! `poll_oneoff`: the only call that waits. A wait takes no time; the clocks move by it.

use crate::abi::HostCall;
use crate::memory::GuestMemory;
use crate::world::{ContentKind, Errno, Need, WasiResult, check_clock};

/// Most subscriptions of one call.
const SUBSCRIPTIONS_MAX: u32 = 4_096;
const SUBSCRIPTION_BYTES: u32 = 48;
const EVENT_BYTES: usize = 32;
/// Gas for each subscription.
const SUBSCRIPTION_GAS: u64 = 12;

/// Types of events.
const CLOCK: u8 = 0;
const READ: u8 = 1;
const WRITE: u8 = 2;

/// Flag of a clock subscription whose time is not relative to now.
const ABSOLUTE: u16 = 1;

struct PollEvent {
    user_data: [u8; 8],
    kind: u8,
    error: u16,
    /// Bytes that can be read.
    bytes: u64,
}

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Returns the events that have happened. Files are always ready. Only if there is no other
    /// event, the clocks move to the earliest time that the guest waits for.
    pub fn poll_oneoff(
        &mut self,
        subscriptions: u32,
        events: u32,
        count: u32,
        result: u32,
    ) -> WasiResult<()> {
        let more = u64::from(count) * SUBSCRIPTION_GAS;
        self.pay(u64::from(count) * u64::from(SUBSCRIPTION_BYTES), more)?;
        if count == 0 || count > SUBSCRIPTIONS_MAX {
            return Err(Errno::Invalid.into());
        }
        let table = self.bytes(subscriptions, count * SUBSCRIPTION_BYTES)?.to_vec();
        let (mut happened, mut waits) = (Vec::new(), Vec::new());
        for subscription in table.chunks(SUBSCRIPTION_BYTES as usize) {
            let number = |at: usize| {
                let bytes = subscription[at..].first_chunk().copied();
                u64::from_le_bytes(bytes.unwrap_or_default())
            };
            let user_data = number(0).to_le_bytes();
            let event = |kind, error, bytes| PollEvent { user_data, kind, error, bytes };
            match subscription[8] {
                CLOCK => match self.wait_time(number(16) as u32, number(24), number(40) as u16) {
                    Ok(wait) => waits.push((wait, event(CLOCK, 0, 0))),
                    Err(error) => happened.push(event(CLOCK, error as u16, 0)),
                },
                kind @ (READ | WRITE) => {
                    self.observe_open(number(16) as u32, Need::Attributes)?;
                    let ready = self.readable(number(16) as u32, kind);
                    let (error, bytes) = ready.map_or_else(|errno| (errno as u16, 0), |it| (0, it));
                    happened.push(event(kind, error, bytes));
                }
                _ => return Err(Errno::Invalid.into()),
            }
        }
        if happened.is_empty() {
            let earliest = waits.iter().map(|(wait, _)| *wait).min().unwrap_or(0);
            self.run.world().elapse(earliest);
            let due = waits.into_iter().filter(|(wait, _)| *wait == earliest);
            happened.extend(due.map(|(_, event)| event));
        } else {
            let due = waits.into_iter().filter(|(wait, _)| *wait == 0);
            happened.extend(due.map(|(_, event)| event));
        }
        let table = happened.iter().flat_map(|PollEvent { user_data, kind, error, bytes }| {
            let mut event = [0; EVENT_BYTES];
            event[..8].copy_from_slice(user_data);
            event[8..10].copy_from_slice(&error.to_le_bytes());
            event[10] = *kind;
            event[16..24].copy_from_slice(&bytes.to_le_bytes());
            event
        });
        self.write_bytes(events, &table.collect::<Vec<u8>>())?;
        self.write_bytes(result, &(happened.len() as u32).to_le_bytes())
    }

    /// Returns the time until a clock event, in nanoseconds.
    fn wait_time(&mut self, clock: u32, time: u64, flags: u16) -> Result<u64, Errno> {
        check_clock(clock)?;
        match flags {
            0 => Ok(time),
            ABSOLUTE => Ok(time.saturating_sub(self.run.world().clock(clock)?)),
            _ => Err(Errno::Invalid),
        }
    }

    /// Returns the bytes that are left to read from a descriptor, or 1 for one to write to.
    fn readable(&mut self, fd: u32, kind: u8) -> Result<u64, Errno> {
        let descriptor = *self.run.world().descriptor(fd)?;
        match self.run.kind(descriptor.inode) {
            ContentKind::Directory => return Err(Errno::BadFile),
            ContentKind::Stdin => return Ok(1),
            _ => {}
        }
        let end = self.run.end_of(descriptor.inode);
        Ok(if kind == READ { end.saturating_sub(descriptor.position) } else { 1 })
    }
}
