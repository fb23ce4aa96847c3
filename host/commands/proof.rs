//! `node proof`.

mod read;
mod check;
mod privacy;
mod disclosure;
mod pack;
mod page;
mod member;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use clap::Subcommand;
use serde_json::{Value, json};

use self::check::{CHECK_EXAMPLES, CheckArgs};
pub use self::disclosure::{Disclosure, DisclosureArgs};
use self::member::{MEMBER_EXAMPLES, MemberProofArgs};
pub use self::pack::write_pack;
use self::pack::{PACK_EXAMPLES, PackArgs};
use self::page::{PAGE_EXAMPLES, PageArgs};
use self::read::{ReadResult, SignedResult, read_each, report};
use super::{ExitStatus, print, print_error, print_one, printable};
use crate::proof_args::ProofArgs;
use crate::verdict::colored;
use compute_agents::{Journal, OutsideChange, notebook_of};
use compute_base::key::KeyOwner;
use compute_base::time::timestamp;
use compute_interface::terminal::is_broken_pipe;
use compute_layout::{PartRole, Verdict};
use compute_proof::{Claim, SliceProof};
use compute_remote::Session;
use compute_verifier::{
    AnyProof, CheckDepth, Evidence, EvidenceKind, HeldFiles, NotValid, OpenedResult, PartStatus,
    ProofFile, Signers,
};

#[derive(Subcommand)]
pub enum ProofCommand {
    /// Show who signed a proof, what was run, and whether your files match it
    #[command(after_help = CHECK_EXAMPLES)]
    Check(CheckArgs),
    /// Print the content of a proof file
    #[command(after_help = "Examples:\n  node proof show lake.webp.proof\n  \
        node proof show --json lake.webp.proof > PROOF.json\n  \
        node proof show work --ipynb > work.ipynb")]
    Show {
        /// A proof of any kind, a certificate, a pack, a page, a session, or a directory of them
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Print the proof as JSON
        #[arg(long)]
        json: bool,
        /// Print a session as a Jupyter notebook
        #[arg(long, conflicts_with = "json")]
        ipynb: bool,
    },
    /// Write one ZIP file with a proof and all that `node verify` needs for it
    #[command(after_help = PACK_EXAMPLES)]
    Pack(Box<PackArgs>),
    /// Write a page that checks a proof in a browser, for a buyer without a node
    #[command(after_help = PAGE_EXAMPLES)]
    Page(PageArgs),
    /// Print the proof of the cluster member that ran a job, as JSON
    #[command(after_help = MEMBER_EXAMPLES)]
    Member(MemberProofArgs),
    /// Check that proofs and certificates are well formed and signed, and show the signer; no slice
    /// is run
    #[command(after_help = VALIDATE_EXAMPLES)]
    Validate {
        /// A proof of any kind, a certificate, a pack, a page, a session, or a directory of them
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
  node proof pack lake.webp.proof lake.jpg
  node proof page lake.webp.proof --input lake.jpg
  node proof show lake.webp.proof
  node proof validate proofs/*.proof";

const VALIDATE_EXAMPLES: &str = "\
Examples:
  node proof validate proofs/*.proof
  node proof validate --signer self lake.webp.proof
  node proof validate --signer studio-b --json PROOF.json

A valid proof is exactly what its signer signed, and has no false output beside it. To check that
its claim is true, run the job again with `node verify`.

Exit codes: 0 all valid, 1 some are not, 2 an error.";

pub fn main(command: ProofCommand, session: &Session) -> anyhow::Result<ExitStatus> {
    match command {
        ProofCommand::Check(args) => check::check(&args, session),
        ProofCommand::Show { file, ipynb: true, .. } => show_notebook(&file, session),
        ProofCommand::Show { file, json, .. } => {
            read_each(&file, None, session, |read| show(read, json))
        }
        ProofCommand::Pack(args) => pack::write(&args, session),
        ProofCommand::Page(args) => page::write(&args, session),
        ProofCommand::Member(args) => member::fetch(&args, session),
        ProofCommand::Validate { files, signer, json } => {
            validate(&files, signer.as_deref(), json, session)
        }
    }
}

fn show_notebook(directory: &Path, session: &Session) -> anyhow::Result<ExitStatus> {
    let name = directory.display();
    let files = HeldFiles { proof: directory.to_owned(), ..HeldFiles::default() };
    let source = OpenedResult::open(files, ProofArgs::default().job_parts(session)?)?;
    let journal = Journal::of(&source.files.proof)
        .with_context(|| format!("--ipynb needs a session, and `{name}` has no `.session`"))?;
    let notebook = compare_journal(&source, session).and_then(|it| notebook_of(&journal, &it));
    let notebook = notebook.with_context(|| format!("cannot show session `{name}`"))?;
    print(format!("{notebook:#}\n").as_bytes())?;
    Ok(ExitStatus::Done)
}

/// Fails unless the steps of a session are those of its proofs. Its present files do not count.
/// Returns the changes from outside.
fn compare_journal(source: &OpenedResult, session: &Session) -> anyhow::Result<Vec<OutsideChange>> {
    let evidence = Evidence::read(source.files.clone(), &source.parts)?;
    let signers = Signers::new(session, None)?;
    let mut report = compute_verifier::check(&evidence, &signers, CheckDepth::Files);
    report.parts.retain(|part| part.file.is_none());
    if let Some(why) = report.objection().as_ref().and_then(Verdict::why) {
        bail!(source.with_names(why));
    }
    Ok(match evidence.kind {
        EvidenceKind::Session { from_outside, .. } => from_outside,
        _ => Vec::new(),
    })
}

fn show(read: ReadResult, json: bool) -> anyhow::Result<ExitStatus> {
    let ReadResult { name, is_one_of_many, signed } = read;
    let signed = match signed.map_err(|it| it.to_string()).and_then(|it| it.map_err(|it| it.why)) {
        Ok(signed) => signed,
        Err(why) => {
            print_error("error", &format_args!("cannot read proof `{name}`: {why}"));
            return Ok(ExitStatus::Error);
        }
    };
    let shown = describe_all(&signed, json);
    let shown = match (is_one_of_many, json) {
        (false, _) => shown,
        (true, false) => format!("file      {}\n{shown}\n", printable(name)),
        (true, true) => format!("{}\n", json!({ "file": name, "proof": shown.parse::<Value>()? })),
    };
    print(shown.as_bytes())?;
    let status = report(name, signed.objection.as_ref());
    let has_other_output = signed.checked.report.has(PartRole::Output, PartStatus::Refuted);
    if has_other_output && !is_one_of_many && signed.checked.unpacked.is_none() {
        print_error("note", &"to show a proof without its files, copy it to another directory");
    }
    Ok(status)
}

fn describe_all(SignedResult { content, checked, .. }: &SignedResult, json: bool) -> String {
    let is_session = matches!(checked.evidence.kind, EvidenceKind::Session { .. });
    let steps = checked.evidence.jobs.iter().map(|job| &job.proof);
    match (content, json) {
        (_, false) if is_session => {
            let step = |(proof, number)| format!("step      {number}\n{}", describe(proof));
            steps.zip(1..).map(step).collect::<Vec<_>>().join("\n")
        }
        (_, true) if is_session => {
            format!("{:#}\n", json!({ "steps": Vec::from_iter(steps.map(SliceProof::to_json)) }))
        }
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
    }
}

/// Returns the claims of all jobs in a proof file.
pub fn claims_in(file: &Path) -> anyhow::Result<Vec<Claim>> {
    let content = AnyProof::read(file)?.map_err(|error| anyhow!(error.why))?;
    Ok(content.proofs().into_iter().map(|proof| proof.claim().clone()).collect())
}

fn validate(
    files: &[PathBuf],
    signer: Option<&str>,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let signers = Signers::new(session, signer)?;
    let mut end = ExitStatus::Done;
    let mut each = |ReadResult { name: file, signed, .. }: ReadResult| {
        let objection = signed.iter().flatten().find_map(|signed| signed.objection.clone());
        let checked = signed.map(|signed| valid(file, &signed?, &signers));
        let (object, line) = match checked {
            Ok(Ok((mut object, line))) => {
                if let Some(verdict) = &objection {
                    object["message"] = json!(verdict.why());
                }
                end = end.max(report(file, objection.as_ref()));
                (object, line)
            }
            Ok(Err(NotValid { code, why })) => {
                end = end.max(ExitStatus::No);
                let object = json!({ "file": file, "valid": false, "code": code, "message": why });
                (object, format!("not valid: {why}"))
            }
            Err(error) => {
                end = ExitStatus::Error;
                print_error("error", &format_args!("cannot read proof `{file}`: {error}"));
                let error = json!({ "code": "proof_unreadable", "message": error.to_string() });
                (json!({ "file": file, "error": error }), String::new())
            }
        };
        if json {
            print_one(json, &object, "")?;
        } else if !line.is_empty() {
            let line = printable(&line);
            let shown = ["valid", "not valid"].iter().find_map(|word| colored(&line, word));
            print(format!("{}: {}\n", printable(file), shown.unwrap_or(line)).as_bytes())?;
        }
        Ok(end)
    };
    let mut worst = ExitStatus::Done;
    for path in files {
        let status = read_each(path, None, session, &mut each).or_else(|error| {
            if is_broken_pipe(&error) {
                return Err(error);
            }
            let signed = Err(std::io::Error::other(format!("{error:#}")));
            each(ReadResult { name: &path.to_string_lossy(), is_one_of_many: false, signed })
        });
        worst = worst.max(status?);
    }
    Ok(worst.max(end))
}

/// Describes a valid proof for programs and for people, if it has the required signer.
fn valid(
    file: &str,
    signed: &SignedResult,
    signers: &Signers,
) -> Result<(Value, String), NotValid> {
    let (proof, keys) = (&signed.content, &signed.checked.evidence.signers);
    let signature = signers.check(keys);
    if signature.status != PartStatus::Confirmed {
        return Err(NotValid { code: "other_signer", why: signature.detail });
    }
    if let (Some(Verdict::Disagree(why)), _) | (Some(Verdict::NotComparable(why)), Some(_)) =
        (&signed.objection, signed.checked.unpacked)
    {
        return Err(NotValid { code: "false_file", why: why.clone() });
    }
    let (owner, name) = match signers.owners.of(&keys[0]) {
        KeyOwner::ThisNode => ("this_node", None),
        KeyOwner::ThisNodeFormerly => ("this_node_formerly", None),
        KeyOwner::Trusted(name) => ("trusted", Some(name)),
        KeyOwner::TrustedFormerly(name) => ("trusted_formerly", Some(name)),
        KeyOwner::Unknown => ("unknown", None),
    };
    let mut object = json!({
        "file": file, "valid": true, "signer": keys[0], "owner": owner, "name": name,
        "claim": proof.proof().claim_digest(),
    });
    let mut line = format!("valid, {}", signature.detail);
    if let AnyProof::Job(ProofFile::Certificate(certificate)) = proof {
        let machines = || certificate.proofs().iter().map(|it| (&it.owner, it.proof.signer()));
        object["machines"] =
            machines().map(|(owner, key)| json!({ "owner": owner, "signer": key })).collect();
        let machines: Vec<_> = machines().map(|(owner, key)| format!("{owner} ({key})")).collect();
        line += &format!("; it is the result of {}", machines.join(" and "));
    }
    if keys.len() > 1 {
        object["other_signers"] = json!(keys[1..]);
    }
    Ok((object, line))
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
