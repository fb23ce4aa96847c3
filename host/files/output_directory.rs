//! The output directory of a command, and whether it distinguishes case.

use std::path::Path;

use anyhow::Context as _;

/// Beginning of the temporary names beside new files.
pub const TEMPORARY: &str = ".node-";

/// Returns true if `directory` distinguishes names that differ only in case.
pub fn is_case_sensitive(directory: &Path) -> anyhow::Result<bool> {
    let context = || format!("cannot write to the directory `{}`", directory.display());
    let probe = tempfile::Builder::new().prefix(TEMPORARY).tempfile_in(directory);
    let probe = probe.with_context(context)?;
    let name = probe.path().file_name().unwrap_or_default().to_ascii_uppercase();
    Ok(!directory.join(name).exists())
}

/// Folds the case of a name. Some file systems treat letters as equal when they agree in upper case
/// or in lower case.
pub fn fold_case(name: &str) -> String {
    name.to_uppercase().to_lowercase()
}

/// Creates the directory for the outputs of a command, so that no job runs or is paid in vain.
/// Returns whether it distinguishes names that differ only in case.
pub fn make_output_directory(out: &Path) -> anyhow::Result<bool> {
    std::fs::create_dir_all(out)
        .with_context(|| format!("cannot make the directory `{}`", out.display()))?;
    is_case_sensitive(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_for_case_leaves_nothing() {
        let directory = tempfile::tempdir().unwrap();
        assert!(is_case_sensitive(directory.path()).unwrap());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "nothing is left");
    }
}
