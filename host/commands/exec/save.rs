//! Saves what the check of a proof of `node exec` needs: in the node, and for `--out`.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::host::ProcessHost;
use super::job::ProcessJob;
use super::options::ExecArgs;
use crate::print_error;
use crate::proof::{Disclosure, write_pack};
use crate::proof_args::{JobArgs, ProofArgs};
use crate::result_files::ResultFiles;
use compute_base::digest::Digest;
use compute_files::inputs::{InputFile, InputFilter};
use compute_files::privacy::private_outside;
use compute_files::project::ReadSet;
use compute_files::sensitive::SensitiveFiles;
use compute_files::{NewFiles, Spool, TreeOrigin};
use compute_layout::{ResultLayout, assets_of};
use compute_remote::Session;
use compute_runner::RunAnswer;
use compute_runner::batch::AssetSource;
use compute_sandbox::ROOT_TREE;
use compute_verifier::pack::{PackContents, PackOptions};
use compute_verifier::{Evidence, HeldFiles, JobParts, Signers};

const REMEDY: &str = "choose another directory with --out";

/// Digits of the job's digest in the name of a pack.
const JOB_DIGITS: usize = 12;

pub struct SavedResult<'a> {
    pub args: &'a ExecArgs,
    pub job: &'a ProcessJob,
    pub host: &'a ProcessHost,
    pub answer: &'a RunAnswer,
    pub session: &'a Session,
}

/// Keeps the read set in the node, so that a stored proof can be verified without `--out`.
pub fn keep_read_set(
    host: &ProcessHost,
    answer: &RunAnswer,
    session: &Session,
) -> anyhow::Result<()> {
    let mut assets = assets_of(answer.result.proof.job());
    if let Some((_, root)) = assets.find(|(name, _)| *name == ROOT_TREE) {
        let read_set = serde_json::to_vec(&ReadSet::of(host.reader.observations()))?;
        session.proof_parts().keep_read_set(root, &read_set);
    }
    Ok(())
}

impl SavedResult<'_> {
    pub fn write(&self, out: &Path) -> anyhow::Result<()> {
        if !self.args.write {
            // The guest may have copied any file that it has read.
            let sources = self.sources();
            let is_private = self.host.reader.has_read_secret()
                || private_outside(sources.iter().map(PathBuf::as_path), out).is_some();
            self.write_files(out, self.new_files().private_if(is_private))?;
            return self.write_read_set(out, is_private);
        }
        // A pack may have the only copy of the files that were read, so that of another job stays.
        let job = self.answer.result.proof.job().digest().to_string();
        let proof = ResultLayout::of_input(out, self.args.program()).proof();
        let pack = proof.with_extension(format!("{job:.JOB_DIGITS$}.proof.zip"));
        self.write_pack(&pack).with_context(|| format!("cannot save `{}`", pack.display()))
    }

    fn sources(&self) -> Vec<PathBuf> {
        self.host.reader.origins().iter().flat_map(TreeOrigin::sources).collect()
    }

    /// Saves what `verify` needs to make the root tree again.
    fn write_read_set(&self, out: &Path, is_private: bool) -> anyhow::Result<()> {
        let path = ResultLayout::of_input(out, self.args.program()).observed();
        let read_set = ReadSet::of(self.host.reader.observations());
        let new_files = self.new_files().private_if(is_private || read_set.seed.is_some());
        match self.host.reader.needs_tree() {
            true => new_files.write(&path, &serde_json::to_vec(&read_set)?),
            false => new_files.remove(&path),
        }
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
        let program = self.args.program();
        let reader = &self.host.reader;
        let root = reader.root_tree()?.unwrap_or_default();
        if !self.args.disclosure.with_sensitive {
            let files = SensitiveFiles::of_tree(&root, &reader.origins())?;
            files.refuse("the pack of --out", "leave them out with --exclude PATTERN")?;
        }
        let scratch = tempfile::tempdir().context("cannot create a directory; set TMPDIR")?;
        self.write_files(scratch.path(), self.new_files())?;
        let input = scratch.path().join("stdin");
        let has_input = !self.answer.result.proof.job().world.input().is_withheld();
        match self.host.input.as_ref().filter(|_| has_input) {
            Some(file) => std::fs::copy(file, &input).map(drop)?,
            None => std::fs::write(&input, "")?,
        }
        let held = HeldFiles {
            proof: ResultLayout::of_input(scratch.path(), program).proof(),
            inputs: vec![input],
            filter: InputFilter::default(),
            outputs: Vec::new(),
        };
        let mut spool = Spool::default();
        let mut parts = self.job_parts(&mut spool)?;
        parts.packed.insert(Digest::of(&root), spool.keep(&root)?);
        let with_environment = self.args.disclosure.with_environment();
        let options = PackOptions { is_complete: false, with_environment };
        let signers = Signers::new(self.session, None)?;
        let evidence = Evidence::read(held, &parts)?;
        let mut contents = PackContents::of_proof(&evidence, &signers, &parts, options)?;

        let mut named = self.sources();
        named.push(program.to_owned());
        named.extend(has_input.then(|| "/dev/stdin".into()));
        let disclosure = Disclosure {
            noun: "pack",
            named,
            with_sensitive: self.args.disclosure.with_sensitive,
            with_hidden: false,
            is_from_pack: true,
        };
        let new_files = self.new_files().private_if(reader.read_seed().is_some());
        let listing = write_pack(&mut contents, &disclosure, pack, new_files)?.listing;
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
