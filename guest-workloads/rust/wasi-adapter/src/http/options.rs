//! The options of a request to another server.

use core::cell::Cell;

use super::outgoing::Request;
use crate::abi::{self, OpenCase, Out};
use crate::handles::Handle;

/// The case `immutable` of `request-options-error`.
const IMMUTABLE: OpenCase = OpenCase(1);

#[derive(Default)]
pub struct RequestOptions {
    /// The timeouts to connect, for the first byte, and between bytes.
    timeouts: [Cell<Option<u64>>; 3],
    is_immutable: bool,
}

pub type Options = Handle<RequestOptions>;

impl RequestOptions {
    fn copy(&self, is_immutable: bool) -> Options {
        Handle::new(Self { timeouts: self.timeouts.clone(), is_immutable })
    }

    fn set(&self, index: usize, some: u32, ns: u64) -> Result<(), OpenCase> {
        if self.is_immutable {
            return Err(IMMUTABLE);
        }
        self.timeouts[index].set(abi::is_some(some).then_some(ns));
        Ok(())
    }
}

#[unsafe(export_name = "wasi:http/types#[constructor]request-options")]
extern "C" fn new() -> Options {
    Handle::new(RequestOptions::default())
}

#[unsafe(export_name = "wasi:http/types@0.3#[method]request-options.clone")]
extern "C" fn clone(options: Options) -> Options {
    options.get().copy(false)
}

#[unsafe(export_name = "wasi:http/types@0.3#[method]request.get-options")]
extern "C" fn of_request(request: Request, out: Out<Option<Options>>) {
    out.set(request.get().options.as_ref().map(|options| options.copy(true)));
}

macro_rules! timeouts {
    ($($index:literal = $name:literal),*) => {$(
        const _: () = {
            #[unsafe(export_name = concat!("wasi:http/types#[method]request-options.", $name))]
            extern "C" fn get(options: Options, out: Out<Option<u64>>) {
                out.set(options.get().timeouts[$index].get());
            }

            #[unsafe(export_name = concat!("wasi:http/types#[method]request-options.set-", $name))]
            extern "C" fn set(options: Options, some: u32, ns: u64) -> bool {
                options.get().set($index, some, ns).is_err()
            }

            #[unsafe(export_name = concat!("wasi:http/types@0.3#[method]request-options.set-", $name))]
            extern "C" fn set_or_explain(options: Options, some: u32, ns: u64, out: Out<Result<(), OpenCase>>) {
                out.set(options.get().set($index, some, ns));
            }
        };
    )*};
}

timeouts!(0 = "connect-timeout", 1 = "first-byte-timeout", 2 = "between-bytes-timeout");
