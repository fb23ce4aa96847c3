//! `PackBuilder`: collects the entries of a pack and writes them, for the command and the web UI.

use std::collections::{BTreeMap, HashSet};
use std::io::{self, Read, Seek, Write};

use super::{OmittedKind, OmittedPart, PackManifest, PackWriter};
use crate::digest::Digest;
use crate::job::Workload;
use crate::proof::Job;
use compute_layout::paths::{folded_name, normal_name};
use compute_layout::{JobFile, JobFileRole};

/// The content of an entry, wherever it is until the pack is written.
pub trait EntrySource {
    fn bytes(&self) -> u64;

    /// Returns `None` for a directory.
    fn open(&self) -> io::Result<Option<Box<dyn Read + '_>>>;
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
    /// The files of jobs that have been looked for.
    seen: HashSet<Digest>,
    /// The folded names in `job/`.
    taken: HashSet<String>,
}

impl<S: EntrySource> PackBuilder<S> {
    /// `proof` is the entry of the proof.
    pub fn new(proof: String) -> Self {
        let version = PackManifest::VERSION;
        Self {
            manifest: PackManifest { version, proof, inputs: Vec::new(), omitted: Vec::new() },
            entries: BTreeMap::new(),
            missing: Vec::new(),
            seen: HashSet::from([Digest::of(b"")]),
            taken: HashSet::new(),
        }
    }

    /// Returns the files of a job that `is_wanted` selects, each content once for all jobs.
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
            let added = source.open().and_then(|content| match content {
                Some(content) => pack.add_file(name, source.bytes(), content),
                None => pack.add_directory(name),
            });
            added.map_err(|it| io::Error::new(it.kind(), format!("cannot add `{name}`: {it}")))?;
        }
        pack.finish()
    }
}
