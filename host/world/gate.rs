//! The gate: checks a module before any other code reads it. A module must be valid under the
//! allowed features and have the shape of the `compute` ABI. Limits bound its parts. One pass reads
//! the bytes; each check comes before the work that it saves. [`Admitted`] is the evidence that a
//! module passed.
//!
//! The gate does not know how long a compiler will need. The time and the memory of the compiler's
//! process decide that.

mod limits;
mod refusal;
mod names;
mod section_bytes;
mod pass;
mod report;

use std::borrow::Cow;
use std::sync::Arc;

pub use self::limits::{FILE_BYTES_MAX, GateLimits, LIMITS, Limit, LimitName};
pub use self::names::{LongestFunction, functions};
use self::pass::{GatePass, PassMode};
pub use self::refusal::{Position, Refusal, Rule};
pub use self::report::{GateReport, ProgramKind};
pub use self::section_bytes::SectionBytes;
use crate::digest::Digest;
pub use compute_meter::features;
use compute_meter::{self as meter, MeterError};

/// A module that passed the gate, whose bytes can no longer change.
#[derive(Clone)]
pub struct Admitted {
    wasm: Arc<[u8]>,
    digest: Digest,
    /// The limits under which the module passed.
    limits: Arc<GateLimits>,
    /// The metered module; `None` for a module that passed in another process.
    metered: Option<Arc<[u8]>>,
    /// The input of the meter, if that is known and is not `wasm`.
    lowered: Option<Arc<[u8]>>,
}

impl Admitted {
    /// Checks `wasm`, a module in binary format, within [`GateLimits::DEFAULT`].
    ///
    /// # Errors
    ///
    /// The first rule that the module breaks.
    pub fn new(wasm: impl Into<Arc<[u8]>>) -> Result<Self, Refusal> {
        Self::within(&GateLimits::DEFAULT, wasm)
    }

    /// Checks `wasm`, a module in binary format, within `limits`.
    ///
    /// # Errors
    ///
    /// The first rule that the module breaks. [`GateReport::of`] finds all of them.
    pub fn within(limits: &GateLimits, wasm: impl Into<Arc<[u8]>>) -> Result<Self, Refusal> {
        let wasm = wasm.into();
        let mut pass = GatePass::new(limits, PassMode::UpToFirst);
        pass.read(&wasm);
        match pass.refusals.pop() {
            None => {
                let (metered, lowered) =
                    (pass.metered.map(Into::into), pass.lowered.map(Into::into));
                Ok(Self { metered, lowered, ..Self::passed(limits, wasm) })
            }
            Some(refusal) => Err(refusal),
        }
    }

    /// Wraps a module that passed the gate within `limits` before, in a confined child process or
    /// in an earlier run of the host. Does not check `wasm`.
    pub fn passed(limits: &GateLimits, wasm: Arc<[u8]>) -> Self {
        let (digest, limits) = (Digest::of(&wasm), Arc::new(*limits));
        Self { digest, limits, metered: None, lowered: None, wasm }
    }

    /// Returns the limits under which the module passed.
    pub fn limits(&self) -> &GateLimits {
        &self.limits
    }

    /// Returns the metered module, which is the input of the compiler.
    ///
    /// # Errors
    ///
    /// Only for a module that did not pass the gate: see [`Admitted::passed`].
    pub fn metered(&self) -> Result<Arc<[u8]>, MeterError> {
        self.metered.clone().map_or_else(|| Ok(meter::rewrite(&self.lowered())?.into()), Ok)
    }

    /// Returns the input of the meter: the module, without the features of WebAssembly 3.0 that it
    /// may have.
    pub fn lowered(&self) -> Cow<'_, [u8]> {
        match (&self.lowered, &self.metered) {
            (Some(lowered), _) => Cow::Borrowed(lowered),
            (None, None) if let Ok(Some(lowered)) = compute_lower::lower(&self.wasm) => {
                lowered.into()
            }
            (None, _) => Cow::Borrowed(&self.wasm),
        }
    }

    /// Returns the module in binary format, without the meter.
    pub fn wasm(&self) -> &[u8] {
        &self.wasm
    }

    /// Returns the index and the name, if any, of each function that has a body, in order.
    /// Those that the lowering adds are among them.
    pub fn functions(&self) -> Vec<(u32, Option<String>)> {
        names::functions(&self.lowered())
    }

    /// Returns the BLAKE3 digest of the module's bytes, which identifies the module.
    pub fn digest(&self) -> Digest {
        self.digest
    }
}
