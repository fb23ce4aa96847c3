//! Rules for the dependencies between the packages of `host/`.

use std::collections::BTreeSet;

use super::{read, root};

/// Returns the packages of the program that the build of a package includes, and the package.
fn built_for(package: &str) -> BTreeSet<String> {
    let manifest = root().join("host").join(package).join("Cargo.toml");
    let manifest: toml::Table = read(manifest).parse().unwrap();
    let tables = ["dependencies", "dev-dependencies"].iter().filter_map(|name| manifest.get(*name));
    let names = tables.flat_map(|table| table.as_table().unwrap().keys());
    let own = names.filter_map(|name| name.strip_prefix("compute-"));
    let own = own.filter(|name| *name != "workspace-hack");
    own.flat_map(|name| built_for(&name.replace('-', "_"))).chain([package.to_owned()]).collect()
}

#[test]
fn an_edit_of_a_kernel_rebuilds_no_courier() {
    assert!(built_for("jobs").contains("matmul"));
    for package in ["base", "proof", "interface", "prices", "market", "courier"] {
        let built = built_for(package);
        for kernel in ["matmul", "decoder"] {
            assert!(!built.contains(kernel), "`{package}` depends on `{kernel}`: {built:?}");
        }
    }
}

#[test]
fn comparing_guests_needs_no_market_and_no_runner() {
    assert!(built_for("tasks").contains("market"));
    for package in ["compare", "search"] {
        let built = built_for(package);
        for other in ["market", "runner"] {
            assert!(!built.contains(other), "`{package}` depends on `{other}`: {built:?}");
        }
    }
}

#[test]
fn the_code_map_has_each_package_below_its_dependencies() {
    let map = read(root().join("ARCHITECTURE.md"));
    let tables = map.split("\n\n").filter(|table| table.starts_with("| package |"));
    let rows = tables.flat_map(|table| table.lines().skip(2));
    let mut above = BTreeSet::new();
    for package in rows.map(|row| row.split('`').nth(1).unwrap()) {
        above.insert(package.to_owned());
        // Its manifest is that of the workspace.
        if package != "library" {
            let below = Vec::from_iter(built_for(package).difference(&above).cloned());
            assert!(below.is_empty(), "`{package}` depends on {below:?}");
        }
    }
    let entries = std::fs::read_dir(root().join("host")).unwrap();
    let entries = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(above, entries.collect(), "ARCHITECTURE.md and host/ differ");
}
