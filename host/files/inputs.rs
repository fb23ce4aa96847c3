//! The inputs of a command: the files that it names, and those below the directories that it names.
//! `python/compute_node/inputs.py` has the same rules.

use std::collections::HashSet;
use std::fs::DirEntry;
use std::io;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use compute_base::node_files::NodeFiles;
use compute_interface::exclude::{
    ExcludePatterns, UNREADABLE_REMEDY, is_system_file, is_unreadable,
};
use compute_interface::terminal::print_error;
use compute_sandbox::{DEFAULT_INPUT_NAME, is_file_name};

use crate::left_out::{LeftOut, first_of};
use crate::listing::list;

/// Extensions of the audio files in a directory, for `convert` and for speech recognition.
pub const AUDIO_EXTENSIONS: &[&str] = &[
    "wav", "wave", "flac", "mp3", "ogg", "oga", "opus", "m4a", "m4b", "aac", "aif", "aiff", "aifc",
    "caf", "au", "mp2", "mka", "weba", "wma", "ac3", "eac3", "dts", "amr", "ape", "wv", "w64",
    "spx",
];

/// Limit on files in one command. More is a mistake, such as the path of the whole disk.
const FILES_MAX: usize = 1_000_000;

/// One input. No field depends on the other inputs of the command.
#[derive(Clone, Debug)]
pub struct InputFile {
    /// The path to read, as its user knows it; `-` is standard input.
    pub source: PathBuf,
    /// The path below the named directory, or the base name of a named file.
    pub below: PathBuf,
    /// The name under which a runtime's script sees it: the base name, or `slice` for a pipe.
    pub guest_name: String,
    /// Whether the command names the file itself, rather than a directory above it.
    pub is_named: bool,
}

/// The options that leave files out.
#[derive(Args, Clone, Default)]
pub struct InputFilter {
    /// Also take the hidden files and directories below a directory of inputs
    #[arg(long)]
    pub hidden: bool,
    /// Leave out the inputs that match, in the syntax of .gitignore; may be repeated
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// The directories of the guest, to which the patterns apply too.
    #[arg(skip)]
    trees: Vec<PathBuf>,
    #[arg(skip)]
    excludes_only_unreadable: bool,
}

/// The files of a directory that a command can use.
#[derive(Clone, Copy)]
pub enum WantedFiles<'a> {
    All,
    WithExtension(&'a [&'a str]),
    /// [`WantedFiles::SLICES`], or all files of a directory that has none.
    SlicesOrAll,
}

#[derive(Default)]
pub struct InputList {
    /// In the order of the command line, and each directory's in the order of their names.
    pub files: Vec<InputFile>,
    /// The files that [`WantedFiles::WithExtension`] has not taken.
    pub others: Vec<PathBuf>,
    pub left_out: LeftOut,
    /// The named paths, as a note calls them.
    subject: String,
    warnings: Vec<String>,
}

/// The error for a named path that leaves no input.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NoInputs(String);

impl InputFile {
    /// Takes a file or a pipe that the command line names.
    pub fn named(source: &Path) -> Self {
        let mut file = Self::regular(source);
        if !file.is_regular() {
            file.guest_name = DEFAULT_INPUT_NAME.to_owned();
        }
        file
    }

    /// Does the same for a file that need not exist.
    pub fn regular(source: &Path) -> Self {
        let below = source.file_name().unwrap_or_default().into();
        Self { is_named: true, ..Self::new(source.to_owned(), below) }
    }

    fn new(source: PathBuf, below: PathBuf) -> Self {
        // A guest's names are UTF-8. Replacement characters can make one too long; its end stays.
        let name = below.file_name().unwrap_or_default().to_string_lossy();
        let mut ends = name.char_indices().map(|(start, _)| &name[start..]);
        let guest_name =
            ends.find(|end| is_file_name(end)).unwrap_or(DEFAULT_INPUT_NAME).to_owned();
        Self { source, below, guest_name, is_named: false }
    }

    /// Returns the guest's name for the parts of a cut, which are not compressed.
    pub fn name_of_parts(&self) -> &str {
        let name = &self.guest_name;
        name.strip_suffix(".gz").filter(|plain| is_file_name(plain)).unwrap_or(name)
    }

    pub(crate) fn is_regular(&self) -> bool {
        self.source != Path::new("-") && self.source.is_file()
    }

    /// Returns the directory in which a search has found the file.
    pub fn named_directory(&self) -> Option<&Path> {
        (!self.is_named).then(|| self.top())
    }

    /// Returns the directory in which `below` begins.
    pub(crate) fn top(&self) -> &Path {
        self.source.ancestors().nth(self.below.iter().count()).unwrap_or(Path::new(""))
    }
}

impl InputFilter {
    /// Returns whether an option is given that has no use without inputs.
    pub const fn needs_inputs(&self) -> bool {
        self.hidden || !self.exclude.is_empty() && self.trees.is_empty()
    }

    pub(crate) fn patterns(&self) -> &[String] {
        &self.exclude
    }

    /// Notes the directories of the guest, so that a pattern which matches there gets no warning.
    pub fn add_trees<'a>(&mut self, trees: impl IntoIterator<Item = &'a Path>) {
        self.trees.extend(trees.into_iter().filter(|it| it.is_dir()).map(Path::to_owned));
    }

    #[must_use]
    pub fn with_hidden(&self) -> Self {
        Self { hidden: true, ..self.clone() }
    }

    /// Returns the filter for a directory of results, which may also have the inputs. The patterns
    /// leave out only what cannot be read, so that they hide no result from a check.
    #[must_use]
    pub fn for_results(&self) -> Self {
        Self { excludes_only_unreadable: true, ..self.with_hidden() }
    }

    /// Returns whether the match of a pattern leaves out the entry at `path`.
    fn may_exclude(&self, path: &Path) -> bool {
        !self.excludes_only_unreadable || is_unreadable(path)
    }

    /// Finds the inputs, and prints what it leaves out.
    pub fn select(&self, named: &[PathBuf], wanted: WantedFiles) -> anyhow::Result<Vec<InputFile>> {
        let list = self.search(named, wanted)?;
        list.print_notes();
        Ok(list.files)
    }

    /// Finds the inputs in silence. The data of nodes is never among them: it has slices of others.
    pub fn search(&self, named: &[PathBuf], wanted: WantedFiles) -> anyhow::Result<InputList> {
        let mut walk = InputWalk {
            filter: self,
            patterns: ExcludePatterns::new(&self.exclude)?,
            nodes: NodeFiles::default(),
            list: InputList::default(),
        };
        for path in named {
            if walk.patterns.excludes_named(path, named.len() > 1) && self.may_exclude(path) {
                walk.list.left_out.excluded.push(path.display().to_string());
            } else if path.is_dir() {
                walk.add_directory(path, wanted)?;
            } else {
                walk.add(InputFile::named(path))?;
            }
        }
        if walk.list.files.is_empty() && !named.is_empty() {
            bail!(NoInputs("--exclude leaves no input; change its patterns".to_owned()));
        }
        for tree in self.trees.iter().filter(|_| walk.patterns.warnings().next().is_some()) {
            let mut excludes =
                |path: &Path, is_directory| walk.patterns.excludes(path, is_directory);
            // The code that reads the tree reports an error.
            drop(list(tree, &mut excludes, &mut LeftOut::default()));
        }
        let folders = named.iter().chain(&self.trees).filter(|path| path.is_dir());
        if !self.exclude.is_empty() {
            walk.patterns.check_unmatched(&Vec::from_iter(folders.map(PathBuf::as_path)))?;
        }
        walk.list.forget_named(named);
        let subject = match named {
            [only] => format!("`{}`", only.display()),
            _ => "the input".to_owned(),
        };
        Ok(InputList { subject, warnings: walk.patterns.warnings().collect(), ..walk.list })
    }
}

impl WantedFiles<'_> {
    pub const SLICES: Self = Self::WithExtension(&["slice"]);

    fn includes(self, path: &Path) -> bool {
        let Self::WithExtension(extensions) = self else { return true };
        let own = path.extension().unwrap_or_default();
        extensions.iter().any(|extension| own.eq_ignore_ascii_case(extension))
    }
}

impl InputList {
    /// A path that one directory has left out may be named itself, or lead into a named directory.
    fn forget_named(&mut self, named: &[PathBuf]) {
        let LeftOut { others, hidden, directory_links, .. } = &mut self.left_out;
        let all: HashSet<&Path> = named.iter().map(PathBuf::as_path).collect();
        for paths in [others, hidden] {
            paths.retain(|path| !all.contains(Path::new(path)));
        }
        let directories = named.iter().filter(|it| !directory_links.is_empty() && it.is_dir());
        let directories = Vec::from_iter(directories.filter_map(|it| it.canonicalize().ok()));
        directory_links.retain(|link| {
            let target = Path::new(link).canonicalize().unwrap_or_default();
            !directories.iter().any(|directory| target.starts_with(directory))
        });
    }

    pub fn print_notes(&self) {
        self.left_out.print(&self.subject);
        self.warnings.iter().for_each(|warning| print_error("warning", warning));
        // Each command fails on these inputs in its own way, and most go on with the others.
        let unreadable = self.files.iter().filter(|file| is_unreadable(&file.source));
        let unreadable = Vec::from_iter(unreadable.map(|file| file.source.display().to_string()));
        // Without another input, --exclude is no remedy.
        if (1..self.files.len()).contains(&unreadable.len()) {
            let names = first_of(&unreadable);
            let rule = "an input that cannot be read fails the command";
            print_error("warning", &format_args!("{names}: {rule}; {UNREADABLE_REMEDY}"));
        }
    }
}

pub fn sources_of(files: &[InputFile]) -> Vec<PathBuf> {
    files.iter().map(|file| file.source.clone()).collect()
}

/// Returns whether the last name of a path begins with a dot.
pub fn is_hidden(path: &Path) -> bool {
    path.file_name().unwrap_or_default().as_encoded_bytes().starts_with(b".")
}

/// Returns `in/jan/a.csv`, `jan/a.csv` and `a.csv` for `/in/jan/a.csv`: the names that its result
/// can have.
pub fn path_ends(path: &Path) -> impl Iterator<Item = PathBuf> {
    let names = path.components().filter(|name| matches!(name, Component::Normal(_)));
    (0..names.clone().count()).map(move |skipped| names.clone().skip(skipped).collect())
}

/// Returns the absolute path of a directory. Links keep their names, unless the path has `..`.
pub(crate) fn absolute(directory: &Path) -> io::Result<PathBuf> {
    match directory.iter().any(|name| name == "..") {
        true => directory.canonicalize(),
        false => std::path::absolute(Path::new(".").join(directory)),
    }
}

struct InputWalk<'a> {
    filter: &'a InputFilter,
    patterns: ExcludePatterns,
    nodes: NodeFiles,
    list: InputList,
}

impl InputWalk<'_> {
    fn add(&mut self, file: InputFile) -> anyhow::Result<()> {
        ensure!(
            self.list.files.len() < FILES_MAX,
            "more than {FILES_MAX} slices at `{}`; run them in several commands",
            file.source.display()
        );
        self.list.files.push(file);
        Ok(())
    }

    fn add_directory(&mut self, top: &Path, wanted: WantedFiles) -> anyhow::Result<()> {
        let shown = top.display();
        self.nodes.check_path(top).with_context(|| format!("cannot take slices from `{shown}`"))?;
        let before = self.list.files.len();
        if let WantedFiles::SlicesOrAll = wanted {
            self.enter(top, Path::new(""), WantedFiles::SLICES)?;
            let has_slices = self.list.files.len() > before;
            for other in std::mem::take(&mut self.list.others) {
                if has_slices {
                    self.list.left_out.others.push(other.display().to_string());
                } else {
                    let below = other.strip_prefix(top)?.to_owned();
                    self.add(InputFile::new(other, below))?;
                }
            }
        } else {
            self.enter(top, Path::new(""), wanted)?;
        }
        if self.list.files.len() > before {
            return Ok(());
        }
        let rule = match wanted {
            WantedFiles::WithExtension(all) => {
                format!("has a name that ends in `.{}`", all.join("`, `."))
            }
            _ => "is an input; name another directory, or files, or add --hidden".to_owned(),
        };
        let mut message = vec![format!("no file below `{shown}` {rule}")];
        message.extend(self.list.left_out.notes("the input"));
        bail!(NoInputs(message.join("; ")))
    }

    /// Enters directories but not links to directories, because a link can make a cycle.
    fn enter(&mut self, directory: &Path, above: &Path, wanted: WantedFiles) -> anyhow::Result<()> {
        let context = || format!("cannot list the directory `{}`", directory.display());
        let entries = std::fs::read_dir(directory).and_then(Iterator::collect);
        let entries = entries.map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied if !above.is_empty() => {
                anyhow!("{error}; {UNREADABLE_REMEDY}")
            }
            _ => error.into(),
        });
        let mut entries: Vec<DirEntry> = entries.with_context(context)?;
        entries.retain(|entry| !is_system_file(&entry.path()));
        entries.sort_by_cached_key(DirEntry::file_name);
        for entry in entries {
            let path = entry.path();
            let below = above.join(entry.file_name());
            let kind = entry.file_type().with_context(context)?;
            let is_directory = kind.is_dir();
            let left_out = &mut self.list.left_out;
            if self.patterns.excludes(&below, is_directory) && self.filter.may_exclude(&path) {
                left_out.excluded.push(path.display().to_string());
            } else if is_directory && self.nodes.is_data(&path) {
                left_out.data.push(path.display().to_string());
            } else if is_hidden(&below) && !self.filter.hidden {
                // Nobody misses `.gitkeep`, but `.cover.jpg` may be wanted among photos.
                if is_directory || wanted.includes(&below) {
                    left_out.hidden.push(path.display().to_string());
                }
            } else if is_directory {
                self.enter(&path, &below, wanted)?;
            } else if kind.is_symlink() && path.is_dir() {
                left_out.directory_links.push(path.display().to_string());
            } else if wanted.includes(&below) {
                self.add(InputFile::new(path, below))?;
            } else {
                self.list.others.push(path);
            }
        }
        Ok(())
    }
}
