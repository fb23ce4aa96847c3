//! `ProcessJob`: the job of `node exec`, from its program, its arguments and its directories.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Context as _;

use super::options::ExecArgs;
use crate::guest;
use crate::step::JobStep;
use compute_base::binary::Binary;
use compute_base::time::system_clock;
use compute_files::job_inputs::JobInputArgs;
use compute_files::project::Project;
use compute_files::{Spool, TreeFilter};
use compute_remote::Session;
use compute_runner::batch::{BatchAsset, BatchFile, BatchRequest};
use compute_sandbox::{JobInput, OutputSource, ROOT_TREE, StdinAccess};

pub struct ProcessJob {
    /// The request, which at first withholds standard input.
    pub request: BatchRequest,
    /// Whether the user has pinned both the seed and the time.
    pub is_pinned: bool,
    pub project: Project,
    /// The program or its interpreter, as a value of `--module`.
    pub module: OsString,
    /// The file with the slice.
    pub input: PathBuf,
    pub spool: Spool,
}

impl ProcessJob {
    pub fn new(args: &ExecArgs, session: &Session) -> anyhow::Result<Self> {
        let path = args.program();
        let filter = TreeFilter::new(args.exclude.clone(), args.out.clone());
        let project = Project::read(&args.directories, &filter)?;
        project.check_patterns(&args.directories)?;
        project.print_notes();

        let mut inputs = JobInputArgs::default().with_args(args.guest_args().to_vec());
        inputs.limits = args.limits;
        let step = JobStep::of_process(path, project.guest_path_of(path), inputs, session);
        let module = step.module.clone().unwrap_or_default();
        let guest = guest::find(&module, &session.node.modules()?)?.into();
        let mut job = step.job(guest, &path.to_string_lossy(), session)?;
        let mut spool = Spool::default();
        if !project.mounts.is_empty() {
            let copy = spool.write(&project.tree.archive);
            let copy = copy.context("cannot copy the guest's directories; set TMPDIR")?;
            job.assets.push(BatchAsset::of_file(ROOT_TREE, copy));
        }
        job.world.environment = args.environment();
        job.world.input = JobInput::Stdin(StdinAccess::Withheld);
        job.world.output = OutputSource::Changes;
        let unpinned = args.pins.pins().apply(&mut job.world, system_clock());
        job.unpinned = unpinned.context("the system gives no random bytes; name a --seed")?;
        let is_pinned = job.unpinned.is_empty();

        let input = spool.empty()?;
        let file = BatchFile::new(path.to_owned(), Some(input.clone()));
        let mut request = BatchRequest::new(job, vec![file]);
        request.options.no_cache = args.no_cache;
        // The store may have evicted the log, and with it a reason to refuse the changes.
        request.wanted.has_whole_log = args.write;
        Ok(Self { request, is_pinned, project, module, input, spool })
    }

    /// Gives the guest its standard input, of which `copy` has the bytes.
    pub fn set_input(&mut self, copy: PathBuf) {
        self.request.job.world.input = JobInput::Stdin(StdinAccess::Given);
        self.request.files[0].copy = Some(Binary::of_path(copy.clone()));
        self.input = copy;
    }
}
