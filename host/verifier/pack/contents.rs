//! `PackContents`: the files that a stranger needs to verify a proof, under their names in a pack.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use crate::check::{CheckDepth, check};
use crate::directory::ProofDirectory;
use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, HeldFiles};
use crate::files::{absolute, stem_of, walk};
use crate::job_parts::{JobParts, assets_of};
use crate::kinds::unused_modules;
use crate::outputs::is_tree;
use crate::report::{CheckedPart, PartRole, PartStatus, VerifyReport};
use crate::signers::Signers;
use compute_agents::known::KnownProgram;
use compute_agents::python_data;
use compute_base::digest::Digest;
use compute_models::HubName;
use compute_sandbox::{ROOT_TREE, SCRIPT_ASSET};
use compute_slices::export::{OmittedKind, OmittedPart, PackManifest, PackWriter};
use compute_slices::job::{Asset, Workload};
use compute_slices::verdict::Verdict;

#[derive(Clone, Copy)]
pub struct PackOptions {
    /// Whether to include a runtime or a model that the recipient could fetch.
    pub is_complete: bool,
    /// Whether to include environment variables; `None` refuses a job that has any.
    pub with_environment: Option<bool>,
}

pub struct PackEntry {
    pub role: PartRole,
    pub bytes: u64,
    pub content: EntryContent,
}

pub enum EntryContent {
    File(PathBuf),
    Directory,
    Module(Asset),
    Arguments(Asset),
    Environment(Asset),
    Asset(Asset),
}

pub struct PackContents<'a> {
    pub manifest: PackManifest,
    pub entries: BTreeMap<String, PackEntry>,
    /// The reason for each part that is needed and not here.
    pub missing: Vec<String>,
    /// Files near the proofs that none of them covers, and named modules that none uses.
    pub uncovered: Vec<CheckedPart>,
    /// Whether the user has named single files of a tree, which have no place in a pack.
    has_loose_outputs: bool,
    parts: &'a JobParts,
    options: PackOptions,
    /// The parts of jobs that have been looked for.
    seen: HashSet<Digest>,
}

impl<'a> PackContents<'a> {
    fn new(proof: &Path, parts: &'a JobParts, options: PackOptions) -> anyhow::Result<Self> {
        let (inputs, omitted, entries, missing, uncovered, has_loose_outputs) = Default::default();
        // `.` has no name.
        let named = if proof.is_dir() { &proof.canonicalize()? } else { proof };
        let proof = format!("result/{}", name_of(named));
        let manifest = PackManifest { version: PackManifest::VERSION, proof, inputs, omitted };
        let seen = [Digest::of(b"")].into();
        Ok(Self { manifest, entries, missing, uncovered, has_loose_outputs, parts, options, seen })
    }

    /// Collects the files of one proof. It is an error if one of them does not match it.
    pub fn of_proof(
        evidence: &Evidence,
        signers: &Signers,
        parts: &'a JobParts,
        options: PackOptions,
    ) -> anyhow::Result<Self> {
        let HeldFiles { proof, inputs, outputs } = &evidence.files;
        let mut contents = Self::new(proof, parts, options)?;
        let has_outputs_beside =
            !proof.is_dir() && !matches!(evidence.kind, EvidenceKind::Response);
        if has_outputs_beside && stem_of(proof) == *proof {
            contents.manifest.proof += ".proof";
        }
        let packed = PathBuf::from(&contents.manifest.proof);
        // Where the user has named an output, the pack has it in its usual place.
        let usual = match evidence.kind {
            EvidenceKind::Job { looks_beside: true } => None,
            EvidenceKind::Video { .. } => Some(stem_of(&packed)),
            _ => Some(stem_of(&packed).with_added_extension("output")),
        };
        let is_of_tree = evidence.jobs.iter().any(|job| is_tree(&job.proof));
        let is_whole = matches!(&outputs[..], [only] if only.is_dir() || !is_of_tree);
        contents.has_loose_outputs = usual.is_some() && !outputs.is_empty() && !is_whole;
        let mut places = vec![(proof.clone(), packed)];
        for output in outputs {
            let own = || Path::new("result").join(name_of(output));
            let usual = usual.clone().filter(|_| is_whole);
            places.push((output.clone(), usual.unwrap_or_else(own)));
        }
        let inputs: Vec<PathBuf> = inputs.iter().map(absolute).collect::<io::Result<_>>()?;
        let mut above = inputs.iter().take(1).flat_map(|first| first.ancestors().skip(1));
        let top = above.find(|top| inputs.iter().all(|input| input.starts_with(top)));
        for input in &inputs {
            let name = contents.add_input(input, top.unwrap_or(input))?;
            contents.manifest.inputs.push(name);
        }
        let report = contents.add(evidence, signers, &places)?;
        contents.uncovered.extend(report.parts.into_iter().filter(|it| it.role == PartRole::File));
        contents.uncovered.extend(unused_modules(std::slice::from_ref(proof), parts));
        Ok(contents)
    }

    /// Does the same for a directory of proofs.
    pub fn of_directory(
        held: &HeldFiles,
        signers: &Signers,
        parts: &'a JobParts,
        options: PackOptions,
    ) -> anyhow::Result<Self> {
        let mut directory = ProofDirectory::of(held)?;
        let mut contents = Self::new(&held.proof, parts, options)?;
        let places = [(held.proof.clone(), PathBuf::from(&contents.manifest.proof))];
        for proof in directory.proofs.clone() {
            let mut add = || {
                let evidence = directory.read(&proof, parts)?;
                for input in &evidence.files.inputs {
                    contents.add_input(input, &directory.inputs)?;
                    contents.manifest.inputs = vec!["input".to_owned()];
                }
                directory.cover(&evidence, &contents.add(&evidence, signers, &places)?);
                anyhow::Ok(())
            };
            add().with_context(|| format!("`{}`", proof.display()))?;
        }
        contents.uncovered = directory.uncovered();
        contents.uncovered.extend(unused_modules(&directory.proofs, parts));
        Ok(contents)
    }

    fn add_input(&mut self, file: &Path, top: &Path) -> anyhow::Result<String> {
        let below = file.strip_prefix(top).ok().filter(|below| *below != Path::new(""));
        let name = below.map_or_else(|| name_of(file), |it| it.to_string_lossy().into_owned());
        let name = format!("input/{name}");
        self.add_file(name.clone(), PartRole::Input, file).map(|()| name)
    }

    fn add_file(&mut self, name: String, role: PartRole, file: &Path) -> anyhow::Result<()> {
        let (bytes, content) = match file.metadata()? {
            metadata if metadata.is_dir() => (0, EntryContent::Directory),
            metadata => (metadata.len(), EntryContent::File(file.to_owned())),
        };
        self.entries.insert(name, PackEntry { role, bytes, content });
        Ok(())
    }

    /// Adds all but the inputs. `places` maps the user's files and directories to entries.
    fn add(
        &mut self,
        evidence: &Evidence,
        signers: &Signers,
        places: &[(PathBuf, PathBuf)],
    ) -> anyhow::Result<VerifyReport> {
        let report = check(evidence, signers, CheckDepth::Files);
        let inputs: HashSet<&PathBuf> = evidence.files.inputs.iter().collect();
        let mut files: Vec<_> =
            evidence.records.iter().map(|file| (PartRole::Signature, file.clone())).collect();
        for CheckedPart { role, status, file, detail } in &report.parts {
            match (status, file) {
                (PartStatus::Refuted | PartStatus::NotComparable, _) => bail!("{detail}"),
                (PartStatus::Unverifiable | PartStatus::Absent, _) => {
                    self.missing.push(detail.clone())
                }
                (PartStatus::Confirmed, Some(file))
                    if *role == PartRole::Output || !inputs.contains(file) =>
                {
                    files.push((*role, file.clone()));
                }
                (PartStatus::Confirmed | PartStatus::Skipped, _) => {}
            }
        }
        // An empty directory is a part of a tree too.
        for tree in evidence.files.outputs.iter().filter(|output| output.is_dir()) {
            let directories = walk(tree)?.into_iter().filter(|(_, kind)| kind.is_dir());
            files.extend(directories.map(|(name, _)| (PartRole::Output, tree.join(name))));
        }
        for (role, file) in files {
            let place = |(from, to): &(_, PathBuf)| {
                Some(to.iter().chain(file.strip_prefix(from).ok()?).collect::<PathBuf>())
            };
            let beside = || Path::new("result").join(name_of(&file));
            let name = places.iter().find_map(place).unwrap_or_else(beside);
            self.add_file(name.to_string_lossy().into_owned(), role, &file)?;
        }
        if let Err(verdict) = self.parts.compare(evidence) {
            bail!("{}", verdict.why().unwrap_or_default());
        }
        evidence.jobs.iter().try_for_each(|job| self.add_job(evidence, job))?;
        Ok(report)
    }

    fn add_job(&mut self, evidence: &Evidence, claimed: &ClaimedJob) -> anyhow::Result<()> {
        let (parts, job) = (self.parts, claimed.proof.job());
        let may_omit = !self.options.is_complete;
        // Every verifier has the reference workloads.
        if Workload::named(&job.workload).is_none() && self.seen.insert(job.module) {
            let name = format!("{}.wasm", parts.program_name(job).unwrap_or("program"));
            match KnownProgram::of_digest(&job.module).filter(|_| may_omit) {
                Some(known) => self.omit(job.module, OmittedKind::Runtime, known.name),
                None => {
                    let module = parts.module(&job.module).map(Asset::new);
                    self.add_part(&name, EntryContent::Module, module);
                }
            }
        }
        // The arguments of a video's jobs are in its plan.
        if claimed.workload.is_none() && self.seen.insert(job.args) {
            let args = parts.args(evidence, claimed).map(Asset::new);
            self.add_part("arguments", EntryContent::Arguments, args);
        }
        let digest = job.world.environment;
        if self.seen.insert(digest) {
            let found = Some(Asset::new(parts.world(evidence, job).environment));
            let why = "the job's environment is not here; name its variables by --env";
            let found = found.filter(|it| it.digest() == digest);
            let found = found.ok_or_else(|| Verdict::NotComparable(why.into()));
            match self.options.with_environment {
                Some(true) => self.add_part("environment", EntryContent::Environment, found),
                Some(false) => self.omit(digest, OmittedKind::Environment, ""),
                None => bail!(
                    "the job has environment variables, which may be secrets; add --with-env to \
                    include them, or --without-env if the recipient will name them by --env"
                ),
            }
        }
        let model =
            parts.given.model.as_deref().filter(|model| may_omit && HubName::of(model).is_some());
        for (name, digest) in assets_of(job) {
            if !self.seen.insert(digest) {
                continue;
            }
            let version = python_data::VERSIONS.iter().find(|version| version.root() == digest);
            if let Some(version) = version.filter(|_| may_omit) {
                self.omit(digest, OmittedKind::Runtime, version.name);
            } else if let Some(model) = model
                && parts.model_assets(model, job)?.iter().any(|(_, own)| *own == digest)
            {
                self.omit(digest, OmittedKind::Model, &model.to_string_lossy());
            } else {
                let found = parts.find(evidence, &digest);
                let found = found.ok_or_else(|| parts.missing_asset(job, name));
                self.add_part(file_name_of(name), EntryContent::Asset, found);
            }
        }
        Ok(())
    }

    fn omit(&mut self, blake3: Digest, kind: OmittedKind, source: &str) {
        self.manifest.omitted.push(OmittedPart { blake3, kind, source: source.to_owned() });
    }

    fn add_part(
        &mut self,
        name: &str,
        content: fn(Asset) -> EntryContent,
        found: Result<Asset, Verdict>,
    ) {
        let part = match found {
            Ok(part) => part,
            Err(verdict) => return self.missing.extend(verdict.why().map(str::to_owned)),
        };
        let mut path = format!("job/{name}");
        if self.entries.contains_key(&path) {
            path = format!("job/{:.16}/{name}", part.digest().to_string());
        }
        let bytes = part.bytes().len() as u64;
        let entry = PackEntry { role: PartRole::Program, bytes, content: content(part) };
        self.entries.insert(path, entry);
    }

    /// Writes the ZIP file, unless it would be incomplete.
    pub fn write<W: Write + Seek>(&self, destination: W) -> anyhow::Result<W> {
        if let Some(why) = self.missing.first() {
            bail!("the pack would be incomplete: {why}");
        }
        ensure!(
            !self.has_loose_outputs,
            "put the outputs beside the proof, or name their directory"
        );
        let mut pack = PackWriter::new(destination, &self.manifest)?;
        for (name, PackEntry { bytes, content, .. }) in &self.entries {
            let added = match content {
                EntryContent::File(path) => pack.add_file(name, *bytes, File::open(path)?),
                EntryContent::Directory => pack.add_directory(name),
                EntryContent::Module(part)
                | EntryContent::Arguments(part)
                | EntryContent::Environment(part)
                | EntryContent::Asset(part) => pack.add_file(name, *bytes, &part.bytes()[..]),
            };
            added.with_context(|| format!("cannot add `{name}`"))?;
        }
        Ok(pack.finish()?)
    }
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn file_name_of(asset: &str) -> &str {
    match asset {
        ROOT_TREE => "root.tar",
        SCRIPT_ASSET => "main.py",
        "" => "asset",
        name => name,
    }
}
