//! The arguments of the audio and video workloads. The node links this crate too, so that it
//! refuses an invalid option before it reads or accepts a file.

// Checks that an option table cannot express.
pub mod check;
// The outputs of the workload `audio`.
pub mod audio;
// The outputs of the workload `video`, which transcodes one segment.
pub mod video;
// The conversion of a whole video, which the workload `mux` plans.
pub mod conversion;
#[cfg(test)]
mod tests;
