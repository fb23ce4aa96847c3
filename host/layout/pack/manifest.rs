//! `pack.json`, which says where the proof and the inputs are. Nothing in it is trusted.

use compute_primitives::digest::Digest;
use serde::{Deserialize, Serialize};

use super::entries::{check_path, is_within};
use super::error::{PackError, PackResult, require};
use crate::paths::normal_name;

/// Longest manifest: it can name some hundred thousand inputs.
pub const MANIFEST_BYTES_MAX: u64 = 64 << 20;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PackManifest {
    pub version: u32,
    /// The entry of the proof, or the directory of a session or of many proofs.
    pub proof: String,
    pub inputs: Vec<String>,
    pub omitted: Vec<OmittedPart>,
}

impl PackManifest {
    pub const NAME: &str = "pack.json";
    pub const VERSION: u32 = 1;
}

/// A part of a job that the recipient of a pack supplies.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OmittedPart {
    pub blake3: Digest,
    pub kind: OmittedKind,
    /// The name for `node module get` or `--model`.
    pub source: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OmittedKind {
    Runtime,
    Model,
    Environment,
}

/// Parses and checks a manifest. Each of its paths becomes a [`normal_name`].
pub fn read_manifest(json: &[u8]) -> PackResult<PackManifest> {
    #[derive(Deserialize)]
    struct AnyManifest {
        version: u32,
    }
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    let damaged = |error| PackError::Invalid(format!("its `pack.json` is damaged: {error}"));
    let AnyManifest { version } = serde_json::from_slice(json).map_err(damaged)?;
    require!(
        version == PackManifest::VERSION,
        Invalid,
        "it has the unknown version {version}; update the node or the verifier"
    );
    let mut manifest: PackManifest = serde_json::from_slice(json).map_err(damaged)?;
    let inputs = manifest.inputs.iter_mut().map(|input| (input, "input"));
    for (name, place) in inputs.chain([(&mut manifest.proof, "result")]) {
        *name = normal_name(name);
        require!(is_within(name, place), Invalid, "`{name}` must be in `{place}/`");
        check_path(name)?;
    }
    Ok(manifest)
}
