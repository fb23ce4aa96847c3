//! Parts of jobs that proofs name by their digests alone. The node keeps them for verifiers:
//! arguments, environments, scripts, prompts with their completions, and the built-in modules,
//! which change between releases.
//!
//! | folder | texts | evicted |
//! |---|---|---|
//! | `jobs/TENANT/` | arguments, environments and scripts | after the last proof that names them |
//! | `bought/` | the same, of jobs that a remote has run | the least recently used first |
//! | `observed/` | read sets, by the digests of their root trees | the least recently used first |
//! | `completions/TENANT/` | prompts and completions | the oldest first |
//! | `TENANT/`, `texts/` | texts from earlier releases | never |
//!
//! `TENANT` is `owner` or `tokens/NAME`. Each folder has its own limit.

mod job_texts;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{Reserve, StorageError, if_exists};
use compute_proof::Job;
use compute_sandbox::LimitName;
use flate2::read::GzDecoder;
use parking_lot::Mutex;

use self::job_texts::{JobTexts, TEMPORARY, TextQuota};
use crate::job::{JobSpec, Tenant, built_in, successor_of};

/// Most prompts and completions that are kept for a tenant, and their longest.
const TEXTS_MAX: usize = 2_000;
pub const TEXT_BYTES_MAX: u64 = 64 << 10;
/// Most modules that are kept: some twenty versions of the program.
const MODULES_MAX: usize = 60;

/// Longest script that is kept. A longer asset is mapped, and its file could change meanwhile.
const JOB_TEXT_BYTES_MAX: u64 = (16 << 20) - 1;
/// Space for two short texts of each of 100,000 proofs, the default of `store.proofs_max`.
const TENANT_QUOTA: TextQuota = TextQuota { bytes_max: 1 << 30, spare_bytes: 32 << 20 };
/// Bought proofs are files of the user, so nothing tells when the last one is removed.
const BOUGHT_QUOTA: TextQuota = TextQuota { bytes_max: 2 << 30, spare_bytes: 1 << 30 };
const OBSERVED_QUOTA: TextQuota = TextQuota { bytes_max: 512 << 20, spare_bytes: 128 << 20 };

const JOBS: &str = "jobs";
const BOUGHT: &str = "bought";
const OBSERVED: &str = "observed";
const COMPLETIONS: &str = "completions";
/// The directories that have a folder for each tenant.
const BY_TENANT: [&str; 3] = [JOBS, COMPLETIONS, ""];

struct TenantTexts {
    jobs: JobTexts,
    completions: Folder,
}

pub struct ProofParts {
    directory: PathBuf,
    /// The folders of those tenants that have run a job in this process.
    tenants: Mutex<HashMap<Tenant, Arc<TenantTexts>>>,
    bought: JobTexts,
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
            directory: directory.to_owned(),
            tenants: Mutex::default(),
            bought: JobTexts::new(directory.join(BOUGHT), BOUGHT_QUOTA, None),
            modules: Folder::new(directory.join("modules"), MODULES_MAX),
            reserve: None,
        }
    }

    /// Sets the disk reserve that modules and the texts of tokens must leave free.
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve: Some(reserve), ..self }
    }

    /// Keeps what the proof of a job will name, and returns pins, which the caller holds until that
    /// proof is stored. `named` returns the digests that the tenant's stored proofs name.
    pub fn keep_pinned(
        &self,
        tenant: &Tenant,
        spec: &JobSpec,
        job: &Job,
        named: impl Fn() -> io::Result<HashSet<Digest>>,
    ) -> Vec<Arc<Digest>> {
        self.keep_module(job);
        // A failure costs only those who check the proof some work: they have to ask for the text.
        let keep = |(digest, text)| self.texts_of(tenant).jobs.keep(digest, text, &named).ok();
        texts_in(spec, job).filter_map(keep).collect()
    }

    /// Makes the texts of the owner's job the newest when its guest has ended. Pins do not reach
    /// other commands, whose sweeps may have evicted the texts during a long run.
    pub fn renew(&self, tenant: &Tenant, spec: &JobSpec, job: &Job) {
        for (digest, text) in texts_in(spec, job).filter(|_| *tenant == Tenant::OWNER) {
            let _ = self.texts_of(tenant).jobs.write(digest, text);
        }
    }

    /// Keeps what the proof of a remote names.
    pub fn keep_bought(&self, spec: &JobSpec, job: &Job) {
        self.keep_module(job);
        for (digest, text) in texts_in(spec, job) {
            let _ = self.bought.keep(digest, text, || Ok(HashSet::new()));
        }
    }

    /// Keeps the questions from which the user's directories give the tree `root` again.
    pub fn keep_read_set(&self, root: Digest, read_set: &[u8]) {
        let texts = JobTexts::new(self.directory.join(OBSERVED), OBSERVED_QUOTA, None);
        let _ = texts.keep(root, read_set, || Ok(HashSet::new()));
    }

    pub fn read_set_path(&self, root: &Digest) -> PathBuf {
        self.directory.join(OBSERVED).join(root.to_string())
    }

    /// Keeps a prompt and its completion for the page of the proof.
    pub fn keep_completion(&self, tenant: &Tenant, prompt: &[u8], completion: &[u8]) {
        let folder = &self.texts_of(tenant).completions;
        for text in [prompt, completion] {
            if (1..=TEXT_BYTES_MAX).contains(&(text.len() as u64)) {
                let _ = folder.keep(&Digest::of(text), text, self.reserve_for(tenant));
            }
        }
    }

    /// Removes all texts of a tenant.
    pub fn forget(&self, tenant: &Tenant) -> Result<(), StorageError> {
        self.tenants.lock().remove(tenant);
        let remove = |kind| if_exists(fs::remove_dir_all(self.folder(kind, tenant))).map(drop);
        BY_TENANT.into_iter().try_for_each(remove).map_err(StorageError::at(&self.directory))
    }

    fn keep_module(&self, job: &Job) {
        if let Some(module) = built_in(&job.module) {
            let _ = self.modules.keep(&job.module, module.gzip(), self.reserve.as_ref());
        }
    }

    fn texts_of(&self, tenant: &Tenant) -> Arc<TenantTexts> {
        let new = || {
            let reserve = self.reserve_for(tenant).cloned();
            Arc::new(TenantTexts {
                jobs: JobTexts::new(self.folder(JOBS, tenant), TENANT_QUOTA, reserve),
                completions: Folder::new(self.folder(COMPLETIONS, tenant), TEXTS_MAX),
            })
        };
        self.tenants.lock().entry(tenant.clone()).or_insert_with(new).clone()
    }

    fn reserve_for(&self, tenant: &Tenant) -> Option<&Reserve> {
        tenant.token().and(self.reserve.as_ref())
    }

    fn folder(&self, kind: &str, tenant: &Tenant) -> PathBuf {
        match tenant.token() {
            None => self.directory.join(kind).join("owner"),
            Some(token) => self.directory.join(kind).join("tokens").join(token),
        }
    }

    /// Returns the arguments, environment, prompt or completion that a tenant has stored. Other
    /// tenants are not searched, or a token could test which texts they have sent.
    pub fn text(&self, tenant: &Tenant, digest: &Digest) -> Option<Vec<u8>> {
        let own = BY_TENANT.iter().map(|kind| self.folder(kind, tenant));
        own.chain([self.directory.join("texts")]).find_map(|folder| read_text(&folder, digest))
    }

    /// Returns the text of any tenant, for commands that read the data directory themselves.
    pub fn text_of_anyone(&self, digest: &Digest) -> Option<Vec<u8>> {
        let of_tokens = |kind| {
            let mut tokens = fs::read_dir(self.directory.join(kind).join("tokens")).ok()?;
            tokens.find_map(|token| read_text(&token.ok()?.path(), digest))
        };
        self.text(&Tenant::OWNER, digest)
            .or_else(|| read_text(&self.directory.join(BOUGHT), digest))
            .or_else(|| BY_TENANT.into_iter().find_map(of_tokens))
    }

    pub fn has_module(&self, digest: &Digest) -> bool {
        self.modules.path(digest).exists()
    }

    /// Returns the kept modules that earlier releases had as built-in workloads.
    pub fn earlier_workloads(&self) -> BTreeSet<Digest> {
        let files = fs::read_dir(&self.modules.path).into_iter().flatten().flatten();
        let digests = files.filter_map(|file| file.file_name().to_str()?.parse().ok());
        digests.filter(|digest| successor_of(digest).is_some()).collect()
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

/// Returns the arguments, the environment and the script of a job, with their digests.
fn texts_in<'a>(spec: &'a JobSpec, job: &Job) -> impl Iterator<Item = (Digest, &'a [u8])> {
    let settings = &spec.settings;
    let script = settings.assets.iter().find(|asset| asset.is_script());
    [(job.args, &settings.args[..]), (job.world.environment, &settings.world.environment[..])]
        .into_iter()
        .chain(script.map(|script| (script.digest(), &script.bytes()[..])))
        .filter(|(_, text)| (1..=JOB_TEXT_BYTES_MAX).contains(&(text.len() as u64)))
}

fn read_text(folder: &Path, digest: &Digest) -> Option<Vec<u8>> {
    let text = private_file::read(&folder.join(digest.to_string()), JOB_TEXT_BYTES_MAX).ok()?;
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
            // Another process may rename or remove a file meanwhile.
            if let Some(metadata) = if_exists(entry.metadata())? {
                files.push((metadata.modified()?, entry.path()));
            }
        }
        files.sort();
        let surplus = files.len().saturating_sub(self.files_max / 2);
        files[..surplus].iter().try_for_each(|(_, path)| if_exists(fs::remove_file(path)).map(drop))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::{IMAGE, RunSettings, Workload};
    use compute_proof::Blob;

    #[test]
    fn parts_of_a_job_are_found_by_the_digests_in_its_proof() {
        let directory = tempfile::tempdir().unwrap();
        let parts = ProofParts::new(directory.path());
        let settings = RunSettings { args: b"webp 400"[..].into(), ..RunSettings::default() };
        let spec = JobSpec { workload: Workload::named("image").unwrap(), settings };
        let job = spec.on(Blob { blake3: Digest::of(b""), bytes: 0 });
        assert_eq!(parts.text(&Tenant::OWNER, &job.args), None);
        parts.keep_pinned(&Tenant::OWNER, &spec, &job, || Ok(HashSet::new()));
        assert_eq!(parts.text(&Tenant::OWNER, &job.args).as_deref(), Some(&b"webp 400"[..]));
        let (wasm, gzip) = parts.module(&job.module).unwrap();
        assert_eq!((Digest::of(&wasm), &*gzip), (IMAGE.digest(), IMAGE.gzip()));

        // Bytes that are not those of the digest are no part, and are replaced.
        fs::write(parts.folder(JOBS, &Tenant::OWNER).join(job.args.to_string()), "jpg").unwrap();
        assert_eq!(parts.text(&Tenant::OWNER, &job.args), None);
        let parts = ProofParts::new(directory.path());
        parts.keep_pinned(&Tenant::OWNER, &spec, &job, || Ok(HashSet::new()));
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
        for name in ["texts", "owner", "tokens/other"] {
            let of_releases = Folder::new(directory.path().join(name), TEXTS_MAX);
            let digest = Digest::of(name.as_bytes());
            of_releases.keep(&digest, name.as_bytes(), None).unwrap();
            assert!(parts.text_of_anyone(&digest).is_some());
        }
        let found_by = |text: &str| {
            let digest = Digest::of(text.as_bytes());
            tenants.each_ref().map(|tenant| parts.text(tenant, &digest).is_some())
        };
        assert_eq!(found_by("the owner's"), [true, false, false]);
        assert_eq!(found_by("a token's"), [false, true, false]);
        assert_eq!(found_by("texts"), [true; 3]);
        assert_eq!(found_by("owner"), [true, false, false]);
        assert_eq!(found_by("tokens/other"), [false, false, true]);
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
