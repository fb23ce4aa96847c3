//! After a lost batch, the other records follow the proofs that are left.

use std::collections::HashSet;

use super::logs::{self, LENGTH_PREFIX, TEXT_PREFIX};
use super::{NUMBERED, PROOF_PREFIX, number, sequence_in, sequence_key};
use crate::storage::{Database, StorageError, WriteBatch};

pub fn after_loss(database: &Database) -> Result<(), StorageError> {
    if database.loss()?.is_none() {
        return Ok(());
    }
    let (mut repair, mut sequences) = (WriteBatch::default(), HashSet::new());
    let lengths = logs::lengths(database)?;
    for pair in database.prefixed(&[PROOF_PREFIX]) {
        let (key, proof) = pair?;
        let sequence = sequence_in(&proof);
        sequences.insert(sequence);
        if database.get(&sequence_key(sequence))?.is_none() {
            repair.insert(sequence_key(sequence), &key[1..]);
        }
        if !lengths.contains_key(&sequence) {
            logs::insert(&mut repair, sequence, &logs::read(database, sequence)?);
        }
    }
    // A new proof can get the number of a lost one, and must not get its log or its file name.
    for prefix in NUMBERED.into_iter().chain([LENGTH_PREFIX, TEXT_PREFIX]) {
        for pair in database.prefixed(&[prefix]) {
            let (key, _) = pair?;
            if !sequences.contains(&number(&key[1..])) {
                repair.remove(key);
            }
        }
    }
    database.accept_loss("the slices of lost proofs run again when they are sent", repair)
}
