//! Parts of jobs that proofs name by their digests alone. The node keeps them for verifiers:
//! arguments, environments, prompts with their completions, and the built-in modules, which change
//! between releases.

use std::collections::HashSet;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use parking_lot::Mutex;

use crate::base::private_file;
use crate::digest::Digest;
use crate::job::{JobSpec, included};
use crate::proof::Job;
use crate::sandbox::LimitName;
use crate::storage::Reserve;

/// Most texts that are kept, and their longest.
const TEXTS_MAX: usize = 2_000;
pub const TEXT_BYTES_MAX: u64 = 64 << 10;
/// Most modules that are kept: some twenty versions of the program.
const MODULES_MAX: usize = 60;

/// Prefix of the names of unfinished files.
const TEMPORARY: &str = ".new-";

pub struct ProofParts {
    texts: Folder,
    /// Modules as gzip compresses them, under the digest of the module.
    modules: Folder,
    reserve: Option<Reserve>,
}

impl ProofParts {
    /// Creates a handle for the parts in `directory`, which is created on first use.
    pub fn new(directory: &Path) -> Self {
        Self {
            texts: Folder::new(directory.join("texts"), TEXTS_MAX),
            modules: Folder::new(directory.join("modules"), MODULES_MAX),
            reserve: None,
        }
    }

    /// Sets the disk reserve that kept modules must leave free.
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve: Some(reserve), ..self }
    }

    /// Keeps what the proof of a job will name. A failure costs only those who check it some work:
    /// they have to ask for the part.
    pub fn keep(&self, spec: &JobSpec, job: &Job) {
        let settings = &spec.settings;
        let texts =
            [(&job.args, &*settings.args), (&job.world.environment, &*settings.world.environment)];
        for (digest, text) in texts {
            if (1..=TEXT_BYTES_MAX).contains(&(text.len() as u64)) {
                let _ = self.texts.keep(digest, text);
            }
        }
        if let Some(module) = included(&job.module) {
            let has_space = |reserve: &Reserve| reserve.check(module.gzip().len() as u64).is_ok();
            if self.reserve.as_ref().is_none_or(has_space) {
                let _ = self.modules.keep(&job.module, module.gzip());
            }
        }
    }

    /// Keeps a prompt and its completion for the page of the proof.
    pub fn keep_completion(&self, prompt: &[u8], completion: &[u8]) {
        for text in [prompt, completion] {
            if (1..=TEXT_BYTES_MAX).contains(&(text.len() as u64)) {
                let _ = self.texts.keep(&Digest::of(text), text);
            }
        }
    }

    /// Returns the arguments, environment, prompt or completion with this digest.
    pub fn text(&self, digest: &Digest) -> Option<Vec<u8>> {
        let text = private_file::read(&self.texts.path(digest), TEXT_BYTES_MAX).ok()?;
        (Digest::of(&text) == *digest).then_some(text)
    }

    pub fn has_module(&self, digest: &Digest) -> bool {
        self.modules.path(digest).exists()
    }

    /// Returns a module that came with an earlier program, and its compressed bytes.
    pub fn module(&self, digest: &Digest) -> Option<(Vec<u8>, Vec<u8>)> {
        let bytes_max = LimitName::ModuleBytes.limit().highest;
        let gzip = private_file::read(&self.modules.path(digest), bytes_max).ok()?;
        let mut wasm = Vec::new();
        GzDecoder::new(&*gzip).take(bytes_max).read_to_end(&mut wasm).ok()?;
        (Digest::of(&wasm) == *digest).then_some((wasm, gzip))
    }
}

/// Files under the digests of what they have. Above a limit, the oldest ones are removed.
///
/// No owner: the files are small, and whoever loses one can ask for it.
struct Folder {
    path: PathBuf,
    files_max: usize,
    /// Digests of files that are there, up to `files_max`.
    kept: Mutex<HashSet<Digest>>,
}

impl Folder {
    fn new(path: PathBuf, files_max: usize) -> Self {
        Self { path, files_max, kept: Mutex::default() }
    }

    fn path(&self, digest: &Digest) -> PathBuf {
        self.path.join(digest.to_string())
    }

    fn keep(&self, digest: &Digest, bytes: &[u8]) -> io::Result<()> {
        let mut kept = self.kept.lock();
        if kept.contains(digest) {
            return Ok(());
        }
        // Other processes add files too, so they are counted now and then.
        if kept.is_empty() || kept.len() >= self.files_max / 2 {
            kept.clear();
            self.evict()?;
        }
        let path = self.path(digest);
        // A crash can leave a file without its bytes.
        if !fs::metadata(&path).is_ok_and(|found| found.len() == bytes.len() as u64) {
            let mut file = private_file::temporary_in(&self.path, TEMPORARY)?;
            file.write_all(bytes)?;
            file.persist(&path)?;
        }
        kept.insert(*digest);
        Ok(())
    }

    /// Removes the oldest files, if there are more than half of the limit.
    fn evict(&self) -> io::Result<()> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path).into_iter().flatten() {
            let entry = entry?;
            files.push((entry.metadata()?.modified()?, entry.path()));
        }
        files.sort();
        let surplus = files.len().saturating_sub(self.files_max / 2);
        files[..surplus].iter().try_for_each(|(_, path)| fs::remove_file(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::{IMAGE, RunSettings, Workload};
    use crate::proof::Blob;

    #[test]
    fn parts_of_a_job_are_found_by_the_digests_in_its_proof() {
        let directory = tempfile::tempdir().unwrap();
        let parts = ProofParts::new(directory.path());
        let settings = RunSettings { args: b"webp 400"[..].into(), ..RunSettings::default() };
        let spec = JobSpec { workload: Workload::named("image").unwrap(), settings };
        let job = spec.on(Blob { blake3: Digest::of(b""), bytes: 0 });
        assert_eq!(parts.text(&job.args), None);
        parts.keep(&spec, &job);
        assert_eq!(parts.text(&job.args).as_deref(), Some(&b"webp 400"[..]));
        let (wasm, gzip) = parts.module(&job.module).unwrap();
        assert_eq!((Digest::of(&wasm), &*gzip), (IMAGE.digest(), IMAGE.gzip()));

        // Bytes that are not those of the digest are no part, and are replaced.
        fs::write(parts.texts.path(&job.args), "jpg").unwrap();
        assert_eq!(parts.text(&job.args), None);
        let parts = ProofParts::new(directory.path());
        parts.keep(&spec, &job);
        assert!(parts.text(&job.args).is_some());
    }

    #[test]
    fn the_oldest_texts_are_removed_above_the_limit() {
        let directory = tempfile::tempdir().unwrap();
        let folder = Folder::new(directory.path().to_owned(), 10);
        for number in 0..100_u8 {
            folder.keep(&Digest::of(&[number]), &[number]).unwrap();
            assert!(fs::read_dir(directory.path()).unwrap().count() <= 10);
            assert!(folder.path(&Digest::of(&[number])).exists());
        }
    }
}
