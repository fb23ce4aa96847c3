//! `PackContents`: the files that a stranger needs to verify a proof, under their names in a pack.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use crate::check::{CheckDepth, check};
use crate::directory::ProofDirectory;
use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, HeldFiles};
use crate::files::{absolute, blob_at, is_same_path, walk};
use crate::job_parts::JobParts;
use crate::kinds::unused_modules;
use crate::outputs::is_tree;
use crate::report::{CheckedPart, PartRole, PartStatus, VerifyReport};
use crate::signers::Signers;
use compute_agents::known::KnownProgram;
use compute_agents::python_data;
use compute_files::sensitive::SensitiveFiles;
use compute_jobs::export::{EntrySource, JobFileSupply, OmittedKind, PackBuilder};
use compute_jobs::job::Asset;
use compute_layout::{JobFile, JobFileRole, ResultLayout, Verdict};
use compute_models::HubName;
use compute_proof::Job;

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
    /// Whether it is a part of a job that is from the node's store.
    is_stored: bool,
}

pub enum EntryContent {
    File(PathBuf),
    Directory,
    OfJob(Asset),
}

pub struct PackContents<'a> {
    pack: PackBuilder<PackEntry>,
    /// Files near the proofs that none of them covers, and named modules that none uses.
    pub uncovered: Vec<CheckedPart>,
    /// Whether the user has named single files of a tree, which have no place in a pack.
    has_loose_outputs: bool,
    /// The user's files from which the modules and the assets are.
    part_sources: Vec<PathBuf>,
    parts: &'a JobParts,
    options: PackOptions,
}

impl<'a> PackContents<'a> {
    fn new(proof: &Path, parts: &'a JobParts, options: PackOptions) -> anyhow::Result<Self> {
        // `.` has no name.
        let named = if proof.is_dir() { &proof.canonicalize()? } else { proof };
        let with_environment = options.with_environment != Some(false);
        let pack = PackBuilder::new(format!("result/{}", name_of(named)), with_environment);
        let (uncovered, part_sources) = Default::default();
        Ok(Self { pack, uncovered, has_loose_outputs: false, part_sources, parts, options })
    }

    /// Collects the files of one proof. It is an error if one of them does not match it.
    pub fn of_proof(
        evidence: &Evidence,
        signers: &Signers,
        parts: &'a JobParts,
        options: PackOptions,
    ) -> anyhow::Result<Self> {
        let HeldFiles { proof, inputs, outputs, .. } = &evidence.files;
        let mut contents = Self::new(proof, parts, options)?;
        let has_outputs_beside =
            !proof.is_dir() && !matches!(evidence.kind, EvidenceKind::Response);
        if has_outputs_beside && ResultLayout::of_proof(proof).stem() == proof {
            contents.pack.manifest.proof += ".proof";
        }
        let packed = PathBuf::from(&contents.pack.manifest.proof);
        let layout = ResultLayout::of_proof(&packed);
        // Where the user has named an output, the pack has it in its usual place.
        let usual = match evidence.kind {
            EvidenceKind::Job { looks_beside: true } => None,
            EvidenceKind::Video { .. } => Some(layout.stem().to_owned()),
            _ => Some(layout.output()),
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
            contents.pack.manifest.inputs.push(name);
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
        let places = [(held.proof.clone(), PathBuf::from(&contents.pack.manifest.proof))];
        for proof in directory.proofs.clone() {
            let mut add = || {
                let evidence = directory.read(&proof, parts)?;
                for input in &evidence.files.inputs {
                    contents.add_input(input, &directory.inputs)?;
                    contents.pack.manifest.inputs = vec!["input".to_owned()];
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
        if let Some(PackEntry { content: EntryContent::File(other), .. }) =
            self.pack.entries.get(&name)
        {
            // The names in a pack are UTF-8, so two that are not can become one.
            ensure!(
                is_same_path(other, file) || blob_at(other)? == blob_at(file)?,
                "{other:?} and {file:?} would both be `{name}` in the pack; rename one"
            );
        }
        self.pack.entries.insert(name, PackEntry { role, bytes, content, is_stored: false });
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
                    self.pack.missing.push(detail.clone())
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
        let job = claimed.proof.job();
        // The arguments of a video's jobs are in its plan.
        let is_wanted =
            |file: &JobFile| file.role != JobFileRole::Arguments || claimed.workload.is_none();
        for file in self.pack.new_files(job, is_wanted) {
            let mut supply = match self.omission(job, file)? {
                Some(omitted) => omitted,
                None => self.include(evidence, claimed, file).unwrap_or_else(|verdict| {
                    JobFileSupply::Missing(verdict.why().unwrap_or_default().to_owned())
                }),
            };
            if let JobFileSupply::Included { content, .. } = &mut supply {
                let sources = self.parts.sources_of(&file.digest);
                let is_known = match file.role {
                    JobFileRole::Arguments => self.parts.knows_args(claimed),
                    JobFileRole::Environment => true,
                    _ => !sources.is_empty(),
                };
                content.is_stored = !is_known && !self.parts.needs_no_store(evidence, &file.digest);
                self.part_sources.extend(sources);
            }
            self.pack.add_job_file(file, supply);
        }
        Ok(())
    }

    /// Returns the note that takes the place of a file, if the recipient is to supply it.
    fn omission(
        &self,
        job: &Job,
        file: JobFile,
    ) -> anyhow::Result<Option<JobFileSupply<PackEntry>>> {
        let omit = |kind, source: &str| JobFileSupply::Omitted { kind, source: source.to_owned() };
        Ok(match file.role {
            JobFileRole::Environment => {
                self.options.with_environment.context(
                    "the job has environment variables, which may be secrets; add --with-env to \
                    include them, or --without-env if the recipient will name them by --env",
                )?;
                None
            }
            _ if self.options.is_complete => None,
            JobFileRole::Arguments => None,
            JobFileRole::Module => {
                KnownProgram::of_digest(&file.digest).map(|it| omit(OmittedKind::Runtime, it.name))
            }
            JobFileRole::Asset { .. } => {
                let version = python_data::VERSIONS.iter().find(|it| it.root() == file.digest);
                if let Some(version) = version {
                    Some(omit(OmittedKind::Runtime, version.name))
                } else if let Some(model) = &self.parts.given.model
                    && HubName::of(model).is_some()
                    && self.parts.model_assets(model, job)?.iter().any(|it| it.1 == file.digest)
                {
                    Some(omit(OmittedKind::Model, &model.to_string_lossy()))
                } else {
                    None
                }
            }
        })
    }

    fn include(
        &self,
        evidence: &Evidence,
        claimed: &ClaimedJob,
        file: JobFile,
    ) -> Result<JobFileSupply<PackEntry>, Verdict> {
        let (parts, job) = (self.parts, claimed.proof.job());
        let mut name = file.name();
        let found = match file.role {
            JobFileRole::Module => {
                name = JobFile::module_name(parts.program_name(job));
                Asset::new(parts.module(&job.module)?)
            }
            JobFileRole::Arguments => Asset::new(parts.args(evidence, claimed)?),
            JobFileRole::Environment => {
                let found = Asset::new(parts.world(evidence, job, &mut []).environment);
                if found.digest() != file.digest {
                    let why = "the job's environment is not here; name its variables by --env";
                    return Err(Verdict::NotComparable(why.into()));
                }
                found
            }
            JobFileRole::Asset { name, .. } => {
                let found = parts.find(evidence, &file.digest);
                found.ok_or_else(|| parts.missing_asset(job, name))?
            }
        };
        let bytes = found.bytes().len() as u64;
        let content = EntryContent::OfJob(found);
        let content = PackEntry { role: PartRole::Program, bytes, content, is_stored: false };
        Ok(JobFileSupply::Included { name, content })
    }

    /// Returns each of the user's files that the pack has a copy of.
    pub fn sources(&self) -> impl Iterator<Item = &Path> {
        let files = self.pack.entries.values().filter_map(|entry| match &entry.content {
            EntryContent::File(path) => Some(path),
            _ => None,
        });
        files.chain(&self.part_sources).map(PathBuf::as_path)
    }

    /// Examines the tree of `--root` or `--dir`.
    pub fn sensitive_files(&self) -> anyhow::Result<SensitiveFiles> {
        self.parts.root.sensitive_files()
    }

    /// Returns the name of an entry that is from the node's store.
    pub fn stored_part(&self) -> Option<&str> {
        self.pack.entries.iter().find(|(_, entry)| entry.is_stored).map(|(name, _)| name.as_str())
    }

    /// Leaves out the longer files of the programs, and returns whether there were any.
    pub fn omit_programs_above(&mut self, bytes_max: u64) -> bool {
        let count = self.pack.entries.len();
        self.pack.entries.retain(|_, it| it.role != PartRole::Program || it.bytes <= bytes_max);
        self.pack.entries.len() < count
    }

    /// Writes the ZIP file, unless it would be incomplete.
    pub fn write<W: Write + Seek>(&self, destination: W) -> anyhow::Result<W> {
        ensure!(
            !self.has_loose_outputs || !self.pack.missing.is_empty(),
            "put the outputs beside the proof, or name their directory"
        );
        Ok(self.pack.write(destination)?)
    }
}

impl Deref for PackContents<'_> {
    type Target = PackBuilder<PackEntry>;

    fn deref(&self) -> &Self::Target {
        &self.pack
    }
}

impl DerefMut for PackContents<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.pack
    }
}

impl EntrySource for PackEntry {
    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn is_directory(&self) -> bool {
        matches!(self.content, EntryContent::Directory)
    }

    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(match &self.content {
            EntryContent::Directory => Box::new(io::empty()),
            EntryContent::File(path) => Box::new(File::open(path)?),
            EntryContent::OfJob(part) => Box::new(&part.bytes()[..]),
        })
    }
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
