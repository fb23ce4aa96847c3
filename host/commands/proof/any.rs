//! Files of all kinds of proofs: of one job, a certificate, or the proof of many jobs.

use std::io;
use std::path::Path;

use compute_base::key::PublicKey;
use compute_base::{private_file, text};
use compute_media::VideoProof;
use compute_proof::{
    Agreement, CERTIFICATE_BYTES_MAX, Certificate, DecodeError, JSON_BYTES_MAX, SliceProof,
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
    pub fn read(file: &Path) -> io::Result<Result<Self, NotValid>> {
        let read = if VideoProof::is_at(file) {
            VideoProof::read(file).and_then(|it| it.check_parts().map(|()| Self::Video(it.into())))
        } else if SplitProof::CONTAINER.is_at(file) {
            SplitProof::read(file).and_then(|it| it.check_steps().map(|()| Self::Split(it.into())))
        } else {
            let not_valid =
                |error: DecodeError| NotValid { code: error.code(), why: error.to_string() };
            return Ok(ProofFile::read(file)?.map(Self::Job).map_err(not_valid));
        };
        Ok(read.map_err(|error| NotValid {
            code: error.downcast_ref().map_or("damaged", DecodeError::code),
            why: format!("{error:#}"),
        }))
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

    /// Returns the keys besides that of [`AnyProof::proof`] that have signed some of its jobs, as
    /// the members of a cluster do.
    pub fn other_signers(&self) -> Vec<PublicKey> {
        let mut others = Vec::new();
        for signer in self.proofs().into_iter().map(SliceProof::signer) {
            if signer != self.proof().signer() && !others.contains(&signer) {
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
        for (what, container) in
            [("a video", VideoProof::CONTAINER), ("a job of many parts", SplitProof::CONTAINER)]
        {
            if bytes.starts_with(&container.magic) {
                return Err(io::Error::other(format!(
                    "it is the proof of {what}; give it as a regular file to `node verify`, or to \
                    `node proof`"
                )));
            }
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
