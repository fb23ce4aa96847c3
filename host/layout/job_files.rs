//! `JobFile`: the module, arguments, environment and assets of a job, and their names in `job/`.

use std::collections::{HashMap, HashSet};
use std::fmt;

use crate::paths::{folded_name, normal_name};
use crate::programs::program_name;
use compute_primitives::digest::Digest;
use compute_primitives::settings::{ROOT_TREE, SCRIPT_ASSET, is_file_name};
use compute_proof::Job;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct JobFile<'a> {
    pub role: JobFileRole<'a>,
    pub digest: Digest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum JobFileRole<'a> {
    Module,
    Arguments,
    Environment,
    Asset { index: usize, name: &'a str },
}

impl<'a> JobFile<'a> {
    /// Returns the files of a job. Of two with one name, the first gets it.
    pub fn all(job: &'a Job) -> Vec<Self> {
        let mut files = vec![
            Self { role: JobFileRole::Module, digest: job.module },
            Self { role: JobFileRole::Arguments, digest: job.args },
            Self { role: JobFileRole::Environment, digest: job.world.environment },
        ];
        for (index, (name, digest)) in assets_of(job).enumerate() {
            files.push(Self { role: JobFileRole::Asset { index, name }, digest });
        }
        files.sort_by_key(|file| !file.is_main());
        files
    }

    /// Returns the name that `node proof pack` gives to the file.
    pub fn name(&self) -> String {
        match self.role {
            JobFileRole::Module => Self::module_name(program_name(&self.digest)),
            JobFileRole::Arguments => "arguments".into(),
            JobFileRole::Environment => "environment".into(),
            JobFileRole::Asset { name: ROOT_TREE, .. } => "root.tar".into(),
            JobFileRole::Asset { name: SCRIPT_ASSET, .. } => MAIN_FILE.into(),
            JobFileRole::Asset { name: "", .. } => "asset".into(),
            JobFileRole::Asset { name, .. } => name.into(),
        }
    }

    pub fn module_name(program: Option<&str>) -> String {
        format!("{}.wasm", program.unwrap_or("program"))
    }

    /// Returns the name that the web UI gives to the file.
    pub fn numbered_name(&self) -> String {
        match self.role {
            JobFileRole::Module => format!("module-{}.wasm", short(&self.digest)),
            JobFileRole::Asset { index, name } if is_file_name(name) && !name.contains('\\') => {
                format!("asset-{index}-{name}")
            }
            JobFileRole::Asset { index, .. } => format!("asset-{index}"),
            JobFileRole::Arguments | JobFileRole::Environment => self.name(),
        }
    }

    /// Returns the entry for the file under `name`, and the entry if another file has that one.
    pub fn entries(&self, name: &str) -> [String; 2] {
        [format!("job/{name}"), format!("job/{}/{name}", short(&self.digest))]
    }

    fn is_main(&self) -> bool {
        matches!(self.role, JobFileRole::Asset { name: SCRIPT_ASSET, .. })
    }

    /// Returns the names under which a reader expects this file.
    fn names(&self) -> [String; 3] {
        let general = match self.role {
            JobFileRole::Module => Self::module_name(None),
            JobFileRole::Asset { name, .. } => name.into(),
            JobFileRole::Arguments | JobFileRole::Environment => self.name(),
        };
        [self.name(), self.numbered_name(), general].map(|name| base_name(&name))
    }
}

impl fmt::Display for JobFileRole<'_> {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Module => write!(out, "the module"),
            Self::Arguments => write!(out, "the arguments"),
            Self::Environment => write!(out, "the environment"),
            Self::Asset { name: SCRIPT_ASSET, .. } => write!(out, "the script"),
            Self::Asset { name: ROOT_TREE, .. } => write!(out, "the root tree"),
            Self::Asset { name: "", index } => write!(out, "the asset {index}"),
            Self::Asset { name, .. } => write!(out, "the asset `{name}`"),
        }
    }
}

/// File name of the script of a runtime.
pub(crate) const MAIN_FILE: &str = "main.py";

/// Checks that no entry has the name of one file of these jobs, and the content of another.
/// `entries` has the name and the digest of each file in `job/`.
pub fn check_job_names<'a>(
    jobs: impl IntoIterator<Item = &'a Job>,
    entries: &[(String, Digest)],
) -> Result<(), String> {
    let owners = NameOwners::of(jobs);
    let present: HashSet<Digest> = entries.iter().map(|(_, digest)| *digest).collect();
    let in_place = entries.iter().filter(|(entry, digest)| owners.is_own(entry, *digest));
    let in_place: HashSet<Digest> = in_place.map(|(_, digest)| *digest).collect();
    let empty = Digest::of(b"");
    // A shared name is checked once, so that many jobs do not take quadratic time.
    let mut shared = HashSet::new();
    for (entry, digest) in entries {
        let name = folded_name(&base_name(entry));
        let directory = entry.rsplit('/').nth(1).and_then(|it| owners.by_short_digest.get(it));
        let named = owners.by_name.get(&name).map_or(&[][..], Vec::as_slice);
        let content = owners.by_short_digest.get(&short(digest));
        let expected = match directory {
            // `job/8a08d95f3e35e0a5/main.py` names its content.
            Some(file) if file.digest != *digest => Some(file),
            // `job/rates` has the asset `draft`.
            _ if !owners.is_own(entry, *digest) => named.iter().find(|it| it.digest != *digest),
            // The script and the asset `main.py` share a name. Up to 0.4, the asset gets it.
            None if shared.insert(name) => {
                let mut earlier = named.iter().take_while(|file| file.digest != *digest);
                earlier.find(|file| {
                    let is_due = present.contains(&file.digest) || file.is_main();
                    is_due && file.digest != empty && !in_place.contains(&file.digest)
                })
            }
            _ => None,
        };
        let Some(expected) = expected else { continue };
        let found = match content {
            Some(file) if file.role == expected.role => "that of another job".to_owned(),
            Some(file) => file.role.to_string(),
            None if present.contains(&expected.digest) => "a file that no proof covers".to_owned(),
            // The file is changed, and the check of its job reports that.
            None => continue,
        };
        return Err(format!(
            "`{entry}` has the name of {}, but holds {found}; ask the sender for the original",
            expected.role
        ));
    }
    Ok(())
}

/// The files of some jobs, by the names that they can have.
#[derive(Default)]
struct NameOwners<'a> {
    /// The keys are folded, because `Main.py` reads like `main.py`.
    by_name: HashMap<String, Vec<JobFile<'a>>>,
    by_short_digest: HashMap<String, JobFile<'a>>,
    exact: HashSet<(String, Digest)>,
}

impl<'a> NameOwners<'a> {
    fn of(jobs: impl IntoIterator<Item = &'a Job>) -> Self {
        let mut owners = Self::default();
        let mut seen = HashSet::new();
        for file in jobs.into_iter().flat_map(JobFile::all).filter(|file| seen.insert(*file)) {
            owners.by_short_digest.entry(short(&file.digest)).or_insert(file);
            for name in file.names() {
                owners.by_name.entry(folded_name(&name)).or_default().push(file);
                owners.exact.insert((name, file.digest));
            }
        }
        owners
    }

    fn is_own(&self, entry: &str, digest: Digest) -> bool {
        self.exact.contains(&(base_name(entry), digest))
    }
}

/// Returns the name and the digest of each asset. The name may be empty.
pub fn assets_of(job: &Job) -> impl Iterator<Item = (&str, Digest)> {
    let names = job.world.asset_names.iter().map(String::as_str).chain(std::iter::repeat(""));
    names.zip(job.assets.iter().copied())
}

/// Returns the digits of a digest that distinguish it for people.
pub(crate) fn short(digest: &Digest) -> String {
    format!("{:.16}", digest.to_string())
}

pub(crate) fn base_name(entry: &str) -> String {
    normal_name(entry).rsplit('/').next().unwrap_or_default().to_owned()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use compute_proof::{Blob, JobLimits, JobWorld};

    /// Returns a job whose assets have their names as their contents.
    pub(crate) fn job(args: &str, assets: &[&str]) -> Job {
        let asset_names = assets.iter().map(ToString::to_string).collect();
        let environment = Digest::of(b"A=1");
        Job {
            workload: "module".into(),
            module: Digest::of(b"wasm"),
            input: Blob { blake3: Digest::of(b""), bytes: 0 },
            args: Digest::of(args.as_bytes()),
            world: JobWorld { asset_names, environment, ..JobWorld::default() },
            limits: JobLimits { gas: 1, memory_bytes: 1, output_bytes: 1 },
            assets: assets.iter().map(|name| Digest::of(name.as_bytes())).collect(),
            profile: Digest::of(b""),
        }
    }

    #[test]
    fn no_two_files_of_a_pack_can_exchange_their_names() {
        let assets = ["/", "rates", "Rates", "main.py", "arguments", "e\u{301}", "__main__"];
        let jobs = [job("map", &assets), job("reduce", &["draft"])];
        for name in [JobFile::name, JobFile::numbered_name] {
            let mut entries: Vec<(String, Digest)> = Vec::new();
            for file in jobs.iter().flat_map(JobFile::all) {
                let is_free = |entry: &String| entries.iter().all(|it| it.0 != *entry);
                let entry = file.entries(&name(&file)).into_iter().find(is_free).unwrap();
                if entries.iter().all(|it| it.1 != file.digest) {
                    entries.push((normal_name(&entry), file.digest));
                }
            }
            assert_eq!(check_job_names(&jobs, &entries), Ok(()));
            for one in 0..entries.len() {
                for other in 0..one {
                    let mut forged = entries.clone();
                    (forged[one].1, forged[other].1) = (entries[other].1, entries[one].1);
                    assert!(check_job_names(&jobs, &forged).is_err(), "{forged:?}");
                }
            }
        }
    }

    #[test]
    fn a_file_may_have_any_name_but_that_of_another() {
        let job = job("", &["main.py", "draft", "__main__"]);
        let aside = format!("{}/main.py", short(&Digest::of(b"__main__")));
        for (script, name, content, is_allowed) in [
            ("sum.py", "notes", "draft", true),
            (&aside, "main.py", "main.py", true),
            ("notes", "main.py", "main.py", false),
            ("notes", "main.py", "draft", false),
            ("notes", "src/Main.py", "draft", false),
            ("notes", "main.py", "decoy", false),
            ("main.py", "arguments", "draft", false),
        ] {
            let entries = [(script, "__main__"), (name, content)]
                .map(|(name, content)| (format!("job/{name}"), Digest::of(content.as_bytes())));
            assert_eq!(check_job_names([&job], &entries).is_ok(), is_allowed, "{entries:?}");
        }
    }
}
