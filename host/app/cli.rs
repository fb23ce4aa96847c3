//! Command line: one short function for each command, and the messages to the user.

mod nodejs;
mod help;
mod suggestion;
mod habits;
mod url_paths;
mod detached;
mod called;
mod connect;
mod cache;
mod health;
mod stores;
mod key;
mod reload;
mod token;
mod courier_url;
mod serve;
mod work;
mod remote;
mod price;
#[cfg(test)]
mod manual;
#[cfg(test)]
mod reference;

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Parser, Subcommand};
use compute_base::program;
use compute_base::storage::RequiredFile;
use compute_base::text::printable;
use compute_cluster::command_line::{self as cluster, ClusterCommand};
use compute_commands::account::{self, ACCOUNT_EXAMPLES, MarketCommand};
use compute_commands::deferred::Deferred;
use compute_commands::{EXEC_EXAMPLES, ExecArgs, SliceCommand, WithJson};
use compute_courier::command_line::{self as courier, CourierCommand, CourierNode};
use compute_files::NewFiles;
use compute_interface::client::BlockingClient;
use compute_interface::terminal::{ExitStatus, is_broken_pipe, print, print_error, print_one};
use compute_jobs::modules::{LATER_COMMAND, write_sections};
use compute_sandbox::{FILE_BYTES_MAX, lower_background_thread};

use self::cache::{CACHE_EXAMPLES, CacheArgs};
use self::detached::DetachedValue;
use self::health::HEALTH_EXAMPLES;
use self::key::{KEY_EXAMPLES, KeyCommand};
use self::price::BoardCommand;
use self::remote::{REMOTE_EXAMPLES, RemoteCommand};
use self::serve::{SERVE_EXAMPLES, ServeArgs};
use self::stores::{BACKUP_EXAMPLES, BackupArgs, FSCK_EXAMPLES, FsckArgs};
use self::token::{TOKEN_EXAMPLES, TokenCommand};
use self::work::{WORK_EXAMPLES, WorkArgs};
use crate::node::{DataDir, DirAccess, LockedDataDir, OpenNotice};

/// Interval at which a background compiler checks that its data directory still exists.
const CACHE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Runs untrusted WebAssembly on your files, with proofs that anyone can verify.
#[derive(Parser)]
#[command(name = "node", version, max_term_width = 100)]
struct Cli {
    /// Directory of the node's config, state and cache
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "NODE_DATA_DIR",
        default_value_os_t = called::default_data_dir()
    )]
    data_dir: PathBuf,
    #[command(subcommand)]
    command: NodeCommand,
    #[arg(skip)]
    detached: Vec<DetachedValue>,
}

#[derive(Subcommand)]
enum NodeCommand {
    #[command(flatten)]
    Short(ComputeCommand),
    /// Run a program as a tool, on a private view of your files
    #[command(after_help = EXEC_EXAMPLES)]
    Exec(Deferred<Box<ExecArgs>>),
    /// An optional word before each of these commands
    #[command(subcommand, hide = true, after_help = "Example:\n  node run --help")]
    Compute(Deferred<ComputeCommand>),
    /// Serve the web UI and the HTTP API, and forward pending bundles, until stopped by a signal
    #[command(after_help = SERVE_EXAMPLES)]
    Serve(Deferred<ServeArgs>),
    /// Run slices for the nodes of a cluster, until stopped by a signal
    #[command(after_help = WORK_EXAMPLES)]
    Work(Deferred<WorkArgs>),
    /// Create a cluster, invite others, and show the members
    #[command(subcommand)]
    Cluster(Deferred<ClusterCommand>),
    /// Check whether the running node accepts work
    #[command(after_help = HEALTH_EXAMPLES)]
    Health,
    /// Copy the data directory, also while the node runs
    #[command(after_help = BACKUP_EXAMPLES)]
    Backup(Deferred<BackupArgs>),
    /// Check all stores and the ledger for damage
    #[command(after_help = FSCK_EXAMPLES)]
    Fsck(Deferred<FsckArgs>),
    /// Show the disk space of compiled code and cached outputs, and free it
    #[command(after_help = CACHE_EXAMPLES)]
    Cache(Deferred<CacheArgs>),
    /// Show, rotate, back up and trust the keys that sign proofs
    #[command(after_help = KEY_EXAMPLES)]
    Key(Deferred<WithJson<KeyCommand>>),
    /// Create, list and revoke tokens, which let others use this node
    #[command(subcommand, after_help = TOKEN_EXAMPLES)]
    Token(Deferred<TokenCommand>),
    /// Name the other nodes on which commands can run with --on
    #[command(after_help = REMOTE_EXAMPLES)]
    Remote(Deferred<WithJson<RemoteCommand>>),
    /// Record deposits and payouts, check statements, and dispute proofs
    #[command(after_help = ACCOUNT_EXAMPLES)]
    Account(Deferred<WithJson<MarketCommand>>),
    /// Compile the module from standard input for later commands; only for processes of the node
    #[command(hide = true, name = LATER_COMMAND)]
    CompileForLater,
    /// Write the sections that a package adds to the program; see `packaging/add_code.sh`
    #[command(hide = true)]
    CompileIncluded { directory: PathBuf },
    /// Print a completion script for a shell
    #[command(after_help = "Example:\n  node completions bash > \
        ~/.local/share/bash-completion/completions/node")]
    Completions { shell: clap_complete::Shell },
    /// Write a man page for each command
    #[command(after_help = "Example:\n  node man ~/.local/share/man/man1")]
    Man {
        /// Directory for the pages; it is created if it does not exist
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}

// The commands that also work after `compute`.
#[derive(Subcommand)]
enum ComputeCommand {
    #[command(flatten)]
    Slices(SliceCommand),
    /// Send files to peers over unreliable links, with signed receipts
    Courier(Deferred<WithJson<CourierCommand>>),
    /// Record price offers, and show their quantiles
    Price(Deferred<WithJson<BoardCommand>>),
}

/// Checks the data directory before a command uses it.
fn prepare_data_dir(command: &NodeCommand, data_dir: &DataDir) -> anyhow::Result<()> {
    match command {
        NodeCommand::CompileForLater
        | NodeCommand::CompileIncluded { .. }
        | NodeCommand::Completions { .. } => return Ok(()),
        _ => check_data_dir(data_dir)?,
    }
    match command {
        // This one changes nothing unless asked.
        NodeCommand::Fsck(_) => return Ok(()),
        // These leave a backup as it is.
        NodeCommand::Backup(_)
        | NodeCommand::Health
        | NodeCommand::Short(ComputeCommand::Slices(SliceCommand::Doctor(_)))
        | NodeCommand::Compute(Deferred(ComputeCommand::Slices(SliceCommand::Doctor(_)))) => {
            if data_dir.has_manifest() {
                return Ok(());
            }
        }
        NodeCommand::Key(Deferred(WithJson { command: KeyCommand::Import { .. }, .. })) => {
            data_dir.adopt_backup(&[RequiredFile::Key])?;
        }
        _ => data_dir.adopt_backup(&[])?,
    }
    // A service has a log for the notice. A command that needs the state reports a failure itself.
    if !matches!(command, NodeCommand::Serve(_) | NodeCommand::Work(_)) {
        let _ = data_dir.make_private(&print_notice);
    }
    Ok(())
}

/// Refuses a data directory that exists and is not a directory.
fn check_data_dir(data_dir: &DataDir) -> anyhow::Result<()> {
    let path = data_dir.path();
    let is_there = path.symlink_metadata().is_ok();
    let what = match path.metadata() {
        Ok(metadata) if metadata.is_dir() => return Ok(()),
        Ok(metadata) if metadata.is_file() => "a file",
        Ok(_) => "no directory",
        Err(error) if error.kind() == io::ErrorKind::NotFound && is_there => {
            "a broken symbolic link"
        }
        // If the path cannot be read, the code that needs it reports that.
        Err(_) => return Ok(()),
    };
    bail!(
        "`{}` is {what}, and a data directory is expected; choose another with --data-dir",
        path.display()
    )
}

pub fn main() -> ExitCode {
    // The error is about threads, and at this point only an emulator can have one.
    let _ = crate::serve_if_child();
    let Cli { data_dir, command, detached } = called::parse();
    let data_dir = DataDir::new(data_dir);
    if let Err(error) = prepare_data_dir(&command, &data_dir) {
        print_error("error", &error);
        return called::error_code().into();
    }
    let end = match command {
        NodeCommand::Exec(Deferred(args)) => {
            return compute_commands::exec(&args, &connect::session(&data_dir)).into();
        }
        NodeCommand::Short(command) | NodeCommand::Compute(Deferred(command)) => {
            compute(command, &detached, &data_dir)
        }
        NodeCommand::CompileForLater => compile_for_later(&data_dir),
        NodeCommand::CompileIncluded { directory } => done(write_sections(&directory)),
        NodeCommand::Serve(Deferred(args)) => serve::serve(&args, &data_dir),
        NodeCommand::Work(Deferred(args)) => work::work(&args, &data_dir),
        NodeCommand::Cluster(Deferred(command)) => {
            let missing = || format!("no node serves `{}`", data_dir.path().display());
            cluster::main(command, &data_dir.state(), || {
                BlockingClient::running(&data_dir.state())?.with_context(missing)
            })
        }
        NodeCommand::Cache(Deferred(args)) => cache::main(args, &data_dir),
        NodeCommand::Health => health::health(&data_dir),
        NodeCommand::Backup(Deferred(args)) => stores::backup(&args, &data_dir),
        NodeCommand::Fsck(Deferred(args)) => stores::fsck(&args, &data_dir),
        NodeCommand::Token(Deferred(command)) => token::main(command, &data_dir),
        NodeCommand::Remote(Deferred(WithJson { command, json })) => {
            remote::main(command, json, &data_dir)
        }
        NodeCommand::Key(Deferred(WithJson { command, json })) => {
            key::main(command, json, &data_dir)
        }
        NodeCommand::Account(Deferred(WithJson { command, json })) => {
            account(command, json, &data_dir)
        }
        NodeCommand::Completions { shell } => completions(shell),
        NodeCommand::Man { directory } => man_pages(&directory, &data_dir),
    };
    let end = end.unwrap_or_else(|error| {
        if is_broken_pipe(&error) {
            return ExitStatus::ClosedPipe;
        }
        print_error("error", &format_args!("{error:#}"));
        detached.iter().for_each(DetachedValue::print_hint);
        ExitStatus::Error
    });
    if end == ExitStatus::Error {
        habits::after_failure();
    }
    end.into()
}

fn compute(
    command: ComputeCommand,
    detached: &[DetachedValue],
    data_dir: &DataDir,
) -> anyhow::Result<ExitStatus> {
    match command {
        ComputeCommand::Slices(command) => {
            compute_commands::main(command, connect::session(data_dir))
        }
        ComputeCommand::Courier(Deferred(WithJson { mut command, json })) => {
            if let CourierCommand::Send(arguments) = &mut command {
                let after_seal = detached.iter().find(|it| it.option == "--seal");
                arguments.after_seal = after_seal.and_then(|it| it.word.to_str()?.parse().ok());
            }
            let adds_state = command.adds_state();
            let open = || {
                let data_dir = if adds_state { data_dir } else { &connect::existing(data_dir)? };
                connect::api(data_dir, DirAccess::Shared, |locked| Ok(locked.courier_routes()))
            };
            let state = data_dir.state();
            let cache = data_dir.cache();
            let settings = || Ok(data_dir.config()?.courier);
            let url = || courier_url::for_invitation(data_dir);
            let node = CourierNode { state, cache, settings: &settings, url: &url, open: &open };
            courier::main(command, json, &node)
        }
        ComputeCommand::Price(Deferred(WithJson { command, json })) => {
            price::main(command, json, data_dir)
        }
    }
}

fn account(command: MarketCommand, json: bool, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let adds_state = command.adds_state();
    let open = || {
        let data_dir = if adds_state { data_dir } else { &connect::existing(data_dir)? };
        connect::api(data_dir, DirAccess::Shared, LockedDataDir::market_routes)
    };
    account::main(command, json, &connect::session(data_dir), open)
}

/// Returns the status of a command that has no negative answer.
fn done(result: Result<(), impl Into<anyhow::Error>>) -> anyhow::Result<ExitStatus> {
    result.map(|()| ExitStatus::Done).map_err(Into::into)
}

fn compile_for_later(data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    lower_background_thread();
    // The code has no use without the cache, as after a command with a temporary data directory.
    let cache = data_dir.cache();
    std::thread::Builder::new().spawn(move || {
        while cache.is_dir() {
            std::thread::sleep(CACHE_CHECK_INTERVAL);
        }
        std::process::exit(ExitStatus::Error as i32)
    })?;
    let mut wasm = Vec::new();
    io::stdin().take(FILE_BYTES_MAX).read_to_end(&mut wasm)?;
    done(data_dir.compile_for_later(wasm))
}

fn print_notice(notice: OpenNotice) {
    let is_note = matches!(notice, OpenNotice::Waiting { .. } | OpenNotice::ConfigWasEmpty { .. });
    print_error(if is_note { "note" } else { "warning" }, &notice);
}

fn completions(shell: clap_complete::Shell) -> anyhow::Result<ExitStatus> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut called::shown_command(), program::name(), &mut script);
    done(print(&script))
}

fn man_pages(directory: &Path, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let context = || format!("cannot write the man pages to `{}`", directory.display());
    let new_files = NewFiles::new(data_dir.made_files(), [], "name another directory");
    let new_files = new_files.replace_only("a man page of this program", |there| {
        // Node.js has a page `node.1` too.
        let title = format!("\n.TH {} ", there.path.file_stem().unwrap_or_default().display());
        std::fs::read_to_string(there.path).is_ok_and(|page| page.contains(&title))
    });
    std::fs::create_dir_all(directory).with_context(context)?;
    let pages = tempfile::tempdir().with_context(context)?;
    clap_mangen::generate_to(called::command(), &pages).with_context(context)?;
    for page in std::fs::read_dir(&pages).with_context(context)? {
        let page = page.with_context(context)?;
        let text = std::fs::read(page.path()).with_context(context)?;
        new_files.write(&directory.join(page.file_name()), &text).with_context(context)?;
    }
    Ok(ExitStatus::Done)
}
