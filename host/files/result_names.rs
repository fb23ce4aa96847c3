//! The names of results. `a.csv` and `jan/b.csv` give `a.csv` and `b.csv`. With `feb/b.csv` as a
//! third input, all three keep their directories.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};

use crate::earlier_results::{has_result_extension, warn_of_earlier};
use crate::inputs::{InputFile, absolute};
use crate::output_directory::{fold_case, make_output_directory};

/// The place of each input's result in an output directory.
pub struct ResultPlaces {
    /// The path of each result without its extensions, by the source of its input.
    stems: HashMap<PathBuf, PathBuf>,
}

impl ResultPlaces {
    /// Creates the directories, and warns of earlier results under other names. `files_of` returns
    /// the files by which a result with this stem is recognised.
    pub fn prepare(
        out: &Path,
        files: &[InputFile],
        files_of: impl Fn(&Path) -> Vec<PathBuf>,
    ) -> anyhow::Result<Self> {
        let key = if make_output_directory(out)? { Path::to_path_buf } else { folded };
        let names = names_by(files, key)?;
        if let Some([one, other]) = first_clash(&names, key) {
            bail!(
                "`{}` and `{}` would both write their result to `{}`; name each file once, or run \
                them with different --out",
                files[one].source.display(),
                files[other].source.display(),
                out.join(&names[one]).display()
            );
        }
        let stems: Vec<_> = names.iter().map(|name| out.join(name)).collect();
        let mut directories: Vec<_> = stems.iter().filter_map(|stem| stem.parent()).collect();
        directories.dedup();
        for directory in directories {
            std::fs::create_dir_all(directory)
                .with_context(|| format!("cannot make the directory `{}`", directory.display()))?;
        }
        let sources = files.iter().map(|file| file.source.as_path());
        let current = stems.iter().flat_map(|stem| files_of(stem)).collect();
        warn_of_earlier(Some(out), sources.clone(), &current, files_of);
        Ok(Self { stems: sources.map(Path::to_owned).zip(stems).collect() })
    }

    /// `source` must be that of one of the inputs.
    pub fn stem(&self, source: &Path) -> &Path {
        &self.stems[source]
    }
}

/// Returns the name of each input's result, on a disk that distinguishes case.
pub fn result_names(files: &[InputFile]) -> anyhow::Result<Vec<PathBuf>> {
    names_by(files, Path::to_path_buf)
}

/// Returns the path of each file below the deepest directory that has all named paths.
pub fn mirrored_names(files: &[InputFile]) -> anyhow::Result<Vec<PathBuf>> {
    // A pipe has no directory.
    let tops = files.iter().map(|file| file.is_regular().then(|| absolute(file.top())).transpose());
    let tops: Vec<_> = tops.collect::<io::Result<_>>().context("cannot find an input's path")?;
    let mut above = tops.iter().flatten().take(1).flat_map(|first| first.ancestors());
    let common = above.find(|it| tops.iter().flatten().all(|top| top.starts_with(it)));
    let depth = common.map_or(0, |common| common.iter().count());
    let name = |(file, top): (&InputFile, &Option<PathBuf>)| {
        top.iter().flatten().skip(depth).chain(&file.below).collect()
    };
    Ok(files.iter().zip(&tops).map(name).collect())
}

/// Names with the same key are one file.
type NameKey = fn(&Path) -> PathBuf;

fn folded(name: &Path) -> PathBuf {
    name.to_str().map_or_else(|| name.to_owned(), |name| fold_case(name).into())
}

fn names_by(files: &[InputFile], key: NameKey) -> anyhow::Result<Vec<PathBuf>> {
    let base_name = |file: &InputFile| file.below.file_name().unwrap_or_default().into();
    let names: Vec<PathBuf> = files.iter().map(base_name).collect();
    if first_clash(&names, key).is_none() { Ok(names) } else { mirrored_names(files) }
}

/// Returns the indices of two equal names, or of two such as `a` and `a.output/b`.
fn first_clash(names: &[PathBuf], key: NameKey) -> Option<[usize; 2]> {
    let mut seen = HashMap::new();
    for (index, name) in names.iter().enumerate() {
        if let Some(first) = seen.insert(key(name), index) {
            return Some([first, index]);
        }
    }
    names.iter().enumerate().find_map(|(index, name)| {
        let mut results = name.ancestors().skip(1).filter(|above| has_result_extension(above));
        results.find_map(|result| Some([*seen.get(&key(&result.with_extension("")))?, index]))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use proptest::prelude::*;

    use super::*;
    use crate::inputs::{InputFilter, WantedFiles};

    #[test]
    fn names_that_differ_in_case_clash_on_some_disks() {
        for pair in [["a", "A"], ["\u{e9}", "\u{c9}"], ["ma\u{df}", "MASS"], ["\u{3c3}", "\u{3c2}"]]
        {
            let names = pair.map(PathBuf::from);
            assert_eq!(first_clash(&names, Path::to_path_buf), None, "{pair:?}");
            assert_eq!(first_clash(&names, folded), Some([0, 1]), "{pair:?}");
        }
    }

    #[test]
    fn no_result_is_inside_another() {
        let clash = |names: [&str; 2]| first_clash(&names.map(PathBuf::from), Path::to_path_buf);
        assert_eq!(clash(["x/a.output/b", "x/a"]), Some([1, 0]));
        assert_eq!(clash(["x/a.old/b", "x/a"]), None);
    }

    proptest! {
        #[test]
        fn each_file_has_its_own_name_below_the_output(
            paths in prop::collection::btree_set("([ab]/){0,3}[xyz]", 1..8),
            depth in 0..5_usize,
            has_detour: bool,
        ) {
            let top = tempfile::tempdir().unwrap();
            std::fs::create_dir(top.path().join("aside")).unwrap();
            let start = top.path().join(if has_detour { "aside/.." } else { "" });
            let mut named = Vec::new();
            for path in paths.iter().map(Path::new) {
                std::fs::create_dir_all(start.join(path).parent().unwrap()).unwrap();
                std::fs::write(start.join(path), "").unwrap();
                named.push(start.join(path.iter().take(depth).collect::<PathBuf>()));
            }
            named.dedup();
            let files = InputFilter::default().search(&named, WantedFiles::All).unwrap().files;
            let names = result_names(&files).unwrap();
            prop_assert_eq!(names.iter().collect::<HashSet<_>>().len(), paths.len());
            let base_names: HashSet<_> = names.iter().map(|name| name.file_name()).collect();
            for (name, path) in names.iter().zip(paths.iter().map(Path::new)) {
                prop_assert!(path.ends_with(name), "{:?} for {:?}", name, path);
                if base_names.len() == paths.len() {
                    prop_assert_eq!(Some(name.as_os_str()), path.file_name());
                } else if depth == 0 {
                    prop_assert_eq!(name, path);
                }
            }
        }
    }
}
