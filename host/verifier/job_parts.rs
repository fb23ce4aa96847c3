//! `JobParts`: finds the module, arguments, environment and assets that a proof names by digest. A
//! part can come from the command line, the proof, a pack, or this node.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use parking_lot::Mutex;

use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, StepKind};
use crate::files::has_extension;
use crate::library::GivenLibrary;
use crate::report::fault;
use crate::root_tree::{GivenRoot, ReadSetPlaces};
use compute_agents::known::KnownProgram;
use compute_agents::{Runtimes, StoredRuntime, python_data};
use compute_base::digest::Digest;
use compute_files::assets::{open_asset, read_asset};
use compute_files::job_inputs::JobInputArgs;
use compute_files::project::{ChangedTree, GuestDirectory};
use compute_jobs::job::{
    Asset, BUILT_IN, BuiltInModule, LANGUAGE, ONNX, RunSettings, Workload, limits_of,
};
use compute_jobs::modules::{ProofParts, StoredError};
use compute_layout::{JobWording, Verdict, assets_of, program_name};
use compute_models::{HubName, Model, Models};
use compute_proof::{Job, likely_args};
use compute_remote::Session;
use compute_rerun::{GuestReader, NamedGuest};
use compute_runner::batch::StoredAssets as _;
use compute_sandbox::library::linked_function;
use compute_sandbox::limits::Limits;
use compute_sandbox::{ROOT_TREE, SCRIPT_ASSET, WorldSettings};

/// Remedy for a user who names another guest than that of a proof.
pub const COMPARE_WITH_RESULTS: &str =
    "to test another guest against these results, use `node compare NEW INPUTS --expected RESULTS`";

/// The user's description of a job. A proof of anything else is not comparable.
#[derive(Default)]
pub struct GivenParts {
    pub modules: Vec<NamedGuest>,
    /// The modules as the command line spells them.
    pub module_names: Vec<PathBuf>,
    pub libraries: Vec<GivenLibrary>,
    /// The value of `--invoke`.
    pub function: Option<String>,
    pub inputs: JobInputArgs,
    /// The directories of `node exec`, in place of a root among the inputs.
    pub directories: Vec<GuestDirectory>,
    pub script: Option<PathBuf>,
    pub model: Option<PathBuf>,
    /// A bill has all kinds of work, so each part describes only the jobs that name its digest.
    pub is_for_bill: bool,
    pub models_of_bill: Vec<PathBuf>,
}

pub struct JobParts {
    pub(crate) given: GivenParts,
    /// Files that came with the proof, by their digests.
    pub packed: HashMap<Digest, PathBuf>,
    /// The model that a pack names instead of including it.
    pub(crate) omitted_model: Option<HubName>,
    reader: GuestReader,
    limits: Limits,
    kept: ProofParts,
    models: Models,
    trees: Runtimes,
    /// The runtimes that `node module get` builds, and the stored ones.
    runtimes: Vec<(String, StoredRuntime)>,
    /// Each file is read once, for any number of jobs.
    opened: Mutex<HashMap<PathBuf, Asset>>,
    /// The same for the stored trees and models. Each keeps a file open.
    stored: Mutex<HashMap<Digest, Asset>>,
    pub(crate) root: GivenRoot,
    guests: Mutex<HashMap<Digest, NamedGuest>>,
}

impl JobParts {
    pub fn new(session: &Session, reader: GuestReader, given: GivenParts) -> anyhow::Result<Self> {
        let trees = Runtimes::in_state(&session.state);
        let stored = trees.list()?.into_iter().map(|(name, runtime)| (name.to_string(), runtime));
        let known = python_data::VERSIONS.iter().map(|it| (it.name.into(), StoredRuntime::of(it)));
        let guests = given.modules.iter().map(|guest| (guest.digest, guest.clone()));
        Ok(Self {
            guests: Mutex::new(guests.collect()),
            given,
            packed: HashMap::new(),
            omitted_model: None,
            reader,
            limits: session.node.config()?.limits,
            kept: session.proof_parts(),
            models: Models::of(session)?,
            runtimes: known.chain(stored).collect(),
            trees,
            opened: Mutex::default(),
            stored: Mutex::default(),
            root: GivenRoot::default(),
        })
    }

    /// Opens the user's files, and checks that the proof is of the job that the options describe.
    pub(crate) fn compare(&self, evidence: &Evidence) -> Result<(), Verdict> {
        for library in &self.given.libraries {
            let mut modules = evidence.jobs.iter().map(|job| &job.proof.job().module);
            modules.try_for_each(|module| library.link(module, &self.reader)).map_err(fault)?;
        }
        match evidence.jobs.first().filter(|_| self.given.is_for_bill) {
            Some(first) => self.open_for_bill(evidence, first.proof.job()).map_err(fault)?,
            None => self.compare_options(evidence)?,
        }
        let unknown = |job: &ClaimedJob| Some(job.name_in(self.unknown_program(job)?));
        evidence.jobs.iter().find_map(unknown).map_or(Ok(()), Err)
    }

    fn open_for_bill(&self, evidence: &Evidence, job: &Job) -> anyhow::Result<()> {
        if !job.assets.is_empty()
            && let Err(error) = self.given_assets(evidence, job)
            && !error.is::<ChangedTree>()
        {
            return Err(error);
        }
        let runs_model = [&ONNX, &LANGUAGE].iter().any(|it| it.has_version(&job.module));
        let models = self.given.models_of_bill.iter().filter(|_| runs_model);
        // One of them is enough.
        models.map(|it| self.model_assets(it, job).map(drop)).reduce(Result::or).unwrap_or(Ok(()))
    }

    fn compare_options(&self, evidence: &Evidence) -> Result<(), Verdict> {
        let jobs = || evidence.jobs.iter().map(|job| job.proof.job());
        let Some(first) = jobs().next() else { return Ok(()) };
        let other = |why| Err(Verdict::NotComparable(why));
        let given: Vec<Digest> = self.given.modules.iter().map(|guest| guest.digest).collect();
        let unused = given.iter().find(|it| jobs().all(|job| job.module != **it));
        let library =
            self.given.libraries.iter().find(|it| jobs().all(|job| !it.gives(&job.module)));
        let library = library.map(GivenLibrary::mismatch);
        if let Some(unused) = unused.map(|it| format!("this is {it}")).or(library)
            && let Some(Job { module, .. }) = jobs().find(|job| !self.is_given(&job.module))
        {
            let why = format!("the proof names the module {module}, and {unused}");
            return other(format!("{why}; {COMPARE_WITH_RESULTS}"));
        }
        if first.world.input().is_stdin() && self.options(first).has_script() {
            let remedy = "omit the script, and give its --dir, or `--asset NAME=FILE`";
            return other(format!("a script of `node exec` is one of the guest's files; {remedy}"));
        }
        let assets = match self.given_assets(evidence, first) {
            Err(error) if error.is::<ChangedTree>() => return other(error.to_string()),
            assets => assets.map_err(fault)?,
        };
        for (name, digest) in &assets {
            let is_given = |(own, it): (&str, _)| it == *digest && (own == name || own.is_empty());
            if !jobs().flat_map(assets_of).any(is_given) {
                let has = Job { assets: assets.iter().map(|it| it.1).collect(), ..first.clone() };
                let is_whole = jobs().count() == 1 && has.assets.len() >= first.assets.len();
                let why = format!("the asset `{name}` is not one that the proof names");
                let why = first.difference(&has).filter(|_| is_whole).unwrap_or(why);
                let is_script = name == SCRIPT_ASSET
                    || ["py", "js", "mjs"].iter().any(|it| has_extension(name.as_ref(), it));
                if is_script {
                    return other(format!("{why}; {COMPARE_WITH_RESULTS}"));
                }
                return other(why);
            }
        }
        let omitted = self.omitted_model.as_ref().filter(|_| self.given.model.is_none());
        if let Some(cached) = omitted.and_then(HubName::cached) {
            // If these are other files, the proof's are reported as missing.
            drop(self.model_assets(&cached, first));
        }
        let ordered = self.given.inputs.joined();
        if let EvidenceKind::Video { to, .. } = &evidence.kind
            && !ordered.is_empty()
            && ordered != to.as_bytes()
        {
            return other(format!("the proof is of another conversion: `{to}`"));
        }
        Ok(())
    }

    /// Returns whether a library gives this module, or else the check of its proof reports a fault.
    pub(crate) fn may_give(&self, library: &GivenLibrary, module: &Digest) -> bool {
        library.link(module, &self.reader).is_err() || library.gives(module)
    }

    fn is_given(&self, module: &Digest) -> bool {
        self.given.modules.iter().any(|guest| guest.digest == *module)
            || self.given.libraries.iter().any(|library| library.gives(module))
    }

    /// Objects to a program that could ignore its script, model or video, and have a true proof.
    fn unknown_program(&self, claimed: &ClaimedJob) -> Option<Verdict> {
        let job = claimed.proof.job();
        let module = &job.module;
        let is_step = |(_, runtime): &(_, StoredRuntime)| runtime.is_of_step(job);
        let needs_known = self.given.script.is_some() || self.given.model.is_some();
        let why = match claimed.workload {
            Some(workload)
                if !workload.has_version(module) && !self.reader.was_built_in(module) =>
            {
                format!(
                    "the module {module} is no known version of the workload `{}`; verify the \
                    proof with the release that made it",
                    workload.name
                )
            }
            _ if claimed.step == StepKind::OfSession && !self.runtimes.iter().any(is_step) => {
                "its runtime is not stored here; if you trust it, use `node runtime add`".into()
            }
            _ if needs_known && self.is_senders_program(job) => {
                "an unknown program has run; if you trust it, name it by --module and --root".into()
            }
            _ => return None,
        };
        Some(Verdict::Unverifiable(why))
    }

    /// Returns whether only the sender vouches for the module, or for the files of an interpreter.
    pub(crate) fn is_senders_program(&self, job: &Job) -> bool {
        let is_senders = |digest: &Digest| {
            let is_own = match *digest == job.module {
                true => self.is_given(digest) || self.reader.stored().contains(digest),
                false => self.given.inputs.root().is_some() || !self.given.directories.is_empty(),
            };
            !is_own && self.packed.contains_key(digest)
        };
        self.with_runtime(job, None).is_senders_program(is_senders)
    }

    pub(crate) fn program_name(&self, job: &Job) -> Option<&str> {
        self.runtime_of(job).map(|(name, _)| name.as_str()).or_else(|| program_name(&job.module))
    }

    /// Returns all that is known here for the description of a job.
    pub(crate) fn wording<'a>(&'a self, evidence: &Evidence, of: &'a ClaimedJob) -> JobWording<'a> {
        let job = of.proof.job();
        let mut wording = self.with_runtime(job, self.args(evidence, of).ok().as_deref());
        wording.environment = self.world(evidence, job, &mut []).environment;
        if let Some(script) = &self.given.script
            && let Some(asset) = self.opened.lock().get(script)
        {
            wording.files.push((script.display().to_string(), asset.digest()));
        }
        for digest in &job.assets {
            let name = self.packed.get(digest).map(|path| path.display().to_string());
            wording.files.extend(name.map(|name| (name, *digest)));
        }
        wording
    }

    /// Adds this node's runtimes to those that every verifier knows.
    fn with_runtime<'a>(&'a self, job: &'a Job, args: Option<&[u8]>) -> JobWording<'a> {
        let mut wording = JobWording::new(job, args);
        wording.program = self.program_name(job);
        wording.runtime_args = self.runtime_of(job).map(|(_, runtime)| runtime.args.clone());
        wording
    }

    fn runtime_of(&self, job: &Job) -> Option<&(String, StoredRuntime)> {
        let has_root = |root| assets_of(job).any(|asset| asset == (ROOT_TREE, root));
        self.runtimes.iter().find(|(_, it)| it.module == job.module && has_root(it.root))
    }

    /// Returns the user's options, with the script where `node run --python` puts it.
    fn options(&self, job: &Job) -> JobInputArgs {
        let mut options = self.given.inputs.clone();
        match &self.given.script {
            Some(script) if assets_of(job).any(|(name, _)| name == SCRIPT_ASSET) => {
                options.add_main(script);
            }
            Some(script) => options.add_script(script, &[]),
            None => {}
        }
        options
    }

    fn given_assets(
        &self,
        evidence: &Evidence,
        job: &Job,
    ) -> anyhow::Result<Vec<(String, Digest)>> {
        let model = self.given.model.as_ref().map(|model| self.model_assets(model, job));
        let mut assets = model.transpose()?.unwrap_or_default();
        let options = self.options(job);
        for (name, path) in options.assets().filter(|(name, _)| *name != ROOT_TREE) {
            let asset = self.open(path, || open_asset(name, path))?;
            assets.push((name.to_owned(), asset.digest()));
        }
        let places =
            ReadSetPlaces { proof: &evidence.files.proof, packed: &self.packed, kept: &self.kept };
        let root = self.root.open(&options, &self.given.directories, &places, job)?;
        assets.extend(root.map(|digest| (ROOT_TREE.to_owned(), digest)));
        Ok(assets)
    }

    /// Opens the files of a model. Earlier releases passed fewer files, so a proof with an
    /// earlier module needs only those that it names.
    pub(crate) fn model_assets(
        &self,
        given: &Path,
        job: &Job,
    ) -> anyhow::Result<Vec<(String, Digest)>> {
        let find = || Model::of_job(given, &job.world.asset_names);
        let Model { module, mut assets, .. } =
            Model::stored(given, &self.models).map_or_else(find, Ok)?;
        ensure!(
            !assets.is_empty(),
            "`{}` has no model; name its file or folder, or a stored model",
            given.display()
        );
        if job.module != module.digest() {
            assets.retain(|(name, _)| job.world.asset_names.contains(name));
            ensure!(!assets.is_empty(), "the proof names no file of `{}`", given.display());
        }
        let open = |(name, path): (String, PathBuf)| {
            let read = || open_asset(&name, &path);
            let asset = self.open(&path, || self.models.asset_at(&path).map_or_else(read, Ok))?;
            Ok((name, asset.digest()))
        };
        assets.into_iter().map(open).collect()
    }

    fn open(
        &self,
        path: &Path,
        read: impl FnOnce() -> anyhow::Result<Asset>,
    ) -> anyhow::Result<Asset> {
        Ok(match self.opened.lock().entry(path.to_owned()) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => new.insert(read()?).clone(),
        })
    }

    /// Returns the bytes with this digest, wherever they are.
    pub(crate) fn find(&self, evidence: &Evidence, digest: &Digest) -> Option<Asset> {
        let packed = |path: &PathBuf| self.open(path, || open_asset("", path)).ok();
        let empty = Some(Asset::new([])).filter(|empty| empty.digest() == *digest);
        empty
            .or_else(|| evidence.texts.get(digest).cloned())
            .or_else(|| self.opened.lock().values().find(|it| it.digest() == *digest).cloned())
            .or_else(|| self.root.asset_of(digest))
            .or_else(|| self.packed.get(digest).and_then(packed))
            .or_else(|| self.stored_asset(digest))
            .or_else(|| self.kept.text_of_anyone(digest).map(Asset::new))
    }

    fn stored_asset(&self, digest: &Digest) -> Option<Asset> {
        let open = || self.trees.asset_of(digest).or_else(|| self.models.asset_of(digest));
        Some(match self.stored.lock().entry(*digest) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => new.insert(open()?).clone(),
        })
    }

    /// Returns the user's files that have the part with this digest. A tree has all its entries.
    pub(crate) fn sources_of(&self, digest: &Digest) -> Vec<PathBuf> {
        if let Some(sources) = self.root.sources_of(digest) {
            return sources;
        }
        let GivenParts { modules, module_names, libraries, .. } = &self.given;
        let opened = self.opened.lock();
        let assets = opened.iter().map(|(path, asset)| (path, asset.digest()));
        let modules = module_names.iter().zip(modules.iter().map(|guest| guest.digest));
        let paths = assets.chain(modules).filter(|(_, it)| it == digest).map(|(path, _)| path);
        let paths = paths.chain(libraries.iter().filter(|it| it.gives(digest)).map(|it| &it.name));
        // A module or a model can be named as a stored one.
        paths.filter(|it| it.exists() && self.models.asset_at(it).is_none()).cloned().collect()
    }

    /// Returns the root tree of a job, unless it is that of a runtime.
    pub fn users_tree(&self, job: &Job) -> Option<Digest> {
        let (_, tree) = assets_of(job).find(|(name, _)| *name == ROOT_TREE)?;
        let is_of_runtime = self.runtime_of(job).is_some() || self.trees.asset_of(&tree).is_some();
        (!is_of_runtime).then_some(tree)
    }

    /// Returns whether a part is in the proof or its pack, or is one that anybody can get.
    pub(crate) fn needs_no_store(&self, evidence: &Evidence, digest: &Digest) -> bool {
        // The text of a single job is its arguments, wherever they were found.
        let proof_has_texts = !matches!(evidence.kind, EvidenceKind::Job { .. });
        proof_has_texts && evidence.texts.contains_key(digest)
            || self.packed.contains_key(digest)
            || program_name(digest).is_some()
            || python_data::VERSIONS.iter().any(|version| version.root() == *digest)
    }

    /// Returns the arguments of a job. Those of the user must be the right ones.
    pub(crate) fn args(&self, evidence: &Evidence, of: &ClaimedJob) -> Result<Vec<u8>, Verdict> {
        let digest = of.proof.job().args;
        self.args_with(of, || self.find(evidence, &digest).map(|text| text.bytes().to_vec()))
    }

    /// Returns whether the arguments are the user's, a runtime's or usual ones.
    pub(crate) fn knows_args(&self, of: &ClaimedJob) -> bool {
        self.args_with(of, || None).is_ok()
    }

    fn args_with(
        &self,
        of: &ClaimedJob,
        find: impl FnOnce() -> Option<Vec<u8>>,
    ) -> Result<Vec<u8>, Verdict> {
        let job = of.proof.job();
        let mut options = self.options(job);
        if of.step == StepKind::Reduce || of.workload.is_some() {
            options = options.with_args(Vec::new());
        }
        let given = options.joined();
        let may_be_other = given.is_empty() || self.given.is_for_bill;
        let mut candidates = vec![given.clone()];
        if Digest::of(&given) != job.args {
            for first in self.first_args(job) {
                let mut named = options.clone();
                named.prepend_arg(&first);
                candidates.push(named.joined());
            }
        }
        if let Some((_, runtime)) = self.runtime_of(job) {
            runtime.script_args(&job.world.output).rev().for_each(|arg| options.prepend_arg(arg));
            candidates.push(options.joined());
            candidates.extend(may_be_other.then(|| runtime.step_args()));
        }
        let known = || find().or_else(|| likely_args(job));
        let found = candidates.into_iter().find(|args| Digest::of(args) == job.args);
        found.or_else(|| may_be_other.then(known).flatten()).ok_or_else(|| {
            let has = match given.is_empty() {
                true => "none are given; name them by --arg".to_owned(),
                false => format!("this is {}", Digest::of(&given)),
            };
            Verdict::NotComparable(format!("the proof names the arguments {}, and {has}", job.args))
        })
    }

    /// Returns the arguments that a command may have put before those of its user: the name of a
    /// process, or that of an invoked function.
    fn first_args(&self, job: &Job) -> Vec<String> {
        if job.world.input().is_stdin() {
            let names = self.given.module_names.iter().filter_map(|path| path.file_name());
            return names.map(|name| name.to_string_lossy().into_owned()).collect();
        }
        let linked = || {
            let module = self.is_given(&job.module).then(|| self.module(&job.module).ok())??;
            linked_function(&module).map(str::to_owned)
        };
        Vec::from_iter(self.given.function.clone().or_else(linked))
    }

    /// Returns the world of a job with the user's options. It may differ from the proof's. The
    /// assets get their names.
    pub(crate) fn world(
        &self,
        evidence: &Evidence,
        job: &Job,
        assets: &mut [Asset],
    ) -> WorldSettings {
        let environment = self.find(evidence, &job.world.environment);
        let environment = environment.map(|text| text.bytes().to_vec()).unwrap_or_default();
        let own = job.world.settings(environment, assets);
        let mut world = self.given.inputs.world.or(own.clone());
        if self.given.is_for_bill && Digest::of(&world.environment) != job.world.environment {
            world.environment = own.environment;
        }
        world
    }

    pub(crate) fn missing_asset(&self, job: &Job, name: &str) -> Verdict {
        let remedy = match (name, self.runtime_of(job), &self.omitted_model) {
            (SCRIPT_ASSET, ..) => {
                let why = "the script of this proof is not here; name it with --python";
                return Verdict::Unverifiable(why.into());
            }
            (ROOT_TREE, Some((runtime, _)), _) => format!("`node module get {runtime}` fetches it"),
            (ROOT_TREE, None, _) if job.world.input().is_stdin() => {
                "these are the directories of `node exec`; name them by the same --dir, and keep the \
                files of its --out together".into()
            }
            (ROOT_TREE, None, _) => "these are the program's files; name them by --root".into(),
            (.., Some(model)) => {
                let why =
                    format!("the model of this proof is not here; --model {model} fetches it");
                return Verdict::Unverifiable(why);
            }
            _ => "name it by --asset, or its model by --model".into(),
        };
        let count = job.assets.len();
        let why = format!("the proof names {count} assets, and `{name}` is not here; {remedy}");
        Verdict::NotComparable(why)
    }

    pub(crate) fn settings(
        &self,
        evidence: &Evidence,
        claimed: &ClaimedJob,
    ) -> Result<RunSettings, Verdict> {
        let job = claimed.proof.job();
        let asset = |(name, digest)| {
            self.find(evidence, &digest).ok_or_else(|| self.missing_asset(job, name))
        };
        let mut assets = assets_of(job).map(asset).collect::<Result<Vec<_>, _>>()?;
        Ok(RunSettings {
            args: self.args(evidence, claimed)?.into(),
            limits: self.given.inputs.limits.limits_or(limits_of(job.limits, self.limits)),
            world: self.world(evidence, job, &mut assets).into(),
            assets,
        })
    }

    /// Returns the module of a job, in binary format.
    pub(crate) fn module(&self, digest: &Digest) -> Result<Vec<u8>, Verdict> {
        if let Some(given) = self.given.modules.iter().find(|guest| guest.digest == *digest) {
            return Ok(given.wasm().to_vec());
        }
        if let Some(linked) = self.given.libraries.iter().find_map(|it| it.module(digest)) {
            return Ok(linked);
        }
        if let Some(path) = self.packed.get(digest) {
            return read_asset("module", path).map_err(fault);
        }
        let former = match self.reader.stored().read(digest) {
            Err(StoredError::NotFound(_)) => self.kept.module(digest),
            stored => return stored.map_err(fault),
        };
        let why = match KnownProgram::of_digest(digest) {
            Some(KnownProgram { name, .. }) => format!(
                "the program of this proof is not here; `node module get {name}` fetches it"
            ),
            None if BUILT_IN.iter().any(|workload| workload.has_version(digest)) => format!(
                "the proof needs the module {digest} of an earlier release; write it to a file \
                with `node module export` on the node that ran it, and name it by --module"
            ),
            None => format!(
                "the program of this proof, {digest}, is not here; add --module program.wasm. A \
                node that stores it writes that file by `node module export {digest} program.wasm`"
            ),
        };
        former.map(|(wasm, _)| wasm).ok_or(Verdict::Unverifiable(why))
    }

    pub(crate) fn guest(&self, job: &Job) -> Result<NamedGuest, Verdict> {
        let mut guests = self.guests.lock();
        if let Some(guest) = guests.get(&job.module) {
            return Ok(guest.clone());
        }
        let name = &*job.workload;
        let guest = match Workload::named(name) {
            Some(reference) => self.reader.guest_of_workload(&reference),
            None => self.reader.guest(name, self.module(&job.module)?),
        };
        let guest = guest.map_err(fault)?;
        Ok(guests.entry(guest.digest).or_insert(guest).clone())
    }
}

/// Returns the built-in workload that a job has run, in any release.
pub fn workload_of(job: &Job) -> Option<&'static BuiltInModule> {
    BUILT_IN.into_iter().find(|workload| workload.has_version(&job.module))
}
