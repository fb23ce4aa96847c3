//! The options of `node exec`.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser as _};

use crate::pins::PinArgs;
use crate::proof::DisclosureArgs;
use compute_files::project::GuestDirectory;
use compute_interface::exclude::ExcludePatterns;
use compute_jobs::job::LimitsChoice;

#[derive(Args)]
pub struct ExecArgs {
    /// The program (.wasm, .wat, .py, .js or a stored module). Each word after it is its argument
    #[arg(required = true, trailing_var_arg = true, value_name = "PROGRAM [ARG]")]
    program_and_args: Vec<OsString>,
    /// Give the guest a private view of this directory, with an empty `.git`; `.` is its working
    /// directory, and `ro` makes it read-only; may be repeated
    #[arg(long = "dir", value_name = "HOST[::GUEST[::ro]]")]
    #[arg(value_parser = OsStringValueParser::new().try_map(GuestDirectory::parse))]
    pub(super) directories: Vec<GuestDirectory>,
    /// Leave the matches out of the directories, in the syntax of .gitignore; may be repeated
    #[arg(long, value_name = "PATTERN", requires = "directories")]
    pub(super) exclude: Vec<String>,
    /// Let the guest use the hidden, ignored files that match, such as `.env`; may be repeated
    #[arg(long, value_name = "PATTERN", requires = "directories")]
    pub(super) allow_secret: Vec<String>,
    /// Drop the changes that match, such as those of `__pycache__`; may be repeated
    #[arg(long, value_name = "PATTERN", requires = "directories")]
    discard: Vec<String>,
    /// List what the guest has read, listed, examined, and looked for in vain
    #[arg(long, requires = "directories")]
    pub(super) reads: bool,
    /// Exit with 1 if the guest would change anything
    #[arg(long, requires = "directories", conflicts_with = "write")]
    pub(super) check: bool,
    /// Print the changes of the guest as a unified diff, after its output
    #[arg(long, requires = "directories")]
    pub(super) diff: bool,
    /// Apply all changes of the guest as one transaction, if it has exited by itself
    #[arg(long, requires = "directories")]
    pub(super) write: bool,
    /// Let --write change the hidden files and directories that match, which may run code outside
    /// the sandbox; may be repeated
    #[arg(long, value_name = "PATTERN", requires = "write")]
    write_hidden: Vec<String>,
    /// A variable of the guest's environment; without a value, that of this process; may be
    /// repeated
    #[arg(short = 'e', long = "env", value_name = "NAME[=VALUE]", value_parser = parse_variable)]
    variables: Vec<String>,
    #[command(flatten)]
    pub(super) pins: PinArgs,
    #[command(flatten)]
    pub(super) limits: LimitsChoice,
    /// Run the guest again, even if its result is known
    #[arg(long)]
    pub(super) no_cache: bool,
    /// Save the result in DIR, as PROGRAM.proof, .output and .observed; with --write, as the pack
    /// PROGRAM.JOB.proof.zip, which also has the files that were read
    #[arg(short, long, value_name = "DIR")]
    pub(super) out: Option<PathBuf>,
    #[command(flatten)]
    pub(super) disclosure: DisclosureArgs,
}

pub const EXEC_EXAMPLES: &str = "\
Examples:
  cat names.txt | node exec sort.wasm -r
  node exec --dir . --diff fmt.wasm -w src
  node exec --dir . --write fmt.wasm -w src
  node exec --dir . --check fmt.wasm -w src
  node exec --dir . --dir ../sdk::/usr::ro --env CC build.wasm
  CARGO_TARGET_WASM32_WASIP1_RUNNER='node exec' cargo test --target wasm32-wasip1

Standard input is read to its end, and only if the guest reads it. A run is replayed from the cache
if all that the guest has observed is unchanged, unless that is an unpinned seed or clock. Within an
hour of a preview, --write makes the changes of that preview, or refuses.

Exit codes: that of the guest, or else 124 a limit, 125 an error of the node, 130 interrupted, 134 a
trap, 141 a closed pipe.";

impl ExecArgs {
    pub(super) fn program(&self) -> &Path {
        Path::new(&self.program_and_args[0])
    }

    pub(super) fn guest_args(&self) -> &[OsString] {
        &self.program_and_args[1..]
    }

    pub(super) fn hidden_patterns(&self) -> anyhow::Result<ExcludePatterns> {
        ExcludePatterns::of_option("--write-hidden", &self.write_hidden)
    }

    pub(super) fn discarded_patterns(&self) -> anyhow::Result<ExcludePatterns> {
        ExcludePatterns::of_option("--discard", &self.discard)
    }

    /// Returns the variables as a job has them. One that this process lacks is not inherited.
    pub(super) fn environment(&self) -> Vec<u8> {
        let with_value = |variable: &String| match variable.contains('=') {
            true => Some(variable.into()),
            false => Some([variable.into(), std::env::var_os(variable)?].join(OsStr::new("="))),
        };
        let variables = self.variables.iter().filter_map(with_value);
        Vec::from_iter(variables.map(OsString::into_encoded_bytes)).join(&0)
    }

    pub(super) const fn makes_pack(&self) -> bool {
        self.write && self.out.is_some()
    }

    /// Refuses each mistake that would otherwise show only after the run.
    pub(super) fn validate(&self) -> anyhow::Result<()> {
        self.hidden_patterns()?;
        self.discarded_patterns()?;
        ensure!(self.program() != "-", "standard input is the guest's; name the program's file");
        ensure!(
            self.out.as_deref() != Some(Path::new("-")),
            "`exec` prints the output anyway; omit `--out -`, or name a directory"
        );
        let has_chosen_environment = self.disclosure.with_environment().is_some();
        ensure!(
            self.makes_pack() || !(has_chosen_environment || self.disclosure.with_sensitive),
            "--with-env, --without-env and --with-sensitive concern a pack; add --write and --out"
        );
        ensure!(
            !self.makes_pack() || has_chosen_environment || self.environment().is_empty(),
            "the pack of --out would get environment variables, which may be secrets; add \
            --with-env to include them, or --without-env"
        );
        Ok(())
    }
}

fn parse_variable(text: &str) -> Result<String, &'static str> {
    let has_name = !text.is_empty() && !text.starts_with('=');
    has_name.then(|| text.to_owned()).ok_or("NAME or NAME=VALUE is expected, such as LANG=C")
}
