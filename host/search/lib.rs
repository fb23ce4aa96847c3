//! `compare --search`: a coverage-guided fuzzer for any modules. docs/design/search.md explains it.
//!
//! A confined `compiler` adds `probes` to each guest. [`InputSearch`] picks inputs from its
//! `corpus`, and each confined `worker` runs their `mutation`s. `triage` leaves one short input for
//! each `cause`, which the ordinary comparison then judges. The modules are in reading order.

mod branches;
mod probes;
mod strings;
mod function_code;
mod code_map;
mod features;
mod review;
mod cause;
mod operands;
mod mutation;
mod arguments;
mod messages;
mod compiler;
mod trial;
mod guests;
mod triage;
mod worker;
mod pool;
mod corpus;
mod coverage;
mod kept_builds;
mod job_mark;
mod report;
mod campaign;
mod screening;
mod search;

pub use self::compiler::compile_with_probes;
pub use self::coverage::SearchCoverage;
pub use self::job_mark::{AcceptedJob, JobMark};
pub use self::kept_builds::KeptBuilds;
pub use self::messages::INPUT_BYTES_MAX;
pub use self::report::{SearchEnd, SearchReport};
pub use self::review::{ReviewedBuild, SearchReview};
pub use self::search::{InputSearch, SearchOptions};

/// Does the work of a child process of the search and exits, if this is one.
pub fn serve_if_search_child() {
    compute_sandbox::serve_subcommand(compiler::COMMAND, compiler::serve);
    compute_sandbox::serve_subcommand(worker::COMMAND, worker::serve);
}
