//! A job of many parts: the parts cover the inputs, and the reduce step reads their outputs.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use anyhow::ensure;

use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, HeldFiles, HeldSlice, StepKind};
use crate::files::has_digest;
use crate::output_check::none_held;
use crate::report::{CheckedPart, PartRole, PartStatus, fault};
use compute_files::inputs::{InputFile, InputFilter, WantedFiles, is_hidden, sources_of};
use compute_interface::terminal::print_error;
use compute_layout::paths::normal_name;
use compute_layout::{ResultLayout, Verdict};
use compute_split::{CutInputs, GzipContent, SplitInput, SplitProof, gunzip};

pub fn read(split: &SplitProof, mut held: HeldFiles) -> anyhow::Result<Evidence> {
    let files = input_files(&held, split.rules.len())?;
    held.inputs = sources_of(&files);
    let is_reduced = split.reduce.is_some();
    let kind = EvidenceKind::Split { rules: split.rules.clone(), is_reduced };
    let mut evidence = Evidence::new(kind, held.clone());
    evidence.add_link(split.check_steps());
    split.texts.iter().cloned().chain([split.lengths()]).for_each(|it| evidence.add_text(it));
    evidence.jobs.extend(split.parts.iter().map(|it| ClaimedJob::new(it, StepKind::Part, "")));
    if !held.inputs.is_empty()
        && let Err(why) = cut_inputs(split, &files, &mut evidence)?
    {
        evidence.links.push(CheckedPart::new(PartRole::Input, PartStatus::NotComparable, why));
    }

    if let Some(reduce) = &split.reduce {
        let joined = ResultLayout::of_proof(&held.proof).part_outputs();
        let verdict = match joined.is_file() {
            true => split.check_joined(&joined).unwrap_or_else(fault),
            false => Verdict::Unverifiable(format!(
                "`{}` is missing; it has the outputs that were reduced",
                joined.display()
            )),
        };
        evidence.links.push(CheckedPart::of_file(PartRole::Input, &joined, verdict));
        let job = ClaimedJob::new(reduce, StepKind::Reduce, "the reduce step");
        evidence.jobs.push(ClaimedJob { slice: Some(HeldSlice::File(joined)), ..job });
    }

    // A tree is compared after the rerun, which lists its files.
    if split.has_tree() {
        return Ok(evidence);
    }
    for output in &held.outputs {
        let verdict = compare_result(split, output).unwrap_or_else(fault);
        evidence.links.push(CheckedPart::of_file(PartRole::Output, output, verdict));
    }
    if held.outputs.is_empty() {
        let last = split.reduce.as_ref().map_or(&*split.parts, std::slice::from_ref);
        evidence.links.push(none_held(last.iter().map(|it| it.output().bytes).max().unwrap_or(0)));
    }
    Ok(evidence)
}

/// Finds the inputs as `run` does. A proof of so many files may also have read hidden ones.
fn input_files(held: &HeldFiles, count: usize) -> anyhow::Result<Vec<InputFile>> {
    let search =
        |filter: &InputFilter| Ok(filter.search(&held.inputs, WantedFiles::SlicesOrAll)?.files);
    let selected: anyhow::Result<Vec<_>> = search(&held.filter);
    if selected.as_ref().is_ok_and(|files| files.len() == count) {
        return selected;
    }
    let mut files = search(&held.filter.with_hidden())?;
    if files.len() != count {
        // Up to 0.5.0, `run` took the visible files of hidden directories.
        files.retain(|file| !is_hidden(&file.below) || held.inputs.contains(&file.source));
    }
    if files.len() != count {
        return selected;
    }
    print_error("note", &"the job has also read hidden files, or files in hidden directories");
    Ok(files)
}

/// Cuts the inputs as the proof says, and gives each part its slice.
fn cut_inputs(
    split: &SplitProof,
    files: &[InputFile],
    evidence: &mut Evidence,
) -> anyhow::Result<Result<(), String>> {
    let other = |what, found, claimed| {
        let remedy = "name the inputs of the job, with its --exclude";
        Ok(Err(format!("the number of {what} is {found}, and {claimed} in the proof; {remedy}")))
    };
    if files.len() != split.rules.len() {
        return other("input files", files.len(), split.rules.len());
    }
    let bytes = split.parts.iter().map(|part| part.job().input.bytes);
    let mut bytes_left = bytes.fold(0, u64::saturating_add);
    let mut inputs = Vec::new();
    // Under another name, a script could miss one file among many.
    let has_own_names = split.input_names().len() > 1;
    for (file, rule) in files.iter().zip(&split.rules) {
        let path = &file.source;
        let name = path.display().to_string();
        let fits = |bytes| {
            ensure!(bytes <= bytes_left, "its content is longer than the parts");
            Ok(())
        };
        let path = match rule.map_or(Ok(None), |_| gunzip(path, &std::env::temp_dir(), fits)) {
            Err(error) => return Ok(Err(format!("cannot split `{name}`: {error:#}"))),
            Ok(None) => path.clone(),
            Ok(Some(GzipContent { file: content, .. })) => {
                bytes_left = bytes_left.saturating_sub(content.as_file().metadata()?.len());
                let path = content.path().to_owned();
                evidence.temporary.push(content.into_temp_path());
                path
            }
        };
        let own_name = if rule.is_some() { file.name_of_parts() } else { &file.guest_name };
        let guest_name = has_own_names.then(|| normal_name(own_name));
        inputs.push(SplitInput { name, path, guest_name, rule: *rule });
    }
    let cut = Arc::new(CutInputs::of(inputs, split.part_bytes)?);
    if cut.parts.len() != split.parts.len() {
        return other("parts", cut.parts.len(), split.parts.len());
    }
    for (index, part) in split.parts.iter().enumerate() {
        let SplitInput { name, guest_name, .. } = cut.input_of(index);
        let seen = &part.job().world.input_name;
        if guest_name.as_ref().is_some_and(|own| *own != normal_name(seen)) {
            return Ok(Err(format!("the guest has seen `{name}` under the name `{seen}`")));
        }
    }
    for (index, job) in evidence.jobs.iter_mut().enumerate() {
        job.name = format!("`{}`", cut.name_of(index));
        let other = Verdict::NotComparable(format!("{} is not what the proof has read", job.name));
        let cut = cut.clone();
        let write = move |mut to: &mut dyn Write| cut.write(index, &mut to).map(drop);
        job.slice = Some(HeldSlice::Made(Arc::new(write), other));
    }
    Ok(Ok(()))
}

fn compare_result(split: &SplitProof, path: &Path) -> anyhow::Result<Verdict> {
    let Some(reduce) = &split.reduce else { return split.check_joined(path) };
    let why = format!("`{}` is not the output of the reduce step", path.display());
    let matches = has_digest(path, reduce.output().blake3)?;
    Ok(if matches { Verdict::Agree } else { Verdict::Disagree(why) })
}
