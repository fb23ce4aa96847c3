//! The root tree: the interpreter's library, more packages, and our driver.

use crate::wheel::read_zip;
use compute_sandbox::ArchiveWriter;

/// The place where the interpreter expects its library. A directory with this name lets packages
/// open their data files.
const LIBRARY: &str = "usr/local/lib/python315.zip";

/// The files of a driver, by their paths in `/runtime`.
pub type Driver = &'static [(&'static str, &'static str)];

pub const DRIVER_1: Driver = &[
    ("preload.py", include_str!("v1/preload.py")),
    ("node_driver.py", include_str!("v1/node_driver.py")),
    ("main.py", include_str!("v1/main.py")),
];

macro_rules! source {
    ($path:literal) => {
        ($path, include_str!($path))
    };
}

pub const DRIVER_2: Driver = &[
    ("preload.py", "import sys\nsys.path.append('/runtime')\nimport node_runtime.preload\n"),
    ("main.py", "from node_runtime import script\nscript.main()\n"),
    source!("node_runtime/__init__.py"),
    source!("node_runtime/notes.py"),
    source!("node_runtime/mailbox.py"),
    source!("node_runtime/imports.py"),
    source!("node_runtime/integers.py"),
    source!("node_runtime/clock.py"),
    source!("node_runtime/figures.py"),
    source!("node_runtime/event_loop.py"),
    source!("node_runtime/notebook.py"),
    source!("node_runtime/files.py"),
    source!("node_runtime/descriptors.py"),
    source!("node_runtime/script.py"),
    source!("node_runtime/step.py"),
    source!("node_runtime/preload.py"),
];

pub fn root_tree(library: &[u8], wheels: &[Vec<u8>], driver: Driver) -> anyhow::Result<Vec<u8>> {
    let mut tree = ArchiveWriter::new(Vec::new(), 0);
    let mut add = |path: String, content: &[u8]| Ok(tree.file(path.as_bytes(), content)?);
    read_zip(library, |path, content| match path {
        "matplotlib/mpl-data.zip" => read_zip(content, |path, content| {
            add(format!("{LIBRARY}/matplotlib/mpl-data/{path}"), content)
        }),
        // This package calls the host of the wheel's own runner.
        _ if path.starts_with("host/") => Ok(()),
        _ => add(format!("{LIBRARY}/{path}"), content),
    })?;
    for wheel in wheels {
        read_zip(wheel, |path, content| add(format!("{LIBRARY}/{path}"), content))?;
    }
    for (path, text) in driver {
        add(format!("runtime/{path}"), text.as_bytes())?;
    }
    tree.end()?;
    Ok(std::mem::take(tree.destination()))
}
