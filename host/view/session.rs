//! The formats and the rules of a session, which the node and the verifier page both read.

mod step;
mod output;
mod history;
mod links;

pub use self::history::{FileHistory, OutsideChange, OutsideChangeKind, RestoredPaths};
pub use self::links::{OTHER_INPUT, StepLinks};
pub use self::output::{CutContent, FILE_BYTES_MAX, OTHER_OUTPUT, join_output};
pub use self::step::{
    CODE_BYTES_MAX, FILES_BYTES_MAX, FILES_MAX, FileDigests, STEP_VERSION, STEP_VERSION_DEFAULT,
    StateLayer, StepFile, StepHead, StepOutput, StepTimeZone, is_visible_path,
};
