//! `node verify PROOF INPUT...` for a job of many parts. Digests link the input, the parts, the
//! reduce step and the result. The reduce step runs again, and so do all parts or a sample.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use compute_interface::terminal::progress_bar;
use serde_json::json;
use tempfile::NamedTempFile;

use super::inputs::inputs_of;
use super::recheck::stored_guest;
use super::{BAR, ProofChecker, ShownVerdict, status_of};
use crate::job_inputs::JobInputArgs;
use crate::waiting::while_showing;
use crate::{engines, guest};
use compute_base::digest::Digest;
use compute_batch::{Session, Spool, files};
use compute_media::RefutedJobHandler;
use compute_proof::SliceProof;
use compute_remote::SampleSize;
use compute_sandbox::{EngineKind, MeterFor, MeteredModule};
use compute_slices::job::Asset;
use compute_slices::verify::{self, JobInputs, NamedGuest, SliceSource, Verdict};
use compute_split::SplitProof;
use compute_split::checks::check_each;

pub(super) fn check(
    checker: &ProofChecker,
    proof_file: &Path,
    inputs: &[PathBuf],
    sample: Option<SampleSize>,
) -> anyhow::Result<ShownVerdict> {
    let ProofChecker { args, session, reader, .. } = checker;
    ensure!(!inputs.is_empty(), "name the input of `{}` after it", proof_file.display());
    ensure!(
        args.parts.is_none()
            && args.answer.is_none()
            && args.model.is_none()
            && args.python.is_none(),
        "--segments, --answer, --model and --python do not apply to a job of many parts; see \
        --sample"
    );
    let proof = SplitProof::read(proof_file)
        .with_context(|| format!("cannot read proof `{}`", proof_file.display()))?;
    let parts = proof.parts.len();
    let sampled = sample.map_or_else(|| (0..parts).collect(), |size| size.choose(parts));
    let modules = args.job.modules.iter().map(|it| guest::meter(reader, MeterFor::Runs, it));
    let check = SplitCheck {
        session,
        given: &args.job.inputs,
        modules: modules.collect::<Result<_, _>>()?,
        engines: args.own_engines(),
        v8: args.engines.as_ref().is_some_and(|given| given.v8),
        on_refuted: None,
    };
    let verdict = check.run(&proof, proof_file, inputs, &sampled)?;
    let (word, why) = (verdict.word(), verdict.why());
    let last = proof.reduce.as_ref().unwrap_or(&proof.parts[0]);
    let run_again: Vec<usize> = sampled.iter().map(|index| index + 1).collect();
    let object = json!({
        "verdict": word, "why": why, "parts": parts, "run_again": run_again,
        "reduced": proof.reduce.is_some(), "records": proof.rules, "signer": last.signer(),
    });
    let reduce = if proof.reduce.is_some() { " and the reduce step" } else { "" };
    let agreed =
        format!("the parts cover the input; ran {} of {parts}{reduce} again", sampled.len());
    let has_result = why.is_some() || proof_file.with_extension("output").exists();
    let unchecked = if has_result { "" } else { "; no output is beside the proof" };
    let line = format!("{word}: {}{unchecked}", why.unwrap_or(&agreed));
    Ok(ShownVerdict { status: status_of(&verdict), object, line })
}

/// Returns the input of a proof in a directory of inputs: the file of its name, or the directory.
pub fn input_in(directory: &Path, proof: &Path) -> PathBuf {
    let named = directory.join(proof.file_stem().unwrap_or_default());
    if named.exists() { named } else { directory.to_owned() }
}

/// Tools and options of a check.
pub struct SplitCheck<'a> {
    pub session: &'a Session,
    pub given: &'a JobInputArgs,
    /// The modules of the command line, each of which must be that of a step.
    pub modules: Vec<MeteredModule>,
    pub engines: Option<&'a [EngineKind]>,
    pub v8: bool,
    /// Gets each step whose proof is false. The check then goes on as if it agreed.
    pub on_refuted: Option<&'a RefutedJobHandler<'a>>,
}

/// The guest and the inputs of one step, for any slice.
struct CheckedStep {
    guest: NamedGuest,
    engines: Vec<EngineKind>,
    /// The module for V8, if that runs it too.
    wasm: Option<Vec<u8>>,
    inputs: JobInputs,
}

impl SplitCheck<'_> {
    pub fn run(
        &self,
        proof: &SplitProof,
        proof_file: &Path,
        inputs: &[PathBuf],
        sampled: &BTreeSet<usize>,
    ) -> anyhow::Result<Verdict> {
        if let Err(error) = proof.check_steps() {
            return Ok(Verdict::Disagree(format!("the proof contradicts itself: {error}")));
        }
        let is_used = |module: Digest| proof.proofs().any(|step| step.job().module == module);
        if let Some(other) = self.modules.iter().find(|it| !is_used(it.admitted.digest())) {
            let other = other.admitted.digest();
            return Ok(Verdict::NotComparable(format!(
                "no step of the proof has the module {other}"
            )));
        }
        let (mut spool, mut paths) = (Spool::default(), Vec::new());
        for path in files::expand_or_all(inputs, files::SLICES)? {
            paths.push(spool.copy_of(&path, u64::MAX)?.unwrap_or(path));
        }
        let cut = match while_showing("reading", || proof.check_inputs(paths))? {
            Ok(cut) => cut,
            Err(why) => return Ok(Verdict::NotComparable(why)),
        };
        let (joined, result) =
            (proof.joined_beside(proof_file), proof_file.with_extension("output"));
        let mut verdict = Verdict::Agree;
        if proof.reduce.is_some() {
            let name = joined.display();
            ensure!(joined.is_file(), "`{name}` is missing; it has the outputs that were reduced");
            verdict = proof.check_joined(&joined)?;
        }
        if verdict == Verdict::Agree && result.exists() {
            verdict = proof.check_result(&result)?;
        }
        if verdict != Verdict::Agree {
            return Ok(verdict);
        }

        let map = self.step(proof, &proof.parts[0], self.given, proof_file)?;
        let reduce_args = self.given.with_args(Vec::new());
        let reduce = proof.reduce.as_ref().map(|it| self.step(proof, it, &reduce_args, proof_file));
        let reduce = proof.reduce.as_ref().zip(reduce.transpose()?);
        let on_refuted = self.on_refuted;
        let verifier = guest::verifier(self.session);
        let rerun = |name: &str, step: &CheckedStep, proof: &SliceProof, slice: &Path| {
            let slice = SliceSource::File(slice.to_owned());
            let inputs = JobInputs { slice, ..step.inputs.clone() };
            let verdict = verify::recheck(&verifier, proof, &step.guest, &inputs, &step.engines);
            let verdict = match (verdict, &step.wasm) {
                (Verdict::Agree, Some(wasm)) => engines::recheck_in_v8(proof, wasm, &inputs)?,
                (verdict, _) => verdict,
            };
            match (verdict, on_refuted) {
                (Verdict::Disagree(_), Some(handle)) => {
                    handle(proof, &inputs).map(|()| Verdict::Agree)
                }
                (Verdict::Disagree(why), None) => Ok(Verdict::Disagree(format!("{name}: {why}"))),
                (verdict, _) => Ok(verdict),
            }
        };
        if let Some((proof, step)) = reduce {
            verdict =
                while_showing("reducing", || rerun("the reduce step", &step, proof, &joined))?;
        }
        if verdict != Verdict::Agree {
            return Ok(verdict);
        }
        let bar = progress_bar(sampled.len() as u64, BAR);
        let verdict = check_each(proof.parts.len(), |index| {
            if !sampled.contains(&index) {
                return Ok(Verdict::Agree);
            }
            let (name, slice) = (format!("`{}`", cut.name_of(index)), NamedTempFile::new()?);
            cut.write(index, &mut slice.as_file())?;
            rerun(&name, &map, &proof.parts[index], slice.path()).inspect(|_| bar.inc(1))
        });
        bar.finish_and_clear();
        verdict
    }

    /// Finds the module, the arguments and the assets of a step: on the command line, in the proof,
    /// or on this node. `any_file` takes the place of the slice.
    fn step(
        &self,
        whole: &SplitProof,
        proof: &SliceProof,
        given: &JobInputArgs,
        any_file: &Path,
    ) -> anyhow::Result<CheckedStep> {
        let job = proof.job();
        let module = match self.modules.iter().find(|it| it.admitted.digest() == job.module) {
            Some(module) => module.clone(),
            None => stored_guest(proof, &guest::caching_reader(self.session)?)?,
        };
        let mut inputs =
            inputs_of(proof, any_file, given, None, self.session, &mut Spool::default())?;
        let settings = &mut inputs.settings;
        if let Some(args) = whole.text(&job.args).filter(|_| given.joined().is_empty()) {
            settings.args = args.into();
        }
        let is_used =
            |it: &Asset| whole.proofs().any(|step| step.job().assets.contains(&it.digest()));
        for ((name, _), asset) in given.assets().zip(&settings.assets) {
            ensure!(is_used(asset), "the asset `{name}` is not one that the proof names");
        }
        let asset = |(index, digest): (usize, &Digest)| {
            let found = settings.assets.iter().find(|asset| asset.digest() == *digest).cloned();
            found.or_else(|| whole.text(digest).map(Asset::new)).with_context(|| {
                let name = job.world.asset_names.get(index).map_or("", String::as_str);
                format!(
                    "the proof needs the asset `{name}`, {digest}; give it by --asset or --root"
                )
            })
        };
        settings.assets = job.assets.iter().enumerate().map(asset).collect::<Result<_, _>>()?;
        Arc::make_mut(&mut settings.world).asset_names.clone_from(&job.world.asset_names);
        let wasm = self.v8.then(|| module.admitted.wasm().to_vec());
        let engines = engines::for_proof(self.engines, Some(&module)).to_vec();
        Ok(CheckedStep { guest: NamedGuest::new(&*job.workload, module), engines, wasm, inputs })
    }
}
