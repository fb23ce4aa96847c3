//! Reads a stranger's pack. docs/design/packs.md has the format, and lists what is refused.

mod error;
mod header;
mod zip;
mod content;
mod entries;
mod manifest;
mod page;

use std::io::{self, BufReader, Read, Seek, Write};

pub use self::entries::{ArchivedEntry, check_path};
use self::entries::{check_names, is_within};
pub use self::error::PackError;
use self::error::{PackResult, require};
pub use self::header::ZipHeader;
pub use self::manifest::{
    MANIFEST_BYTES_MAX, OmittedKind, OmittedPart, PackManifest, read_manifest,
};
pub use self::page::{EmbeddedFile, EmbeddedJob, STATIC_TITLE, is_page, read_page};
use crate::paths::{is_system_entry, normal_name};

/// Bytes beyond the proofs' that are still read, so that a small forgery is refuted by name.
const SPARE_BYTES: u64 = 1 << 20;

/// Most bytes of the files that a system has added, such as previews.
const SYSTEM_BYTES_MAX: u64 = 1 << 30;

/// A pack with checked headers and names. Only these are in memory.
///
/// Content can hide another entry. So a verifier agrees only if it has read each file, except
/// those of systems, which `open` reads.
pub struct PackReader<R> {
    pub manifest: PackManifest,
    /// The entries in the manifest's directory, without the manifest, in the order of the file.
    pub entries: Vec<ArchivedEntry>,
    /// The paths of the files outside that directory. No proof covers them.
    pub outside: Vec<String>,
    file: BufReader<R>,
}

impl<R: Read + Seek> PackReader<R> {
    pub fn open(file: R, entries_max: usize) -> PackResult<Self> {
        let mut file = BufReader::new(file);
        let listed = zip::list(&mut file, entries_max)?;
        let mut entries: Vec<_> = listed.into_iter().map(ArchivedEntry::new).collect();
        let unproven = entries.iter().filter(|it| it.is_directory || is_system_entry(&it.name));
        check_total(unproven.clone(), SYSTEM_BYTES_MAX)?;
        for entry in unproven {
            entry.content.copy(&entry.name, &mut file, &mut io::sink())?;
        }
        // bsdtar names the top directory `.`.
        if entries.iter().all(|entry| is_within(&entry.name, ".")) {
            entries.retain(|entry| !(entry.is_directory && entry.name == "."));
            entries.iter_mut().for_each(ArchivedEntry::descend);
        }

        let files = entries.iter().enumerate().filter(|(_, entry)| !entry.is_directory);
        let tops = files.filter_map(|(index, entry)| Some((top_of(&entry.name)?, index)));
        let Some((top, index)) = tops.min() else {
            let why = "it has no `pack.json` at its top; extract the pack if it contains one, or \
                write one with `node proof pack`";
            return Err(PackError::Invalid(why.into()));
        };
        check_names(&entries, &top)?;
        let manifest = entries.remove(index);
        check_total([&manifest], MANIFEST_BYTES_MAX)?;
        let mut json = Vec::new();
        manifest.content.copy(&manifest.name, &mut file, &mut json)?;

        let outside = entries.extract_if(.., |entry| !entry.name.starts_with(&top));
        let outside = outside.filter(|it| !it.is_directory).map(|it| it.name).collect();
        if !top.is_empty() {
            entries.iter_mut().for_each(ArchivedEntry::descend);
        }
        Ok(Self { manifest: read_manifest(&json)?, entries, outside, file })
    }

    /// Writes the content of an entry. After an error, the written bytes must not be used.
    pub fn copy(&mut self, entry: &ArchivedEntry, destination: &mut dyn Write) -> PackResult<()> {
        entry.content.copy(&entry.name, &mut self.file, destination)
    }
}

/// Returns whether a ZIP file is meant as a pack, even if it is refused.
pub fn has_manifest(file: impl Read + Seek) -> bool {
    let is_manifest = |name: &str| top_of(normal_name(name).trim_start_matches("./")).is_some();
    zip::has_name(&mut BufReader::new(file), is_manifest).unwrap_or(false)
}

/// Returns the directory of a manifest: none, or one that a file manager has added.
fn top_of(path: &str) -> Option<String> {
    let (top, name) = path.split_at(path.find('/').map_or(0, |at| at + 1));
    (name == PackManifest::NAME).then(|| top.to_owned())
}

/// Returns the most bytes of inputs and outputs in a pack whose proofs name these lengths. A
/// session has some files twice.
pub fn bytes_allowed(proven: impl IntoIterator<Item = u64>) -> u64 {
    proven.into_iter().map(|bytes| bytes.saturating_mul(2)).fold(SPARE_BYTES, u64::saturating_add)
}

/// Refuses a decompression bomb before it is read.
pub fn check_total<'a>(
    entries: impl IntoIterator<Item = &'a ArchivedEntry> + Clone,
    bytes_max: u64,
) -> PackResult<()> {
    let total = entries.clone().into_iter().map(ArchivedEntry::bytes).fold(0, u64::saturating_add);
    let largest = entries.into_iter().max_by_key(|it| it.bytes()).map_or("", |it| &it.name);
    require!(
        total <= bytes_max,
        Invalid,
        "its files have {total} bytes, where {bytes_max} are allowed; the largest is `{largest}`"
    );
    Ok(())
}
