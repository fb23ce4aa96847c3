//! The options by which `verify` and `proof pack` find the files and the job of a proof.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::ensure;
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser as _};

use crate::driver::{DriverArgs, LibraryRefusal};
use crate::guest;
use compute_files::inputs::InputFilter;
use compute_files::job_inputs::JobInputArgs;
use compute_files::project::GuestDirectory;
use compute_files::{Spool, TreeFilter};
use compute_remote::Session;
use compute_verifier::{GivenLibrary, GivenParts, HeldFiles, JobParts};

/// The guest to run on a slice, and its arguments.
#[derive(Args, Clone, Default)]
pub struct JobArgs {
    /// A guest: the name or digest of a stored module, or a file (.wasm or .wat); may be
    /// repeated [default: the workload that the file's name begins with, or the guest
    /// of the proof]
    #[arg(long = "module", value_name = "NAME|DIGEST|FILE")]
    pub modules: Vec<OsString>,
    #[arg(skip)]
    pub has_guests_as_paths: bool,
    #[command(flatten)]
    pub call: DriverArgs,
    #[command(flatten)]
    pub inputs: JobInputArgs,
}

impl JobArgs {
    /// Returns `inputs` for a new run, whose first argument is the invoked function.
    pub fn invoking(&self, mut inputs: JobInputArgs) -> JobInputArgs {
        self.call.invoke.iter().for_each(|function| inputs.prepend_arg(function));
        inputs
    }
}

#[derive(Args, Default)]
pub struct ProofArgs {
    /// An output to compare with the proof: a file or a directory; may be repeated [default: those
    /// beside the proof]
    #[arg(long = "output", value_name = "PATH")]
    pub outputs: Vec<PathBuf>,
    #[command(flatten)]
    pub filter: InputFilter,
    /// A directory that `node exec` had for the proof, as it was then; may be repeated
    #[arg(long = "dir", value_name = "HOST[::GUEST[::ro]]", conflicts_with = "root")]
    #[arg(value_parser = OsStringValueParser::new().try_map(GuestDirectory::parse))]
    pub directories: Vec<GuestDirectory>,
    /// The required signer: a public key, the name of a trusted key, or `self` for this node
    #[arg(long, value_name = "KEY|NAME")]
    pub key: Option<String>,
    #[command(flatten)]
    pub job: JobArgs,
    /// The script that `node run --python` ran for the proof, unless this node has kept it
    #[arg(long, value_name = "SCRIPT")]
    pub python: Option<PathBuf>,
    /// The model that `node infer` ran for the proof, instead of an --asset for each of its
    /// files
    #[arg(long, value_name = "MODEL")]
    pub model: Option<PathBuf>,
    #[arg(skip)]
    pub is_for_bill: bool,
    #[arg(skip)]
    pub models_of_bill: Vec<PathBuf>,
}

impl ProofArgs {
    pub fn job_inputs(&self) -> JobInputArgs {
        let mut inputs = self.job.inputs.clone();
        inputs.tree_filter = Some(TreeFilter::of_inputs(&self.filter, None));
        inputs
    }

    pub fn job_parts(&self, session: &Session) -> anyhow::Result<JobParts> {
        let reader = guest::caching_reader(session)?;
        let JobArgs { modules, call, .. } = &self.job;
        ensure!(
            call.driver.is_none() || !modules.is_empty(),
            "--driver needs a library; name it by --module"
        );
        let mut given = GivenParts {
            function: call.invoke.clone(),
            inputs: self.job_inputs(),
            directories: self.directories.clone(),
            script: self.python.clone(),
            model: self.model.clone(),
            is_for_bill: self.is_for_bill,
            models_of_bill: self.models_of_bill.clone(),
            ..GivenParts::default()
        };
        for name in modules {
            let bytes = guest::bytes_of(&reader, name)?;
            let is_library = match call.link_unless_linked(name, &bytes, &reader) {
                Ok(linked) => linked.is_some(),
                Err(error) => match error.downcast_ref::<LibraryRefusal>() {
                    Some(refusal) if refusal.reason.may_link_for_a_proof() => true,
                    _ => return Err(error),
                },
            };
            if is_library {
                // Each proof tells the linker's version, and the function that it has called.
                given.libraries.push(GivenLibrary::new(name.into(), bytes, call.order()?));
            } else {
                let module = reader.guest("module", bytes);
                given.modules.push(module.map_err(|error| guest::unusable(name, error))?);
                given.module_names.push(name.into());
            }
        }
        JobParts::new(session, reader, given)
    }

    /// `paths` has the proof and then its inputs.
    pub fn held_files(
        &self,
        paths: &[PathBuf],
        session: &Session,
        spool: &mut Spool,
    ) -> anyhow::Result<HeldFiles> {
        let mut filter = self.filter.clone();
        let directories = self.directories.iter().map(|directory| directory.host.as_path());
        filter.add_trees(directories.chain(self.job.inputs.root()));
        ensure!(
            !filter.needs_inputs() || paths.len() > 2 || paths[1..].iter().any(|it| it.is_dir()),
            "--hidden and --exclude select among inputs; name their directory after the results"
        );
        let bytes_max = session.node.config()?.slice_bytes_max;
        let proof = spool.copy_of(&paths[0], bytes_max)?.unwrap_or_else(|| paths[0].clone());
        Ok(HeldFiles {
            proof,
            inputs: spool.files(&paths[1..])?,
            filter,
            outputs: spool.files(&self.outputs)?,
        })
    }
}
