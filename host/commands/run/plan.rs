//! `RunPlan`: what `node run` does, as it follows from its arguments.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use anyhow::ensure;

use super::output::{OutputPrinter, PREVIEW_BYTES_MAX};
use super::{ONE_TREE, RunArgs, standard_input};
use crate::guest;
use crate::result_files::ResultFiles;
use crate::step::JobStep;
use compute_base::binary::Binary;
use compute_files::earlier_results::skip_results;
use compute_files::inputs::{InputFile, InputFilter, WantedFiles, sources_of};
use compute_files::job_inputs::JobInputArgs;
use compute_files::output_directory::make_output_directory;
use compute_files::{NewFiles, Spool, TreeFilter};
use compute_jobs::job::built_in_named;
use compute_remote::{Session, batch_files};
use compute_runner::WantedParts;
use compute_runner::batch::{BatchFile, BatchJob, BatchRequest, GuestSource};

pub struct RunPlan<'a> {
    pub args: &'a RunArgs,
    pub session: &'a Session,
    /// The files and directories of the inputs.
    pub named: Vec<PathBuf>,
    /// Whether the user has given neither a path of an input nor a list.
    names_no_input: bool,
    pub filter: InputFilter,
    /// The options that all steps share.
    pub inputs: JobInputArgs,
    pub step: JobStep,
    /// The directory of the results.
    pub out: Option<&'a Path>,
    pub printer: OutputPrinter,
}

/// The slices of a command, as its user knows them and as its batch has them.
pub struct SelectedSlices {
    files: Vec<InputFile>,
    slices: Vec<BatchFile>,
    pub spool: Spool,
}

impl<'a> RunPlan<'a> {
    pub fn new(args: &'a RunArgs, session: &'a Session) -> anyhow::Result<Self> {
        let (program, paths) = args.program(session)?;
        let has_module = program.as_ref().is_some_and(|it| !it.is_script());
        ensure!(
            args.call.invoke.is_none() || has_module,
            "--invoke needs a component or a plugin; name it first, or by --module"
        );
        ensure!(
            args.call.driver.is_none() || has_module,
            "--driver needs a library; name it first, or by --module"
        );
        let (out, printer) = args.destination()?;
        let root = args.inputs.root();
        if let Some(out) = out.filter(|_| root.is_some()) {
            // The tree may have this directory, and must be the same before and after the run.
            make_output_directory(out)?;
        }
        let mut filter = args.filter.clone();
        filter.add_trees(root);
        let named = args.lists.named(paths)?;
        let mut tree_filter = TreeFilter::of_inputs(&filter, out);
        tree_filter.refuses_sensitive = session.remote.is_some() && !args.with_sensitive;
        let mut inputs = args.inputs.clone();
        inputs.tree_filter = root.map(|root| tree_filter.for_root(root, &named));

        let mut step = match &program {
            Some(program) => args.step(program, inputs.clone(), session)?,
            None => JobStep::of_module(None, inputs.clone()),
        };
        args.call.invoke.iter().for_each(|function| step.inputs.prepend_arg(function));
        step.driver = args.call.clone();
        let names_no_input = paths.is_empty() && !args.lists.is_given();
        Ok(Self { args, session, named, names_no_input, filter, inputs, step, out, printer })
    }

    /// Returns the program, if it runs without an input file.
    pub fn lone_program(&self) -> Option<&Path> {
        let program = self.step.script.as_deref().or(self.step.module.as_ref().map(Path::new));
        program.filter(|_| self.named.is_empty())
    }

    pub fn has_guest(&self) -> bool {
        self.step.module.is_some() || self.args.workload.is_some()
    }

    pub fn select(&self) -> anyhow::Result<SelectedSlices> {
        let mut spool = Spool::default();
        if let Some(program) = self.lone_program() {
            ensure!(
                !self.filter.needs_inputs(),
                "--hidden and --exclude need inputs; name a directory"
            );
            self.filter.select(&[], WantedFiles::All)?;
            let slices = vec![BatchFile::new(program.to_owned(), Some(spool.empty()?))];
            return Ok(SelectedSlices { files: vec![InputFile::named(program)], slices, spool });
        }
        // A file's name need only say something if it selects the guest.
        let wanted = if self.has_guest() { WantedFiles::SlicesOrAll } else { WantedFiles::SLICES };
        let mut files = self.filter.select(&self.named, wanted)?;
        if let Some(out) = self.out {
            skip_results(&mut files, &self.named, out)?;
        }
        let prints_trees = self.printer.is_for_stdout() && self.args.asks_for_tree();
        ensure!(!(files.len() > 1 && prints_trees), ONE_TREE);
        if self.args.id.is_some() && files.len() != 1 {
            anyhow::bail!("--id names one slice, but {} are given", files.len());
        }
        let bytes_max = self.session.node.config()?.slice_bytes_max;
        let mut slices = batch_files(&sources_of(&files), bytes_max, &mut spool)?;
        for (slice, file) in slices.iter_mut().zip(&files) {
            slice.input_name = self.step.sees_file_names().then(|| file.guest_name.clone());
        }
        Ok(SelectedSlices { files, slices, spool })
    }

    /// Returns the job of one of the steps.
    pub fn job(&self, step: &JobStep) -> anyhow::Result<BatchJob> {
        let (guest, name) = match (&step.module, &self.args.workload) {
            (Some(module), _) => {
                (step.driver.find(module, self.session)?.into(), module.to_string_lossy())
            }
            (None, Some(workload)) => (GuestSource::Named(workload.clone()), workload.into()),
            (None, None) => (GuestSource::FromFileName, "".into()),
        };
        step.job(guest, &name, self.session)
    }

    /// Returns the request for a job, with the user's options.
    pub fn request(&self, job: BatchJob, files: Vec<BatchFile>) -> BatchRequest {
        let mut request = BatchRequest::new(job, files).with_policy(&self.args.batch.policy);
        request.options.id = self.args.id.as_ref().map(ToString::to_string);
        request.options.no_cache = self.args.batch.no_cache;
        request
    }

    /// Returns the request for the slices, and the writer of their results.
    pub fn batch(
        &self,
        SelectedSlices { files, slices, spool }: &mut SelectedSlices,
    ) -> anyhow::Result<(BatchRequest, Option<ResultFiles>)> {
        let Self { args, session, step, .. } = self;
        ensure!(args.runtime.is_none() || step.runtime.is_some(), "--runtime needs --python");
        let mut job = self.job(step)?;
        if args.call.invoke.is_some() {
            guest::link(&mut job, session)?;
        }
        guest::check_function(&job, args.call.invoke.as_deref(), session)?;
        let result_files = self.out.map(|out| self.result_files(out, &job, files)).transpose()?;
        if self.names_no_input && standard_input::is_slice(step, &job, session) {
            let copy = spool.copy_of(Path::new("-"), session.node.config()?.slice_bytes_max)?;
            slices[0].copy = copy.map(Binary::of_path);
        }
        // An earlier output counts only by a proof of this node.
        if let Some(results) = &result_files
            && session.remote.is_none()
            && !args.batch.no_cache
        {
            for slice in slices.iter_mut() {
                slice.known_output = results.earlier_output(&slice.path.clone().into_path());
            }
        }
        let request = self.request(job, std::mem::take(slices));
        Ok((BatchRequest { wanted: self.wanted(files.len()), ..request }, result_files))
    }

    fn wanted(&self, slices: usize) -> WantedParts {
        match self.printer {
            _ if self.out.is_some() => WantedParts::ALL,
            OutputPrinter::Stdout { .. } => WantedParts::ALL,
            OutputPrinter::Preview if slices == 1 => WantedParts::output_up_to(PREVIEW_BYTES_MAX),
            OutputPrinter::Preview | OutputPrinter::Hidden => WantedParts::PROOF,
        }
    }

    fn result_files(
        &self,
        out: &Path,
        job: &BatchJob,
        slices: &[InputFile],
    ) -> anyhow::Result<ResultFiles> {
        let new_files = self.new_files(slices, [&self.step], job);
        let mut files = ResultFiles::new(out, slices, Vec::new(), new_files)?;
        if self.args.workload.as_deref().and_then(built_in_named).is_some() {
            files.workload_args = self.inputs.joined();
        }
        Ok(files)
    }

    /// Returns the writer of the results of `job`, which replaces nothing that the steps read.
    pub fn new_files<'s>(
        &self,
        slices: &'s [InputFile],
        steps: impl IntoIterator<Item = &'s JobStep>,
        job: &BatchJob,
    ) -> NewFiles {
        let of_steps = steps.into_iter().flat_map(JobStep::files);
        let read = slices.iter().map(|slice| slice.source.as_path()).chain(of_steps);
        NewFiles::new(self.session.made_files(), read, "choose another directory with --out")
            .below(slices.iter().filter_map(InputFile::named_directory))
            .with_time(job.world.time_unix_ms / 1_000)
    }
}

impl RunArgs {
    /// Returns the directory of the results, and the way in which outputs are shown.
    fn destination(&self) -> anyhow::Result<(Option<&Path>, OutputPrinter)> {
        let out = self.out.as_deref();
        if out.is_some_and(|out| matches!(out.to_str(), Some("-" | "/dev/stdout"))) {
            ensure!(
                !self.batch.json,
                "`--out -` and --json both write to standard output; omit one, or use --out DIR"
            );
            ensure!(!(self.split.is_given() && self.asks_for_tree()), ONE_TREE);
            return Ok((None, OutputPrinter::Stdout { is_in_line: false.into() }));
        }
        let has_preview = io::stdout().is_terminal() && !self.batch.json;
        Ok((out, if has_preview { OutputPrinter::Preview } else { OutputPrinter::Hidden }))
    }
}
