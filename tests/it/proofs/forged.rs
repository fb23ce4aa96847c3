//! Forged proofs. The forger knows everything public: the format, the domains, the checksum.

use compute_base::key::{NodeKey, Signature};
use compute_proof::{DecodeError, PROOF_CONTEXT, SliceProof, statement};
use compute_sandbox::Outcome;
use compute_sandbox::digest::Digest;

use super::{proof, test_key, vector};

/// Length after the place in the batch: the signature, and the checksum.
const BEHIND: usize = 64 + 32;

/// Length of the place in a batch of one proof: salt, size and index.
const PLACE: usize = 16 + 4 + 4;

/// Returns what a signer signs for a proof that is alone in its batch. `bytes` end with its place.
fn signed(bytes: &[u8], signer: &NodeKey) -> Vec<u8> {
    let (content, place) = bytes.split_at(bytes.len() - PLACE);
    let leaf = [&place[..16], content].concat();
    let root = Digest::in_domain("compute-host proof batch leaf v2", &leaf);
    statement(&signer.public(), 1, &root)
}

/// Returns the bytes with the correct checksum.
fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    let body = bytes.len() - 32;
    let checksum = Digest::in_domain("compute-host proof file v2", &bytes[..body]);
    bytes[body..].copy_from_slice(checksum.as_bytes());
    bytes
}

fn with_signature(mut bytes: Vec<u8>, signature: &Signature) -> Vec<u8> {
    let at = bytes.len() - BEHIND;
    bytes[at..][..64].copy_from_slice(signature.as_bytes());
    with_checksum(bytes)
}

fn with_signer(mut bytes: Vec<u8>, signer: &[u8; 32]) -> Vec<u8> {
    let at = bytes.len() - BEHIND - PLACE - 32;
    bytes[at..][..32].copy_from_slice(signer);
    with_checksum(bytes)
}

#[test]
fn a_proof_with_a_flipped_bit_is_refused() {
    let bytes = proof(Outcome::Done).to_bytes();
    let mut unsigned = 0;
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(SliceProof::from_bytes(&flipped).is_err(), "bit {bit}");
        if bit / 8 < bytes.len() - 32 {
            let error = SliceProof::from_bytes(&with_checksum(flipped))
                .expect_err("the signature is invalid");
            unsigned += usize::from(error == DecodeError::Signature);
        }
    }
    assert!(unsigned > bytes.len() * 4, "only {unsigned} are refused for their signature");
}

#[test]
fn a_proof_of_another_length_is_refused() {
    let bytes = proof(Outcome::Failed(-3)).to_bytes();
    for len in 0..bytes.len() {
        assert!(SliceProof::from_bytes(&bytes[..len]).is_err(), "{len} bytes");
        if len >= 32 {
            assert!(
                SliceProof::from_bytes(&with_checksum(bytes[..len].to_vec())).is_err(),
                "{len} bytes"
            );
        }
    }
    assert!(SliceProof::from_bytes(&[&bytes[..], &[0]].concat()).is_err());
    assert!(SliceProof::from_bytes(&with_checksum([&bytes[..], &[0; 32]].concat())).is_err());
}

/// With space for padding, a signer could sign one proof in many forms.
#[test]
fn no_signer_can_pad_a_proof() {
    let bytes = proof(Outcome::Done).to_bytes();
    let len = |at: usize| u32::from_le_bytes(bytes[at..][..4].try_into().unwrap()) as usize;
    let claim = 10;
    let observed = claim + 4 + len(claim);
    let signer = observed + 4 + len(observed);
    assert_eq!(&bytes[signer..][..32], test_key().public().as_bytes());
    let padded = |section: Option<usize>, end: usize| {
        let mut padded = bytes[..bytes.len() - BEHIND].to_vec();
        padded.insert(end, 0);
        if let Some(section) = section {
            let longer = u32::try_from(len(section) + 1).unwrap();
            padded[section..][..4].copy_from_slice(&longer.to_le_bytes());
        }
        let signature = test_key().sign(PROOF_CONTEXT, &signed(&padded, &test_key()));
        padded.extend([0; BEHIND]);
        SliceProof::from_bytes(&with_signature(padded, &signature))
    };
    let place = bytes.len() - BEHIND;
    for (section, end) in [(Some(claim), observed), (Some(observed), signer), (None, place)] {
        assert_eq!(
            padded(section, end),
            Err(DecodeError::Damaged("there are bytes after its end")),
            "{end}"
        );
    }
}

#[test]
fn a_changed_claim_has_no_valid_signature() {
    let bytes = proof(Outcome::Done).to_bytes();
    let at = bytes.windows(10).position(|some| some == b"frame-0001").unwrap();
    let mut forged = bytes.clone();
    forged[at..][..10].copy_from_slice(b"frame-0002");
    assert_eq!(
        SliceProof::from_bytes(&forged),
        Err(DecodeError::Damaged("its checksum does not match its content")),
        "a wrong checksum is damage, not forgery"
    );
    assert_eq!(SliceProof::from_bytes(&with_checksum(forged)), Err(DecodeError::Signature));
}

#[test]
fn a_signature_is_valid_for_its_signer_only() {
    let bytes = proof(Outcome::Done).to_bytes();
    let thief = NodeKey::from_secret([8; 32]);
    // The thief's key with the signer's signature, and the thief's signature with the signer's key.
    let swapped = with_signer(bytes.clone(), thief.public().as_bytes());
    assert_eq!(SliceProof::from_bytes(&swapped), Err(DecodeError::Signature));
    let stolen = thief.sign(PROOF_CONTEXT, &signed(&bytes[..bytes.len() - BEHIND], &thief));
    assert_eq!(
        SliceProof::from_bytes(&with_signature(bytes.clone(), &stolen)),
        Err(DecodeError::Signature)
    );
    // A signature of another proof.
    let other = *proof(Outcome::Failed(1)).signature().as_bytes();
    assert_eq!(
        SliceProof::from_bytes(&with_signature(bytes, &other.into())),
        Err(DecodeError::Signature)
    );
}

/// A signature by the node's key for another purpose is not a valid proof.
#[test]
fn a_signature_of_another_purpose_is_refused() {
    let bytes = proof(Outcome::Done).to_bytes();
    let signed = signed(&bytes[..bytes.len() - BEHIND], &test_key());
    let right = test_key().sign(PROOF_CONTEXT, &signed);
    assert_eq!(with_signature(bytes.clone(), &right), bytes);
    for context in ["compute-host slice proof v1", "compute-host key rotation v1", ""] {
        let wrong = test_key().sign(context, &signed);
        assert_eq!(
            SliceProof::from_bytes(&with_signature(bytes.clone(), &wrong)),
            Err(DecodeError::Signature)
        );
    }
}

/// With a key of small order and a signature of zeros, lax verification accepts any message.
#[test]
fn a_public_key_of_small_order_is_refused() {
    let bytes = proof(Outcome::Done).to_bytes();
    let mut identity = [0; 32];
    identity[0] = 1;
    let mut signature = [0; 64];
    signature[0] = 1;
    let forged = with_signature(with_signer(bytes.clone(), &identity), &signature.into());
    assert_eq!(
        SliceProof::from_bytes(&forged),
        Err(DecodeError::Damaged("its signer is not a valid key"))
    );
    assert_eq!(
        SliceProof::from_bytes(&with_signature(bytes, &signature.into())),
        Err(DecodeError::Signature)
    );
}

/// The scalar of a signature plus the order of the group: lax verification accepts that as a second
/// form of the signature.
#[test]
fn a_signature_has_one_valid_form() {
    const ORDER: u128 = 0x14de_f9de_a2f7_9cd6_5812_631a_5cf5_d3ed;
    let bytes = proof(Outcome::Done).to_bytes();
    let mut signature = *proof(Outcome::Done).signature().as_bytes();
    let (low, high) = signature[32..].split_at_mut(16);
    let number = |bytes: &[u8]| u128::from_le_bytes(bytes.try_into().unwrap());
    let (sum, carries) = number(low).overflowing_add(ORDER);
    let top = number(high) + (1 << 124) + u128::from(carries);
    low.copy_from_slice(&sum.to_le_bytes());
    high.copy_from_slice(&top.to_le_bytes());
    assert_eq!(
        SliceProof::from_bytes(&with_signature(bytes, &signature.into())),
        Err(DecodeError::Signature)
    );
}

#[test]
fn a_proof_of_a_former_version_is_named() {
    for form in ["proof", "json"] {
        let proof = std::fs::read(vector(&format!("proof-v1-done.{form}"))).unwrap();
        assert_eq!(SliceProof::read(&proof), Err(DecodeError::Version(1)));
    }
}
