//! Prints a manifest of the files in the directory that its input names. It forgets to sort them,
//! which docs/compare.md finds.

use std::{fs, io};

fn collect_files(directory: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.push(entry?.file_name().display().to_string());
    }
    Ok(names)
}

fn main() -> io::Result<()> {
    let directory = io::read_to_string(io::stdin())?;
    println!("{}", collect_files(directory.trim())?.join("\n"));
    Ok(())
}
