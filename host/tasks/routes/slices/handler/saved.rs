//! A response of a handler that a client has saved, with its head. Its headers have all that a
//! verifier needs, except for the body of the request.

use axum::body::Bytes;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION};
use axum::http::{HeaderMap, HeaderName, Method};
use compute_base::digest::Digest;
use compute_layout::Verdict;
use compute_proof::SliceProof;
use data_encoding::BASE64;

use super::request::HandlerRequest;
use super::{OUTPUT_HEAD, SLICE_HEAD, response};
use crate::routes::slices::SLICE_PROOF;

/// Most headers of the handler, the node and its proxies.
const HEADERS_MAX: usize = 200;

/// Headers that change the meaning of a body, and that no proxy adds.
const NEVER_ADDED: [HeaderName; 3] = [CONTENT_TYPE, CONTENT_DISPOSITION, LOCATION];

pub struct SavedResponse {
    status: u16,
    headers: HeaderMap,
    body: Bytes,
}

pub struct ResponseJob {
    pub proof: SliceProof,
    pub slice: Vec<u8>,
    /// Names of the headers that the node, a proxy or anybody else has added.
    pub unproven: Vec<String>,
}

impl SavedResponse {
    /// Parses the last response in a file; `None` unless it names a slice. curl writes the heads of
    /// interim responses and of redirects before it.
    pub fn parse(file: Vec<u8>) -> Option<Self> {
        let mut rest = Bytes::from(file);
        loop {
            let line = rest.split_to(rest.iter().position(|byte| *byte == b'\n')? + 1);
            let status = str::from_utf8(&line).ok()?.split_whitespace().nth(1)?.parse().ok()?;
            let (mut fields, mut headers) =
                ([httparse::EMPTY_HEADER; HEADERS_MAX], HeaderMap::new());
            let httparse::Status::Complete((length, fields)) =
                httparse::parse_headers(&rest, &mut fields).ok()?
            else {
                return None;
            };
            for field in fields {
                headers
                    .append(field.name.parse::<HeaderName>().ok()?, field.value.try_into().ok()?);
            }
            rest = rest.slice(length..);
            let is_signed = headers.contains_key(SLICE_PROOF) && headers.contains_key(SLICE_HEAD);
            let is_passed = !is_signed || (300..400).contains(&status);
            if !(is_passed && rest.starts_with(b"HTTP/")) {
                let is_of_node = headers.contains_key(SLICE_PROOF);
                return is_of_node.then_some(Self { status, headers, body: rest });
            }
        }
    }

    pub fn proof(&self) -> Result<SliceProof, Verdict> {
        SliceProof::read(&self.decoded(SLICE_PROOF)?).map_err(|_| damaged(SLICE_PROOF))
    }

    /// Returns the length of the request's body.
    pub fn request_bytes(&self) -> Option<u64> {
        self.proof()
            .ok()?
            .job()
            .input
            .bytes
            .checked_sub(self.decoded(SLICE_HEAD).ok()?.len() as u64)
    }

    /// Compares the response with its proof. Returns the job, which remains to be run; or the
    /// verdict, if that is known.
    pub fn check(&self, request_body: &[u8]) -> Result<ResponseJob, Verdict> {
        let proof = self.proof()?;
        let head = self.decoded(SLICE_HEAD)?;
        let slice = [&head, request_body].concat();
        if Digest::of(&slice) != proof.job().input.blake3 {
            let why = "the proof is of another request; name a file with the request's body too";
            return Err(Verdict::NotComparable(why.to_owned()));
        }
        let request = HandlerRequest::parse(&head).ok_or_else(|| damaged(SLICE_HEAD))?;
        let output = [&self.decoded(OUTPUT_HEAD)?[..], &self.body].concat();
        let other = |what: &str| Verdict::Disagree(format!("{what} is not the proven one"));
        if Digest::of(&output) != proof.output().blake3 {
            let has_no_body = request.method == Method::HEAD || matches!(self.status, 204 | 304);
            return Err(match has_no_body && self.body.is_empty() {
                true => Verdict::Unverifiable("the proof covers a body that was not sent".into()),
                false => other("the body"),
            });
        }
        let sent = response::parse(output.into(), &request).ok();
        let sent = sent.filter(|it| it.is_complete || proof.outcome().is_done());
        let proven = sent.map(|it| it.response).filter(|it| it.status() == self.status);
        let proven = proven.ok_or_else(|| other("the status"))?;
        let differs = |name: &&HeaderName| {
            *name != CONTENT_SECURITY_POLICY
                && values(proven.headers(), name) != values(&self.headers, name)
        };
        let is_proven = |name: &HeaderName| {
            name != CONTENT_SECURITY_POLICY && proven.headers().contains_key(name)
                || [SLICE_PROOF, SLICE_HEAD, OUTPUT_HEAD].contains(name)
        };
        let unproven = self.headers.keys().filter(|name| !is_proven(name));
        let unproven = unproven.map(HeaderName::to_string).collect();
        match proven.headers().keys().chain(&NEVER_ADDED).find(differs) {
            Some(name) => Err(other(&format!("the header `{name}`"))),
            None => Ok(ResponseJob { proof, slice, unproven }),
        }
    }

    fn decoded(&self, name: HeaderName) -> Result<Vec<u8>, Verdict> {
        let value = self.headers.get(&name).and_then(|it| BASE64.decode(it.as_bytes()).ok());
        value.ok_or_else(|| {
            Verdict::Unverifiable(format!(
                "the response has no valid `{name}`: the handler has failed, or a head is too long"
            ))
        })
    }
}

fn damaged(name: HeaderName) -> Verdict {
    Verdict::Unverifiable(format!("the header `{name}` is damaged"))
}

/// Returns the values of a header. Behind a proxy, the node makes a path in `Location` relative.
fn values(headers: &HeaderMap, name: &HeaderName) -> Vec<String> {
    let values = headers.get_all(name).iter().map(|it| String::from_utf8_lossy(it.as_bytes()));
    let comparable = |value: &str| match value.starts_with("../") && name == LOCATION {
        true => format!("/{}", value.trim_start_matches("../")),
        false => value.to_owned(),
    };
    values.map(|value| comparable(&value)).collect()
}
