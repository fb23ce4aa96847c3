//! Checks that all proofs of many jobs need.

use std::fs::File;
use std::io;

use crate::recipe::{Piece, Recipe};
use compute_base::digest::Digest;
use compute_layout::Verdict;
use compute_proof::SliceProof;

/// Compares a file with the outputs of `proofs`, one after another. `name` is its name in messages.
pub fn check_outputs(proofs: &[SliceProof], joined: &File, name: &str) -> io::Result<Verdict> {
    let (mut at, length) = (0, joined.metadata()?.len());
    for (number, proof) in (1..).zip(proofs) {
        let output = proof.output();
        if output.bytes > length - at || digest_of_range(joined, at, output.bytes)? != output.blake3
        {
            return Ok(Verdict::Disagree(format!("part {number} of {name} is not the proven one")));
        }
        at += output.bytes;
    }
    Ok(match at == length {
        true => Verdict::Agree,
        false => Verdict::Disagree(format!("{name} has more than the proven parts")),
    })
}

pub fn digest_of_file(file: &File) -> io::Result<Digest> {
    digest_of_range(file, 0, file.metadata()?.len())
}

fn digest_of_range(file: &File, offset: u64, bytes: u64) -> io::Result<Digest> {
    Ok(Recipe(vec![Piece::Range { offset, bytes }]).write(file, &mut io::sink())?.0)
}
