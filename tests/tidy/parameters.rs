//! Values that travel together have a struct, and other values a parameter each.

use super::{read, root, sources};

/// `Tile::read` is a released item of the library, and `From` takes one value.
const EXEMPT: [&str; 2] = ["matmul/tile.rs", "runner/proof_store.rs"];

#[test]
fn no_parameter_is_a_tuple() {
    let host = root().join("host");
    let mut files = sources(&host);
    files.retain(|file| !EXEMPT.iter().any(|exempt| file.starts_with(host.join(exempt))));
    for file in files {
        for line in read(&file).lines() {
            let is_tuple = line.contains("): (") || line.contains("): &(");
            let is_binding = line.contains("let ") || line.contains('|');
            assert!(!is_tuple || is_binding, "{} has a tuple parameter: {line}", file.display());
        }
    }
}
