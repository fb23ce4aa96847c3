//! Programs that a command line names by a path, without an option.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use compute_base::private_file::open_regular;
use compute_jobs::modules::ModuleKey;
use compute_remote::Session;

/// Bytes that are read to recognise a file: the longest `#!` line of Linux.
const HEAD_BYTES: u64 = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgramLanguage {
    WebAssembly,
    Python,
    JavaScript,
}

/// A script, or a value of `--module`.
pub struct NamedProgram {
    pub language: ProgramLanguage,
    pub path: PathBuf,
}

impl NamedProgram {
    /// Returns the program of an option that takes both. Whatever is no script is a module.
    pub fn of(path: &Path) -> Self {
        let language = ProgramLanguage::of(path).unwrap_or(ProgramLanguage::WebAssembly);
        Self { language, path: path.to_owned() }
    }

    pub fn is_script(&self) -> bool {
        self.language != ProgramLanguage::WebAssembly
    }
}

impl ProgramLanguage {
    /// Recognises a program by its extension, or else by its first bytes. Reads no pipe.
    pub fn of(path: &Path) -> Option<Self> {
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        match extension.to_str() {
            _ if path.is_dir() => None,
            Some("wasm" | "wat") => Some(Self::WebAssembly),
            Some("py") => Some(Self::Python),
            Some("js" | "mjs") => Some(Self::JavaScript),
            Some("slice") => None,
            _ if path.is_file() => Self::of_content(path),
            _ => None,
        }
    }

    fn of_content(file: &Path) -> Option<Self> {
        let mut head = Vec::new();
        open_regular(file).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
        match String::from_utf8_lossy(&head).lines().next()? {
            line if line.starts_with("\0asm") => Some(Self::WebAssembly),
            line if line.starts_with("#!") && line.contains("python") => Some(Self::Python),
            _ => None,
        }
    }

    /// Returns the option of `run` that names such a program.
    pub const fn option(self) -> &'static str {
        match self {
            Self::WebAssembly => "--module",
            Self::Python => "--python",
            Self::JavaScript => "--javascript",
        }
    }
}

/// Returns the name or digest that `path` spells, unless it is a file or is meant as one.
pub fn module_key(path: &Path) -> Option<ModuleKey> {
    let is_file = path.symlink_metadata().is_ok() || path.extension() == Some("slice".as_ref());
    path.to_str().filter(|_| !is_file)?.parse().ok()
}

/// Returns whether this node has a module with that name or digest.
pub fn is_stored(key: &ModuleKey, session: &Session) -> bool {
    session.node.modules().is_ok_and(|stored| stored.find(key).is_ok())
}

/// Returns `path` as a value of `--module`, where a stored module would hide a file of its name.
pub fn as_module(path: PathBuf, session: &Session) -> PathBuf {
    let key = path.to_str().and_then(|text| text.parse().ok());
    let is_hidden = path.is_file() && key.is_some_and(|key| is_stored(&key, session));
    if is_hidden { Path::new(".").join(path) } else { path }
}
