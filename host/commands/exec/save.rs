//! `--out`: saves the result of `node exec` with its proof.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::job::ProcessJob;
use super::options::ExecArgs;
use crate::print_error;
use crate::proof::{Disclosure, write_pack};
use crate::proof_args::{JobArgs, ProofArgs};
use crate::result_files::ResultFiles;
use compute_base::digest::Digest;
use compute_files::inputs::{InputFile, InputFilter};
use compute_files::privacy::private_outside;
use compute_files::project::Project;
use compute_files::sensitive::SensitiveFiles;
use compute_files::{NewFiles, Spool};
use compute_layout::ResultLayout;
use compute_remote::Session;
use compute_runner::RunAnswer;
use compute_runner::batch::AssetSource;
use compute_verifier::pack::{PackContents, PackOptions};
use compute_verifier::{Evidence, HeldFiles, JobParts, Signers};

const REMEDY: &str = "choose another directory with --out";

/// Digits of the job's digest in the name of a pack.
const JOB_DIGITS: usize = 12;

pub struct SavedResult<'a> {
    pub args: &'a ExecArgs,
    pub job: &'a ProcessJob,
    pub answer: &'a RunAnswer,
    pub session: &'a Session,
}

/// Refuses a project whose pack would have sensitive files. The guest need not run for that.
pub fn check_pack(args: &ExecArgs, project: &Project) -> anyhow::Result<()> {
    if !args.makes_pack() || args.disclosure.with_sensitive {
        return Ok(());
    }
    let files = SensitiveFiles::of_tree(&project.tree.archive, &project.tree.origins)?;
    files.refuse("the pack of --out", "leave them out with --exclude PATTERN")
}

impl SavedResult<'_> {
    pub fn write(&self, out: &Path) -> anyhow::Result<()> {
        if !self.args.write {
            // The guest may have copied or changed any file that it got.
            let sources = Vec::from_iter(self.job.project.tree.sources());
            let private = private_outside(sources.iter().map(PathBuf::as_path), out);
            return self.write_files(out, self.new_files().private_if(private.is_some()));
        }
        // A pack may have the only copy of the former files, so that of another job stays.
        let job = self.answer.result.proof.job().digest().to_string();
        let proof = ResultLayout::of_input(out, self.args.program()).proof();
        let pack = proof.with_extension(format!("{job:.JOB_DIGITS$}.proof.zip"));
        self.write_pack(&pack).with_context(|| format!("cannot save `{}`", pack.display()))
    }

    fn new_files(&self) -> NewFiles {
        let new_files = NewFiles::new(self.session.made_files(), [self.args.program()], REMEDY);
        new_files.with_time(self.answer.result.proof.job().world.time_unix_ms / 1_000)
    }

    fn write_files(&self, out: &Path, new_files: NewFiles) -> anyhow::Result<()> {
        let program = self.args.program();
        let inputs = [InputFile::regular(program)];
        let words = self.job.request.job.args.0.clone();
        ResultFiles::new(out, &inputs, words, new_files)?.write(program, self.answer, None)
    }

    fn write_pack(&self, pack: &Path) -> anyhow::Result<()> {
        let (program, world) = (self.args.program(), &self.job.request.job.world);
        let scratch = tempfile::tempdir().context("cannot create a directory; set TMPDIR")?;
        self.write_files(scratch.path(), self.new_files())?;
        let input = scratch.path().join("stdin");
        std::fs::hard_link(&self.job.input, &input)
            .or_else(|_| std::fs::copy(&self.job.input, &input).map(drop))?;
        let held = HeldFiles {
            proof: ResultLayout::of_input(scratch.path(), program).proof(),
            inputs: vec![input],
            filter: InputFilter::default(),
            outputs: Vec::new(),
        };
        let mut spool = Spool::default();
        let parts = self.job_parts(&mut spool)?;
        let with_environment = self.args.disclosure.with_environment();
        let options = PackOptions { is_complete: false, with_environment };
        let signers = Signers::new(self.session, None)?;
        let evidence = Evidence::read(held, &parts)?;
        let mut contents = PackContents::of_proof(&evidence, &signers, &parts, options)?;

        let mut named = Vec::from_iter(self.job.project.tree.sources());
        named.push(program.to_owned());
        named.extend((!world.input.is_withheld()).then(|| "/dev/stdin".into()));
        let disclosure = Disclosure {
            noun: "pack",
            named,
            with_sensitive: self.args.disclosure.with_sensitive,
            with_hidden: false,
            is_from_pack: true,
        };
        let listing = write_pack(&mut contents, &disclosure, pack, self.new_files())?.listing;
        print_error("saved", &format_args!("{}, which has:", pack.display()));
        Ok(io::stderr().write_all(listing.as_bytes())?)
    }

    /// Returns the parts of the job, as if they had come with a pack.
    fn job_parts(&self, spool: &mut Spool) -> anyhow::Result<JobParts> {
        let own = &self.job.request.job;
        let job = JobArgs { modules: vec![self.job.module.clone()], ..JobArgs::default() };
        let mut parts = ProofArgs { job, ..ProofArgs::default() }.job_parts(self.session)?;
        for text in [&own.args.0, &own.world.environment] {
            parts.packed.insert(Digest::of(text), spool.keep(text)?);
        }
        let digests = self.answer.result.proof.job().assets.iter().copied();
        for (digest, asset) in digests.zip(&own.assets) {
            if let AssetSource::File(path) = &asset.source {
                let path: PathBuf = path.clone().into_path();
                parts.packed.insert(digest, path);
            }
        }
        Ok(parts)
    }
}
