//! `node proof`.

mod any;
mod outputs;
mod check;
mod page;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use clap::Subcommand;
use serde_json::{Value, json};

use self::any::{AnyProof, NotValid, ProofFile};
use self::check::{CHECK_EXAMPLES, CheckArgs};
pub use self::outputs::{digest_at, false_output_beside};
use self::page::{PAGE_EXAMPLES, PageArgs};
use super::{ExitStatus, print, print_error, printable};
use compute_base::digest::Digest;
use compute_base::key::{KeyName, KeyOwner, KnownKeys, PublicKey};
use compute_base::time::timestamp;
use compute_batch::Session;
use compute_proof::{Claim, DecodeError, SliceProof, likely_args};
use compute_slices::job::OwnerName;

#[derive(Subcommand)]
pub enum ProofCommand {
    /// Show who signed a proof, what was run, and whether your files match it
    #[command(after_help = CHECK_EXAMPLES)]
    Check(CheckArgs),
    /// Print the content of a proof file
    #[command(after_help = "Examples:\n  node proof show lake.webp.proof\n  \
        node proof show --json lake.webp.proof > PROOF.json")]
    Show {
        /// A proof in binary or JSON format, a certificate, or the proof of a video or a split job
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Print the proof as JSON
        #[arg(long)]
        json: bool,
    },
    /// Write a page that checks a proof in a browser, for a buyer without a node
    #[command(after_help = PAGE_EXAMPLES)]
    Page(PageArgs),
    /// Check that proofs and certificates are well formed and signed, and show the signer; no slice
    /// is run
    #[command(after_help = VALIDATE_EXAMPLES)]
    Validate {
        /// A proof in binary or JSON format, a certificate, or the proof of a video or a split job
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// The required signer: a public key, the name of a trusted key, or `self` for this node
        #[arg(long, value_name = "KEY|NAME")]
        signer: Option<String>,
        /// Print one JSON object a line instead
        #[arg(long)]
        json: bool,
    },
}

pub const PROOF_EXAMPLES: &str = "\
Examples:
  node proof check lake.webp.proof --input lake.jpg --output lake.webp
  node proof page lake.webp.proof --input lake.jpg
  node proof show lake.webp.proof
  node proof validate proofs/*.proof";

const VALIDATE_EXAMPLES: &str = "\
Examples:
  node proof validate proofs/*.proof
  node proof validate --signer self lake.webp.proof
  node proof validate --signer studio-b --json PROOF.json

A valid proof is exactly what its signer signed. To check that its claim is true, run the job again
with `node verify`.

Exit codes: 0 all valid, 1 some are not, 2 an error.";

pub fn main(command: ProofCommand, session: &Session) -> anyhow::Result<ExitStatus> {
    match command {
        ProofCommand::Check(args) => check::check(&args, session),
        ProofCommand::Show { file, json } => show(&file, json),
        ProofCommand::Page(args) => page::write(&args, session),
        ProofCommand::Validate { files, signer, json } => {
            validate(&files, signer.as_deref(), json, session)
        }
    }
}

fn show(file: &Path, json: bool) -> anyhow::Result<ExitStatus> {
    let content = AnyProof::read(file).map_err(anyhow::Error::from);
    let content = content.and_then(|content| content.map_err(|error| anyhow!(error.why)));
    let content = content.with_context(|| format!("cannot read proof `{}`", file.display()))?;
    let shown = match (&content, json) {
        (AnyProof::Job(ProofFile::Proof(proof)), false) => describe(proof),
        (AnyProof::Job(ProofFile::Proof(proof)), true) => format!("{:#}\n", proof.to_json()),
        (AnyProof::Job(ProofFile::Certificate(certificate)), false) => {
            let owners = certificate.proofs().iter();
            let owners = owners.map(|it| {
                format!("owner     {}, {}, pay {}\n", it.owner, it.proof.signer(), it.pay)
            });
            let signer = format!("certified {}\n", certificate.signer());
            describe(content.proof()) + &owners.collect::<String>() + &signer
        }
        (AnyProof::Job(ProofFile::Certificate(certificate)), true) => {
            let proofs = certificate.proofs().iter();
            let owners: Vec<Value> = proofs
                .map(|it| json!({ "owner": it.owner, "pay": it.pay, "proof": it.proof.to_json() }))
                .collect();
            format!("{:#}\n", json!({ "signer": certificate.signer(), "owners": owners }))
        }
        (AnyProof::Video(video), false) => {
            let jobs = video.proofs().map(|proof| format!("\n{}", describe(proof)));
            format!("video     {}\n{}", printable(&video.to), jobs.collect::<String>())
        }
        (AnyProof::Video(video), true) => {
            let jobs: Vec<Value> = video.proofs().map(|proof| json!(proof.to_json())).collect();
            format!(
                "{:#}\n",
                json!({ "to": video.to, "signer": video.last.signer(), "jobs": jobs })
            )
        }
        (AnyProof::Split(split), false) => {
            let jobs = split.proofs().map(|proof| format!("\n{}", describe(proof)));
            format!("{}\n{}", check::steps(split), jobs.collect::<String>())
        }
        (AnyProof::Split(split), true) => {
            let parts: Vec<_> = split.parts.iter().map(SliceProof::to_json).collect();
            let reduce = split.reduce.as_ref().map(SliceProof::to_json);
            let shown = json!({
                "split_bytes": split.part_bytes, "records": split.rules, "parts": parts,
                "reduce": reduce,
            });
            format!("{shown:#}\n")
        }
    };
    print(shown.as_bytes())?;
    Ok(ExitStatus::Done)
}

/// Reads a proof, or the first one of a certificate.
pub fn read(file: &Path) -> std::io::Result<Result<SliceProof, DecodeError>> {
    Ok(ProofFile::read(file)?.map(|content| content.proof().clone()))
}

/// Returns the claims of all jobs in a proof file.
pub fn claims_in(file: &Path) -> anyhow::Result<Vec<Claim>> {
    let content = AnyProof::read(file)?.map_err(|error| anyhow!(error.why))?;
    Ok(content.proofs().into_iter().map(|proof| proof.claim().clone()).collect())
}

/// Returns the file in the directory of a proof that its program has read. Returns `None` if `file`
/// is no proof.
pub fn input_beside(file: &Path) -> Option<PathBuf> {
    let proof = read(file).ok()?.ok()?;
    page::beside(file, proof.job().input)
}

/// Returns the arguments of the run that a proof is about, if this node has made it, or if they are
/// usual ones.
pub fn known_args(proof: &SliceProof, session: &Session) -> Option<Vec<u8>> {
    let kept = session.proof_parts().text_of_anyone(&proof.job().args);
    kept.or_else(|| likely_args(proof.job()))
}

fn validate(
    files: &[PathBuf],
    signer: Option<&str>,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let owners = session.keyring().owners()?;
    let wanted = signer.map(|signer| RequiredSigner::find(signer, &owners)).transpose()?;
    let mut end = ExitStatus::Done;
    for file in files {
        let checked = match AnyProof::read(file) {
            Err(error) => {
                print_error(
                    "error",
                    &format_args!("cannot read proof `{}`: {error}", file.display()),
                );
                FileVerdict::Unreadable(error.to_string())
            }
            Ok(Err(NotValid { code, why })) => FileVerdict::NotValid { code, why },
            Ok(Ok(content)) => FileVerdict::of(&content, &owners, wanted.as_ref()),
        };
        let line = if json { checked.json(file).to_string() } else { checked.text(file) };
        if !line.is_empty() {
            print(format!("{line}\n").as_bytes())?;
        }
        end = end.max(checked.end());
    }
    Ok(end)
}

struct RequiredSigner<'a> {
    said: &'a str,
    keys: Vec<PublicKey>,
}

impl<'a> RequiredSigner<'a> {
    fn find(said: &'a str, owners: &KnownKeys) -> anyhow::Result<Self> {
        let keys = if said == "self" {
            owners.own.iter().chain(&owners.former).copied().collect()
        } else if let Ok(key) = said.parse::<PublicKey>() {
            vec![key]
        } else if let Some(trusted) =
            said.parse::<KeyName>().ok().and_then(|name| owners.trusted.named(&name))
        {
            trusted.keys().copied().collect()
        } else {
            bail!(
                "`{said}` is neither a public key (64 lowercase hexadecimal digits) nor the name \
                of a trusted one; `node key trust list` shows those that are"
            )
        };
        Ok(Self { said, keys })
    }
}

/// Result of checking one file.
enum FileVerdict {
    Valid {
        signer: PublicKey,
        owner: KeyOwner,
        claim: Digest,
        /// The owners in a certificate, and the keys of their machines.
        machines: Vec<(OwnerName, PublicKey)>,
        /// Further signers of the jobs of a video.
        others: Vec<(PublicKey, KeyOwner)>,
    },
    NotValid {
        code: &'static str,
        why: String,
    },
    Unreadable(String),
}

impl FileVerdict {
    fn of(content: &AnyProof, owners: &KnownKeys, wanted: Option<&RequiredSigner<'_>>) -> Self {
        let (signer, machines) = match content {
            AnyProof::Job(ProofFile::Certificate(certificate)) => {
                let proofs = certificate.proofs().iter();
                let machines = proofs.map(|it| (it.owner.clone(), it.proof.signer()));
                (certificate.signer(), machines.collect())
            }
            _ => (content.proof().signer(), Vec::new()),
        };
        let others = content.other_signers();
        if let Some(wanted) = wanted
            && let Some(key) =
                [&signer].into_iter().chain(&others).find(|key| !wanted.keys.contains(key))
        {
            let what = if *key == signer { "it" } else { "one of its jobs" };
            let owner = describe_owner(&owners.of(key));
            let why = format!("{what} is signed by {key} ({owner}), not by `{}`", wanted.said);
            return Self::NotValid { code: "other_signer", why };
        }
        let (owner, claim) = (owners.of(&signer), content.proof().claim_digest());
        let others = others.into_iter().map(|key| (key, owners.of(&key))).collect();
        Self::Valid { signer, owner, claim, machines, others }
    }

    fn end(&self) -> ExitStatus {
        match self {
            Self::Valid { .. } => ExitStatus::Done,
            Self::NotValid { .. } => ExitStatus::No,
            Self::Unreadable(_) => ExitStatus::Error,
        }
    }

    /// Formats the result. An unreadable file has no result, so its text is empty.
    fn text(&self, file: &Path) -> String {
        let said = match self {
            Self::Valid { signer, owner, machines, others, .. } => {
                let machine = |(owner, key): &(OwnerName, PublicKey)| format!("{owner} ({key})");
                let machines: Vec<String> = machines.iter().map(machine).collect();
                let agreed = match machines.is_empty() {
                    true => String::new(),
                    false => format!("; it is the result of {}", machines.join(" and ")),
                };
                let other =
                    |(key, owner): &(_, _)| format!(" and {key} ({})", describe_owner(owner));
                let others: String = others.iter().map(other).collect();
                format!("valid, signed by {signer} ({}){others}{agreed}", describe_owner(owner))
            }
            Self::NotValid { why, .. } => format!("not valid: {why}"),
            Self::Unreadable(_) => return String::new(),
        };
        printable(&format!("{}: {said}", file.display()))
    }

    fn json(&self, file: &Path) -> Value {
        let file = file.to_string_lossy();
        match self {
            Self::Valid { signer, owner, claim, machines, others } => {
                let (owner, name) = match owner {
                    KeyOwner::ThisNode => ("this_node", None),
                    KeyOwner::ThisNodeFormerly => ("this_node_formerly", None),
                    KeyOwner::Trusted(name) => ("trusted", Some(name)),
                    KeyOwner::TrustedFormerly(name) => ("trusted_formerly", Some(name)),
                    KeyOwner::Unknown => ("unknown", None),
                };
                let machine = |(owner, key): &(OwnerName, PublicKey)| json!({ "owner": owner, "signer": key });
                let machines: Vec<Value> = machines.iter().map(machine).collect();
                let mut verdict = json!({
                    "file": file,
                    "valid": true,
                    "signer": signer,
                    "owner": owner,
                    "name": name,
                    "claim": claim,
                });
                if !machines.is_empty() {
                    verdict["machines"] = machines.into();
                }
                if !others.is_empty() {
                    verdict["other_signers"] = others.iter().map(|(key, _)| json!(key)).collect();
                }
                verdict
            }
            Self::NotValid { code, why } => {
                json!({ "file": file, "valid": false, "code": code, "message": why })
            }
            Self::Unreadable(why) => {
                json!({ "file": file, "error": { "code": "proof_unreadable", "message": why } })
            }
        }
    }
}

fn describe_owner(owner: &KeyOwner) -> String {
    match owner {
        KeyOwner::ThisNode => "this node".to_owned(),
        KeyOwner::ThisNodeFormerly => "this node, with a former key".to_owned(),
        KeyOwner::Trusted(name) => format!("trusted as {name}"),
        KeyOwner::TrustedFormerly(name) => format!("trusted as {name}, with a former key"),
        KeyOwner::Unknown => "an unknown key".to_owned(),
    }
}

fn describe(proof: &SliceProof) -> String {
    let (job, observed) = (proof.job(), proof.observed());
    let limits = job.limits;
    let mut lines = vec![
        ("slice id", proof.slice_id().to_string()),
        ("workload", job.workload.clone()),
        ("module", job.module.to_string()),
        ("input", format!("{}, {} bytes", job.input.blake3, job.input.bytes)),
        ("args", job.args.to_string()),
    ];
    let world = &job.world;
    let seed = world.seed.map_or_else(|| "that of the job".to_owned(), |seed| seed.to_string());
    lines.extend([
        ("env", world.environment.to_string()),
        ("time", timestamp(world.time_unix_ms)),
        ("seed", seed),
        (
            "names",
            [std::slice::from_ref(&world.input_name), &world.asset_names].concat().join(", "),
        ),
        ("from", world.output.clone()),
    ]);
    lines.extend(job.assets.iter().map(|asset| ("asset", asset.to_string())));
    lines.extend([
        ("profile", job.profile.to_string()),
        (
            "limits",
            format!(
                "gas {}, memory {} bytes, output {} bytes",
                limits.gas, limits.memory_bytes, limits.output_bytes
            ),
        ),
        ("outcome", proof.outcome().to_string()),
        ("proof", proof.proof().map_or_else(|| "none".to_owned(), |hash| hash.to_string())),
        ("output", format!("{}, {} bytes", proof.output().blake3, proof.output().bytes)),
        ("gas", proof.claim().gas().to_string()),
        ("claim", proof.claim_digest().to_string()),
        (
            "observed",
            format!("{} us, memory {} bytes", observed.duration_us, observed.memory_bytes),
        ),
        ("engine", observed.engine.clone()),
        ("started", timestamp(observed.started_unix_ms)),
        ("signer", proof.signer().to_string()),
    ]);
    lines.into_iter().map(|(name, value)| format!("{name:<10}{}\n", printable(&value))).collect()
}
