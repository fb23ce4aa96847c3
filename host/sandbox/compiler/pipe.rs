//! Messages between the node and its compiler. After the worker's hello, the node sends one module
//! and closes its pipe. The compiler responds in frames. All numbers are little-endian.

use std::io::{self, Read, Write};

use super::library::{LinkOrder, NotLinked};
use crate::worker::frame;
use compute_world::format::TEXT_BYTES_MAX;
use compute_world::gate::{
    FILE_BYTES_MAX, GateLimits, GateReport, LIMITS, LimitName, LongestFunction,
};

/// The kind of response that the node requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrepareGoal {
    /// Native code, or a report with the reasons against it.
    Code,
    /// A report, whether the module is admitted or not.
    Report,
    /// The metered module for the verification engines, or a report with the reasons against it.
    Metered,
    /// The same, and the module also counts the gas of each function.
    MeteredWithCounters,
    /// The binary format of a text or a component, unchecked; or a report with the reasons against
    /// it.
    Binary = SOURCE as isize + 1,
}

pub struct CompileRequest {
    pub goal: PrepareGoal,
    pub limits: GateLimits,
    /// A module in text or binary format.
    pub bytes: Vec<u8>,
    /// Present if the module is a library, which is to be linked first.
    pub order: Option<LinkOrder>,
}

/// The stage of a compiler. If the process dies, its last stage shows the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompileStage {
    Text,
    Gate,
    Compile,
    Link,
}

/// One frame from the compiler.
pub enum ChildFrame {
    Stage(CompileStage),
    /// A text or a component, converted to a module in binary format.
    Binary(Vec<u8>),
    /// The first rule that the module breaks. The full report follows, unless the compiler dies
    /// while writing it.
    Refused(Box<GateReport>),
    Report(Box<GateReport>),
    Code(Vec<u8>),
    /// The metered module.
    Metered(Vec<u8>),
    /// The longest function of the module that is compiled next.
    Longest(LongestFunction),
    /// The text is not a module; the message says why.
    NotText(String),
    /// The compiler rejects the module.
    NotCompilable(String),
    NotLinked(NotLinked),
}

/// Maximum frames in one response; more are a protocol error.
pub const FRAMES_MAX: usize = 16;
/// Upper bounds of single messages.
const MESSAGE_BYTES_MAX: u64 = 64 << 10;
const REQUEST_BYTES_MAX: u64 = 8 * LIMITS.len() as u64;
const REPORT_BYTES_MAX: u64 = 8 << 20;
/// Counters for each function make a metered module longer than the gate's limit.
const METERED_BYTES_MAX: u64 =
    2 * LimitName::MeteredBytes.limit().highest + LimitName::DataBytes.limit().highest;

/// Returns the largest size of a request, and of a text that was converted to binary.
fn source_bytes_max() -> u64 {
    FILE_BYTES_MAX.max(TEXT_BYTES_MAX)
}

/// Tag of the module's bytes in a request. The tag of the frame before it is the [`PrepareGoal`].
const SOURCE: u8 = 4;
/// Tags of the two frames of a [`LinkOrder`], which precede the module. An empty driver is none.
const ORDER: u8 = 6;
const DRIVER: u8 = 7;

pub fn write_request(
    to: &mut impl Write,
    goal: PrepareGoal,
    limits: &GateLimits,
    bytes: &[u8],
    order: Option<&LinkOrder>,
) -> io::Result<()> {
    let values: Vec<u8> =
        LIMITS.iter().flat_map(|limit| limits.of(limit.name).to_le_bytes()).collect();
    frame::write(to, goal as u8, &values)?;
    if let Some(order) = order {
        frame::write_json(to, ORDER, order)?;
        frame::write(to, DRIVER, order.driver.as_deref().unwrap_or_default())?;
    }
    frame::write(to, SOURCE, bytes)
}

pub fn read_request(from: &mut impl Read) -> io::Result<CompileRequest> {
    let (tag, values) = frame::read(from, |tag| (tag != SOURCE).then_some(REQUEST_BYTES_MAX))?;
    let goal = match tag {
        0 => PrepareGoal::Code,
        1 => PrepareGoal::Report,
        2 => PrepareGoal::Metered,
        3 => PrepareGoal::MeteredWithCounters,
        5 => PrepareGoal::Binary,
        _ => return Err(io::ErrorKind::InvalidData.into()),
    };
    let (values, rest) = values.as_chunks();
    if values.len() != LIMITS.len() || !rest.is_empty() {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut limits = GateLimits::NONE;
    for (limit, value) in LIMITS.iter().zip(values) {
        limits = limits.with(limit.name, u64::from_le_bytes(*value));
    }
    let mut order: Option<LinkOrder> = None;
    loop {
        match frame::read(from, |_| Some(source_bytes_max()))? {
            (SOURCE, bytes) => return Ok(CompileRequest { goal, limits, bytes, order }),
            (ORDER, json) => order = Some(serde_json::from_slice(&json)?),
            (DRIVER, bytes) => {
                order.get_or_insert_default().driver = Some(bytes).filter(|it| !it.is_empty());
            }
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

pub fn write_frame(to: &mut impl Write, frame: &ChildFrame) -> io::Result<()> {
    match frame {
        ChildFrame::Stage(stage) => frame::write(to, 0, &[*stage as u8]),
        ChildFrame::Binary(bytes) => frame::write(to, 1, bytes),
        ChildFrame::Refused(refused) => frame::write_json(to, 2, refused),
        ChildFrame::Report(report) => frame::write_json(to, 3, report),
        ChildFrame::Code(code) => frame::write(to, 4, code),
        ChildFrame::NotText(message) => frame::write(to, 5, message.as_bytes()),
        ChildFrame::NotCompilable(message) => frame::write(to, 6, message.as_bytes()),
        ChildFrame::Metered(metered) => frame::write(to, 7, metered),
        ChildFrame::Longest(longest) => frame::write_json(to, 8, longest),
        ChildFrame::NotLinked(reason) => frame::write_json(to, 9, reason),
    }
}

pub fn read_frame(from: &mut impl Read, code_bytes_max: u64) -> io::Result<ChildFrame> {
    let bytes_max = |tag| match tag {
        0 => Some(1),
        1 => Some(source_bytes_max()),
        2 | 3 => Some(REPORT_BYTES_MAX),
        4 => Some(code_bytes_max),
        5 | 6 | 8 | 9 => Some(MESSAGE_BYTES_MAX),
        7 => Some(METERED_BYTES_MAX),
        _ => None,
    };
    let (tag, bytes) = frame::read(from, bytes_max)?;
    let message = || String::from_utf8_lossy(&bytes).into_owned();
    Ok(match tag {
        0 => ChildFrame::Stage(match bytes[..] {
            [0] => CompileStage::Text,
            [1] => CompileStage::Gate,
            [2] => CompileStage::Compile,
            [3] => CompileStage::Link,
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }),
        1 => ChildFrame::Binary(bytes),
        2 => ChildFrame::Refused(serde_json::from_slice(&bytes)?),
        3 => ChildFrame::Report(serde_json::from_slice(&bytes)?),
        4 => ChildFrame::Code(bytes),
        5 => ChildFrame::NotText(message()),
        6 => ChildFrame::NotCompilable(message()),
        7 => ChildFrame::Metered(bytes),
        8 => ChildFrame::Longest(serde_json::from_slice(&bytes)?),
        _ => ChildFrame::NotLinked(serde_json::from_slice(&bytes)?),
    })
}
