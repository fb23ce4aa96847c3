//! The root tree: the interpreter's library, more packages, and our driver.

use compute_sandbox::ArchiveWriter;

use crate::python_data::wheel::read_zip;

/// The place where the interpreter expects its library. A directory with this name lets packages
/// open their data files.
const LIBRARY: &str = "usr/local/lib/python315.zip";

/// The memory after the imports; see `v3/image.wat`.
pub const IMAGE_PATH: &str = "usr/memory.image";

/// The directory that the imports create.
const MATPLOTLIB_CONFIG: &str = "usr/matplotlib";

/// Bytes of the zeros that end a tar archive.
const END_BYTES: usize = 1024;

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

macro_rules! changed {
    ($version:literal, $name:literal) => {
        (concat!("node_runtime/", $name), include_str!(concat!($version, "/node_runtime/", $name)))
    };
}

pub const CHANGES_3: Driver = &[
    (
        "main.py",
        "from node_runtime import image, script, time_zone\n\
        image.resume()\ntime_zone.tzset()\nscript.main()\n",
    ),
    changed!("v3", "image.py"),
    changed!("v3", "counters.py"),
    changed!("v3", "time_zone.py"),
    changed!("v3", "reloading.py"),
    changed!("v3", "step.py"),
    changed!("v3", "preload.py"),
];

pub const CHANGES_4: Driver = &[
    (
        "preload.py",
        "import sys\nsys.path.append('/runtime')\n\
        import node_runtime.preload, node_runtime.strict\n",
    ),
    changed!("v4", "failure.py"),
    changed!("v4", "overflow.py"),
    changed!("v4", "strict.py"),
];

/// A file of one of the `drivers` replaces that of an earlier one.
pub fn root_tree(
    library: &[u8],
    wheels: &[Vec<u8>],
    drivers: &[Driver],
) -> anyhow::Result<Vec<u8>> {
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
    let files = drivers.concat();
    for (index, (path, text)) in files.iter().enumerate() {
        if files[index + 1..].iter().all(|(later, _)| later != path) {
            add(format!("runtime/{path}"), text.as_bytes())?;
        }
    }
    tree.end()?;
    Ok(std::mem::take(tree.destination()))
}

/// Appends the results of the imports to a tree of [`root_tree`].
pub fn append_image(mut tree: Vec<u8>, image: &[u8]) -> anyhow::Result<Vec<u8>> {
    tree.truncate(tree.len().saturating_sub(END_BYTES));
    let mut tree = ArchiveWriter::new(tree, 0);
    tree.directory(MATPLOTLIB_CONFIG.as_bytes())?;
    tree.file(IMAGE_PATH.as_bytes(), image)?;
    tree.end()?;
    Ok(std::mem::take(tree.destination()))
}
