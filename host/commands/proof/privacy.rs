//! `Privacy`: decides whether other users of the machine may read a pack or a page.

use std::path::{Path, PathBuf};

use crate::print_error;
use compute_files::NewFiles;
use compute_files::privacy::private_outside;
use compute_files::sensitive::SensitiveFiles;

pub struct Privacy {
    /// `pack` or `page`.
    pub noun: &'static str,
    /// A part that is private wherever the copy is.
    pub private_part: Option<String>,
    /// The user's files and directories from which it is made.
    pub sources: Vec<PathBuf>,
}

impl Privacy {
    pub fn add_session(&mut self, files: &SensitiveFiles) {
        if !files.private.is_empty() {
            self.private_part = Some("private files of a session".into());
        }
    }

    /// Closes the file `out` to other users if they cannot read one of its parts, and says why.
    /// Standard output, `-`, has the mode that the shell gives it.
    pub fn protect(&self, out: &Path, new_files: NewFiles) -> NewFiles {
        let of_sources = || {
            let sources = self.sources.iter().map(PathBuf::as_path);
            let private = private_outside(sources, out.parent().unwrap_or(out))?;
            Some(format!("data of `{}`, which is private", private.display()))
        };
        let Some(part) = self.private_part.clone().or_else(of_sources) else { return new_files };
        let noun = self.noun;
        if out == Path::new("-") {
            print_error("warning", &format_args!("keep the {noun} private: it has {part}"));
        } else {
            print_error("note", &format_args!("only you can read the {noun}: it has {part}"));
        }
        new_files.private_if(true)
    }
}
