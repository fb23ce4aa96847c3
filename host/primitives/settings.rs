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

/// Settings of the world, in addition to the arguments, the input and the assets. They are part of
/// the job. Stored formats have them as an [`EncodedWorld`](crate::encoded_world::EncodedWorld).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorldSettings {
    /// Version of the rules. A proof has it in its profile.
    pub version: WorldVersion,
    /// The environment: `NAME=VALUE`, with a zero byte between two.
    pub environment: Vec<u8>,
    /// Time of the real-time clock at the start, in milliseconds since 1970.
    pub time_unix_ms: u64,
    /// The seed of all random bytes. Without one, they depend on the whole job.
    pub seed: Option<u64>,
    /// The way in which the guest gets its input.
    pub input: JobInput,
    /// Which bytes are the output of the run.
    pub output: OutputSource,
}

/// The way in which a WASI program gets its input.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum JobInput {
    /// As standard input, and as a file in `/in`.
    File {
        /// The name of the file.
        name: String,
        /// Whether `slice` is an unlisted second name of the file, in `/in` and in `/out`.
        has_alias: bool,
    },
    /// Only as standard input. This is the world of a process, whose root tree has all files.
    Stdin(StdinAccess),
}

/// Whether a process may use its standard input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StdinAccess {
    /// The guest may use it.
    Given,
    /// Any use ends the run with [`Outcome::InputRange`](crate::outcome::Outcome::InputRange). So
    /// each other result shows that the guest has no need of an input.
    Withheld,
}

impl JobInput {
    /// Returns the input that has the name of its file, and `slice` as an alias.
    pub fn with_alias(name: &str) -> Self {
        Self::File { name: name.to_owned(), has_alias: true }
    }

    /// Returns whether `slice` is a second name of the input.
    pub const fn has_alias(&self) -> bool {
        matches!(self, Self::File { has_alias: true, .. })
    }

    /// Returns whether this is the input of a process.
    pub const fn is_stdin(&self) -> bool {
        matches!(self, Self::Stdin(_))
    }

    /// Returns whether the guest may not use its input.
    pub const fn is_withheld(&self) -> bool {
        matches!(self, Self::Stdin(StdinAccess::Withheld))
    }

    /// Returns false for a file whose name is no file name.
    pub fn is_valid(&self) -> bool {
        !matches!(self, Self::File { name, .. } if !is_file_name(name))
    }
}

impl Default for JobInput {
    fn default() -> Self {
        Self::File { name: DEFAULT_INPUT_NAME.to_owned(), has_alias: false }
    }
}

/// A selection among the seed and the start time of a run.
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
    /// Both standard streams, and each file that the guest has written or removed, as a tar
    /// archive.
    Changes,
}

/// A text that names no source of an output.
#[derive(Debug, thiserror::Error)]
#[error(
    "`stdout`, `tree`, `changes` or `file:NAME` is expected; NAME is a file in /out, without a \
    slash, or a path from / on, such as /report.csv"
)]
pub struct NotAnOutput;

impl OutputSource {
    /// Returns whether the output is the archive of a directory.
    pub const fn is_tree(&self) -> bool {
        matches!(self, Self::Tree | Self::Changes)
    }
}

impl fmt::Display for OutputSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stdout => f.write_str("stdout"),
            Self::Changes => f.write_str("changes"),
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
            None if text == "changes" => Ok(Self::Changes),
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

/// Returns whether `name` can name an asset.
pub fn is_asset_name(name: &str) -> bool {
    name == ROOT_TREE || is_file_name(name)
}

impl WorldSettings {
    /// Returns whether this is the world of a process; see [`JobInput::Stdin`].
    pub const fn is_process(&self) -> bool {
        self.input.is_stdin()
    }

    /// Returns whether the root tree is the record of what a process has observed.
    pub fn is_on_demand(&self) -> bool {
        self.is_process() && self.version >= WorldVersion::V5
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
            input: JobInput::default(),
            output: OutputSource::Stdout,
        }
    }
}
