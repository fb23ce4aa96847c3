//! Guests that the command line names: a stored module, or a file.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use super::print_error;
use compute_agents::known::KnownProgram;
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::node_files::read_up_to;
use compute_base::text::{nearest_word, shell_line};
use compute_jobs::job::{BUILT_IN, BuiltInModule, built_in_named};
use compute_jobs::modules::{ModuleKey, ModuleName, StoredError, StoredModules};
use compute_remote::modules::{ShowModule, download};
use compute_remote::{LocalName, Session};
use compute_rerun::{GuestError, GuestReader, Verifier};
use compute_runner::batch::{BatchJob, GuestSource};
use compute_sandbox::library::{OtherFunction, linked_function};
use compute_sandbox::{
    ComponentSummary, GateReport, LimitName, MeterFor, MeteredModule, ModuleFormat, PrepareError,
    Refusal, THIS_PROGRAM, format_of,
};

/// Bytes that are read of a file: more than any limit admits, so that the report names the other
/// broken rules too.
const READ_BYTES_MAX: u64 = 4 * LimitName::ModuleBytes.limit().highest;

pub enum NamedModule {
    Stored(Digest),
    /// A module in the binary or text format, as it was read.
    File(Vec<u8>),
}

impl From<NamedModule> for GuestSource {
    fn from(module: NamedModule) -> Self {
        match module {
            NamedModule::Stored(digest) => Self::Stored(digest),
            NamedModule::File(bytes) => Self::Module(Binary(bytes)),
        }
    }
}

/// Finds `module`. A module that the owner has named takes precedence over a file of that name.
pub fn find(module: &OsStr, stored: &StoredModules) -> anyhow::Result<NamedModule> {
    Ok(match find_unless_file(module, stored)? {
        Some(digest) => NamedModule::Stored(digest),
        None => NamedModule::File(read(module.as_ref())?),
    })
}

/// Does the same, and returns `None` instead of reading a file.
pub fn find_unless_file(module: &OsStr, stored: &StoredModules) -> anyhow::Result<Option<Digest>> {
    let (key, file) =
        (module.to_str().and_then(|text| text.parse::<ModuleKey>().ok()), Path::new(module));
    match key.map(|key| find_stored(&key, stored)) {
        Some(Ok(digest)) => Ok(Some(digest)),
        Some(Err(StoredError::NotFound(key))) if !file.exists() || file.is_dir() => {
            let remedy = match KnownProgram::named(&key.to_string()) {
                Some(known) => format!("`node module get {}` fetches it", known.name),
                None => {
                    let directory = stored.directory().display();
                    let guess = corrected_command(&key, stored);
                    format!("`node module list` shows what `{directory}` has{guess}")
                }
            };
            bail!("there is neither a stored module nor a file `{key}`; {remedy}")
        }
        Some(Err(StoredError::NotFound(_))) | None => Ok(None),
        Some(Err(error)) => Err(error.into()),
    }
}

/// Finds `module` like [`find`], or else among the modules of the command's remote. If both have
/// the name, it must mean the same module.
pub fn find_anywhere(module: &OsStr, session: &Session) -> anyhow::Result<NamedModule> {
    let key = module.to_str().and_then(|text| text.parse::<ModuleKey>().ok());
    match (find(module, &session.node.modules()?), session.remote.as_ref(), key) {
        (Err(_), Some(_), Some(ModuleKey::Digest(digest))) => Ok(NamedModule::Stored(digest)),
        (Err(error), Some(remote), Some(key)) if !Path::new(module).exists() => {
            let found = remote.api()?.call(&ShowModule { module: key });
            Ok(NamedModule::Stored(found.context(error.to_string())?.digest))
        }
        (Ok(found), Some(remote), Some(ModuleKey::Name(name))) => {
            if let Some(name) = local_name(name, &found) {
                remote.require_same(name);
            }
            Ok(found)
        }
        (found, ..) => found,
    }
}

/// Returns `None` for a name that cannot mean a module of a remote.
fn local_name(name: ModuleName, found: &NamedModule) -> Option<LocalName> {
    let known = KnownProgram::named(name.as_str());
    match found {
        // The command chooses the interpreter of a script, and not its user.
        NamedModule::Stored(digest) if known.is_some_and(|it| it.has_digest(digest)) => None,
        NamedModule::Stored(digest) => Some(LocalName::Module { name, digest: *digest }),
        NamedModule::File(_) if [".wasm", ".wat"].iter().any(|it| name.as_str().ends_with(it)) => {
            None
        }
        NamedModule::File(bytes) => Some(LocalName::File { name, digest: Digest::of(bytes) }),
    }
}

/// Turns a text or a component in a job into its module, so that many runs need that only once.
pub fn link(job: &mut BatchJob, session: &Session) -> anyhow::Result<()> {
    if let GuestSource::Module(Binary(bytes)) = &mut job.guest
        && format_of(bytes) != Ok(ModuleFormat::Binary)
    {
        let linked = reader(session)?.compiler().to_binary(&session.node.config()?.gate, bytes);
        *bytes = linked.map_err(|error| unusable(job.guest_name.as_ref(), error.into()))?;
    }
    Ok(())
}

/// Refuses a [linked](link) guest that would run another function than the job names: by
/// `invoked`, or else by its first argument.
pub fn check_function(
    job: &BatchJob,
    invoked: Option<&str>,
    session: &Session,
) -> anyhow::Result<()> {
    let name = &job.guest_name;
    let own = match (&job.guest, invoked) {
        (GuestSource::Module(wasm), Some(function)) => {
            return check_has_functions(&wasm.0, name, function);
        }
        (GuestSource::Stored(digest), Some(function)) => {
            return check_has_functions(&read_anywhere(digest, session)?, name, function);
        }
        (GuestSource::Module(wasm), None) => linked_function(&wasm.0).map(str::to_owned),
        // A remote checks a module that is not stored here.
        (GuestSource::Stored(digest), None) if !job.args.0.is_empty() => {
            session.node.modules()?.linked_function(digest)?
        }
        _ => None,
    };
    let checked = OtherFunction::check(&own.unwrap_or_default(), &job.args.0);
    checked.with_context(|| format!("cannot run `{name}`"))
}

/// Returns a module of this node, or else of the command's remote.
fn read_anywhere(digest: &Digest, session: &Session) -> anyhow::Result<Vec<u8>> {
    match (session.node.modules()?.read(digest), &session.remote) {
        (Err(StoredError::NotFound(_)), Some(remote)) => {
            let api = remote.api()?;
            api.runtime.block_on(download(&api.client, digest))
        }
        (stored, _) => Ok(stored?),
    }
}

pub fn check_has_functions(linked: &[u8], name: &str, function: &str) -> anyhow::Result<()> {
    match linked_function(linked) {
        Some(own) => ensure!(
            own == function,
            "cannot invoke `{function}`: `{name}` has its driver already, which does not call \
            that function; omit --invoke, or name the library's own file"
        ),
        None => ensure!(
            !ComponentSummary::of(linked).functions.is_empty(),
            "cannot invoke `{function}`: `{name}` is a core module, a command or a handler; omit \
            --invoke, add --driver, or build a component whose world exports only functions"
        ),
    }
    Ok(())
}

/// Finds a stored or built-in module. A name that a token has set never hides a file, a built-in
/// module or a known program: the owner would run the token's module on the owner's files.
fn find_stored(key: &ModuleKey, stored: &StoredModules) -> Result<Digest, StoredError> {
    let digest = stored.find(key)?;
    let ModuleKey::Name(name) = key else { return Ok(digest) };
    let built_in = built_in_named(name.as_str()).map(BuiltInModule::digest);
    let hides_another = match (built_in, KnownProgram::named(name.as_str())) {
        (Some(built_in), _) => built_in != digest,
        (None, Some(known)) => !known.has_digest(&digest),
        (None, None) => Path::new(name.as_str()).is_file(),
    };
    if !hides_another || stored.is_named_by_owner(name, &digest)? {
        return Ok(digest);
    }
    let why = "a token has set this name; to run that module, name its digest";
    print_error("note", &format_args!("ignoring the stored module `{name}`: {why} {digest}"));
    built_in.ok_or_else(|| StoredError::NotFound(key.clone()))
}

/// Adds the directory that was searched, if there is no such module.
pub fn not_found(error: StoredError, stored: &StoredModules) -> anyhow::Error {
    match error {
        StoredError::NotFound(key) => no_module(&key, stored),
        error => error.into(),
    }
}

pub fn no_module(key: &ModuleKey, stored: &StoredModules) -> anyhow::Error {
    let directory = stored.directory().display();
    anyhow::anyhow!(
        "no module `{key}` is stored in `{directory}`; `node module list` shows the stored \
        modules"
    )
}

/// Returns the end of a message with this command, if a module has nearly the name `key`.
pub fn corrected_command(key: &ModuleKey, stored: &StoredModules) -> String {
    let typed = key.to_string();
    // A name that a token has set must not attract the owner's files.
    let owned = stored.names_by_owner();
    let file = ["wasm", "wat"].map(|extension| format!("{typed}.{extension}"));
    let file = file.iter().map(String::as_str).find(|file| Path::new(file).is_file());
    let names =
        owned.iter().map(ModuleName::as_str).chain(BUILT_IN.iter().map(|module| module.name));
    let meant = file.or_else(|| nearest_word(&typed, names)).filter(|meant| *meant != typed);
    let mut words = Vec::from_iter(std::env::args_os().skip(1));
    let is_typed = |word: &OsString| *word == *typed || *word == *format!("--module={typed}");
    let Some((meant, at)) = meant.zip(words.iter().position(is_typed)) else {
        return String::new();
    };
    words[at] = if words[at] == *typed { meant.into() } else { format!("--module={meant}").into() };
    format!("; for `{meant}`, use `node {}`", shell_line(words))
}

/// Opens the reader for the modules of a data directory.
pub fn reader(session: &Session) -> anyhow::Result<GuestReader> {
    let reader = GuestReader::new(
        Path::new(THIS_PROGRAM),
        session.node.modules()?,
        session.node.config()?.gate,
    )?;
    Ok(reader.with_parts(session.proof_parts()))
}

/// Opens a [`reader`] that meters no guest whose code is here.
pub fn caching_reader(session: &Session) -> anyhow::Result<GuestReader> {
    Ok(reader(session)?.with_caches(session.node.code_caches()))
}

/// Creates the verifier, which uses the compiled code in the data directory.
pub fn verifier(session: &Session) -> Verifier {
    Verifier::with_caches(THIS_PROGRAM, session.node.code_caches())
}

/// Meters the guest that `--module` names.
pub fn meter(
    reader: &GuestReader,
    purpose: MeterFor,
    module: &OsStr,
) -> anyhow::Result<MeteredModule> {
    let metered = reader.meter(purpose, bytes_of(reader, module)?);
    metered.map_err(|error| unusable(module, error.into()))
}

pub fn bytes_of(reader: &GuestReader, module: &OsStr) -> anyhow::Result<Vec<u8>> {
    match find(module, reader.stored())? {
        NamedModule::Stored(digest) => {
            reader.stored().read(&digest).map_err(|error| unusable(module, error.into()))
        }
        NamedModule::File(bytes) => Ok(bytes),
    }
}

pub fn unusable(module: &OsStr, error: GuestError) -> anyhow::Error {
    let name = Path::new(module).display();
    match error {
        GuestError::Prepare(PrepareError::Refused(report)) => {
            anyhow::anyhow!("`{name}` is refused {}", first(&report))
        }
        error => anyhow::Error::from(error).context(format!("cannot use `{name}`")),
    }
}

/// Returns the first rule that a module breaks, and a remedy.
fn first(report: &GateReport) -> String {
    let first = report.refusals.first();
    let line = |(first, reason): (&Refusal, _)| format!("[{}]: {reason}", first.code());
    first.zip(report.reason()).map(line).unwrap_or_default()
}

/// Returns the default name of an uploaded module: `word-count` for `dist/Word Count.wasm`.
pub fn name_of_file(file: &Path) -> anyhow::Result<ModuleName> {
    let refusal = |why: &str| {
        anyhow::anyhow!("cannot name a module after `{}`: {why}; give a --name", file.display())
    };
    let is_stdin = ["-", "/dev/stdin"].iter().any(|name| file == Path::new(name));
    if is_stdin || file.exists() && !file.is_file() {
        return Err(refusal("it is not a regular file"));
    }
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    default_name(&name).map_err(|why| refusal(&why))
}

/// Returns the name of a module whose file has this name, or the reason why it gets none.
pub fn default_name(file_name: &str) -> Result<ModuleName, String> {
    let name = file_name.to_ascii_lowercase().replace([' ', '@'], "-");
    let name = name.strip_suffix(".wasm").or_else(|| name.strip_suffix(".wat")).unwrap_or(&name);
    if built_in_named(name).is_some() || KnownProgram::named(name).is_some() {
        return Err(format!("it would replace the node's own `{name}`"));
    }
    name.parse::<ModuleName>().map_err(|error| error.to_string())
}

/// Reads a module in any format.
pub fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    read_up_to(file, READ_BYTES_MAX).with_context(|| format!("cannot read `{}`", file.display()))
}
