//! `node verify PROOF FILE`: runs the job of a proof again.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use serde_json::json;

use super::{JobArgs, ProofChecker, ShownVerdict, status_of};
use crate::engines::{self, V8};
use crate::job_inputs::{JobDefaults, JobInputArgs};
use crate::known::KnownProgram;
use crate::{guest, proof};
use compute_agents::Runtimes;
use compute_base::digest::Digest;
use compute_batch::files::{open_asset, read_asset};
use compute_batch::{Session, Spool};
use compute_models::{Model, Models};
use compute_proof::SliceProof;
use compute_sandbox::{MeterFor, MeteredModule, ROOT_TREE, SCRIPT_ASSET, WorldSettings};
use compute_slices::batch::StoredAssets as _;
use compute_slices::job::{Asset, RunSettings, limits_of};
use compute_slices::modules::StoredError;
use compute_slices::verify::{self, GuestError, GuestReader, JobInputs, NamedGuest, Verdict};

/// Result of a check without a run.
const ONE_PASS: &str = "the model generates this completion; it was verified in one forward pass, \
                        without repeating the run";

pub fn recheck(
    checker: &ProofChecker,
    proof_file: &Path,
    file: &Path,
) -> anyhow::Result<ShownVerdict> {
    let args = checker.args;
    let proof = read_proof(proof_file, file)?;
    let guest = claimed_guest(&args.job, &proof, &checker.reader);
    let engines = engines::for_proof(args.own_engines(), guest.as_ref().ok());
    let v8 = args.engines.as_ref().is_some_and(|given| given.v8);
    let verdict = match &guest {
        Err(error) => Verdict::Unverifiable(format!("{error:#}")),
        Ok(module) => rerun(checker, &proof, module, file)?,
    };
    let verdict = match verdict {
        Verdict::NotComparable(_) if is_output(file, &proof) => Verdict::NotComparable(format!(
            "`{}` is what the program wrote; name the file that it has read",
            file.display()
        )),
        Verdict::Agree => match proof::false_output_beside(&proof, proof_file)? {
            Some(output) => Verdict::Disagree(format!(
                "the proof is true, but `{}` beside it is not its output",
                output.display()
            )),
            None => Verdict::Agree,
        },
        verdict => verdict,
    };
    let word = verdict.word();
    let why = verdict.why();
    let own = engines.iter().map(|engine| engine.name());
    let object = json!({
        "verdict": word,
        "why": why,
        "engines": own.chain(v8.then_some(V8)).collect::<Vec<_>>(),
        "claim": proof.claim().digest(),
        "signer": proof.signer(),
        "checked": if args.answer.is_some() { "answer" } else { "run" },
    });
    let one_pass = args.answer.as_ref().filter(|_| verdict == Verdict::Agree);
    let why = why.or_else(|| one_pass.map(|_| ONE_PASS));
    let line = why.map_or_else(|| word.to_owned(), |why| format!("{word}: {why}"));
    Ok(ShownVerdict { status: status_of(&verdict), object, line })
}

/// Runs the job of a proof on the slice in `file`, on the chosen engines.
pub fn rerun(
    checker: &ProofChecker,
    proof: &SliceProof,
    module: &MeteredModule,
    file: &Path,
) -> anyhow::Result<Verdict> {
    let ProofChecker { args, session, verifier, .. } = checker;
    let mut given = args.job.inputs.clone();
    match &args.python {
        Some(script) if proof.job().world.asset_names.iter().any(|it| it == SCRIPT_ASSET) => {
            given.add_main(script);
        }
        Some(script) => given.add_script(script, &[]),
        None => {}
    }
    let guest = NamedGuest::new(&*proof.job().workload, module.clone());
    let mut spool = Spool::default();
    let inputs = inputs_of(proof, file, &given, args.model.as_deref(), session, &mut spool)?;
    let has_script = |names: &[String]| names.iter().any(|name| name == SCRIPT_ASSET);
    if has_script(&proof.job().world.asset_names) && !has_script(&inputs.settings.world.asset_names)
    {
        return Ok(Verdict::Unverifiable(
            "the script of this proof is not here; name it with --python".into(),
        ));
    }
    let verdict = match &args.answer {
        Some(answer) => {
            verify::check_answer(verifier, proof, &guest, &inputs, read_asset("answer", answer)?)
        }
        None => verify::recheck(
            verifier,
            proof,
            &guest,
            &inputs,
            engines::for_proof(args.own_engines(), Some(module)),
        ),
    };
    match verdict {
        Verdict::Agree if args.engines.as_ref().is_some_and(|given| given.v8) => {
            engines::recheck_in_v8(proof, module.admitted.wasm(), &inputs)
        }
        verdict => Ok(verdict),
    }
}

/// Reads the proof that is named before its slice.
pub fn read_proof(proof_file: &Path, file: &Path) -> anyhow::Result<SliceProof> {
    let proof = proof::read(proof_file).map_err(anyhow::Error::from).and_then(|proof| Ok(proof?));
    if proof.is_err() && matches!(proof::read(file), Ok(Ok(_))) {
        bail!("`{}` is the proof; name it first, then its slice", file.display());
    }
    proof.with_context(|| format!("cannot read proof `{}`", proof_file.display()))
}

/// Returns the inputs of a proof's job, from the options, a model, and what the proof implies.
pub fn inputs_of(
    proof: &SliceProof,
    file: &Path,
    given: &JobInputArgs,
    model: Option<&Path>,
    session: &Session,
    spool: &mut Spool,
) -> anyhow::Result<JobInputs> {
    let config = &session.node.config()?;
    let job = proof.job();
    // Nobody types again what this node has run itself.
    let environment =
        session.proof_parts().text_of_anyone(&job.world.environment).unwrap_or_default();
    let defaults = JobDefaults {
        limits: limits_of(job.limits, config.limits),
        world: WorldSettings { environment, ..job.world.settings() },
        assets: job.assets.clone(),
        args: proof::known_args(proof, session).unwrap_or_default(),
    };
    let mut inputs = given.resolve(file, config, defaults, spool)?;
    if let Some(model) = model {
        add_model(&mut inputs.settings, model, &Models::of(session)?, proof)?;
    }
    if !given.has_root() {
        add_runtime(&mut inputs.settings, given, proof, session)?;
    }
    Ok(inputs)
}

/// Adds what a stored runtime gives each job, and the script if this node has kept it.
fn add_runtime(
    settings: &mut RunSettings,
    given: &JobInputArgs,
    proof: &SliceProof,
    session: &Session,
) -> anyhow::Result<()> {
    let job = proof.job();
    let runtimes = Runtimes::in_state(&session.state);
    let Some(runtime) = runtimes.of_job(job)? else { return Ok(()) };
    if Digest::of(&runtime.step_args()) == job.args {
        settings.args = runtime.step_args().into();
    } else if Digest::of(&settings.args) != job.args {
        let mut given = given.clone();
        runtime.script_args(&job.world.output).rev().for_each(|arg| given.prepend_arg(arg));
        settings.args = given.joined().into();
    }
    let names = &mut Arc::make_mut(&mut settings.world).asset_names;
    for (name, digest) in job.world.asset_names.iter().zip(&job.assets) {
        let asset = match name.as_str() {
            _ if names.contains(name) => None,
            ROOT_TREE => Some(runtimes.root_of(&runtime)?),
            SCRIPT_ASSET => session.proof_parts().text_of_anyone(digest).map(Asset::new),
            _ => None,
        };
        names.extend(asset.is_some().then(|| name.clone()));
        settings.assets.extend(asset);
    }
    Ok(())
}

/// Adds the files of a model as `node infer` names them. Earlier releases passed fewer files, so
/// a proof with an earlier module needs only those that it names.
fn add_model(
    settings: &mut RunSettings,
    model: &Path,
    stored: &Models,
    proof: &SliceProof,
) -> anyhow::Result<()> {
    let world = Arc::make_mut(&mut settings.world);
    let job = proof.job();
    let find = || Model::of_job(model, &job.world.asset_names);
    let model = Model::stored(model, stored).map_or_else(find, Ok)?;
    let is_earlier = job.module != model.module.digest();
    for (name, path) in model.assets {
        if is_earlier && !job.world.asset_names.contains(&name) {
            continue;
        }
        settings.assets.push(stored.asset_at(&path).map_or_else(|| open_asset(&name, &path), Ok)?);
        world.asset_names.push(name);
    }
    Ok(())
}

/// Returns whether somebody gave the result in place of the slice.
fn is_output(file: &Path, proof: &SliceProof) -> bool {
    let (input, output) = (proof.job().input, proof.output());
    let is_long = |found: std::fs::Metadata| found.is_file() && found.len() == output.bytes;
    input != output
        && file.metadata().is_ok_and(is_long)
        && proof::digest_at(file).is_ok_and(|digest| digest == output.blake3)
}

/// Returns the given guest, or else the guest that the proof names, if it is available.
pub fn claimed_guest(
    job: &JobArgs,
    proof: &SliceProof,
    reader: &GuestReader,
) -> anyhow::Result<MeteredModule> {
    match job.modules.as_slice() {
        [] => stored_guest(proof, reader),
        [module] => guest::meter(reader, MeterFor::Runs, module),
        _ => bail!("a proof is of one guest; give one --module"),
    }
}

/// Returns the guest that a proof names, if this node has it.
pub fn stored_guest(proof: &SliceProof, reader: &GuestReader) -> anyhow::Result<MeteredModule> {
    reader.of_job(proof.job()).map_err(|error| match error {
        GuestError::Stored(StoredError::NotFound(_))
            if let Some(KnownProgram { name, .. }) =
                KnownProgram::of_digest(&proof.job().module) =>
        {
            anyhow::anyhow!(
                "the program of this proof is not here; `node module get {name}` fetches it"
            )
        }
        GuestError::Stored(StoredError::NotFound(key)) => anyhow::anyhow!(
            "the program of this proof, {key}, is not here. The node that ran it writes it to \
                a file: `node module export {key} program.wasm`. Then add --module program.wasm"
        ),
        error => error.into(),
    })
}
