//! `ProcessJob`: the job of `node exec`, from its program, its arguments and its directories.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::options::ExecArgs;
use crate::guest;
use crate::program::{self, ProgramLanguage};
use compute_agents::known::{PYTHON, QUICKJS};
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::time::system_clock;
use compute_files::job_inputs::script_name;
use compute_files::project::Project;
use compute_files::{Spool, TreeFilter};
use compute_remote::Session;
use compute_runner::batch::{AssetSource, BatchFile, BatchRequest};
use compute_sandbox::process::{PROCESS_ASSETS, STANDARD_INPUT, WITHHELD_INPUT};
use compute_sandbox::{OutputSource, ROOT_TREE, WorldSettings};

pub struct ProcessJob {
    /// The request, which at first withholds standard input.
    pub request: BatchRequest,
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
        let (module, options): (OsString, Option<&[&str]>) = match ProgramLanguage::of(path) {
            Some(ProgramLanguage::Python) => (PYTHON.into(), Some(&[])),
            Some(ProgramLanguage::JavaScript) => (QUICKJS.into(), Some(&["--std"])),
            _ => (program::as_module(path.to_owned(), session).into(), None),
        };
        let guest = guest::find(&module, &session.node.modules()?)?.into();
        let filter = TreeFilter::new(args.exclude.clone(), args.out.clone());
        let project = Project::read(&args.directories, &filter)?;
        project.check_patterns(&args.directories)?;
        project.print_notes();

        let mut spool = Spool::default();
        let mut assets = Vec::new();
        // As under wasmtime, the first argument is the name of the module's file.
        let mut words = vec![Path::new(&module).file_name().unwrap_or_default().to_owned()];
        if let Some(options) = options {
            words.extend(options.iter().map(OsString::from));
            // In its directory, a script finds the modules beside it.
            let script = project.guest_path_of(path).unwrap_or_else(|| {
                let name = script_name(path);
                assets.push((name.to_owned(), AssetSource::File(Binary::of_path(path.into()))));
                Path::new(PROCESS_ASSETS).join(name)
            });
            words.push(Path::new("/").join(script).into());
        }
        words.extend_from_slice(args.guest_args());
        if !project.mounts.is_empty() {
            let copy = spool.write(&project.tree.archive);
            let copy = copy.context("cannot copy the guest's directories; set TMPDIR")?;
            assets.push((ROOT_TREE.to_owned(), AssetSource::File(Binary::of_path(copy))));
        }

        let mut world = WorldSettings {
            environment: args.environment(),
            input_name: WITHHELD_INPUT.to_owned(),
            output: OutputSource::CHANGES,
            ..WorldSettings::default()
        };
        let unpinned = args.pins.pins().apply(&mut world, system_clock());
        let unpinned = unpinned.context("the system gives no random bytes; name a --seed")?;
        let input = spool.empty()?;
        let request = BatchRequest {
            files: vec![BatchFile::new(path.to_owned(), Some(input.clone()))],
            guest,
            args: Binary(Vec::from_iter(words.iter().map(|it| it.as_encoded_bytes())).join(&0)),
            assets,
            limits: args.limits,
            world,
            unpinned,
            no_cache: args.no_cache,
            // The store may have evicted the log, and with it a reason to refuse the changes.
            with_whole_log: args.write,
            ..compute_remote::of_module(Digest::of(b""), &path.to_string_lossy())
        };
        Ok(Self { request, project, module, input, spool })
    }

    /// Gives the guest its standard input, of which `copy` has the bytes.
    pub fn set_input(&mut self, copy: PathBuf) {
        self.request.world.input_name = STANDARD_INPUT.to_owned();
        self.request.files[0].copy = Some(Binary::of_path(copy.clone()));
        self.input = copy;
    }
}
