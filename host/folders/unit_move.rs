//! Moves a database with its companions, while programs may open it and the node may be killed.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use compute_base::private_file::directory_of;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::connections::{ClosedDatabase, IS_OPEN, PAUSES, check_closed};
use crate::databases::{DATABASE, SLOTS, files_of};
use crate::file_tree::rename_new;
use crate::storage::if_exists;

pub fn is_file_or_link(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| !found.is_dir())
}

/// Moves the database at `from` and its companions, as far as they exist. A folder there stays.
pub fn displace_unit(from: &Path, to: &Path) -> io::Result<()> {
    let held = ClosedDatabase::hold(from, &mut &PAUSES[..])?;
    move_unit(&files_of(from), &files_of(to), held)?;
    drop(fs::remove_dir(from));
    Ok(())
}

/// Moves a unit, and leaves an empty directory at the name of its database. Its companions are
/// linked first, so the database is with them in either place after a kill. FAT has no links.
pub fn move_unit(
    from: &[PathBuf; SLOTS],
    to: &[PathBuf; SLOTS],
    held: Option<ClosedDatabase>,
) -> io::Result<()> {
    let companions = || from.iter().zip(to).skip(1).filter(|(from, _)| is_file_or_link(from));
    for (from, to) in companions() {
        drop(fs::hard_link(from, to));
    }
    if let Err(error) = move_database(&from[DATABASE], &to[DATABASE], held) {
        if !is_file_or_link(&to[DATABASE]) {
            companions().for_each(|(_, to)| drop(fs::remove_file(to)));
        }
        return Err(error);
    }
    for (from, to) in companions() {
        // A rename does nothing if both names are links to one file.
        if_exists(fs::rename(from, to).and_then(|()| fs::remove_file(from)))?;
    }
    Ok(())
}

/// Puts the database back if a program has found it under its name meanwhile.
fn move_database(from: &Path, to: &Path, held: Option<ClosedDatabase>) -> io::Result<()> {
    if !is_file_or_link(from) {
        return reserve_name(from);
    }
    swap_with_placeholder(from, to)?;
    if held.as_ref().is_some_and(ClosedDatabase::is_wanted) {
        replace_placeholder(to, from)?;
        return Err(io::Error::other(IS_OPEN));
    }
    Ok(())
}

/// Moves the database or the folder at `path` to `kept`, and `new` to `path`. Changes nothing if a
/// program has opened one of the former databases, which none can do after the first move.
pub fn replace_closed(new: &Path, path: &Path, kept: &Path) -> io::Result<()> {
    swap_with_placeholder(path, kept)?;
    match check_closed(kept).and_then(|_| move_beside(new, kept)) {
        Ok(new) => replace_placeholder(&new, path),
        Err(error) => replace_placeholder(kept, path).and(Err(error)),
    }
}

/// Returns the unique name that `new` gets in the directory of `kept`.
fn move_beside(new: &Path, kept: &Path) -> io::Result<PathBuf> {
    let mut names = tempfile::Builder::new();
    names.prefix("meanwhile-").disable_cleanup(true);
    Ok(names.make_in(directory_of(kept), |name| rename_new(new, name))?.path().to_owned())
}

/// Leaves an empty file for a folder, and an empty directory for a file. No program can then
/// create a database under a former name.
fn swap_with_placeholder(from: &Path, to: &Path) -> io::Result<()> {
    let is_folder = !is_file_or_link(from);
    match is_folder {
        true => create_read_only(to)?,
        false => fs::create_dir(to)?,
    }
    exchange(from, to).or_else(|_| {
        // NFS and some drivers of USB drives cannot exchange.
        remove_placeholder(to)?;
        fs::rename(from, to)?;
        if is_folder { create_read_only(from) } else { reserve_name(from) }
    })
}

fn create_read_only(path: &Path) -> io::Result<()> {
    File::options().write(true).create_new(true).mode(0o444).open(path).map(drop)
}

/// `from` must be among the kept files: what somebody has put at the `placeholder` stays there.
fn replace_placeholder(from: &Path, placeholder: &Path) -> io::Result<()> {
    if exchange(from, placeholder).is_err() {
        return remove_placeholder(placeholder).and_then(|()| rename_new(from, placeholder));
    }
    drop(remove_placeholder(from));
    Ok(())
}

/// Fails unless the file or the directory is empty.
fn remove_placeholder(path: &Path) -> io::Result<()> {
    match path.symlink_metadata()? {
        found if found.is_dir() => fs::remove_dir(path),
        found if found.is_file() && found.len() == 0 => fs::remove_file(path),
        _ => Err(io::ErrorKind::AlreadyExists.into()),
    }
}

fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

/// While a directory has the name of a database, no program can create another beside its journals.
pub fn reserve_name(database: &Path) -> io::Result<()> {
    let is_directory = || database.symlink_metadata().is_ok_and(|found| found.is_dir());
    fs::create_dir(database).or_else(|error| if is_directory() { Ok(()) } else { Err(error) })
}
