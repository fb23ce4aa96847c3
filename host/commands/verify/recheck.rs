//! `node verify PROOF FILE`: runs the job of a proof again.

use std::path::Path;

use anyhow::{Context as _, bail};
use serde_json::json;

use super::inputs::inputs_of;
use super::{ProofChecker, ShownVerdict, status_of};
use crate::engines::{self, V8};
use crate::known::KnownProgram;
use crate::{guest, proof};
use compute_batch::Spool;
use compute_batch::files::read_asset;
use compute_proof::SliceProof;
use compute_sandbox::{MeterFor, MeteredModule, SCRIPT_ASSET};
use compute_slices::modules::StoredError;
use compute_slices::verify::{self, GuestError, GuestReader, NamedGuest, Verdict};

/// Result of a check without a run.
const ONE_PASS: &str = "the model generates this completion; it was verified in one forward pass, \
                        without repeating the run";

pub fn recheck(
    checker: &ProofChecker,
    proof_file: &Path,
    file: &Path,
) -> anyhow::Result<ShownVerdict> {
    let proof = read_proof(proof_file, file)?;
    let guest = claimed_guest(checker, &proof);
    let verdict = match &guest {
        Err(error) => Verdict::Unverifiable(format!("{error:#}")),
        Ok(module) => rerun(checker, &proof, module, file)?,
    };
    let verdict = match verdict {
        Verdict::NotComparable(_) if is_output(file, &proof) => Verdict::NotComparable(format!(
            "`{}` is what the program wrote; name the file that it has read",
            file.display()
        )),
        verdict @ Verdict::NotComparable(_) if checker.args.answer.is_some() => {
            changed_completion(&proof, proof_file)?.unwrap_or(verdict)
        }
        verdict => verdict,
    };
    show(checker, &proof, proof_file, guest.as_ref().ok(), verdict)
}

/// Refutes a completion beside a proof that is not the signed one, without a run.
pub fn changed_completion(
    proof: &SliceProof,
    proof_file: &Path,
) -> anyhow::Result<Option<Verdict>> {
    let output = proof::false_output_beside(proof, proof_file)?;
    let why = output.map(|it| format!("`{}` beside the proof is not its output", it.display()));
    Ok(why.map(Verdict::Disagree))
}

/// Describes the verdict on a proof, which also depends on the output beside it.
pub fn show(
    checker: &ProofChecker,
    proof: &SliceProof,
    proof_file: &Path,
    module: Option<&MeteredModule>,
    verdict: Verdict,
) -> anyhow::Result<ShownVerdict> {
    let args = checker.args;
    let engines = engines::for_proof(args.own_engines(), module);
    let v8 = args.engines.as_ref().is_some_and(|given| given.v8);
    let verdict = match verdict {
        Verdict::Agree => match proof::false_output_beside(proof, proof_file)? {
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
    let inputs = inputs_of(proof, file, &given, checker.model.as_ref(), session, &mut spool)?;
    let has_script = |names: &[String]| names.iter().any(|name| name == SCRIPT_ASSET);
    if has_script(&proof.job().world.asset_names) && !has_script(&inputs.settings.world.asset_names)
    {
        return Ok(Verdict::Unverifiable(
            "the script of this proof is not here; name it with --python".into(),
        ));
    }
    let verdict = match &args.answer {
        Some(answer) if answer.is_dir() => {
            bail!("`{}` is a directory; for one proof, name its completion", answer.display())
        }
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

/// Returns whether somebody gave the result in place of the slice.
fn is_output(file: &Path, proof: &SliceProof) -> bool {
    let (input, output) = (proof.job().input, proof.output());
    let is_long = |found: std::fs::Metadata| found.is_file() && found.len() == output.bytes;
    input != output
        && file.metadata().is_ok_and(is_long)
        && proof::digest_at(file).is_ok_and(|digest| digest == output.blake3)
}

/// Returns the given guest, or else the guest that the proof names, if it is available.
pub fn claimed_guest(checker: &ProofChecker, proof: &SliceProof) -> anyhow::Result<MeteredModule> {
    let last = checker.last_guest.take().filter(|it| it.admitted.digest() == proof.job().module);
    let module = match (last, checker.args.job.modules.as_slice()) {
        (Some(last), _) => last,
        (None, []) => stored_guest(proof, &checker.reader)?,
        (None, [module]) => guest::meter(&checker.reader, MeterFor::Runs, module)?,
        _ => bail!("a proof is of one guest; give one --module"),
    };
    checker.last_guest.set(Some(module.clone()));
    Ok(module)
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
