//! `ResultLayout`: the names of a proof and of the files beside it.

use std::path::{Path, PathBuf};

use crate::programs::workload_name;
use compute_primitives::digest::Digest;
use compute_proof::{Job, SliceProof};

/// The files of the result `NAME`, whose proof is `NAME.proof`.
#[derive(Clone, Debug)]
pub struct ResultLayout {
    stem: PathBuf,
}

/// A workload that writes one file for each argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MediaConverter {
    Image,
    Audio,
    Video,
}

impl ResultLayout {
    pub fn named(stem: impl Into<PathBuf>) -> Self {
        Self { stem: stem.into() }
    }

    /// Names a result in the directory `out` after its input, as `run` does.
    pub fn of_input(out: &Path, input: &Path) -> Self {
        Self::named(out.join(input.file_name().unwrap_or_default()))
    }

    /// Takes `NAME.proof`, `NAME.certificate` or `NAME.proof.json`.
    pub fn of_proof(proof: impl Into<PathBuf>) -> Self {
        let mut stem: PathBuf = proof.into();
        for extension in ["json", "certificate", "proof"] {
            if stem.extension().is_some_and(|own| own.eq_ignore_ascii_case(extension)) {
                stem.set_extension("");
            }
        }
        Self { stem }
    }

    /// Returns `NAME`, where `convert` and `infer` write their only output.
    pub fn stem(&self) -> &Path {
        &self.stem
    }

    pub fn proof(&self) -> PathBuf {
        self.with(".proof")
    }

    pub fn certificate(&self) -> PathBuf {
        self.with(".certificate")
    }

    /// Returns the file, or the directory of a tree, that `run` writes.
    pub fn output(&self) -> PathBuf {
        self.with(".output")
    }

    /// Returns the file with the questions of a process, and its seed.
    pub fn observed(&self) -> PathBuf {
        self.with(".observed")
    }

    /// Returns the file with the outputs that a reduce step has read.
    pub fn part_outputs(&self) -> PathBuf {
        self.with(".parts")
    }

    /// Returns `NAME.FORMAT`, the second name that `run` gives to the only output of a converter.
    pub fn with_format(&self, proof: &SliceProof, args: &[u8]) -> Option<PathBuf> {
        MediaConverter::of(&proof.job().module)?;
        let format = format_of(&String::from_utf8_lossy(args));
        let is_format = !format.is_empty() && format.chars().all(char::is_alphanumeric);
        (is_format && !is_tree(proof)).then(|| self.with(&format!(".{format}")))
    }

    /// Returns all places of the whole output. Outside a pack, the stem can also be the input.
    pub fn places(&self, proof: &SliceProof, args: &[u8]) -> Vec<PathBuf> {
        let places = [Some(self.output()), self.with_format(proof, args), Some(self.stem.clone())];
        places.into_iter().flatten().collect()
    }

    /// Returns the path to which `convert` writes the file that its guest calls `name`.
    pub fn converted(&self, converter: MediaConverter, name: &str) -> PathBuf {
        match name.strip_prefix(converter.default_stem()) {
            Some(rest) => self.with(rest),
            None => self.with(&format!("-{name}")),
        }
    }

    /// Does the same for a file of the tree of any job; `None` unless the job is a conversion.
    pub fn converted_by(&self, job: &Job, name: &str) -> Option<PathBuf> {
        Some(self.converted(MediaConverter::of(&job.module)?, name))
    }

    /// Returns the most likely name that [`Self::converted`] has turned into that of `file`. Only
    /// the arguments can tell for sure.
    pub fn guess_name(&self, converter: MediaConverter, file: &Path) -> Option<String> {
        let stem = self.stem.file_name()?.as_encoded_bytes();
        let rest = str::from_utf8(file.file_name()?.as_encoded_bytes().strip_prefix(stem)?).ok()?;
        let (middle, format) = rest.rsplit_once('.')?;
        if !converter.formats().contains(&&*format.to_lowercase()) {
            return None;
        }
        let is_size = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'x');
        match middle.strip_prefix('-') {
            // `lake-small.webp`
            Some(own) if !is_size(own) => Some(format!("{own}.{format}")),
            // `lake2.webp` is of another source.
            None if !rest.starts_with('.') => None,
            // `lake.webp` or `lake-800.webp`
            _ => Some(format!("{}{rest}", converter.default_stem())),
        }
    }

    fn with(&self, suffix: &str) -> PathBuf {
        let mut path = self.stem.clone().into_os_string();
        path.push(suffix);
        path.into()
    }
}

impl MediaConverter {
    /// Returns the converter whose module this is. A video takes several modules.
    pub fn of(module: &Digest) -> Option<Self> {
        match workload_name(module)? {
            "image" => Some(Self::Image),
            "audio" => Some(Self::Audio),
            _ => None,
        }
    }

    /// Returns the name that the guest gives to a file if its argument names only a format.
    pub const fn default_stem(self) -> &'static str {
        match self {
            Self::Image => "picture",
            Self::Audio => "sound",
            Self::Video => "film",
        }
    }

    pub const fn formats(self) -> &'static [&'static str] {
        match self {
            Self::Image => &["jpg", "jpeg", "png", "webp", "avif"],
            Self::Audio => &["wav", "flac", "opus", "aac"],
            Self::Video => &["webm", "mp4"],
        }
    }
}

/// Returns the format of the output that `to` describes, which is also its extension.
pub fn format_of(to: &str) -> String {
    let name = to.split_whitespace().next().unwrap_or_default();
    name.rsplit('.').next().unwrap_or_default().to_lowercase()
}

/// Returns whether the output is the archive of a tree.
pub fn is_tree(proof: &SliceProof) -> bool {
    proof.job().world.has_tree_as_output() && proof.output().bytes > 0
}

#[cfg(test)]
mod tests {
    use super::MediaConverter::{Audio, Image};
    use super::*;

    #[test]
    fn each_converter_replaces_only_its_own_default_stem() {
        let layout = ResultLayout::of_proof("web/a.proof");
        for (converter, name, file) in [
            (Image, "picture.webp", "web/a.webp"),
            (Image, "picture-300x200.jpg", "web/a-300x200.jpg"),
            (Image, "soundtrack.JPG", "web/a-soundtrack.JPG"),
            (Audio, "sound.aac", "web/a.aac"),
            (Audio, "picture.wav", "web/a-picture.wav"),
        ] {
            assert_eq!(layout.converted(converter, name), Path::new(file));
            assert_eq!(layout.guess_name(converter, file.as_ref()).as_deref(), Some(name));
        }
        for other in ["a2.webp", "a.proof", "a.wav", "a"] {
            assert_eq!(layout.guess_name(Image, other.as_ref()), None, "{other}");
        }
    }
}
