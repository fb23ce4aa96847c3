//! `Invocation`: everything that a host gives to a run.

use std::sync::Arc;

use super::asset::Asset;
use super::gas_meter::RunControl;
use super::input::Input;
use super::observed::AnswerSource;
pub use super::streaming::OutputListener;
use super::trace::TraceWindow;
use super::world::WorldStart;
use crate::limits::Limits;

/// The input, arguments, assets and limits of one run.
pub struct Invocation {
    /// Bytes that the guest reads by `input_read`.
    pub input: Box<dyn Input>,
    /// Bytes that the guest reads by `args_read`.
    pub args: Arc<[u8]>,
    /// Blobs that the guest reads by `asset_read`, in the order of their indices.
    pub assets: Arc<[Asset]>,
    /// Limits of gas, memory, output and log.
    pub limits: Limits,
    /// Settings for a WASI program.
    pub world: WorldStart,
    /// Deadline, cancellation and progress, which do not decide the result.
    pub control: RunControl,
    /// The window of gas in which checkpoints are taken; `None` for a run without a trace.
    pub trace: Option<TraceWindow>,
    /// The caller for whom the guest runs. Different tenants never share a worker process.
    pub tenant: Arc<str>,
    /// Whether a worker may begin the run from a snapshot of another one, with the same result.
    pub may_use_snapshot: bool,
    /// Receives the beginning of standard output while the guest writes it.
    pub listener: Option<OutputListener>,
    /// Answers the questions of a process, in place of its root tree.
    pub answers: Option<Box<dyn AnswerSource>>,
}

impl Invocation {
    /// Creates an invocation without arguments, assets, deadline, trace or tenant, in the default
    /// world.
    pub fn new(input: Box<dyn Input>, limits: Limits) -> Self {
        Self {
            input,
            args: Arc::default(),
            assets: Arc::default(),
            limits,
            world: WorldStart::default(),
            control: RunControl::default(),
            trace: None,
            tenant: Arc::default(),
            may_use_snapshot: true,
            listener: None,
            answers: None,
        }
    }
}
