//! The Rust library keeps the signatures of its releases (docs/compatibility.md).
//!
//! The check reads sources, so it sees neither auto traits such as `Send`, nor relations between
//! lifetimes, nor the crate of a foreign type. cargo-semver-checks cannot replace it, because that
//! does not follow re-exports from other packages.

mod macros;
mod index;
mod spelling;
mod surface;
mod changes;
mod tests;

use self::index::Sources;
use self::surface::Surface;
use crate::{read, root, sources};

/// No test writes this file. A release moves the lines of [`UNRELEASED`] into it.
const RELEASED: &str = "tests/releases/library.released";
const UNRELEASED: &str = "tests/releases/library.unreleased";

#[test]
fn the_library_keeps_each_released_signature() {
    let host = root().join("host");
    let mut texts = Sources::new();
    for file in sources(&host) {
        texts.insert(file.strip_prefix(&host).unwrap().to_owned(), read(&file));
    }
    let surface = Surface::new(&texts);
    let released = read(root().join(RELEASED));

    let breaks = changes::breaks(&released, &surface);
    assert!(
        breaks.is_empty(),
        "{}\n\nThese changes break programs that rely on {RELEASED}, and BLESS=1 does not accept \
         them. Keep each released item, if need be as a deprecated alias beside a new one.",
        breaks.join("\n")
    );

    let additions = changes::additions(&released, &surface);
    let additions: String = additions.iter().map(|line| format!("{line}\n")).collect();
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(root().join(UNRELEASED), &additions).unwrap();
    }
    assert!(
        additions == read(root().join(UNRELEASED)),
        "{additions}\nThe library's new lines, above, differ from {UNRELEASED}. New items are \
         `#[doc(hidden)]` unless docs/library.md offers them. Hide them, or offer them and run \
         `BLESS=1 cargo test -p compute-tidy`."
    );
}
