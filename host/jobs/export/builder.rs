//! `PackBuilder`: all that leaves with a proof, as a pack or a page, by a command or the web UI.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io::{self, Read, Seek, Write};

use compute_base::digest::Digest;
use compute_base::private_file::read_up_to;
use compute_layout::paths::{folded_name, normal_name};
use compute_layout::{JobFile, JobFileRole};
use compute_proof::Job;
use compute_sandbox::ROOT_TREE;

use super::{OmittedKind, OmittedPart, PackManifest, PackWriter, Packed, PackedFile};
use crate::job::Workload;

/// The content of an entry, wherever it is until the pack is written.
pub trait EntrySource {
    fn bytes(&self) -> u64;

    fn is_directory(&self) -> bool;

    fn open(&self) -> io::Result<Box<dyn Read + '_>>;

    fn read(&self) -> io::Result<Vec<u8>> {
        read_up_to(self.open()?, self.bytes())
    }
}

/// The result of the search for a file of a job.
pub enum JobFileSupply<S> {
    Included {
        name: String,
        content: S,
    },
    Omitted {
        kind: OmittedKind,
        source: String,
    },
    /// The reason why the file is not here.
    Missing(String),
}

pub struct PackBuilder<S> {
    pub manifest: PackManifest,
    pub entries: BTreeMap<String, S>,
    /// The reason for each file that is needed and not here.
    pub missing: Vec<String>,
    /// The meaning of each entry whose name does not tell it.
    pub labels: HashMap<String, String>,
    with_environment: bool,
    /// The entries with a module, arguments or an environment.
    pub(super) roles: HashMap<String, JobFileRole<'static>>,
    /// The entries with the archive of a `--root`.
    pub(super) trees: HashSet<String>,
    /// The files of jobs that have been looked for.
    seen: HashSet<Digest>,
    /// The folded names in `job/`.
    taken: HashSet<String>,
}

impl<S: EntrySource> PackBuilder<S> {
    /// `proof` is the entry of the proof.
    pub fn new(proof: String, with_environment: bool) -> Self {
        let version = PackManifest::VERSION;
        Self {
            manifest: PackManifest { version, proof, inputs: Vec::new(), omitted: Vec::new() },
            entries: BTreeMap::new(),
            missing: Vec::new(),
            labels: HashMap::new(),
            with_environment,
            trees: HashSet::new(),
            roles: HashMap::new(),
            seen: HashSet::from([Digest::of(b"")]),
            taken: HashSet::new(),
        }
    }

    /// Returns the files of a job that `is_wanted` selects and that may leave, each content once
    /// for all jobs.
    pub fn new_files<'a>(
        &mut self,
        job: &'a Job,
        is_wanted: impl Fn(&JobFile) -> bool,
    ) -> Vec<JobFile<'a>> {
        let mut files = JobFile::all(job);
        // Every verifier has the reference workloads.
        if Workload::named(&job.workload).is_some() {
            files.retain(|file| file.role != JobFileRole::Module);
        }
        files.retain(|file| is_wanted(file) && self.seen.insert(file.digest));
        let secret = (!self.with_environment).then_some(job.world.environment);
        for file in files.extract_if(.., |file| secret == Some(file.digest)) {
            let (kind, source) = (OmittedKind::Environment, String::new());
            self.add_job_file(file, JobFileSupply::Omitted { kind, source });
        }
        files
    }

    /// Leaves out a file of a job that its proof contains.
    pub fn skip(&mut self, content: &[u8]) {
        self.seen.insert(Digest::of(content));
    }

    pub fn add_job_file(&mut self, file: JobFile, supply: JobFileSupply<S>) {
        match supply {
            JobFileSupply::Included { name, content } => {
                let [plain, aside] = file.entries(&name);
                let entry = if self.taken.insert(folded_name(&plain)) { plain } else { aside };
                let roles = [JobFileRole::Module, JobFileRole::Arguments, JobFileRole::Environment];
                let role = roles.into_iter().find(|role| *role == file.role);
                self.roles.extend(role.map(|role| (entry.clone(), role)));
                if let JobFileRole::Asset { name: ROOT_TREE, .. } = file.role {
                    self.trees.insert(entry.clone());
                }
                self.entries.insert(entry, content);
            }
            JobFileSupply::Omitted { kind, source } => {
                self.manifest.omitted.push(OmittedPart { blake3: file.digest, kind, source });
            }
            JobFileSupply::Missing(why) => self.missing.push(why),
        }
    }

    /// Writes the ZIP file, unless it would be incomplete.
    pub fn write<W: Write + Seek>(&self, destination: W) -> io::Result<W> {
        if let Some(why) = self.missing.first() {
            return Err(io::Error::other(format!("the pack would be incomplete: {why}")));
        }
        let mut names = HashSet::new();
        if let Some(name) = self.entries.keys().find(|name| !names.insert(normal_name(name))) {
            return Err(io::Error::other(format!(
                "`{name}` and another file differ only in backslashes or in the Unicode form of \
                their accents, which a pack does not distinguish; rename one"
            )));
        }
        let mut pack = PackWriter::new(destination, &self.manifest)?;
        for (name, source) in &self.entries {
            let added = match source.is_directory() {
                true => pack.add_directory(name),
                false => source.open().and_then(|it| pack.add_file(name, source.bytes(), it)),
            };
            added.map_err(of_entry(name))?;
        }
        pack.finish()
    }

    /// Returns the entries of one proof as the files of a page. Those beyond `bytes_max` become
    /// missing, the longest parts of the program first.
    pub fn for_page(&mut self, title: String, bytes_max: u64) -> io::Result<Packed<'static>> {
        let order = [&*self.manifest.proof, "result/", "input/", "job/"];
        let rank = |name: &str| order.iter().position(|start| name.starts_with(start));
        let files = self.entries.iter().filter(|(_, source)| !source.is_directory());
        let mut files = Vec::from_iter(files.map(|(it, of)| (rank(it), of.bytes(), it.clone())));
        files.sort();
        let mut packed = Packed { title, ..Packed::default() };
        let mut names = HashSet::new();
        let mut room = bytes_max;
        for (_, size, entry) in files {
            let name = entry.split_once('/').map_or(&*entry, |(_, name)| name).to_owned();
            if size > room {
                self.entries.remove(&entry);
                self.missing.push(format!("`{name}` is too long"));
                continue;
            }
            // A source and its conversion often have the same name.
            let name = if names.insert(name.clone()) { name } else { format!("source-{name}") };
            let bytes = self.entries[&entry].read().map_err(of_entry(&entry))?;
            match self.roles.get(&entry) {
                Some(JobFileRole::Arguments) => packed.args = bytes,
                Some(JobFileRole::Environment) => packed.environment = bytes,
                role => {
                    let file = match role {
                        Some(_) => PackedFile { name, ..PackedFile::of_module(&bytes) },
                        None => PackedFile::plain(name, bytes),
                    };
                    room = room.saturating_sub(file.bytes.len() as u64);
                    packed.files.push(file);
                }
            }
        }
        Ok(packed)
    }
}

fn of_entry(name: &str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot add `{name}`: {error}"))
}
