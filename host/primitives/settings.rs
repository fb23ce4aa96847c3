//! Settings of the world that a WASI program sees, and the rules for the names in them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::version::WorldVersion;

/// Maximum bytes of one name.
pub const NAME_BYTES_MAX: usize = 255;

/// Maximum bytes of the path of the output, which is in each proof.
const PATH_BYTES_MAX: usize = 1_024;

/// Name of the asset whose archive has the files of the whole tree.
pub const ROOT_TREE: &str = "/";

/// Name of the asset with the script of a runtime. Like the slice, it is not part of a snapshot.
pub const SCRIPT_ASSET: &str = "__main__";

/// Name of the input in `/in`, unless the job has another.
pub const DEFAULT_INPUT_NAME: &str = "slice";

/// The setting that makes `slice` an unlisted second name of the input, in `/in` and in `/out`. It
/// follows the names of all assets. So each format of a job can carry it, and a release without the
/// setting refuses the job instead of signing another result.
pub const INPUT_ALIAS: &str = "/in/slice";

/// The name of the input that selects the world of a process, which `node exec` uses: the input is
/// only standard input, and the root tree has all files. It is no file name, so a release without
/// this world refuses the job.
pub const STANDARD_INPUT: &str = "/dev/stdin";

/// Does the same for a guest that may not use its input: any use ends the run with
/// [`Outcome::InputRange`](crate::outcome::Outcome::InputRange). So each other result of such a job
/// shows that the guest has no need of an input.
pub const WITHHELD_INPUT: &str = "/dev/stdin/withheld";

/// Settings of the world, in addition to the arguments, the input and the assets. They are part of
/// the job.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WorldSettings {
    /// Version of the rules. A proof has it in its profile.
    pub version: WorldVersion,
    /// The environment: `NAME=VALUE`, with a zero byte between two.
    pub environment: Vec<u8>,
    /// Time of the real-time clock at the start, in milliseconds since 1970.
    pub time_unix_ms: u64,
    /// The seed of all random bytes. Without one, they depend on the whole job.
    pub seed: Option<u64>,
    /// Name of the input in `/in`.
    pub input_name: String,
    /// Names of the assets in `/assets`, in the order of their indices. One may be [`ROOT_TREE`].
    /// After those of all assets, `/in/slice` makes `slice` a second name of the input.
    pub asset_names: Vec<String>,
    /// Which bytes are the output of the run.
    pub output: OutputSource,
}

/// A selection among the seed and the start time of a run.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SeedAndTime {
    /// Whether the seed is selected.
    pub seed: bool,
    /// Whether the time is selected.
    pub time: bool,
}

impl SeedAndTime {
    /// Returns whether neither is selected.
    pub const fn is_empty(&self) -> bool {
        !self.seed && !self.time
    }

    /// Returns those that both selections have.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self { seed: self.seed && other.seed, time: self.time && other.time }
    }

    /// Replaces the selected values in `settings` by `seed` and `time_unix_ms`.
    pub const fn replace(self, settings: &mut WorldSettings, seed: u64, time_unix_ms: u64) {
        if self.seed {
            settings.seed = Some(seed);
        }
        if self.time {
            settings.time_unix_ms = time_unix_ms;
        }
    }
}

/// Which bytes of a WASI program are the output of its run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum OutputSource {
    /// Its standard output.
    #[default]
    Stdout,
    /// The file of this name in `/out`, or at this path if it begins with a slash. Standard output
    /// goes to the log.
    File(String),
    /// All directories and files in `/out`, as a tar archive. Standard output goes to the log.
    Tree,
}

/// A text that names no source of an output.
#[derive(Debug, thiserror::Error)]
#[error(
    "`stdout`, `tree`, `changes` or `file:NAME` is expected; NAME is a file in /out, without a \
    slash, or a path from / on, such as /report.csv"
)]
pub struct NotAnOutput;

impl OutputSource {
    /// The source `changes`: both standard streams, and each file that the guest has written or
    /// removed, as a tar archive. The enum is closed, so this is the file without a name.
    #[doc(hidden)]
    pub const CHANGES: Self = Self::File(String::new());

    #[doc(hidden)]
    pub const fn is_changes(&self) -> bool {
        matches!(self, Self::File(name) if name.is_empty())
    }

    /// Returns whether the output is the archive of a directory.
    #[doc(hidden)]
    pub const fn is_tree(&self) -> bool {
        matches!(self, Self::Tree) || self.is_changes()
    }
}

impl fmt::Display for OutputSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stdout => f.write_str("stdout"),
            _ if self.is_changes() => f.write_str("changes"),
            Self::File(name) => write!(f, "file:{name}"),
            Self::Tree => f.write_str("tree"),
        }
    }
}

impl FromStr for OutputSource {
    type Err = NotAnOutput;

    fn from_str(text: &str) -> Result<Self, NotAnOutput> {
        match text.strip_prefix("file:") {
            Some(name) if is_output_file(name) => Ok(Self::File(name.to_owned())),
            None if text == "stdout" => Ok(Self::Stdout),
            None if text == "tree" => Ok(Self::Tree),
            None if text == "changes" => Ok(Self::CHANGES),
            _ => Err(NotAnOutput),
        }
    }
}

impl From<OutputSource> for String {
    fn from(output: OutputSource) -> Self {
        output.to_string()
    }
}

impl TryFrom<String> for OutputSource {
    type Error = NotAnOutput;

    fn try_from(text: String) -> Result<Self, NotAnOutput> {
        text.parse()
    }
}

/// Returns whether `name` can name a file in a directory.
pub fn is_file_name(name: &str) -> bool {
    let is_long = name.len() > NAME_BYTES_MAX;
    !matches!(name, "" | "." | "..") && !is_long && !name.contains(['/', '\0'])
}

/// Returns whether `file` can name the file that is the output: in `/out`, or by its path.
fn is_output_file(file: &str) -> bool {
    let is_path = |path: &str| path.len() <= PATH_BYTES_MAX && path.split('/').all(is_file_name);
    file.strip_prefix('/').map_or_else(|| is_file_name(file), is_path)
}

/// Returns whether `name` can name the input.
pub fn is_input_name(name: &str) -> bool {
    is_file_name(name) || is_input_of_process(name)
}

fn is_input_of_process(name: &str) -> bool {
    matches!(name, STANDARD_INPUT | WITHHELD_INPUT)
}

/// Returns whether `name` can name an asset.
pub fn is_asset_name(name: &str) -> bool {
    name == ROOT_TREE || is_file_name(name)
}

/// Returns whether the `asset_names` of a job have [`INPUT_ALIAS`].
pub fn has_input_alias(names: &[String]) -> bool {
    names.last().is_some_and(|name| name == INPUT_ALIAS)
}

/// Returns the `asset_names` of a job with so many assets, without a valid [`INPUT_ALIAS`].
pub fn without_input_alias(names: &[String], assets: usize) -> &[String] {
    if has_input_alias(names) && names.len() == assets + 1 { &names[..assets] } else { names }
}

impl WorldSettings {
    /// Returns whether this is the world of a process; see [`STANDARD_INPUT`].
    #[doc(hidden)]
    pub fn is_process(&self) -> bool {
        is_input_of_process(&self.input_name)
    }

    /// Gives the input the name of its file, and `slice` as an alias. All assets must have names.
    #[doc(hidden)]
    pub fn name_input(&mut self, name: &str) {
        name.clone_into(&mut self.input_name);
        self.asset_names.push(INPUT_ALIAS.to_owned());
    }
}

impl Default for WorldSettings {
    fn default() -> Self {
        Self {
            version: WorldVersion::default(),
            environment: Vec::new(),
            // 2000-01-01.
            time_unix_ms: 946_684_800_000,
            seed: None,
            input_name: DEFAULT_INPUT_NAME.to_owned(),
            asset_names: Vec::new(),
            output: OutputSource::Stdout,
        }
    }
}
