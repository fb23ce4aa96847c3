//! `Certificate`: proofs of one result by members of several owners. The node that gave them the
//! slice signs it, and so vouches for the names of the owners.
//!
//! | file       | type                          |                                               |
//! |------------|-------------------------------|-----------------------------------------------|
//! | magic      | 8 bytes                       | `SLCCERT1`                                    |
//! | owners     | u32                           | from 1 to 7                                   |
//! | each owner | text, u64, u32 length, bytes  | its name, its pay, and its proof              |
//! | signer     | 32 bytes                      | the public key of the node                    |
//! | signature  | 64 bytes                      | of all before, for the purpose below          |
//!
//! The owners are in the order of their names, and all proofs make the same claim. The signature
//! covers all bytes before it.

use super::codec::{ProofReader, write_len, write_section, write_text};
use super::{CheckedSignatures, DecodeError, PROOF_BYTES_MAX, SliceProof};
use crate::key::{NodeKey, PublicKey, Signature};
use crate::names::{OWNERS_MAX, OwnerName};

const MAGIC: &[u8; 8] = b"SLCCERT1";
const CONTEXT: &str = "compute-host certificate v1";

/// Maximum bytes of a certificate.
pub const CERTIFICATE_BYTES_MAX: usize = OWNERS_MAX as usize * (PROOF_BYTES_MAX + 64) + 128;

/// The proof of one owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnersProof {
    pub owner: OwnerName,
    /// Price that the node pays for the run, in the units of its price board.
    pub pay: u64,
    pub proof: SliceProof,
}

/// Proofs of one claim by different owners, in the order of their names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Agreement(Vec<OwnersProof>);

impl Agreement {
    /// Returns `None` if the proofs make different claims, or if an owner has several.
    pub fn new(mut proofs: Vec<OwnersProof>) -> Option<Self> {
        proofs.sort_by(|a, b| a.owner.cmp(&b.owner));
        Self::checked(proofs).ok()
    }

    fn checked(proofs: Vec<OwnersProof>) -> Result<Self, DecodeError> {
        if !proofs.is_sorted_by(|a, b| a.owner < b.owner) {
            return Err(DecodeError::Damaged("its owners are not in order, or one is there twice"));
        }
        let mut claims = proofs.iter().map(|it| it.proof.claim());
        let first = claims.next().ok_or(DecodeError::Damaged("it has no proof"))?;
        if claims.any(|claim| claim != first) {
            return Err(DecodeError::Damaged("its proofs make different claims"));
        }
        Ok(Self(proofs))
    }

    /// Returns at least one proof.
    pub fn proofs(&self) -> &[OwnersProof] {
        &self.0
    }

    /// Returns whether some bytes begin as an agreement or a certificate does.
    pub fn is_begun_by(bytes: &[u8]) -> bool {
        bytes.starts_with(MAGIC)
    }

    /// Encodes the part of a certificate before its signer.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        write_len(&mut bytes, self.0.len());
        for OwnersProof { owner, pay, proof } in &self.0 {
            write_text(&mut bytes, &owner.to_string());
            bytes.extend(pay.to_le_bytes());
            write_section(&mut bytes, &proof.to_bytes());
        }
        bytes
    }

    /// Decodes bytes that this node stored where nobody else can write, without checking the
    /// signatures.
    pub fn from_stored_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut file = ProofReader(bytes.strip_prefix(MAGIC).ok_or(DecodeError::Magic)?);
        Self::read(&mut file, SliceProof::from_stored_bytes)
    }

    fn read(
        file: &mut ProofReader<'_>,
        mut read_proof: impl FnMut(&[u8]) -> Result<SliceProof, DecodeError>,
    ) -> Result<Self, DecodeError> {
        let count = file.u32()?;
        if !(1..=u32::from(OWNERS_MAX)).contains(&count) {
            return Err(DecodeError::Damaged("its number of owners is impossible"));
        }
        let mut proofs = Vec::new();
        for _ in 0..count {
            let owner = file.text()?.parse();
            let owner = owner.map_err(|_| DecodeError::Damaged("the name of an owner is wrong"))?;
            let (pay, proof) = (file.u64()?, read_proof(file.section()?.0)?);
            proofs.push(OwnersProof { owner, pay, proof });
        }
        Self::checked(proofs)
    }
}

/// An agreement that a node has signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    agreement: Agreement,
    signer: PublicKey,
    signature: Signature,
}

impl Certificate {
    /// Signs an agreement. Takes some 15 us.
    pub fn sign(agreement: Agreement, key: &NodeKey) -> Self {
        let signer = key.public();
        let signature = key.sign(CONTEXT, &content(&agreement, &signer));
        Self { agreement, signer, signature }
    }

    /// Returns the proofs, of which there is at least one.
    pub fn proofs(&self) -> &[OwnersProof] {
        self.agreement.proofs()
    }

    /// Returns the key of the node that signed the certificate.
    pub const fn signer(&self) -> PublicKey {
        self.signer
    }

    /// Encodes the certificate as canonical bytes. No other bytes decode to this certificate.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = content(&self.agreement, &self.signer);
        bytes.extend(self.signature.as_bytes());
        bytes
    }

    /// Decodes canonical bytes, and checks all signatures and that the proofs agree.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.len() > CERTIFICATE_BYTES_MAX {
            let max = CERTIFICATE_BYTES_MAX;
            return Err(DecodeError::TooLarge { bytes: bytes.len(), max });
        }
        let mut file = ProofReader(bytes.strip_prefix(MAGIC).ok_or(DecodeError::Magic)?);
        let mut checked = CheckedSignatures::default();
        let read_proof = |bytes: &[u8]| SliceProof::from_bytes_among(bytes, &mut checked);
        let agreement = Agreement::read(&mut file, read_proof)?;
        let signer = PublicKey::from_stored_bytes(file.array()?);
        let signature = Signature::from(file.array::<{ Signature::BYTES }>()?);
        if !file.0.is_empty() {
            return Err(DecodeError::Damaged("there are bytes after its end"));
        }
        if !signer.verifies(CONTEXT, &content(&agreement, &signer), &signature) {
            return Err(DecodeError::Signature);
        }
        Ok(Self { agreement, signer, signature })
    }
}

/// Encodes everything before the signature.
fn content(agreement: &Agreement, signer: &PublicKey) -> Vec<u8> {
    let mut bytes = agreement.to_bytes();
    bytes.extend(signer.as_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::super::tests::{claim, signed_by};
    use super::*;
    use compute_primitives::outcome::Outcome;

    fn key(number: u8) -> NodeKey {
        NodeKey::from_secret([number; 32])
    }

    fn proof(owner: &str, member: u8, outcome: i32) -> OwnersProof {
        let proof = signed_by(claim(Outcome::Failed(outcome), None), &key(member));
        OwnersProof { owner: owner.parse().unwrap(), pay: 3, proof }
    }

    #[test]
    fn a_certificate_needs_different_owners_and_equal_claims() {
        let sign = |proofs| Some(Certificate::sign(Agreement::new(proofs)?, &key(9)));
        let (anna, bob) = (proof("anna", 1, 1), proof("bob", 2, 1));
        let certificate = sign(vec![bob.clone(), anna.clone()]).unwrap();
        assert_eq!(certificate.proofs(), [anna.clone(), bob], "in order of the names");
        assert_eq!(Certificate::from_bytes(&certificate.to_bytes()).as_ref(), Ok(&certificate));
        assert_eq!(sign(vec![anna.clone(), proof("anna", 2, 1)]), None);
        assert_eq!(sign(vec![anna, proof("bob", 2, 2)]), None, "another claim");
        assert_eq!(sign(vec![]), None);
    }

    #[test]
    fn a_certificate_with_a_flipped_bit_is_refused() {
        let proofs = vec![proof("anna", 1, 1), proof("bob", 2, 1)];
        let agreement = Agreement::new(proofs).unwrap();
        let bytes = Certificate::sign(agreement.clone(), &key(9)).to_bytes();
        assert_eq!(Agreement::from_stored_bytes(&agreement.to_bytes()), Ok(agreement));
        for at in 0..bytes.len() {
            let mut other = bytes.clone();
            other[at] ^= 1 << (at % 8);
            assert!(Certificate::from_bytes(&other).is_err(), "byte {at}");
        }
        assert!(Certificate::from_bytes(&bytes[..bytes.len() - 1]).is_err());
        assert!(Certificate::from_bytes(&[&bytes[..], b"x"].concat()).is_err());
    }
}
