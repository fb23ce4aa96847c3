//! Reasons why the host ends a run early: an outcome that the guest caused, or a cause on the
//! host's side.

use std::fmt;
use std::io;

use serde::{Deserialize, Serialize};

use super::outcome::Outcome;
use compute_meter::MeterState;

/// The host cannot read the input of a run any more. The run ends without a result.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// The bytes differ from those that [`Input::digest`](crate::input::Input::digest) covers.
    #[error("the input changed while the run read it")]
    Changed,
    /// The system cannot read the input.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The reason why the host ends a run.
#[derive(Debug)]
pub enum HostInterrupt {
    /// The guest caused it: a result like any other.
    Guest(Outcome),
    /// The guest has ended its run with this code. The state of its meter was passed to the call.
    Exit(i32, MeterState),
    /// The host caused it: there is no result.
    Input(InputError),
    /// The host has no memory for what the job's limits allow.
    HostMemory,
    /// The deadline has passed.
    Deadline,
    /// The run was cancelled: its caller no longer waits for it.
    Cancelled,
    /// The run is checked against a claim, and can no longer match it.
    BeyondClaim(ClaimedAmount),
}

/// The amount of which a run used more than its claim states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimedAmount {
    /// See [`Claimed::gas`](crate::gas_meter::Claimed::gas).
    Gas,
    /// See [`Claimed::output_bytes`](crate::gas_meter::Claimed::output_bytes).
    Output,
}

/// The reason why a run has no result. It says nothing about the guest.
#[derive(Debug)]
pub enum HostFailure {
    /// The engine reported an error that no guest can cause.
    Engine(String),
    /// The job has this memory limit, in bytes, which is more than a guest can address.
    MemoryLimitTooHigh(u64),
    Input(InputError),
    HostMemory,
    /// The log is what the guest had written by then.
    Deadline {
        log: Vec<u8>,
    },
    Cancelled {
        log: Vec<u8>,
    },
    BeyondClaim(ClaimedAmount),
}

impl fmt::Display for ClaimedAmount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Gas => "gas",
            Self::Output => "output",
        })
    }
}

impl From<Outcome> for HostInterrupt {
    fn from(outcome: Outcome) -> Self {
        Self::Guest(outcome)
    }
}

impl From<InputError> for HostInterrupt {
    fn from(error: InputError) -> Self {
        Self::Input(error)
    }
}
