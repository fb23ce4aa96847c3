//! Replaces a text in each named file. The README runs this tool on a project.

use std::{env, fs, io};

fn main() -> io::Result<()> {
    let arguments: Vec<String> = env::args().collect();
    let [_, old, new, paths @ ..] = arguments.as_slice() else {
        return Err(io::Error::other("usage: replace OLD NEW FILE..."));
    };
    for path in paths {
        fs::write(path, fs::read_to_string(path)?.replace(old, new))?;
    }
    Ok(())
}
