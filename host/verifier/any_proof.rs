//! Files of all kinds of proofs: of one job, a certificate, or the proof of many jobs.

use std::io;
use std::path::Path;

use anyhow::Context as _;

use compute_base::key::PublicKey;
use compute_base::{private_file, text};
use compute_media::VideoProof;
use compute_proof::{
    Agreement, CERTIFICATE_BYTES_MAX, Certificate, CheckedSignatures, DecodeError, JSON_BYTES_MAX,
    SliceProof,
};
use compute_split::SplitProof;

pub enum AnyProof {
    Job(ProofFile),
    Video(Box<VideoProof>),
    Split(Box<SplitProof>),
}

/// Content of a file about one job.
pub enum ProofFile {
    Proof(Box<SliceProof>),
    Certificate(Certificate),
}

/// The reason why a file proves nothing.
pub struct NotValid {
    pub code: &'static str,
    pub why: String,
}

impl AnyProof {
    /// Reads a proof, and checks its signatures and the links that need no other file.
    pub fn read(file: &Path) -> io::Result<Result<Self, NotValid>> {
        let linked = Self::decode(file, &mut CheckedSignatures::default())?.and_then(|proof| {
            match &proof {
                Self::Job(_) => {}
                Self::Video(video) => drop(video.checked_plan()?),
                Self::Split(split) => split.check_steps()?,
            }
            Ok(proof)
        });
        Ok(linked.map_err(|error| NotValid {
            code: error.downcast_ref().map_or("damaged", DecodeError::code),
            why: format!("{error:#}"),
        }))
    }

    /// Reads a proof, and checks only its signatures.
    pub fn read_signed(file: &Path) -> anyhow::Result<Self> {
        Self::read_among(file, &mut CheckedSignatures::default())
    }

    /// Does the same for one of many proofs, which may share their signatures.
    pub(crate) fn read_among(file: &Path, checked: &mut CheckedSignatures) -> anyhow::Result<Self> {
        let proof = Self::decode(file, checked).unwrap_or_else(|error| Err(error.into()));
        proof.with_context(|| format!("cannot read proof `{}`", file.display()))
    }

    fn decode(file: &Path, checked: &mut CheckedSignatures) -> io::Result<anyhow::Result<Self>> {
        Ok(match ProofFile::read_among(file, checked) {
            Ok(Ok(job)) => Ok(Self::Job(job)),
            _ if VideoProof::is_at(file) => VideoProof::read(file).map(|it| Self::Video(it.into())),
            _ if SplitProof::CONTAINER.is_at(file) => {
                SplitProof::read(file).map(|split| Self::Split(split.into()))
            }
            failed => failed?.map(Self::Job).map_err(Into::into),
        })
    }

    /// Returns the proof of the job that has made the result.
    pub fn proof(&self) -> &SliceProof {
        match self {
            Self::Job(file) => file.proof(),
            Self::Video(video) => &video.last,
            Self::Split(split) => split.reduce.as_ref().unwrap_or(&split.parts[0]),
        }
    }

    /// Returns the proofs of all its jobs.
    pub fn proofs(&self) -> Vec<&SliceProof> {
        match self {
            Self::Job(file) => vec![file.proof()],
            Self::Video(video) => video.proofs().collect(),
            Self::Split(split) => split.proofs().collect(),
        }
    }

    /// Returns the key that has signed the result, and then those that have signed other jobs of
    /// it, as the members of a cluster do.
    pub fn signers(&self) -> Vec<PublicKey> {
        if let Self::Job(ProofFile::Certificate(certificate)) = self {
            return vec![certificate.signer()];
        }
        let mut signers = vec![self.proof().signer()];
        for signer in self.proofs().into_iter().map(SliceProof::signer) {
            if !signers.contains(&signer) {
                signers.push(signer);
            }
        }
        signers
    }
}

impl ProofFile {
    pub fn read(file: &Path) -> io::Result<Result<Self, DecodeError>> {
        Self::read_among(file, &mut CheckedSignatures::default())
    }

    fn read_among(
        file: &Path,
        checked: &mut CheckedSignatures,
    ) -> io::Result<Result<Self, DecodeError>> {
        let bytes_max = JSON_BYTES_MAX.max(CERTIFICATE_BYTES_MAX) as u64;
        let bytes = private_file::read_shared(file, bytes_max)?;
        if let Ok(proof) = SliceProof::from_bytes_among(&bytes, checked) {
            return Ok(Ok(Self::Proof(Box::new(proof))));
        }
        // A proof may also be JSON.
        let bytes = text::decoded(&bytes).map_or(bytes, String::into_bytes);
        Ok(if Agreement::is_begun_by(&bytes) {
            Certificate::from_bytes(&bytes).map(Self::Certificate)
        } else {
            SliceProof::read(&bytes).map(|proof| Self::Proof(Box::new(proof)))
        })
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Proof(proof) => proof.to_bytes(),
            Self::Certificate(certificate) => certificate.to_bytes(),
        }
    }

    /// Returns the proof, or the first one of a certificate.
    pub fn proof(&self) -> &SliceProof {
        match self {
            Self::Proof(proof) => proof,
            Self::Certificate(certificate) => &certificate.proofs()[0].proof,
        }
    }
}
