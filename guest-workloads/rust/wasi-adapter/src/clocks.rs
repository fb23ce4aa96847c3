//! `wasi:io/poll` and `wasi:clocks`. Streams are always ready, so a guest waits only for a time.

use alloc::vec::Vec;

use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::log::trap;
use crate::preview1::{clock_res_get, clock_time_get, poll_oneoff};
use crate::task::{self, start_timer};

const WALL: u32 = 0;
const MONOTONIC: u32 = 1;

pub const NS_PER_SECOND: u64 = 1_000_000_000;

/// Seconds and nanoseconds.
pub type Datetime = (u64, u32);

pub const fn datetime(ns: u64) -> Datetime {
    (ns / NS_PER_SECOND, (ns % NS_PER_SECOND) as u32)
}

/// The time of the monotonic clock from which an event has happened.
pub struct Pollable(u64);

/// Returns the pollable of a resource, which is always ready.
pub fn subscribe<T: 'static>(resource: Handle<T>) -> Handle<Pollable> {
    resource.get();
    Handle::new(Pollable(0))
}

fn now(clock: u32) -> u64 {
    let mut ns = 0;
    clock_time_get(clock, 1, &mut ns);
    ns
}

fn resolution(clock: u32) -> u64 {
    let mut ns = 0;
    clock_res_get(clock, &mut ns);
    ns
}

pub fn sleep_until(ns: u64) {
    const ABSOLUTE: u64 = 1;
    if ns > 0 {
        task::exit_if_complete();
        let subscription = [0, 0, MONOTONIC.into(), ns, 0, ABSOLUTE];
        // SAFETY: there is space for one event.
        unsafe { poll_oneoff(&subscription, &mut [0; 4], 1, &mut 0) };
    }
}

#[unsafe(export_name = "wasi:io/poll#[method]pollable.ready")]
extern "C" fn ready(pollable: Handle<Pollable>) -> bool {
    let ns = pollable.get().0;
    ns == 0 || ns <= now(MONOTONIC)
}

#[unsafe(export_name = "wasi:io/poll#[method]pollable.block")]
extern "C" fn block(pollable: Handle<Pollable>) {
    sleep_until(pollable.get().0);
}

#[unsafe(export_name = "wasi:io/poll#poll")]
extern "C" fn poll(address: u32, len: u32, out: Out<Vec<u32>>) {
    let times = abi::list::<Handle<Pollable>>(address, len).iter().map(|handle| handle.get().0);
    let earliest = times.clone().min().unwrap_or_else(|| trap("the guest polled an empty list"));
    sleep_until(earliest);
    let now = now(MONOTONIC).max(earliest);
    out.set((0..).zip(times).filter(|(_, ns)| *ns <= now).map(|(index, _)| index).collect());
}

#[unsafe(export_name = "wasi:clocks/wall-clock#now")]
extern "C" fn wall_now(out: Out<Datetime>) {
    out.set(datetime(now(WALL)));
}

#[unsafe(export_name = "wasi:clocks/wall-clock#resolution")]
extern "C" fn wall_resolution(out: Out<Datetime>) {
    out.set(datetime(resolution(WALL)));
}

#[unsafe(export_name = "wasi:clocks/monotonic-clock#now")]
pub extern "C" fn monotonic_now() -> u64 {
    now(MONOTONIC)
}

#[unsafe(export_name = "wasi:clocks/monotonic-clock#resolution")]
extern "C" fn monotonic_resolution() -> u64 {
    resolution(MONOTONIC)
}

#[unsafe(export_name = "wasi:clocks/monotonic-clock#subscribe-instant")]
extern "C" fn subscribe_instant(ns: u64) -> Handle<Pollable> {
    Handle::new(Pollable(ns))
}

#[unsafe(export_name = "wasi:clocks/monotonic-clock#subscribe-duration")]
extern "C" fn subscribe_duration(ns: u64) -> Handle<Pollable> {
    Handle::new(Pollable(now(MONOTONIC).saturating_add(ns)))
}

#[unsafe(export_name = "wasi:clocks/system-clock@0.3#get-resolution")]
extern "C" fn system_resolution() -> u64 {
    resolution(WALL)
}

#[unsafe(export_name = "wasi:clocks/monotonic-clock@0.3#wait-until")]
extern "C" fn wait_until(ns: u64) {
    sleep_until(ns);
}

#[unsafe(export_name = "wasi:clocks/monotonic-clock@0.3#wait-for")]
extern "C" fn wait_for(ns: u64) {
    sleep_until(now(MONOTONIC).saturating_add(ns));
}

#[unsafe(export_name = "wasi:clocks/monotonic-clock@0.3#[async-lower]wait-until")]
extern "C" fn begin_wait_until(ns: u64) -> u32 {
    start_timer(ns, now(MONOTONIC))
}

#[unsafe(export_name = "wasi:clocks/monotonic-clock@0.3#[async-lower]wait-for")]
extern "C" fn begin_wait_for(ns: u64) -> u32 {
    let now = now(MONOTONIC);
    start_timer(now.saturating_add(ns), now)
}
