//! Rules for the sources, as the documents state them.

mod documents;
mod error_codes;
mod layers;
mod limits;
mod parameters;
mod security;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Folders with sources that people write.
const FOLDERS: [&str; 6] =
    ["host", "workloads/lib", "workloads/bin", "tests", "benches", "examples"];

/// Longer files have more than one subject, unless most of their lines are the methods of one type.
const LINES_MAX: usize = 450;
const LINES_OF_ONE_TYPE_MAX: usize = 1_000;

/// Longer lines are hard to read.
const COLUMNS_MAX: usize = 100;

/// Longer names of tests are hard to find in a list of failures.
const TEST_NAME_CHARS_MAX: usize = 60;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

/// The `.rs` files below a directory of the repository.
fn sources(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
    found.sort();
    found
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap()
}

/// The names of the modules that a file declares, in their order.
fn declared(file: &Path) -> Vec<String> {
    let name = |line: &str| {
        let line = line.split_once(' ').filter(|_| line.starts_with("pub")).map_or(line, |it| it.1);
        Some(line.strip_prefix("mod ")?.strip_suffix(';')?.to_owned())
    };
    read(file).lines().filter_map(name).collect()
}

/// A module's sources: its file and all below its folder.
fn sources_of(parent: &Path, module: &str) -> Vec<PathBuf> {
    let mut files = vec![parent.join(format!("{module}.rs"))];
    files.retain(|file| file.exists());
    let folder = parent.join(module);
    if folder.is_dir() {
        files.extend(sources(&folder));
    }
    files
}

/// The names that follow `prefix` (`crate::`, `super::`) in a source, also in braces behind it.
fn names_after(source: &str, prefix: &str) -> Vec<String> {
    let code: Vec<&str> =
        source.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let word = |text: &str| {
        text.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect::<String>()
    };
    let code = code.join("\n");
    let behind = code.split(prefix).skip(1);
    behind
        .flat_map(|rest| match rest.strip_prefix('{') {
            Some(list) => list
                .split('}')
                .next()
                .unwrap_or_default()
                .split(',')
                .map(|item| word(item.trim()))
                .collect(),
            None => vec![word(rest)],
        })
        .collect()
}

/// The sources of the program and of its built-in workloads.
fn program_sources() -> impl Iterator<Item = PathBuf> {
    ["host", "workloads/lib", "workloads/bin"]
        .into_iter()
        .flat_map(|top| sources(&root().join(top)))
}

/// Returns whether a file is the root of a crate.
fn is_crate_root(file: &Path) -> bool {
    file.ends_with("lib.rs") || file.ends_with("src/main.rs")
}

/// The files of the program that declare modules, with the folder of these modules.
fn parents() -> Vec<(PathBuf, PathBuf)> {
    let folder = |file: &PathBuf| match file.parent() {
        Some(folder) if is_crate_root(file) || file.ends_with("mod.rs") => folder.to_owned(),
        _ => file.with_extension(""),
    };
    let files = program_sources().filter(|file| !declared(file).is_empty());
    files.map(|file| (file.clone(), folder(&file))).collect()
}

/// The folder of the package that a source belongs to.
fn package_of(source: &Path) -> PathBuf {
    let has_library =
        |folder: &&Path| ["lib.rs", "main.rs"].iter().any(|file| folder.join(file).exists());
    source.ancestors().skip(1).find(has_library).unwrap().to_owned()
}

/// Paths by which `source`, below `folder`, can name a module of `folder`.
fn prefixes(folder: &Path, source: &Path) -> Vec<String> {
    let path: String = folder
        .strip_prefix(package_of(source))
        .unwrap()
        .iter()
        .map(|part| format!("{}::", part.display()))
        .collect();
    let levels = source.strip_prefix(folder).unwrap().components().count();
    vec![format!("crate::{path}"), format!(" {}", "super::".repeat(levels))]
}

#[test]
fn a_module_uses_only_modules_above_it() {
    let mut wrong = Vec::new();
    for (file, folder) in parents() {
        let order = declared(&file);
        for (i, module) in order.iter().enumerate() {
            // Tests may use all modules.
            let is_test = |source: &PathBuf| {
                let path = source.strip_prefix(root()).unwrap().with_extension("");
                path.iter().any(|part| part == "tests")
            };
            for source in sources_of(&folder, module).into_iter().filter(|source| !is_test(source))
            {
                let text = read(&source);
                for used in
                    prefixes(&folder, &source).iter().flat_map(|prefix| names_after(&text, prefix))
                {
                    if order.iter().position(|other| *other == used).is_some_and(|j| j > i) {
                        let (source, file) = (source.display(), file.display());
                        wrong.push(format!(
                            "{source} uses `{used}`, which {file} declares below `{module}`"
                        ));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Names that Rust's users expect in several modules.
const NAMES_OF_SEVERAL_TYPES: [&str; 2] = ["Error", "Settings"];

#[test]
fn no_two_types_have_one_name() {
    let mut declared: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for file in sources(&root().join("host")) {
        for line in read(&file).lines() {
            let line = line
                .strip_prefix("pub")
                .map_or(line, |rest| rest.trim_start_matches(|c| c != ' ').trim_start());
            let kind = ["struct ", "enum ", "trait ", "type ", "union "]
                .iter()
                .find(|kind| line.starts_with(**kind));
            let Some(rest) = kind.and_then(|kind| line.strip_prefix(kind)) else { continue };
            let name: String =
                rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            declared.entry(name).or_default().push(file.display().to_string());
        }
    }
    assert!(declared.len() > 400, "only {} types are found", declared.len());
    declared
        .retain(|name, files| files.len() > 1 && !NAMES_OF_SEVERAL_TYPES.contains(&name.as_str()));
    assert!(declared.is_empty(), "{declared:#?}");
}

/// The rows of the table in docs/dependencies.md: a crate, and the packages that use it.
fn homes() -> BTreeMap<String, BTreeSet<String>> {
    let text = read(root().join("docs/dependencies.md"));
    let table = text
        .split("## Dependencies")
        .nth(1)
        .expect("docs/dependencies.md has a table of dependencies");
    let rows = table.lines().skip_while(|line| !line.starts_with("|--")).skip(1);
    rows.take_while(|line| line.starts_with('|'))
        .map(|row| {
            let mut cells = row.split('|').map(|cell| cell.trim().replace('`', "")).skip(1);
            let name = cells.next().unwrap();
            (name, cells.next().unwrap().split(", ").map(str::to_owned).collect())
        })
        .collect()
}

/// The packages of the program: the name in docs/dependencies.md, and the folder.
fn packages() -> Vec<(String, PathBuf)> {
    let folders = std::fs::read_dir(root().join("host")).unwrap();
    let folders = folders.map(|entry| entry.unwrap().path());
    let own = folders.filter(|folder| !folder.ends_with("library")).map(|folder| {
        let name = folder.file_name().unwrap().to_str().unwrap().to_owned();
        (name, folder)
    });
    own.chain([("library".to_owned(), root().to_owned())]).collect()
}

#[test]
fn each_dependency_has_a_reason_and_a_home() {
    let mut named: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let packages = packages();
    assert!(packages.len() > 10, "{packages:?}");
    let tools = ["benches", "fuzz", "tests/support", "tests/tidy"];
    let tools = tools.map(|folder| ("tests".to_owned(), root().join(folder)));
    for (package, folder) in packages.iter().chain(&tools) {
        let manifest: toml::Table = read(folder.join("Cargo.toml")).parse().unwrap();
        for (table, user) in [("dependencies", &**package), ("dev-dependencies", "tests")] {
            let Some(table) = manifest.get(table) else { continue };
            for name in table.as_table().unwrap().keys() {
                named.entry(name.clone()).or_default().insert(user.to_owned());
            }
        }
    }
    named.retain(|name, _| !name.starts_with("compute-"));
    let homes = homes();
    for (name, users) in &mut named {
        // A crate of the program may also be one of its tests or benches.
        let is_of_program = users.iter().any(|user| user != "tests");
        users.retain(|user| !is_of_program || user != "tests");
        let is_of_benches = homes.get(name).is_some_and(|homes| homes.contains("benches"));
        if is_of_benches && !is_of_program {
            *users = BTreeSet::from(["benches".to_owned()]);
        }
    }
    assert_eq!(named, homes, "the manifests and docs/dependencies.md differ");
}

#[test]
fn cargo_test_includes_each_package() {
    let manifest: toml::Table = read(root().join("Cargo.toml")).parse().unwrap();
    let members = manifest["workspace"]["default-members"].as_array().unwrap();
    for (package, folder) in packages() {
        let is_listed = members.iter().any(|path| root().join(path.as_str().unwrap()) == folder);
        assert!(is_listed, "`default-members` in Cargo.toml lacks `{package}`");
    }
}

/// Returns whether more than half of the lines of a source are the methods of one type.
fn is_of_one_type(source: &str) -> bool {
    let (mut methods, mut current) = (BTreeMap::<&str, usize>::new(), None);
    for line in source.lines() {
        if let Some(head) = line.strip_prefix("impl") {
            let of = head.split(" for ").last().unwrap_or_default();
            let of = of.rsplit("> ").next().unwrap_or_default().trim();
            current = of.split(['<', ' ']).next();
        }
        if let Some(name) = current {
            *methods.entry(name).or_default() += 1;
        }
        current = current.filter(|_| line != "}");
    }
    methods.values().any(|lines| 2 * lines > source.lines().count())
}

#[test]
fn files_have_one_subject() {
    for folder in FOLDERS {
        for file in sources(&root().join(folder)) {
            let source = read(&file);
            let lines = source.lines().count();
            let max = if is_of_one_type(&source) { LINES_OF_ONE_TYPE_MAX } else { LINES_MAX };
            assert!(lines <= max, "{} has {lines} lines; {max} are enough", file.display());
            let name = file.file_stem().unwrap().to_str().unwrap();
            assert!(
                !["util", "utils", "common", "types", "manager", "helpers"].contains(&name)
                    || file.starts_with(root().join("tests"))
                    || file.starts_with(root().join("benches")),
                "the name of {} says nothing about its subject",
                file.display()
            );
        }
    }
}

/// Sources of this repository that people write.
fn all_sources() -> Vec<PathBuf> {
    FOLDERS.iter().flat_map(|folder| sources(&root().join(folder))).collect()
}

/// Returns the file and the name of each function with a test attribute.
fn tests() -> Vec<(PathBuf, String)> {
    let mut tests = Vec::new();
    for file in all_sources() {
        let mut is_test = false;
        for line in read(&file).lines().map(str::trim_start) {
            is_test |= line.starts_with("#[test]") || line.starts_with("#[tokio::test");
            let signature = line.strip_prefix("async ").unwrap_or(line).strip_prefix("fn ");
            if let Some((name, _)) = signature.and_then(|signature| signature.split_once('('))
                && std::mem::take(&mut is_test)
            {
                tests.push((file.clone(), name.to_owned()));
            }
        }
    }
    tests
}

#[test]
fn each_test_name_is_short() {
    let mut tests = tests();
    assert!(tests.len() > 800, "only {} tests are found", tests.len());
    tests.retain(|(_, name)| name.len() > TEST_NAME_CHARS_MAX);
    assert!(tests.is_empty(), "more than {TEST_NAME_CHARS_MAX} characters: {tests:#?}");
}

/// Returns a source without the text of its strings.
fn without_strings(source: &str) -> String {
    let source = source.replace("'\"'", "'q'");
    let (mut code, mut rest) = (String::new(), &*source);
    while let Some(at) = rest.find('"') {
        code += &rest[..at];
        rest = &rest[at + 1..];
        let line = code.rsplit('\n').next().unwrap_or_default();
        if line.contains("//") {
            continue;
        }
        let before = line.trim_end_matches('#');
        let end = if before.ends_with('r') {
            rest.find(&format!("\"{}", &line[before.len()..]))
        } else {
            let mut is_escaped = false;
            rest.find(|c| {
                let is_end = c == '"' && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
                is_end
            })
        };
        let text = &rest[..end.expect("a string has an end")];
        code.extend(text.matches('\n'));
        rest = &rest[text.len() + 1..];
    }
    code + rest
}

/// The text of strings does not count, because much of it cannot be broken.
#[test]
fn code_has_at_most_100_columns() {
    let mut long = Vec::new();
    for folder in ["host", "tests", "workloads/lib", "workloads/bin"] {
        for source in sources(&root().join(folder)) {
            for (i, line) in without_strings(&read(&source)).lines().enumerate() {
                let columns = line.chars().count();
                if columns > COLUMNS_MAX {
                    long.push(format!("{}:{} has {columns} columns", source.display(), i + 1));
                }
            }
        }
    }
    assert!(long.is_empty(), "{}", long.join("\n"));
}

/// A comment begins with the noun or the verb that a reader would search for.
#[test]
fn comments_begin_with_their_subject() {
    for source in all_sources() {
        let mut is_comment = false;
        for (i, line) in read(&source).lines().enumerate() {
            let comment = line
                .trim_start()
                .strip_prefix("//")
                .map(|text| text.trim_start_matches(['/', '!', ' ']));
            let first = comment
                .unwrap_or_default()
                .split(|c: char| !c.is_alphanumeric())
                .next()
                .unwrap_or_default();
            assert!(
                is_comment || !["What", "Who", "Whoever", "Has", "It"].contains(&first),
                "{}:{} begins with `{first}`",
                source.display(),
                i + 1
            );
            let columns = line.chars().count();
            assert!(
                comment.is_none() || columns <= COLUMNS_MAX,
                "{}:{} has {columns} columns",
                source.display(),
                i + 1
            );
            is_comment = comment.is_some();
        }
    }
}
