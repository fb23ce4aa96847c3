//! The layout of a result: the names of its files, its pack, its claim and its verdict.
//! All writers and verifiers share this code, also in browsers, so it uses no disk and no network.

// Names as other systems spell them, and the files that systems add.
pub mod paths;
// The reader of packs and pages.
pub mod pack;
mod media;
mod verdict;
mod report;
mod programs;
mod result;
mod job_files;
mod claim;

pub use self::claim::{JobWording, SENDERS_PROGRAM, split_texts};
pub use self::job_files::{JobFile, JobFileRole, assets_of, check_job_names};
pub use self::media::media_type;
pub use self::programs::{INTERPRETERS, KnownInterpreter, program_name, workload_name};
pub use self::report::{CheckedPart, PartRole, PartStatus, VerifyReport};
pub use self::result::{MediaConverter, ResultLayout, format_of, is_tree};
pub use self::verdict::Verdict;
