//! Images, audio and video: the command `convert`, and the video queue of a serving node.
//!
//! An image or an audio file is one job. A video is split into segments, which are transcoded in
//! parallel and concatenated; each step is a job with a proof, and this process only copies bytes.
//! The modules are in reading order, and each uses only those above it.

mod options;
mod video;
mod queue;
mod schema;
mod routes;
mod metrics;
/// Offers of the web UI.
pub mod page;
mod convert;

pub use self::convert::{CONVERT_EXAMPLES, ConvertArgs, convert, output_names};
pub use self::metrics::{TABLE as METRICS, read_metrics};
pub use self::queue::{VideoQueue, VideoWork};
pub use self::routes::VideoService;
pub use self::video::plan::PlannedStep;
pub use self::video::proof::VideoProof;
