//! Finds the files of a model in GGUF by their names. Only the workload `language` parses them.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

const EXTENSION: &str = ".gguf";

/// The quantizations for a model without a tag, in llama.cpp's order.
const DEFAULT_TAGS: [&str; 2] = ["Q4_K_M", "Q8_0"];

/// Quantizations that the workload refuses. A name only spares a download: the workload decides by
/// the tensors.
const UNSUPPORTED_TAGS: &str = "IQ1_S IQ1_M IQ2_XXS IQ2_XS IQ2_S IQ2_M IQ3_XXS IQ3_XS IQ3_S IQ3_M \
                                TQ1_0 TQ2_0 Q1_0 NVFP4 Q4_0_4_4 Q4_0_4_8 Q4_0_8_8";

/// A file beside the model, and its asset, that replaces the model's chat template.
pub const TEMPLATE: &str = "chat_template.jinja";

/// Parts of the names of files that accompany a model: vision encoders, importance matrices and
/// draft models.
const SIDECARS: [&str; 6] = ["mmproj", "imatrix", "mtp-", "dflash-", "eagle3-", "dspark-"];

/// Most files that an error lists.
const LISTED_MAX: usize = 30;

/// The name of a file in a split model: `STEM-00001-of-00003.gguf`.
struct SplitName<'a> {
    stem: &'a str,
    number: u16,
    count: u16,
}

impl<'a> SplitName<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let (rest, count) = name.strip_suffix(EXTENSION)?.rsplit_once("-of-")?;
        let (stem, number) = rest.rsplit_once('-')?;
        let split = Self { stem, number: number.parse().ok()?, count: count.parse().ok()? };
        split.all().any(|part| part == name).then_some(split)
    }

    fn all(&self) -> impl Iterator<Item = String> + use<'a> {
        let Self { stem, count, .. } = *self;
        (1..=count).map(move |number| format!("{stem}-{number:05}-of-{count:05}{EXTENSION}"))
    }
}

/// Returns whether a path is that of a GGUF file. Ollama stores its files without an extension.
pub fn is_file(path: &Path) -> bool {
    let has_magic = || {
        let mut magic = [0; 4];
        File::open(path).and_then(|mut file| file.read_exact(&mut magic)).is_ok()
            && magic == *b"GGUF"
    };
    path.is_file() && (has_extension(&path.to_string_lossy()) || has_magic())
}

pub fn has_extension(name: &str) -> bool {
    name.ends_with(EXTENSION)
}

/// Returns the names of all files of the model that has a file with this name.
pub fn parts(name: &str) -> Vec<String> {
    SplitName::parse(name).map_or_else(|| vec![name.to_owned()], |split| split.all().collect())
}

/// Returns the name and the path of each asset. The names of the files are not part of the job.
pub fn assets(file: &Path) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let mut assets = weights(file)?;
    let template = Some(file.with_file_name(TEMPLATE)).filter(|path| path.is_file());
    assets.extend(template.map(|path| (TEMPLATE.to_owned(), path)));
    Ok(assets)
}

fn weights(file: &Path) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let Some(split) = SplitName::parse(&name) else {
        return Ok(vec![(format!("model{EXTENSION}"), file.to_owned())]);
    };
    let asset = |(asset, part): (String, String)| {
        let path = file.with_file_name(&part);
        ensure!(path.is_file(), "the model's file `{part}` is missing; download it too");
        Ok((asset, path))
    };
    SplitName { stem: "model", ..split }.all().zip(split.all()).map(asset).collect()
}

/// Chooses the first file of a model as llama.cpp does, but prefers one that can run. `tag` is a
/// quantization, or a file's name. Returns `None` if there is neither a tag nor a GGUF file.
pub fn choose<'a>(files: &[&'a str], tag: Option<&str>) -> anyhow::Result<Option<&'a str>> {
    let is_model = |path: &&str| {
        let name = path.rsplit('/').next().unwrap_or_default();
        has_extension(name)
            && !SIDECARS.iter().any(|part| name.contains(part))
            && SplitName::parse(name).is_none_or(|split| split.number == 1)
    };
    let models: Vec<&str> = files.iter().copied().filter(is_model).collect();
    let find = |tag: &str| models.iter().copied().find(|path| has_tag(path, tag));
    // `latest` is Ollama's name for the default.
    let is_default = tag.is_none_or(|tag| tag.eq_ignore_ascii_case("latest"));
    let first = || models.iter().copied().min_by_key(|path| check_quantization(path).is_err());
    let default = || DEFAULT_TAGS.into_iter().find_map(find).or_else(first);
    let chosen = if is_default { default() } else { tag.and_then(find) };
    let Some(tag) = tag else { return Ok(chosen) };
    chosen.map(Some).with_context(|| match models.len() {
        0 => format!("it has no GGUF files; remove `:{tag}`, or name a repository that has some"),
        count => {
            let listed = models[..count.min(LISTED_MAX)].join(", ");
            format!("it has no GGUF file for `{tag}`; its files are {listed}")
        }
    })
}

/// Refuses a file whose name has a quantization that cannot run.
pub fn check_quantization(path: &str) -> anyhow::Result<()> {
    let name = path.rsplit('/').next().unwrap_or_default();
    let Some(tag) = UNSUPPORTED_TAGS.split(' ').find(|tag| has_tag(name, tag)) else {
        return Ok(());
    };
    bail!(
        "`{path}` has the quantization {tag}, which is not supported; use another, such as Q4_K_M"
    )
}

/// Chooses among the files in a folder and in its subfolders.
pub fn in_folder(folder: &Path, tag: Option<&str>) -> Option<PathBuf> {
    let list = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let paths = list(folder).map(|entry| entry.path());
    let paths = paths.flat_map(|path| list(&path).map(|entry| entry.path()).chain([path]));
    let relative = |path: PathBuf| Some(path.strip_prefix(folder).ok()?.to_str()?.to_owned());
    let mut names: Vec<String> = paths.filter_map(relative).collect();
    names.sort_unstable();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    Some(folder.join(choose(&names, tag).ok()??))
}

/// Returns whether a path has `tag` as a whole word: `F16` does not match `BF16`, nor `Q4_K`
/// `Q4_K_M`.
fn has_tag(path: &str, tag: &str) -> bool {
    let (path, tag) = (path.to_ascii_lowercase(), tag.to_ascii_lowercase());
    path.match_indices(&tag).any(|(at, _)| {
        let rest = &path[at + tag.len()..];
        !path[..at].ends_with(char::is_alphanumeric)
            && (rest.is_empty() || rest.starts_with(['.', '-']))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_selects_the_file_of_its_quantization() {
        let files = [
            "README.md",
            "mmproj-F16.gguf",
            "a-BF16.gguf",
            "a.f16.gguf",
            "a-Q8_0.gguf",
            "big/a-q4_k_m-00002-of-00002.gguf",
            "big/a-q4_k_m-00001-of-00002.gguf",
        ];
        for (tag, index) in [
            (None, 6),
            (Some("latest"), 6),
            (Some("F16"), 3),
            (Some("q8_0"), 4),
            (Some(files[2]), 2),
        ] {
            assert_eq!(choose(&files, tag).unwrap(), Some(files[index]), "{tag:?}");
        }
        assert_eq!(parts(files[5]), [files[6], files[5]]);
        assert_eq!(choose(&files[..5], None).unwrap(), Some(files[4]));
        assert_eq!(choose(&files[..4], None).unwrap(), Some(files[2]));
        assert_eq!(choose(&files[..2], None).unwrap(), None);
        let missing = choose(&files, Some("Q4_K")).unwrap_err().to_string();
        assert!(missing.contains("its files are a-BF16.gguf, a.f16.gguf"), "{missing}");
    }

    #[test]
    fn the_default_is_a_file_that_can_run() {
        let files = ["a-IQ2_XXS.gguf", "a.tq1_0.gguf", "a-Q5_K_M.gguf", "a-Q6_K.gguf"];
        assert_eq!(choose(&files, None).unwrap(), Some(files[2]));
        assert_eq!(choose(&["a-UD-IQ3_S.gguf", "b.gguf"], Some("latest")).unwrap(), Some("b.gguf"));
        assert_eq!(choose(&files[..2], None).unwrap(), Some(files[0]));
        assert!(check_quantization(files[1]).unwrap_err().to_string().contains("TQ1_0"));
    }
}
