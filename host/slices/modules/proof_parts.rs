//! Parts of jobs that proofs name by their digests alone. The node keeps them for verifiers:
//! arguments, environments, scripts, prompts with their completions, and the built-in modules,
//! which change between releases.
//!
//! The owner's texts are in `owner/`, and those of a token in `tokens/NAME/`. Each of these folders
//! has its own limit, so a tenant evicts only its own texts. Earlier releases kept the texts of all
//! tenants in `texts/`, which is only read.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flate2::read::GzDecoder;
use parking_lot::Mutex;

use crate::base::private_file;
use crate::digest::Digest;
use crate::job::{JobSpec, Tenant, built_in};
use crate::proof::Job;
use crate::sandbox::{LimitName, SCRIPT_ASSET};
use crate::storage::Reserve;

/// Most texts that are kept for a tenant, and their longest.
const TEXTS_MAX: usize = 2_000;
pub const TEXT_BYTES_MAX: u64 = 64 << 10;
/// Most modules that are kept: some twenty versions of the program.
const MODULES_MAX: usize = 60;

/// Prefix of the names of unfinished files.
const TEMPORARY: &str = ".new-";

pub struct ProofParts {
    owner_texts: Folder,
    shared_texts: PathBuf,
    /// Directory with a folder of texts for each token.
    tokens: PathBuf,
    /// The folders of those tokens that have run a job in this process.
    token_texts: Mutex<HashMap<Tenant, Arc<Folder>>>,
    /// Modules as gzip compresses them, under the digest of the module.
    modules: Folder,
    reserve: Option<Reserve>,
}

impl ProofParts {
    pub fn in_state(state: &Path) -> Self {
        Self::new(&state.join("parts"))
    }

    /// Creates a handle for the parts in `directory`, which is created on first use.
    pub fn new(directory: &Path) -> Self {
        Self {
            owner_texts: Folder::new(directory.join("owner"), TEXTS_MAX),
            shared_texts: directory.join("texts"),
            tokens: directory.join("tokens"),
            token_texts: Mutex::default(),
            modules: Folder::new(directory.join("modules"), MODULES_MAX),
            reserve: None,
        }
    }

    /// Sets the disk reserve that modules and the texts of tokens must leave free.
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve: Some(reserve), ..self }
    }

    /// Keeps what the proof of a job will name. A failure costs only those who check it some work:
    /// they have to ask for the part.
    pub fn keep(&self, tenant: &Tenant, spec: &JobSpec, job: &Job) {
        self.keep_text(tenant, &job.args, &spec.settings.args);
        self.keep_text(tenant, &job.world.environment, &spec.settings.world.environment);
        let mut assets = spec.settings.world.asset_names.iter().zip(&spec.settings.assets);
        if let Some((_, script)) = assets.find(|(name, _)| *name == SCRIPT_ASSET) {
            self.keep_text(tenant, &script.digest(), script.bytes());
        }
        if let Some(module) = built_in(&job.module) {
            let _ = self.modules.keep(&job.module, module.gzip(), self.reserve.as_ref());
        }
    }

    /// Keeps a prompt and its completion for the page of the proof.
    pub fn keep_completion(&self, tenant: &Tenant, prompt: &[u8], completion: &[u8]) {
        for text in [prompt, completion] {
            self.keep_text(tenant, &Digest::of(text), text);
        }
    }

    fn keep_text(&self, tenant: &Tenant, digest: &Digest, text: &[u8]) {
        if !(1..=TEXT_BYTES_MAX).contains(&(text.len() as u64)) {
            return;
        }
        let _ = match tenant.token() {
            None => self.owner_texts.keep(digest, text, None),
            Some(token) => {
                let new = || Arc::new(Folder::new(self.tokens.join(token), TEXTS_MAX));
                let folder =
                    self.token_texts.lock().entry(tenant.clone()).or_insert_with(new).clone();
                folder.keep(digest, text, self.reserve.as_ref())
            }
        };
    }

    /// Returns the arguments, environment, prompt or completion that a tenant has stored. Other
    /// tenants are not searched, or a token could test which texts they have sent.
    pub fn text(&self, tenant: &Tenant, digest: &Digest) -> Option<Vec<u8>> {
        let own = match tenant.token() {
            None => read_text(&self.owner_texts.path, digest),
            Some(token) => read_text(&self.tokens.join(token), digest),
        };
        own.or_else(|| read_text(&self.shared_texts, digest))
    }

    /// Returns the text of any tenant, for commands that read the data directory themselves.
    pub fn text_of_anyone(&self, digest: &Digest) -> Option<Vec<u8>> {
        self.text(&Tenant::OWNER, digest).or_else(|| {
            let mut tokens = fs::read_dir(&self.tokens).ok()?;
            tokens.find_map(|token| read_text(&token.ok()?.path(), digest))
        })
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

fn read_text(folder: &Path, digest: &Digest) -> Option<Vec<u8>> {
    let text = private_file::read(&folder.join(digest.to_string()), TEXT_BYTES_MAX).ok()?;
    (Digest::of(&text) == *digest).then_some(text)
}

/// Files under the digests of what they have. Above a limit, the oldest ones are removed.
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

    fn keep(&self, digest: &Digest, bytes: &[u8], reserve: Option<&Reserve>) -> io::Result<()> {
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
            reserve
                .map_or(Ok(()), |reserve| reserve.check(bytes.len() as u64))
                .map_err(io::Error::other)?;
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
        assert_eq!(parts.text(&Tenant::OWNER, &job.args), None);
        parts.keep(&Tenant::OWNER, &spec, &job);
        assert_eq!(parts.text(&Tenant::OWNER, &job.args).as_deref(), Some(&b"webp 400"[..]));
        let (wasm, gzip) = parts.module(&job.module).unwrap();
        assert_eq!((Digest::of(&wasm), &*gzip), (IMAGE.digest(), IMAGE.gzip()));

        // Bytes that are not those of the digest are no part, and are replaced.
        fs::write(parts.owner_texts.path(&job.args), "jpg").unwrap();
        assert_eq!(parts.text(&Tenant::OWNER, &job.args), None);
        let parts = ProofParts::new(directory.path());
        parts.keep(&Tenant::OWNER, &spec, &job);
        assert!(parts.text(&Tenant::OWNER, &job.args).is_some());
    }

    #[test]
    fn a_tenant_evicts_only_its_own_texts() {
        let directory = tempfile::tempdir().unwrap();
        let parts = ProofParts::new(directory.path());
        let [quiet, busy] = ["quiet", "busy"].map(|name| name.parse::<Tenant>().unwrap());
        parts.keep_completion(&quiet, b"prompt", b"shared");
        parts.keep_completion(&busy, b"evicted", b"shared");
        for number in 0..2 * TEXTS_MAX {
            parts.keep_completion(&busy, &number.to_le_bytes(), b"");
        }
        let parts = ProofParts::new(directory.path());
        let is_kept = |text: &str| parts.text_of_anyone(&Digest::of(text.as_bytes())).is_some();
        assert_eq!(["prompt", "shared", "evicted"].map(is_kept), [true, true, false]);
    }

    #[test]
    fn a_tenant_finds_its_own_texts_and_those_of_releases() {
        let directory = tempfile::tempdir().unwrap();
        let parts = ProofParts::new(directory.path());
        let tenants = [Tenant::OWNER, "owner".parse().unwrap(), "other".parse().unwrap()];
        parts.keep_completion(&tenants[0], b"the owner's", b"");
        parts.keep_completion(&tenants[1], b"a token's", b"");
        let of_releases = Folder::new(directory.path().join("texts"), TEXTS_MAX);
        of_releases.keep(&Digest::of(b"old"), b"old", None).unwrap();
        let found_by = |text: &str| {
            let digest = Digest::of(text.as_bytes());
            tenants.each_ref().map(|tenant| parts.text(tenant, &digest).is_some())
        };
        assert_eq!(found_by("the owner's"), [true, false, false]);
        assert_eq!(found_by("a token's"), [false, true, false]);
        assert_eq!(found_by("old"), [true; 3]);
    }

    #[test]
    fn the_oldest_texts_are_removed_above_the_limit() {
        let directory = tempfile::tempdir().unwrap();
        let folder = Folder::new(directory.path().to_owned(), 10);
        for number in 0..100_u8 {
            folder.keep(&Digest::of(&[number]), &[number], None).unwrap();
            assert!(fs::read_dir(directory.path()).unwrap().count() <= 10);
            assert!(folder.path(&Digest::of(&[number])).exists());
        }
    }
}
