//! Gives the names and the wording of `compute_layout` to `../layout.js`. Each function takes a
//! request in JSON, and proofs that `read_proof` has accepted.

use std::path::Path;

use compute_layout::paths::{is_system_entry, normal_name};
use compute_layout::{
    CheckedPart, JobWording, PartRole, PartStatus, ResultLayout, SENDERS_PROGRAM, VerifyReport,
    check_job_names,
};
use compute_proof::{Job, SliceProof, likely_args};
use compute_world::digest::Digest;
use serde::Deserialize;
use serde_json::json;

use super::session::{is_reference, read_signed, response_of};
use super::{SESSION, respond};

#[derive(Default, Deserialize)]
#[serde(default)]
struct LayoutRequest {
    proof_name: String,
    /// Paths in the tree of an output, or any names.
    paths: Vec<String>,
    /// The names and digests of modules, assets, arguments and environments.
    job_files: Vec<(String, Digest)>,
    /// The name of each file of a pack, with its place in the proof, and why it is false.
    compared: Vec<(String, Option<String>, Option<String>)>,
    jobs_agree: bool,
    #[serde(skip)]
    proofs: Vec<SliceProof>,
    #[serde(skip)]
    args: Vec<u8>,
    #[serde(skip)]
    environment: Vec<u8>,
}

impl LayoutRequest {
    fn take() -> Self {
        let files = SESSION.with_borrow_mut(|session| std::mem::take(&mut session.files));
        let read = |bytes: &Vec<u8>| read_signed(bytes).0.expect("it was read before");
        Self {
            proofs: files.any.iter().map(read).collect(),
            args: files.args,
            environment: files.environment,
            ..serde_json::from_slice(&files.request).expect("layout.js has written it")
        }
    }

    fn args_of(&self, job: &Job) -> Option<Vec<u8>> {
        if Digest::of(&self.args) == job.args { Some(self.args.clone()) } else { likely_args(job) }
    }
}

/// Responds with the normal form of each path, and whether a system has added its file.
#[unsafe(no_mangle)]
extern "C" fn normal_names() {
    let names = LayoutRequest::take().paths.into_iter().map(|path| normal_name(&path));
    respond(&Vec::from_iter(
        names.map(|it| json!({ "is_system": is_system_entry(&it), "name": it })),
    ));
}

/// Responds with the names of the files beside a proof.
#[unsafe(no_mangle)]
extern "C" fn result_names() {
    let request = LayoutRequest::take();
    let proof = &request.proofs[0];
    let layout = ResultLayout::of_proof(&request.proof_name);
    let name = |path: &Path| normal_name(&path.to_string_lossy());
    let places = layout.places(proof, &request.args_of(proof.job()).unwrap_or_default());
    let paths = || request.paths.iter();
    let converted = |path: &String| layout.converted_by(proof.job(), path).map(|it| name(&it));
    respond(&json!({
        "stem": name(layout.stem()),
        "places": Vec::from_iter(places.iter().map(|place| name(place))),
        "part_outputs": name(&layout.part_outputs()),
        "directory": name(&layout.output()) + "/",
        "in_directory": Vec::from_iter(paths().map(|path| name(&layout.output().join(path)))),
        "converted": paths().map(converted).collect::<Option<Vec<_>>>().unwrap_or_default(),
    }));
}

/// Responds with the reason if a file has the name of another file of these jobs.
#[unsafe(no_mangle)]
extern "C" fn misnamed_file() {
    let request = LayoutRequest::take();
    respond(&check_job_names(request.proofs.iter().map(SliceProof::job), &request.job_files).err());
}

/// Responds with the claim of a proof, its program and its script.
#[unsafe(no_mangle)]
extern "C" fn describe_job() {
    let request = LayoutRequest::take();
    let proof = &request.proofs[0];
    let mut job = proof.job().clone();
    let is_included = is_reference(&job);
    if !is_included {
        // A signer can give any module the name of a workload.
        job.workload = "module".into();
    }
    let mut wording = JobWording::new(&job, request.args_of(&job).as_deref());
    wording.environment = request.environment;
    wording.files = request.job_files;
    let is_senders = wording.is_senders_program(|digest| !is_included || *digest != job.module);
    respond(&json!({
        "claim": wording.claim(proof),
        "program": wording.program,
        "is_senders": is_senders,
        "doubt": SENDERS_PROGRAM,
        "script": wording.script(),
        "parts": Vec::from_iter(wording.script_parts().iter().map(ListedPart::of)),
    }));
}

/// Responds with the status of each file of a pack, and with the verdict if one prevents `agree`.
#[unsafe(no_mangle)]
extern "C" fn report_files() {
    let request = LayoutRequest::take();
    let mut report = VerifyReport::default();
    for (name, place, fault) in request.compared {
        let part = |status, detail: String| CheckedPart {
            file: Some((&name).into()),
            ..CheckedPart::new(PartRole::File, status, detail)
        };
        let uncovered = |status| CheckedPart::uncovered(name.as_ref(), status);
        report.parts.push(match (fault, place, request.jobs_agree) {
            (Some(fault), ..) => part(PartStatus::Refuted, format!("it {fault}")),
            (_, Some(place), true) => part(PartStatus::Confirmed, format!("the {place}")),
            (_, Some(place), false) => part(PartStatus::Skipped, format!("signed as the {place}")),
            (_, None, false) => part(PartStatus::Skipped, "the check has ended early".into()),
            _ if is_system_entry(&name) => uncovered(PartStatus::Skipped),
            _ => uncovered(PartStatus::NotComparable),
        });
    }
    let parts = Vec::from_iter(report.parts.iter().map(ListedPart::of));
    respond(&(parts, report.objection().map(response_of)));
}

#[derive(serde::Serialize)]
struct ListedPart<'a> {
    part: Option<&'a Path>,
    status: &'static str,
    detail: &'a str,
}

impl<'a> ListedPart<'a> {
    fn of(part: &'a CheckedPart) -> Self {
        Self { part: part.file.as_deref(), status: part.status.word(), detail: &part.detail }
    }
}
