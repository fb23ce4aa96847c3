//! Names and paths of the output files.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use super::kind::{MediaKind, VIDEOS};
use super::names;
use compute_base::digest::Digest;
use compute_base::storage::digest_of;
use compute_files::earlier_results::warn_of_earlier;
use compute_files::inputs::{InputFilter, InputList, NoInputs, WantedFiles};
use compute_files::left_out::count_by_extension;
use compute_files::result_names::mirrored_names;
use compute_files::{NewFiles, tree};
use compute_layout::ResultLayout;
use compute_sandbox::{ArchiveContent, ArchiveEntry, is_file_name, read_archive};

/// An image or an audio file to convert.
pub struct Source {
    pub file: PathBuf,
    /// Directory of the new files, and the part that their names share.
    directory: PathBuf,
    stem: OsString,
}

pub struct Sources {
    pub kind: &'static MediaKind,
    sources: Vec<Source>,
    /// Names that the guest gives to the new files.
    names: Vec<String>,
    /// Other files of the directories, but for new ones of this conversion and their proofs.
    unreadable: Vec<PathBuf>,
    /// Files that have the names of new ones, and are therefore no sources.
    taken_for_results: HashSet<PathBuf>,
    /// Whether the new files may replace others. Without a directory of their own they may not: the
    /// file beside an old image can be another old one.
    may_replace: bool,
}

pub struct NewFile {
    pub path: PathBuf,
    pub bytes: u64,
    /// Whether an earlier conversion wrote it.
    pub was_there: bool,
}

impl Deref for Sources {
    type Target = [Source];

    fn deref(&self) -> &[Source] {
        &self.sources
    }
}

impl Sources {
    /// Finds the files, and decides the paths of the new ones. Below `out`, these have the same
    /// directories as the files of a named directory. `to` describes the new files.
    pub fn find(
        paths: &[PathBuf],
        filter: &InputFilter,
        out: Option<&Path>,
        to: &[String],
    ) -> anyhow::Result<Self> {
        let mut kind = MediaKind::of(to, paths)?;
        paths.iter().try_for_each(|path| check_argument(path, to))?;
        let search = |paths, kind: &MediaKind| {
            filter.search(paths, WantedFiles::WithExtension(kind.extensions))
        };
        let has_none = |kind| {
            paths.chunks(1).all(|path| search(path, kind).is_err_and(|it| it.is::<NoInputs>()))
        };
        let mut list = match search(paths, kind) {
            // The frames or the audio of a directory that has only videos.
            Err(_) if has_none(kind) && !has_none(&VIDEOS) => {
                kind = &VIDEOS;
                search(paths, kind)?
            }
            list => list?,
        };
        list.print_notes();
        let mut seen = HashSet::new();
        list.files.retain(|file| seen.insert(file.source.clone()));
        let below = list.files.iter().map(|file| file.below.clone()).collect();
        // `jan/a.jpg feb/a.jpg` need their own directories too.
        Self::placed(kind, &list, below, out, to)
            .or_else(|_| Self::placed(kind, &list, mirrored_names(&list.files)?, out, to))
    }

    /// `places` has the path of each file below `out`.
    fn placed(
        kind: &'static MediaKind,
        list: &InputList,
        places: Vec<PathBuf>,
        out: Option<&Path>,
        to: &[String],
    ) -> anyhow::Result<Self> {
        let mut sources = Vec::new();
        for (input, place) in list.files.iter().zip(places) {
            let file = input.source.clone();
            let place = out.map_or_else(|| file.clone(), |out| out.join(place));
            let directory = place.parent().unwrap_or(Path::new("")).to_owned();
            let stem = match file.file_stem().unwrap_or_default() {
                stem if stem == "-" => kind.converter.default_stem().into(),
                stem => stem.to_owned(),
            };
            sources.push(Source { file, directory, stem });
        }
        let names = names::of(to, kind.converter);
        check_names(&names, kind)?;
        let results = results(&sources, &names, kind);
        let mut unreadable = list.others.clone();
        unreadable.retain(|it| !results.contains(it) && it.extension() != Some("proof".as_ref()));
        let taken_for_results = sources
            .extract_if(.., |source| results.contains(&source.file))
            .map(|source| source.file)
            .collect();
        distinguish(&mut sources, kind)?;
        check_targets(&sources, &names, kind)?;
        let may_replace = out.is_some();
        Ok(Self { kind, sources, names, unreadable, taken_for_results, may_replace })
    }

    /// Returns the names that the guest gives to the new files of a source, and their paths.
    pub fn targets(&self, source: &Source) -> impl Iterator<Item = (&str, PathBuf)> {
        self.names.iter().map(|name| (name.as_str(), source.target(name, self.kind)))
    }

    /// Returns the digest of the output whose files already exist.
    pub fn output_there(&self, source: &Source) -> io::Result<Digest> {
        let mut targets = self.targets(source);
        match &self.names[..] {
            [_] => targets.next().map_or(Ok(Digest::of(b"")), |(_, path)| {
                File::open(path).and_then(|mut file| digest_of(&mut file))
            }),
            _ => {
                let files = targets.map(|(name, path)| (name.as_bytes().to_vec(), path));
                tree::digest_of_output(files.collect(), tree::UNSET_S, |_| false)
            }
        }
    }

    /// Takes the output files that already exist. `content` is the digest of the source.
    pub fn keep(
        &self,
        source: &Source,
        content: Digest,
        new_files: &NewFiles,
    ) -> anyhow::Result<Vec<NewFile>> {
        let there = |(_, path): (_, PathBuf)| {
            let digest = digest_of(&mut File::open(&path)?)?;
            let _claim =
                new_files.origin([source.file.as_path()]).claim(&path, &digest, content)?;
            let bytes = path.metadata()?.len();
            Ok(NewFile { path, bytes, was_there: true })
        };
        self.targets(source).map(there).collect()
    }

    /// Refuses a conversion whose new files would all replace sources, or would replace the result
    /// of another file.
    pub fn check_places(&self, new_files: &NewFiles) -> anyhow::Result<()> {
        let targets = self.sources.iter().flat_map(|source| self.targets(source));
        let targets: Vec<PathBuf> = targets.map(|(_, path)| path).collect();
        if let Some(first) = targets.first()
            && targets.iter().all(|path| new_files.uses(path))
        {
            bail!(self.would_replace(first));
        }
        for source in self.iter().filter(|_| self.may_replace) {
            let origin = new_files.origin([source.file.as_path()]);
            let mut results = self.targets(source).map(|(_, path)| path);
            results.try_for_each(|result| origin.check(&result))?;
            // Each video has its own proof.
            if !self.kind.is_of_videos() {
                origin.check(&self.proof_path(source))?;
            }
        }
        Ok(())
    }

    pub fn warn_of_earlier(&self, out: Option<&Path>) {
        let current = self.iter().flat_map(|source| self.targets(source)).map(|(_, path)| path);
        let sources = self.iter().map(|source| source.file.as_path());
        warn_of_earlier(out, sources, &current.collect(), |place| {
            possible_targets(place, &self.names, self.kind)
        });
    }

    fn would_replace(&self, path: &Path) -> String {
        let extension = path.extension().unwrap_or_default().display();
        format!(
            "the new {} would replace `{}`, which is to be converted; choose another directory \
            with --out, or name the new one, as in --to 'small.{extension}'",
            self.kind.noun,
            path.display()
        )
    }

    /// Returns a remark about the files in directories that cannot be read, if there are any.
    pub fn left_out(&self) -> Option<String> {
        let is_any = !self.unreadable.is_empty();
        let counts = || count_by_extension(&self.unreadable);
        is_any.then(|| format!("skipped {}: not supported as {}", counts(), self.kind.plural))
    }

    /// Returns the path of the proof of all new files of a source.
    pub fn proof_path(&self, source: &Source) -> PathBuf {
        match &self.names[..] {
            [name] => ResultLayout::named(source.target(name, self.kind)).proof(),
            _ => source.layout().proof(),
        }
    }

    /// Writes the output of a conversion: a file, or an archive of several. `content` is the digest
    /// of the source.
    pub fn write(
        &self,
        source: &Source,
        content: Digest,
        output: &[u8],
        new_files: &NewFiles,
    ) -> anyhow::Result<Vec<NewFile>> {
        let noun = self.kind.noun;
        std::fs::create_dir_all(&source.directory)
            .with_context(|| format!("cannot make `{}`", source.directory.display()))?;
        let mut written = Vec::new();
        let mut write = |path: PathBuf, bytes: &[u8]| {
            ensure!(!new_files.uses(&path), self.would_replace(&path));
            if !self.may_replace && std::fs::read(&path).is_ok_and(|there| there != bytes) {
                let is_taken = self.taken_for_results.contains(&path);
                let and = if is_taken { " that was not converted either" } else { "" };
                bail!(
                    "`{}` exists, and is another {noun}{and}; choose another directory with --out",
                    path.display()
                );
            }
            let origin = new_files.origin([source.file.as_path()]);
            let _claim = origin.claim(&path, &Digest::of(bytes), content)?;
            new_files.write(&path, bytes)?;
            NewFiles::copy_time(&source.file, &path);
            written.push(NewFile { path, bytes: bytes.len() as u64, was_there: false });
            Ok(())
        };
        match &self.names[..] {
            [name] => write(source.target(name, self.kind), output)?,
            _ => read_archive(output, |ArchiveEntry { path, content, .. }| {
                let name = String::from_utf8_lossy(&path).into_owned();
                match content {
                    ArchiveContent::File(part) if is_file_name(&name) => {
                        write(source.target(&name, self.kind), &output[part])
                    }
                    _ => bail!("the output has `{name}`, which is no {noun}"),
                }
            })?,
        }
        Ok(written)
    }
}

impl Source {
    /// Returns the path of the new file that the guest calls `name`.
    fn target(&self, name: &str, kind: &MediaKind) -> PathBuf {
        self.layout().converted(kind.converter, name)
    }

    fn layout(&self) -> ResultLayout {
        ResultLayout::named(self.directory.join(&self.stem))
    }
}

/// Refuses outputs such as `picture-a.jpg` and `a.jpg`, which would replace each other.
fn check_names(names: &[String], kind: &MediaKind) -> anyhow::Result<()> {
    let mut seen = HashMap::new();
    for name in names {
        let path = ResultLayout::named("NAME").converted(kind.converter, name);
        if let Some(other) = seen.insert(path.clone(), name)
            && other != name
        {
            bail!("`{other}` and `{name}` would both become `{}`; rename one", path.display());
        }
    }
    Ok(())
}

/// Refuses the rest of a new file that was written without quotes, as in `--to webp 400`.
fn check_argument(path: &Path, to: &[String]) -> anyhow::Result<()> {
    let text = path.to_string_lossy();
    let is_size =
        |text: &str| text.chars().all(|next| next.is_ascii_digit() || "xk".contains(next));
    let is_option = text.contains('=') || is_size(&text);
    if is_option && !path.exists() {
        let to = to.last().map_or("", String::as_str);
        bail!("there is no file `{text}`; if it belongs to `--to`, write --to '{to} {text}'");
    }
    Ok(())
}

/// Returns the paths that results of the same conversion have beside their sources.
fn results(sources: &[Source], names: &[String], kind: &MediaKind) -> HashSet<PathBuf> {
    let mut results = HashSet::new();
    for source in sources {
        let place = source.directory.join(source.file.file_name().unwrap_or_default());
        let targets = possible_targets(&place, names, kind).into_iter();
        results.extend(targets.filter(|target| *target != source.file));
    }
    results
}

/// Returns `out/a.webp` and `out/a.jpg.webp` for the place `out/a.jpg`.
fn possible_targets(place: &Path, names: &[String], kind: &MediaKind) -> Vec<PathBuf> {
    let mut targets = Vec::new();
    for layout in [place.with_extension(""), place.to_owned()].map(ResultLayout::named) {
        targets.extend(names.iter().map(|name| layout.converted(kind.converter, name)));
    }
    targets
}

/// Refuses new files of several sources that would have one name, such as `a-small.webp` of `a.jpg`
/// and of `a-small.jpg`.
fn check_targets(sources: &[Source], names: &[String], kind: &MediaKind) -> anyhow::Result<()> {
    let mut seen: HashMap<PathBuf, &Path> = HashMap::new();
    for source in sources {
        for target in names.iter().map(|name| source.target(name, kind)) {
            let other = seen.insert(target.clone(), &source.file);
            if let Some(other) = other.filter(|other| *other != source.file) {
                bail!(
                    "`{}` and `{}` would both become `{}`; convert them with different --out",
                    other.display(),
                    source.file.display(),
                    target.display()
                );
            }
        }
    }
    Ok(())
}

/// Keeps the extensions of sources that would otherwise share a name: `a.png` and `a.jpg`.
fn distinguish(sources: &mut [Source], kind: &MediaKind) -> anyhow::Result<()> {
    // Some disks do not distinguish letters by case.
    let key = |source: &Source| match source.stem.to_str() {
        Some(stem) => source.directory.join(stem.to_lowercase()),
        None => source.directory.join(&source.stem),
    };
    let mut counts: HashMap<PathBuf, u32> = HashMap::new();
    sources.iter().for_each(|source| *counts.entry(key(source)).or_default() += 1);
    let mut seen: HashMap<PathBuf, PathBuf> = HashMap::new();
    for source in sources {
        if counts[&key(source)] > 1 {
            let name = source.file.file_name().unwrap_or_default();
            source.stem = name.to_owned();
        }
        if let Some(other) = seen.insert(key(source), source.file.clone()) {
            bail!(
                "the new {} of `{}` and `{}` would have the same names; convert them with \
                different --out",
                kind.plural,
                other.display(),
                source.file.display()
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
