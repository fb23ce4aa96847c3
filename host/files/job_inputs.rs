//! Arguments of a guest, shared by all commands that run one.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::Args;
use compute_jobs::job::{COPIED_BYTES_MAX, LimitsChoice, WORLD_HEADING, WorldChoice};
use compute_sandbox::{ROOT_TREE, SCRIPT_ASSET, WorldSettings, is_asset_name};

use crate::spool::Spool;
use crate::tree_filter::TreeFilter;

/// Arguments of a guest.
#[derive(Args, Clone, Default)]
pub struct JobInputArgs {
    /// A parameter for the guest; several are joined with a zero byte between them
    #[arg(long = "arg", value_name = "TEXT", allow_hyphen_values = true)]
    args: Vec<OsString>,
    /// A file that the guest may read besides its slice; the guest refers to it by its index, from
    /// 0
    #[arg(long = "asset", value_name = "NAME=FILE", value_parser = parse_asset)]
    assets: Vec<(String, PathBuf)>,
    #[command(flatten)]
    pub limits: LimitsChoice,
    /// The files of a WASI program, below the directory `/`: a directory, or a tar archive, plain
    /// or compressed with gzip
    #[arg(help_heading = WORLD_HEADING, long, value_name = "DIR|TAR")]
    root: Option<PathBuf>,
    #[command(flatten)]
    pub world: Box<WorldChoice>,
    /// The entries that are left out of the root, for the commands that make or check a proof.
    #[arg(skip)]
    pub tree_filter: Option<TreeFilter>,
}

impl JobInputArgs {
    /// Adds a script as an asset, and its path as an argument of the interpreter, behind `options`.
    pub fn add_script(&mut self, script: &Path, options: &[&str]) {
        let name = self.add_file(script);
        self.prepend_script(&Path::new("/assets").join(name), options);
    }

    /// Adds a file as an asset, and returns the name of that.
    pub fn add_file<'a>(&mut self, file: &'a Path) -> &'a str {
        let name = script_name(file);
        self.assets.push((name.to_owned(), file.to_owned()));
        name
    }

    /// Puts an interpreter's options, and the guest's path of its script, before the arguments.
    pub fn prepend_script(&mut self, script: &Path, options: &[&str]) {
        self.args.splice(..0, options.iter().map(OsString::from).chain([script.into()]));
    }

    /// Returns whether an argument names an asset, as that of [`Self::add_script`] does.
    pub fn has_script(&self) -> bool {
        self.assets.iter().any(|(name, _)| self.args.contains(&format!("/assets/{name}").into()))
    }

    /// Adds the script of a runtime.
    pub fn add_main(&mut self, script: &Path) {
        self.assets.push((SCRIPT_ASSET.to_owned(), script.to_owned()));
    }

    /// Returns the same inputs with other arguments.
    pub fn with_args(&self, args: Vec<OsString>) -> Self {
        Self { args, ..self.clone() }
    }

    /// Puts an argument before the others.
    pub fn prepend_arg(&mut self, arg: impl Into<OsString>) {
        self.args.insert(0, arg.into());
    }

    /// Puts an argument behind the others.
    pub fn append_arg(&mut self, arg: &str) {
        self.args.push(arg.into());
    }

    pub fn root(&self) -> Option<&Path> {
        self.root.as_deref()
    }

    /// Returns the arguments as the guest reads them.
    pub fn joined(&self) -> Vec<u8> {
        let args: Vec<&[u8]> = self.args.iter().map(|arg| arg.as_encoded_bytes()).collect();
        args.join(&0)
    }

    /// Returns the name and the source of each asset. The tree of a WASI program is the last one.
    pub fn assets(&self) -> impl Iterator<Item = (&str, &Path)> {
        let assets = self.assets.iter().map(|(name, path)| (&**name, &**path));
        assets.chain(self.root.iter().map(|path| (ROOT_TREE, &**path)))
    }

    /// Copies the assets that are pipes, so that several jobs can read them.
    pub fn spool_assets(&mut self, spool: &mut Spool) -> anyhow::Result<()> {
        for path in self.assets.iter_mut().map(|(_, path)| path).chain(&mut self.root) {
            if let Some(copy) = spool.copy_of(path, COPIED_BYTES_MAX)? {
                *path = copy;
            }
        }
        Ok(())
    }

    /// Returns the given options with their values, except for the seed and the time.
    pub fn options(&self) -> Vec<(&'static str, OsString)> {
        let Self { args, assets, limits, root, world, tree_filter: _ } = self;
        let mut options: Vec<_> = args.iter().map(|arg| ("--arg", arg.clone())).collect();
        for (name, path) in assets {
            options.push(("--asset", format!("{name}={}", path.display()).into()));
        }
        options.extend(root.iter().map(|root| ("--root", root.into())));
        let environment = world.or(WorldSettings::default()).environment;
        for variable in String::from_utf8_lossy(&environment).split_terminator('\0') {
            options.push(("--env", variable.into()));
        }
        for (option, value) in [
            ("--gas", limits.gas.map(|gas| gas.to_string())),
            ("--memory", limits.memory_bytes.map(|bytes| bytes.to_string())),
            ("--timeout", limits.timeout_ms.map(|ms| format!("{ms}ms"))),
            ("--input-name", world.input_name.clone()),
            ("--output-from", world.output.as_ref().map(ToString::to_string)),
        ] {
            options.extend(value.map(|value| (option, value.into())));
        }
        options
    }
}

/// Returns the name of a script as an asset.
fn script_name(script: &Path) -> &str {
    let name = script.file_name().and_then(OsStr::to_str);
    name.filter(|name| is_asset_name(name)).unwrap_or("script")
}

/// Parses `NAME=FILE`.
fn parse_asset(text: &str) -> Result<(String, PathBuf), String> {
    match text.split_once('=') {
        Some((name, file)) if !name.is_empty() && !file.is_empty() => {
            Ok((name.to_owned(), file.into()))
        }
        _ => Err("NAME=FILE is expected, such as model=weights.bin".to_owned()),
    }
}
