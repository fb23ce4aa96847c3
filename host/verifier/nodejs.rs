//! Node.js, which has a program `node` too.

use std::env;
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::process::Command;

use compute_base::program::NODE;

/// Returns the first Node.js on the PATH, which need not be behind this program.
pub fn first_on_path() -> Option<PathBuf> {
    let programs = all_on_path(&env::var_os("PATH").unwrap_or_default());
    let is_nodejs = |program: &PathBuf| {
        let version = Command::new(program).arg("--version").output();
        version.is_ok_and(|version| version.stdout.starts_with(b"v"))
    };
    programs.into_iter().map(|(program, _)| program).find(is_nodejs)
}

/// Returns device and inode of a file, which its copies do not share.
pub fn id(metadata: &Metadata) -> [u64; 2] {
    [metadata.dev(), metadata.ino()]
}

/// Returns each program `node` on the PATH, once.
pub fn all_on_path(path: &OsStr) -> Vec<(PathBuf, [u64; 2])> {
    let mut programs: Vec<(PathBuf, [u64; 2])> = Vec::new();
    for program in env::split_paths(path).map(|directory| directory.join(NODE)) {
        let Ok(metadata) = fs::metadata(&program) else { continue };
        let is_program = metadata.is_file() && metadata.permissions().mode() & 0o111 != 0;
        if is_program && programs.iter().all(|(_, known)| *known != id(&metadata)) {
            programs.push((program, id(&metadata)));
        }
    }
    programs
}
