//! `ProcessJob`: the job of `node exec`, from its program, its arguments and its directories.

use std::ffi::OsString;
use std::path::Path;

use super::options::ExecArgs;
use super::program::ProcessProgram;
use super::reads_cache::ReadsCache;
use crate::step::JobStep;
use compute_base::time::system_clock;
use compute_files::job_inputs::JobInputArgs;
use compute_files::project::{Project, ProjectReader, SecretGrants};
use compute_files::{Spool, TreeFilter};
use compute_remote::Session;
use compute_runner::batch::{BatchFile, BatchRequest, GuestSource};
use compute_sandbox::{JobInput, OutputSource, StdinAccess, WorldVersion};

pub struct ProcessJob {
    /// The request, which has neither a root tree nor standard input yet, and only the digest of
    /// its program.
    pub request: BatchRequest,
    /// The program or its interpreter, as a value of `--module`.
    pub module: OsString,
    /// The empty file that stands for standard input.
    _spool: Spool,
}

impl ProcessJob {
    /// Returns the job, its program, and the reader of its files.
    pub fn new(
        args: &ExecArgs,
        session: &Session,
        cache: &ReadsCache,
        directory: &Path,
    ) -> anyhow::Result<(Self, ProcessProgram, ProjectReader)> {
        let path = args.program();
        let mut reader = project_reader(args)?;
        reader.project().check_patterns(&args.directories)?;
        reader.project().print_notes();

        let mut inputs = JobInputArgs::default().with_args(args.guest_args().to_vec());
        inputs.limits = args.limits;
        let step = JobStep::of_process(path, reader.guest_path_of(path), inputs, session);
        let module = step.module.clone().unwrap_or_default();
        let program = ProcessProgram::find(&module, &session.node.modules()?, cache)?;
        let guest = GuestSource::Stored(program.digest);
        let mut job = step.job(guest, &path.to_string_lossy(), session)?;
        job.world.version = WorldVersion::V5;
        job.world.environment = args.environment();
        job.world.input = JobInput::Stdin(StdinAccess::Given);
        job.world.output = OutputSource::Changes;
        // Without a seed in its job, the guest asks for one.
        let pins = args.pins.pins();
        job.world.seed = pins.seed;
        job.world.time_unix_ms = pins.time_unix_ms.unwrap_or_else(system_clock);
        job.unpinned.time = pins.time_unix_ms.is_none();

        let mut spool = Spool::in_directory(directory);
        let file = BatchFile::new(path.to_owned(), Some(spool.empty()?));
        let mut request = BatchRequest::new(job, vec![file]);
        // The store may have evicted the log, and with it a reason to refuse the changes.
        request.wanted.has_whole_log = args.write;
        Ok((Self { request, module, _spool: spool }, program, reader))
    }
}

pub fn project_reader(args: &ExecArgs) -> anyhow::Result<ProjectReader> {
    let filter = TreeFilter::new(args.exclude.clone(), args.out.clone());
    let project = Project::open(&args.directories, &filter)?;
    Ok(ProjectReader::new(project, SecretGrants::of_option(&args.allow_secret)?))
}
