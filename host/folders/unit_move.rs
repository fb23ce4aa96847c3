//! Moves a database with its companions, while programs may open it and the node may be killed.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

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
    let closed = check_closed(kept);
    replace_placeholder(if closed.is_ok() { new } else { kept }, path)?;
    closed.map(drop)
}

/// Leaves an empty file for a folder, and an empty directory for a file. No program can then
/// create a database under a former name.
fn swap_with_placeholder(from: &Path, to: &Path) -> io::Result<()> {
    let is_folder = !is_file_or_link(from);
    match is_folder {
        true => drop(File::create_new(to)?),
        false => fs::create_dir(to)?,
    }
    exchange(from, to).or_else(|_| {
        // NFS and some drivers of USB drives cannot exchange.
        remove_placeholder(to)?;
        fs::rename(from, to)?;
        if is_folder { File::create_new(from).map(drop) } else { reserve_name(from) }
    })
}

fn replace_placeholder(from: &Path, placeholder: &Path) -> io::Result<()> {
    if exchange(from, placeholder).is_err() {
        return remove_placeholder(placeholder).and_then(|()| rename_new(from, placeholder));
    }
    drop(remove_placeholder(from));
    Ok(())
}

fn remove_placeholder(path: &Path) -> io::Result<()> {
    if is_file_or_link(path) { fs::remove_file(path) } else { fs::remove_dir(path) }
}

fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

/// While a directory has the name of a database, no program can create another beside its journals.
pub fn reserve_name(database: &Path) -> io::Result<()> {
    let is_directory = || database.symlink_metadata().is_ok_and(|found| found.is_dir());
    fs::create_dir(database).or_else(|error| if is_directory() { Ok(()) } else { Err(error) })
}
