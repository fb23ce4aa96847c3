//! Stored models: files under their digests, and a record for each name. A request names a model,
//! so none sends its weights.
//!
//! | path in `state/models/` | content |
//! |---|---|
//! | `files/DIGEST` | a file of one model or of several |
//! | `names/NAME.json` | the record of a model; `%2F` stands for `/` |
//! | `lock` | locked by the process that changes the files |
//!
//! A model exists when its record exists. The record is written last and removed first, and the
//! next change removes the files that no record names. So a running node can read the store while a
//! command adds a model to it.

mod record;
mod files;

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use self::files::ModelFiles;
pub use self::record::{ModelName, ModelRecord, ModelTask, StoredFile};
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{Reserve, StorageError, if_exists};
use compute_remote::Session;
use compute_runner::batch::StoredAssets;
use compute_sandbox::Asset;

/// Longest record: as many files as a job has assets, with some 150 bytes each.
const RECORD_BYTES_MAX: u64 = 1 << 20;

/// Most stored models. A list reads the record of each.
const MODELS_MAX: usize = 1_000;

pub struct Models {
    directory: PathBuf,
    bytes_max: u64,
    reserve: Option<Reserve>,
    files: ModelFiles,
}

/// A model that is to be stored.
pub struct NewModel {
    pub name: ModelName,
    /// The workload that runs it.
    pub workload: String,
    pub task: ModelTask,
    /// Name and path of each asset.
    pub files: Vec<(String, PathBuf)>,
}

#[derive(Debug, thiserror::Error)]
pub enum ModelsError {
    #[error("cannot use `{}`: {cause}", path.display())]
    Io { path: PathBuf, cause: io::Error },
    #[error("no model `{name}` is stored; {known}")]
    NotFound { name: String, known: String },
    #[error("`{}` is damaged; add the model `{name}` again", path.display())]
    Damaged { path: PathBuf, name: ModelName },
    #[error(
        "the model needs {bytes} bytes, and {free} are left of `models.bytes_max` ({max}); remove \
        another one with `node model remove`, or raise the limit"
    )]
    TooLarge { bytes: u64, free: u64, max: u64 },
    #[error("{MODELS_MAX} models are stored, which is the maximum; remove one")]
    TooMany,
    #[error(transparent)]
    NoSpace(#[from] StorageError),
}

impl ModelsError {
    fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        |cause| Self::Io { path: path.to_owned(), cause }
    }
}

impl Models {
    /// Creates a handle for the models in `directory`, which is created when the first one is
    /// added. Their files may have `bytes_max` bytes together.
    pub fn new(directory: PathBuf, bytes_max: u64) -> Self {
        let files = ModelFiles { directory: directory.join("files"), open: Mutex::default() };
        Self { directory, bytes_max, reserve: None, files }
    }

    pub fn in_state(state: &Path, bytes_max: u64) -> Self {
        Self::new(state.join("models"), bytes_max)
    }

    /// Returns the models in the data directory of a command.
    pub fn of(session: &Session) -> anyhow::Result<Self> {
        Ok(Self::in_state(&session.state, session.node.config()?.models_bytes_max))
    }

    /// Sets the disk reserve that added models must leave free.
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve: Some(reserve), ..self }
    }

    /// Stores a model durably, in place of another one of its name, which stays whole until then.
    /// The quota counts only the new one. A file that is stored already is not copied.
    pub fn add(&self, new: NewModel, added_unix_ms: u64) -> Result<ModelRecord, ModelsError> {
        let _lock = self.lock()?;
        let mut others = self.list()?;
        self.files.remove_all_but(&others)?;
        others.retain(|record| record.name != new.name);
        let written = self.write(new, &others, added_unix_ms);
        // Removes the files of the replaced model, or of the failed one. An error leaves that to
        // the next change.
        let _ = self.list().and_then(|records| self.files.remove_all_but(&records));
        written
    }

    /// Writes the files of a model and then its record, if it fits beside `others`.
    fn write(
        &self,
        new: NewModel,
        others: &[ModelRecord],
        added_unix_ms: u64,
    ) -> Result<ModelRecord, ModelsError> {
        if others.len() >= MODELS_MAX {
            return Err(ModelsError::TooMany);
        }
        let NewModel { name, workload, task, files } = new;
        let mut stored = Vec::new();
        for (name, path) in &files {
            let (digest, bytes) = files::digest_of(path)?;
            stored.push(StoredFile { name: name.clone(), digest, bytes });
        }
        let of_others = || others.iter().flat_map(|record| &record.files);
        let used = distinct_bytes(of_others());
        let bytes = distinct_bytes(of_others().chain(&stored)).saturating_sub(used);
        let free = self.bytes_max.saturating_sub(used);
        if bytes > free {
            return Err(ModelsError::TooLarge { bytes, free, max: self.bytes_max });
        }
        for (file, (_, path)) in stored.iter().zip(&files) {
            if !self.files.contains(&file.digest) {
                self.reserve.as_ref().map_or(Ok(()), |reserve| reserve.check(file.bytes))?;
                self.files.copy(path, &file.digest)?;
            }
        }
        let record = ModelRecord::new(name, workload, task, stored, added_unix_ms);
        let path = self.record_path(&record.name);
        let text = serde_json::to_vec_pretty(&record).map_err(io::Error::from);
        let written = text.and_then(|text| private_file::replace(&path, &text));
        written.map_err(ModelsError::at(&path))?;
        Ok(record)
    }

    /// Removes a model, and the files that no other one has. A job that uses them goes on.
    pub fn remove(&self, name: &str) -> Result<ModelRecord, ModelsError> {
        let _lock = self.lock()?;
        let record = self.find(name)?;
        let path = self.record_path(&record.name);
        fs::remove_file(&path).map_err(ModelsError::at(&path))?;
        self.files.remove_all_but(&self.list()?)?;
        Ok(record)
    }

    /// Returns all models, in the order of their names.
    pub fn list(&self) -> Result<Vec<ModelRecord>, ModelsError> {
        let names = self.directory.join("names");
        let entries = if_exists(fs::read_dir(&names)).map_err(ModelsError::at(&names))?;
        let entries = entries.into_iter().flatten();
        let mut records = Vec::new();
        for entry in entries {
            let name = entry.map_err(ModelsError::at(&names))?.file_name();
            let name =
                name.to_str().and_then(|name| ModelName::of_file(name.strip_suffix(".json")?));
            records.extend(name.map(|name| self.record(&name)).transpose()?.flatten());
        }
        records.sort_unstable_by(|one: &ModelRecord, other| one.name.cmp(&other.name));
        Ok(records)
    }

    /// Returns the record of the model with this name.
    pub fn find(&self, name: &str) -> Result<ModelRecord, ModelsError> {
        let found = name.parse().ok().map(|name| self.record(&name)).transpose()?.flatten();
        if let Some(record) = found {
            return Ok(record);
        }
        let names: Vec<String> =
            self.list()?.iter().map(|record| format!("`{}`", record.name)).collect();
        let known = match names.len() {
            0 => "the node's owner adds one with `node model add`".to_owned(),
            _ => format!("the stored models are {}", names.join(", ")),
        };
        Err(ModelsError::NotFound {
            name: name.chars().take(ModelName::BYTES_MAX).collect(),
            known,
        })
    }

    /// Returns the files of a model as the assets of a job. They are mapped, and checked when this
    /// process uses them for the first time.
    pub fn assets(&self, record: &ModelRecord) -> Result<Vec<Asset>, ModelsError> {
        record.files.iter().map(|file| Ok(self.asset(record, file)?.named(&file.name))).collect()
    }

    /// Returns the path of a file, by which only [`Models::asset_at`] finds it: no other file of a
    /// node enters a job.
    pub fn path_of(&self, file: &StoredFile) -> PathBuf {
        self.files.path(&file.digest)
    }

    fn asset(&self, record: &ModelRecord, file: &StoredFile) -> Result<Asset, ModelsError> {
        let asset = self.files.open(file)?;
        let path = || self.files.path(&file.digest);
        asset.ok_or_else(|| ModelsError::Damaged { path: path(), name: record.name.clone() })
    }

    fn record(&self, name: &ModelName) -> Result<Option<ModelRecord>, ModelsError> {
        let path = self.record_path(name);
        let text = if_exists(private_file::read(&path, RECORD_BYTES_MAX));
        let Some(text) = text.map_err(ModelsError::at(&path))? else { return Ok(None) };
        let record = ModelRecord::parse(&text).filter(|record| record.name == *name);
        record.map(Some).ok_or(ModelsError::Damaged { path, name: name.clone() })
    }

    fn record_path(&self, name: &ModelName) -> PathBuf {
        self.directory.join("names").join(name.file_name() + ".json")
    }

    /// Waits until no other process changes the models.
    fn lock(&self) -> Result<File, ModelsError> {
        let path = self.directory.join("lock");
        let locked = || {
            private_file::make_directory(&self.directory.join("names"))?;
            private_file::make_directory(&self.files.directory)?;
            let mut options = OpenOptions::new();
            let file = private_file::open(&path, options.write(true).create(true).truncate(false))?;
            file.lock()?;
            Ok(file)
        };
        locked().map_err(ModelsError::at(&path))
    }
}

impl StoredAssets for Models {
    fn asset_of(&self, digest: &Digest) -> Option<Asset> {
        self.asset_at(&self.files.path(digest))
    }

    /// Returns the asset at a path of [`Models::path_of`]. Returns `None` for any other path.
    fn asset_at(&self, path: &Path) -> Option<Asset> {
        let digest: Digest = path.file_name()?.to_str()?.parse().ok()?;
        let is_here =
            path.parent()?.canonicalize().ok()? == self.files.directory.canonicalize().ok()?;
        let bytes = path.metadata().ok().filter(|_| is_here)?.len();
        self.files.open(&StoredFile { name: String::new(), digest, bytes }).ok()?
    }
}

/// Returns the total length of the files of a model.
pub fn bytes_of(record: &ModelRecord) -> u64 {
    record.files.iter().map(|file| file.bytes).sum()
}

/// Returns the total length of files, with each digest counted once.
fn distinct_bytes<'a>(files: impl Iterator<Item = &'a StoredFile>) -> u64 {
    let lengths: HashMap<Digest, u64> = files.map(|file| (file.digest, file.bytes)).collect();
    lengths.values().sum()
}

/// Returns whether a record names a file.
fn has_file(records: &[ModelRecord], digest: &Digest) -> bool {
    records.iter().flat_map(|record| &record.files).any(|file| file.digest == *digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_model(name: &str, files: &[(&str, &Path)]) -> NewModel {
        let files = files.iter().map(|(name, path)| ((*name).to_owned(), path.to_path_buf()));
        NewModel {
            name: name.parse().unwrap(),
            workload: "language".to_owned(),
            task: ModelTask::Generate,
            files: files.collect(),
        }
    }

    #[test]
    fn a_file_of_two_models_is_stored_once() {
        let here = tempfile::tempdir().unwrap();
        let [weights, config, other] = ["weights", "config", "other"].map(|name| {
            let path = here.path().join(name);
            fs::write(&path, name.repeat(10)).unwrap();
            path
        });
        let models = Models::new(here.path().join("models"), 200);
        let files = || fs::read_dir(here.path().join("models/files")).unwrap().count();
        let both = |config| [("weights", &*weights), ("config", config)];
        let first = models.add(new_model("a/One", &both(&config)), 7).unwrap();
        models.add(new_model("two", &both(&other)), 8).unwrap();
        assert_eq!(files(), 3);
        let names: Vec<String> =
            models.list().unwrap().iter().map(|record| record.name.to_string()).collect();
        assert_eq!(names, ["a/One", "two"]);
        let assets = models.assets(&models.find("a/One").unwrap()).unwrap();
        assert_eq!(&**assets[0].bytes(), "weights".repeat(10).as_bytes());
        assert_eq!(assets[0].digest(), first.files[0].digest);

        assert_eq!(models.remove("a/One").unwrap(), first);
        assert_eq!(files(), 2, "the other model still has the weights");
        assert_eq!(
            &**assets[1].bytes(),
            "config".repeat(10).as_bytes(),
            "a job still has the file"
        );
        let missing = models.find("a/One").unwrap_err().to_string();
        assert!(missing.ends_with("the stored models are `two`"), "{missing}");
    }

    #[test]
    fn a_model_beyond_the_quota_is_refused_and_leaves_nothing() {
        let here = tempfile::tempdir().unwrap();
        let [small, large] = [10, 91].map(|bytes| {
            let path = here.path().join(bytes.to_string());
            fs::write(&path, vec![bytes as u8; bytes]).unwrap();
            path
        });
        let models = Models::new(here.path().join("models"), 100);
        models.add(new_model("small", &[("a", &small)]), 1).unwrap();
        let refused = models.add(new_model("large", &[("a", &large)]), 2).unwrap_err();
        assert!(matches!(refused, ModelsError::TooLarge { bytes: 91, free: 90, max: 100 }));
        assert_eq!(models.list().unwrap().len(), 1);
        // The place of a replaced model is free.
        models.add(new_model("small", &[("a", &large)]), 3).unwrap();
        assert_eq!(fs::read_dir(&models.files.directory).unwrap().count(), 1);
    }

    #[test]
    fn a_failed_replacement_leaves_the_stored_model_whole() {
        let here = tempfile::tempdir().unwrap();
        let [old, new, large] = [10, 20, 90].map(|bytes| {
            let path = here.path().join(bytes.to_string());
            fs::write(&path, vec![0; bytes]).unwrap();
            path
        });
        let open = || Models::new(here.path().join("models"), 100);
        let stored = open().add(new_model("m", &[("a", &old)]), 1).unwrap();
        // The last file differs at each read, so it fails after the first one has been copied.
        for last in [&*large, &here.path().join("none"), Path::new("/proc/sys/kernel/random/uuid")]
        {
            open().add(new_model("m", &[("a", &new), ("b", last)]), 2).unwrap_err();
            assert_eq!(open().find("m").unwrap(), stored);
            assert_eq!(&**open().assets(&stored).unwrap()[0].bytes(), [0; 10]);
            assert_eq!(fs::read_dir(&open().files.directory).unwrap().count(), 1);
        }
    }

    #[test]
    fn a_damaged_file_is_no_asset() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("weights");
        fs::write(&path, "weights").unwrap();
        let models = Models::new(here.path().join("models"), 100);
        let record = models.add(new_model("m", &[("a", &path)]), 1).unwrap();
        fs::write(models.files.path(&record.files[0].digest), "WEIGHTS").unwrap();
        assert!(matches!(models.assets(&record), Err(ModelsError::Damaged { .. })));
        models.add(new_model("m", &[("a", &path)]), 1).unwrap();
        models.assets(&record).expect("the file is there again");
    }
}
