//! Files of a check, and their roles in the job.

use compute_proof::Claim;
use compute_world::component::{COMPONENT_PREAMBLE, module_of};
use compute_world::digest::Digest;
use compute_world::world::{ArchiveContent, ArchiveError, read_archive};
use serde_json::{Value, json};

/// What a file is for. JavaScript has the same numbers, in `check.js`.
#[derive(Clone, Copy)]
enum FileKind {
    Proof,
    Module,
    Slice,
    Args,
    Environment,
    Asset,
    /// A file whose role in the job its digest tells.
    Any,
    /// The codes of the outcomes that a trap can stand for, with a space between two.
    Traps,
    /// JSON for a function of `layout.rs` or `view.rs`.
    Request,
}

impl FileKind {
    const ALL: [Self; 9] = [
        Self::Proof,
        Self::Module,
        Self::Slice,
        Self::Args,
        Self::Environment,
        Self::Asset,
        Self::Any,
        Self::Traps,
        Self::Request,
    ];
}

/// Files as they arrived.
#[derive(Default)]
pub struct Files {
    pub proof: Vec<u8>,
    pub module: Option<Vec<u8>>,
    pub slice: Option<Vec<u8>>,
    pub args: Vec<u8>,
    pub environment: Vec<u8>,
    pub assets: Vec<Vec<u8>>,
    pub any: Vec<Vec<u8>>,
    pub traps: Vec<u8>,
    pub request: Vec<u8>,
}

/// A file whose role in the job its digest tells.
pub struct Placed {
    pub digest: Digest,
    /// What the file is; `None` if it is no part of the proof.
    pub place: Option<String>,
}

fn pushed(files: &mut Vec<Vec<u8>>) -> &mut Vec<u8> {
    files.push(Vec::new());
    files.last_mut().expect("it was just added")
}

impl Files {
    /// Reserves memory for a file, which the caller then writes.
    pub fn receive(&mut self, kind: u32, len: usize) -> *mut u8 {
        let file = match FileKind::ALL[kind as usize] {
            FileKind::Proof => &mut self.proof,
            FileKind::Module => self.module.insert(Vec::new()),
            FileKind::Slice => self.slice.insert(Vec::new()),
            FileKind::Args => &mut self.args,
            FileKind::Environment => &mut self.environment,
            FileKind::Traps => &mut self.traps,
            FileKind::Request => &mut self.request,
            FileKind::Asset => pushed(&mut self.assets),
            FileKind::Any => pushed(&mut self.any),
        };
        *file = vec![0; len];
        file.as_mut_ptr()
    }

    /// Gives each file without a role the one that its digest has in `claim`.
    pub fn place(&mut self, claim: &Claim) -> Vec<Placed> {
        let job = claim.job();
        let mut assets = vec![None; job.assets.len()];
        let mut place = |file: Vec<u8>| {
            let digest = Digest::of(&file);
            let mut names = Vec::new();
            if digest == claim.output().blake3 {
                names.push("output".to_owned());
            }
            for (index, _) in job.assets.iter().enumerate().filter(|(_, it)| **it == digest) {
                assets[index] = Some(file.clone());
                names.push(match job.world.asset_names.get(index) {
                    Some(name) => format!("asset `{name}`"),
                    None => format!("asset {index}"),
                });
            }
            let module = match file.starts_with(COMPONENT_PREAMBLE) {
                true => module_of(&file).ok().filter(|module| Digest::of(module) == job.module),
                false => (digest == job.module).then(|| file.as_slice().into()),
            };
            if let Some(module) = module {
                names.push("module".to_owned());
                self.module = Some(module.into_owned());
            }
            // An extracted pack has these as files.
            for (name, named, text) in [
                ("arguments", job.args, &mut self.args),
                ("environment", job.world.environment, &mut self.environment),
            ] {
                let has_place = !names.is_empty() || digest == job.input.blake3;
                if digest == named && !file.is_empty() && !has_place {
                    names.push(name.to_owned());
                    if text.is_empty() {
                        text.clone_from(&file);
                    }
                }
            }
            // The slice can be long, so it is not copied.
            if digest == job.input.blake3 {
                names.push("slice".to_owned());
                self.slice = Some(file);
            }
            Placed { digest, place: (!names.is_empty()).then(|| names.join(", ")) }
        };
        let placed = std::mem::take(&mut self.any).into_iter().map(&mut place).collect();
        if self.assets.is_empty() {
            self.assets = assets.into_iter().flatten().collect();
        }
        placed
    }
}

/// Gives files without a role the one that they have in `archive`, the output of a run. Returns the
/// path of each entry, with the digest of a file. The path of a directory ends with a slash.
pub fn place_in_tree(placed: &mut [Placed], archive: &[u8]) -> Vec<Value> {
    let mut entries = Vec::new();
    // The host has written the archive itself.
    let _ = read_archive::<ArchiveError>(archive, |entry| {
        let path = String::from_utf8_lossy(&entry.path);
        let digest = match entry.content {
            ArchiveContent::File(part) => Some(Digest::of(&archive[part])),
            _ => None,
        };
        for file in placed.iter_mut().filter(|it| Some(it.digest) == digest) {
            if matches!(file.place.as_deref(), None | Some("arguments" | "environment")) {
                file.place = Some(format!("output `{path}`"));
            }
        }
        entries.push(json!({ "path": path, "blake3": digest }));
        Ok(())
    });
    entries
}
