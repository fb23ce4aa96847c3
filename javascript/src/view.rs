//! Gives the HTML of `compute_view` to `../view.js`. The address of a file is `#` and its index:
//! first the files of the request, then the extracted ones.

use std::cell::RefCell;
use std::collections::BTreeMap;

use compute_proof::SliceProof;
use compute_view::{JobView, ShownFile, is_signed_tree, media_type, notebook, tree_files};
use serde::Deserialize;
use serde_json::{Value, json};

use super::files::Files;
use super::session::{is_reference, read_signed};
use super::{RESPONSE, SESSION, respond};

thread_local! {
    /// Files of the last view that JavaScript has only within an archive.
    static EXTRACTED: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

#[derive(Deserialize)]
struct SentFile {
    role: String,
    name: String,
    size: u64,
    /// Whether JavaScript has all its bytes.
    is_whole: bool,
}

struct ViewRequest {
    sent: Vec<SentFile>,
    files: Files,
    proof: Option<SliceProof>,
}

impl ViewRequest {
    fn take() -> Self {
        let files = SESSION.with_borrow_mut(|session| std::mem::take(&mut session.files));
        let sent = serde_json::from_slice(&files.request).expect("view.js has written it");
        EXTRACTED.take();
        Self { sent, proof: read_signed(&files.proof).0.ok(), files }
    }

    fn with_role(&self, role: &str) -> Vec<ShownFile<'_>> {
        let files = self.sent.iter().enumerate().filter(|(_, file)| file.role == role);
        Vec::from_iter(files.map(|(index, file)| ShownFile {
            name: &file.name,
            bytes: &self.files.any[index],
            size: file.size,
            address: file.is_whole.then(|| format!("#{index}")),
        }))
    }

    fn by_name(&self) -> BTreeMap<String, &[u8]> {
        let names = self.sent.iter().map(|file| file.name.clone());
        names.zip(self.files.any.iter().map(Vec::as_slice)).collect()
    }

    /// Keeps a file for `extracted_file`, and returns its address.
    fn extract(&self, bytes: &[u8]) -> String {
        EXTRACTED.with_borrow_mut(|extracted| {
            extracted.push(bytes.to_vec());
            format!("#{}", self.sent.len() + extracted.len() - 1)
        })
    }

    /// Returns the media type of the file at each address.
    fn media_types(&self) -> Value {
        EXTRACTED.with_borrow(|extracted| {
            self.files.any.iter().chain(extracted).map(|bytes| media_type(bytes)).collect()
        })
    }
}

/// Responds with the view of a job, and with the kind of each file that the user has given.
#[unsafe(no_mangle)]
extern "C" fn view_job() {
    let request = ViewRequest::take();
    let archive = request.with_role("archive").pop();
    let tree = archive.as_ref().and_then(|it| tree_files(it.bytes)).unwrap_or_default();
    let mut outputs = request.with_role("output");
    for (path, bytes) in &tree {
        outputs.push(ShownFile::whole(path, bytes, Some(request.extract(bytes))));
    }
    outputs.extend(archive.filter(|_| tree.is_empty()));
    let proof = request.proof.as_ref();
    let view = JobView {
        proof,
        // A signer can give any module the name of a workload.
        program: proof.filter(|it| is_reference(it.job())).map(|it| it.job().workload.as_str()),
        input_name: None,
        args: Some(&request.files.args),
        scripts: request.with_role("script"),
        inputs: request.with_role("input"),
        outputs,
        log: request.with_role("log").first().map_or(&[], |log| log.bytes),
    };
    respond(&json!({
        "html": view.render().into_string(),
        "types": request.media_types(),
        "kinds": Vec::from_iter(request.with_role("given").iter().map(ShownFile::kind)),
    }));
}

/// Responds with the notebook of a session, unless a file differs from what its proofs sign.
#[unsafe(no_mangle)]
extern "C" fn view_session() {
    let request = ViewRequest::take();
    respond(&match notebook::of_pack(&request.by_name(), &|bytes| request.extract(bytes)) {
        Ok(book) => json!({
            "html": book.html().into_string(),
            "types": request.media_types(),
            "session": { "signers": book.signers, "cells": book.cells, "failed": book.failed },
        }),
        Err(why) => json!({ "refusal": why }),
    });
}

/// Responds with whether the files are the tree that the proof signs.
#[unsafe(no_mangle)]
extern "C" fn compare_tree() {
    let request = ViewRequest::take();
    respond(&request.proof.as_ref().is_some_and(|it| is_signed_tree(it, &request.by_name())));
}

#[unsafe(no_mangle)]
extern "C" fn extracted_file(index: usize) {
    RESPONSE.set(EXTRACTED.with_borrow_mut(|extracted| std::mem::take(&mut extracted[index])));
}
