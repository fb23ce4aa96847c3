//! Files of all kinds of proofs: of one job, a certificate, or the proof of a video.

use std::io;
use std::path::Path;

use compute_base::key::PublicKey;
use compute_base::{private_file, text};
use compute_media::VideoProof;
use compute_proof::{
    Agreement, CERTIFICATE_BYTES_MAX, Certificate, DecodeError, JSON_BYTES_MAX, SliceProof,
};

pub enum AnyProof {
    Job(ProofFile),
    Video(Box<VideoProof>),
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
    pub fn read(file: &Path) -> io::Result<Result<Self, NotValid>> {
        if !VideoProof::is_at(file) {
            let not_valid =
                |error: DecodeError| NotValid { code: error.code(), why: error.to_string() };
            return Ok(ProofFile::read(file)?.map(Self::Job).map_err(not_valid));
        }
        let video = VideoProof::read(file).and_then(|video| video.check_parts().map(|()| video));
        Ok(video.map(|video| Self::Video(video.into())).map_err(|error| NotValid {
            code: error.downcast_ref().map_or("damaged", DecodeError::code),
            why: format!("{error:#}"),
        }))
    }

    /// Returns the proof of the job that has made the result.
    pub fn proof(&self) -> &SliceProof {
        match self {
            Self::Job(file) => file.proof(),
            Self::Video(video) => &video.last,
        }
    }

    /// Returns the keys besides that of [`AnyProof::proof`] that have signed jobs of a video, as
    /// the members of a cluster do.
    pub fn other_signers(&self) -> Vec<PublicKey> {
        let Self::Video(video) = self else { return Vec::new() };
        let mut others = Vec::new();
        for signer in video.proofs().map(SliceProof::signer) {
            if signer != video.last.signer() && !others.contains(&signer) {
                others.push(signer);
            }
        }
        others
    }
}

impl ProofFile {
    pub fn read(file: &Path) -> io::Result<Result<Self, DecodeError>> {
        let bytes_max = JSON_BYTES_MAX.max(CERTIFICATE_BYTES_MAX) as u64;
        let bytes = private_file::read_shared(file, bytes_max)?;
        if VideoProof::is_begun_by(&bytes) {
            return Err(io::Error::other(
                "it is the proof of a video; give it as a regular file to `node verify`, or to \
                `node proof check`, `show`, `page` or `validate`",
            ));
        }
        let bytes = text::plain(bytes);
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
