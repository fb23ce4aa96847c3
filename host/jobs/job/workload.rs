//! `Workload`: selects the guest that runs.
//!
//! The reference guests `transcode` and `inference` do the same: each commits the digest of its
//! slice. They are part of this binary, as the checked-in bytes beside their text. So no version of
//! a tool can change their digests. They pass the same gate as any other module.

use std::path::Path;
use std::sync::LazyLock;

use compute_base::digest::Digest;
use compute_built_in::{BUILT_IN, built_in_named};
use compute_sandbox::{Admitted, GateLimits, NotAModule, Refusal, to_binary};

/// The guest that runs on a slice.
#[derive(Clone)]
pub enum Workload {
    /// The reference transcode job, whose proof hash is BLAKE3 of the slice.
    Transcode,
    /// The reference inference job, whose proof hash is BLAKE3 of the slice.
    Inference,
    /// A module that a caller provides.
    Module(Admitted),
    /// A module that the node has stored under this digest, or that comes with the program.
    Stored(Digest),
}

const TRANSCODE_WASM: &[u8] = include_bytes!("../../../guest-workloads/transcode.wasm");
const INFERENCE_WASM: &[u8] = include_bytes!("../../../guest-workloads/inference.wasm");

/// Names of the reference workloads, with which the name of a slice file may begin.
const REFERENCE_NAMES: [&str; 2] = ["transcode", "inference"];

/// Names that a user can give for [`Workload::named`].
pub static USER_NAMES: [&str; REFERENCE_NAMES.len() + BUILT_IN.len()] = {
    let mut names = [""; _];
    let mut at = 0;
    while at < names.len() {
        names[at] = match at.checked_sub(REFERENCE_NAMES.len()) {
            Some(module) => BUILT_IN[module].name,
            None => REFERENCE_NAMES[at],
        };
        at += 1;
    }
    names
};

impl Workload {
    /// Reads a module in text or binary format, within the node's default limits.
    pub fn from_module(bytes: &[u8]) -> Result<Self, ModuleError> {
        Ok(Self::Module(Admitted::within(&GateLimits::DEFAULT, &*to_binary(bytes)?)?))
    }

    /// Returns the workload named at the beginning of a file name: `transcode.slice`,
    /// `inference-7.slice`.
    pub fn of_file(file: &Path) -> Option<Self> {
        let name = file.file_name()?.as_encoded_bytes();
        let begins = |kind: &&str| {
            let rest = name.strip_prefix(kind.as_bytes());
            rest.is_some_and(|rest| matches!(rest.first(), Some(b'.' | b'-' | b'_')))
        };
        REFERENCE_NAMES.into_iter().find(begins).and_then(Self::named)
    }

    /// Returns the workload with one of the [`USER_NAMES`].
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "transcode" => Some(Self::Transcode),
            "inference" => Some(Self::Inference),
            _ => built_in_named(name).map(|module| Self::Stored(module.digest())),
        }
    }

    /// Returns `transcode`, `inference` or `module`.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Transcode => "transcode",
            Self::Inference => "inference",
            Self::Module(_) | Self::Stored(_) => "module",
        }
    }

    /// Returns the BLAKE3 digest of the module.
    pub fn digest(&self) -> Digest {
        // A known result needs only these digests, and the gate takes longer.
        static TRANSCODE: LazyLock<Digest> = LazyLock::new(|| Digest::of(TRANSCODE_WASM));
        static INFERENCE: LazyLock<Digest> = LazyLock::new(|| Digest::of(INFERENCE_WASM));
        match self {
            Self::Transcode => *TRANSCODE,
            Self::Inference => *INFERENCE,
            Self::Module(module) => module.digest(),
            Self::Stored(digest) => *digest,
        }
    }

    /// Returns the module, or the digest under which it is stored.
    pub fn module(&self) -> WorkloadGuest<'_> {
        static TRANSCODE: LazyLock<Admitted> = LazyLock::new(|| reference(TRANSCODE_WASM));
        static INFERENCE: LazyLock<Admitted> = LazyLock::new(|| reference(INFERENCE_WASM));
        match self {
            Self::Transcode => WorkloadGuest::Admitted(&TRANSCODE),
            Self::Inference => WorkloadGuest::Admitted(&INFERENCE),
            Self::Module(module) => WorkloadGuest::Admitted(module),
            Self::Stored(digest) => WorkloadGuest::Stored(*digest),
        }
    }
}

/// The module of a workload.
#[derive(Clone, Copy)]
pub enum WorkloadGuest<'a> {
    Admitted(&'a Admitted),
    Stored(Digest),
}

/// Returns whether a module is a reference guest: trusted code of this program.
pub fn is_reference(module: &Digest) -> bool {
    [Workload::Transcode, Workload::Inference].iter().any(|guest| guest.digest() == *module)
}

/// Returns the streaming variant of [`Workload::Transcode`]: the proof hash is the same, but the
/// guest reads the slice through its memory.
pub fn transcode_streaming() -> Workload {
    Workload::Module(reference(include_bytes!("../../../guest-workloads/transcode-streaming.wasm")))
}

fn reference(wasm: &[u8]) -> Admitted {
    Admitted::new(wasm.to_vec()).expect("a reference guest passes the gate")
}

/// The reason why a module cannot run here.
#[derive(Debug, thiserror::Error)]
pub enum ModuleError {
    #[error(transparent)]
    NotAModule(#[from] NotAModule),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_selects_the_workload() {
        let name_of =
            |name: &str| Workload::of_file(Path::new(name)).map(|workload| workload.name());
        assert_eq!(name_of("in/transcode.slice"), Some("transcode"));
        assert_eq!(name_of("inference-7.slice"), Some("inference"));
        assert_eq!(name_of("inference_x"), Some("inference"));
        for name in [
            "transcoded.slice",
            "my-transcode.slice",
            "x.slice",
            "Transcode.slice",
            "transcode",
            "..",
        ] {
            assert_eq!(name_of(name), None, "{name}");
        }
    }

    #[test]
    fn the_reference_guests_are_three_modules() {
        let digests =
            [Workload::Transcode, Workload::Inference, transcode_streaming()].map(|w| w.digest());
        assert!(digests[0] != digests[1] && digests[1] != digests[2] && digests[0] != digests[2]);
        for guest in [Workload::Transcode, Workload::Inference] {
            let WorkloadGuest::Admitted(module) = guest.module() else { unreachable!() };
            assert_eq!(guest.digest(), module.digest());
        }
    }
}
