//! The records of one proof, and the changes that keep them consistent.

use std::collections::HashSet;
use std::io;

use compute_base::storage::{FormerLayout, KeyOrder, RecordSchema, RecordTree, Transaction};

use super::keys::{
    FILE_NAME, LOG, LOG_LENGTH, NAME, NOTE, NUMBERED, PROOF, REPLAY, REPLAY_OF, first_number,
    last_number, name, numbered_key, proof_key, replay_record_key, token_in,
};
use super::logs::stored_part;
use super::usage::{LOGS, PROOFS};
use super::{NewProof, ProofRecord, RunNote};

pub struct ProofTable;

type ProofChanges = Transaction<ProofTable>;

impl RecordSchema for ProofTable {
    const FORMER: FormerLayout = FormerLayout { in_pieces: &[LOG], changes: None };
    const EFFECT_OF_LOSS: &str = "the slices of lost proofs run again when they are sent";

    fn set(tree: &mut RecordTree, key: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        if !matches!(key, [NAME | LOG_LENGTH, ..]) {
            return tree.set(key, value);
        }
        count_usage(tree, last_number(key), -1)?;
        tree.set(key, value)?;
        count_usage(tree, last_number(key), 1)
    }

    /// The other records follow the proofs that are left.
    fn repair(records: &mut ProofChanges) -> io::Result<()> {
        let mut sequences = HashSet::new();
        for record in records.starting_with(PROOF..PROOF + 1) {
            let (key, proof) = record?;
            let sequence = first_number(&proof);
            sequences.insert(sequence);
            records.insert(&numbered_key(NAME, sequence), &key[1..])?;
            let log = records.get(&numbered_key(LOG, sequence))?;
            insert_log(records, sequence, &log.unwrap_or_default())?;
        }
        // A new proof can get the number of a lost one, and must not get its log or its file name.
        for prefix in NUMBERED {
            for record in records.starting_with(prefix..prefix + 1) {
                let (key, _) = record?;
                if !sequences.contains(&last_number(&key)) {
                    records.remove(&key)?;
                }
            }
        }
        for record in records.starting_with(REPLAY..REPLAY + 1) {
            let (key, value) = record?;
            match first_number(&value) {
                sequence if sequences.contains(&sequence) => {
                    records.insert(&numbered_key(REPLAY_OF, sequence), &key)?;
                }
                _ => records.remove(&key)?,
            }
        }
        Ok(())
    }
}

/// Adds a proof and its log to the usage of their tenant with the `sign` 1, and removes them with
/// -1.
fn count_usage(tree: &mut RecordTree, sequence: u64, sign: i64) -> io::Result<()> {
    let Some(name) = tree.get(&numbered_key(NAME, sequence))? else { return Ok(()) };
    if let Some(length) = tree.get(&numbered_key(LOG_LENGTH, sequence))? {
        LOGS.count(tree, token_in(&name), sequence, sign * first_number(&length) as i64)?;
    }
    PROOFS.count(tree, token_in(&name), sequence, sign)
}

/// Returns the record with this name, and its sequence number.
pub fn record(tree: &RecordTree, name: &[u8]) -> io::Result<Option<(u64, ProofRecord)>> {
    let value = tree.get(&proof_key(name))?;
    Ok(value.and_then(|value| Some((first_number(&value), ProofRecord::read(value.get(8..)?)?))))
}

/// Returns the numbered record with this `prefix` of the proof with this name.
pub fn detail(tree: &RecordTree, name: &[u8], prefix: u8) -> io::Result<Option<Vec<u8>>> {
    let Some(proof) = tree.get(&proof_key(name))? else { return Ok(None) };
    Ok(tree.get(&numbered_key(prefix, first_number(&proof)))?.map(|value| value.to_vec()))
}

pub fn note(tree: &RecordTree, name: &[u8]) -> io::Result<RunNote> {
    let json = detail(tree, name, NOTE)?;
    Ok(json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default())
}

/// Inserts a proof as the newest, in the place of any proof with its name.
pub fn insert(records: &mut ProofChanges, record: &NewProof<'_>) -> io::Result<()> {
    let NewProof { tenant, proof, log, author, is_audited, module_name, .. } = *record;
    let name = name(tenant, proof.slice_id());
    let newest = records.page(&[NAME]..&[NAME + 1], KeyOrder::Descending, 1)?;
    let sequence = newest.first().map_or(0, |(key, _)| last_number(key) + 1);
    if let Some(older) = records.get(&proof_key(&name))? {
        remove(records, first_number(&older))?;
    }
    let mut value = sequence.to_be_bytes().to_vec();
    record.write(&mut value);
    records.insert(&proof_key(&name), &value)?;
    if let Some(file_name) = record.file_name {
        records.insert(&numbered_key(FILE_NAME, sequence), file_name.as_bytes())?;
    }
    if author.is_some() || module_name.is_some() {
        let author = author.cloned();
        let module = module_name.map(str::to_owned);
        insert_note(records, sequence, &RunNote { mark: None, author, is_audited, module })?;
    }
    if let Some(replay_key) = &record.replay_key {
        let (key, world) = (replay_record_key(tenant, replay_key), &proof.job().world);
        let numbers = [sequence, world.seed.unwrap_or(0), world.time_unix_ms];
        records.insert(&key, numbers.map(u64::to_be_bytes).as_flattened())?;
        records.insert(&numbered_key(REPLAY_OF, sequence), &key)?;
    }
    insert_log(records, sequence, &stored_part(proof.outcome(), log))?;
    records.insert(&numbered_key(NAME, sequence), &name)
}

pub fn insert_note(records: &mut ProofChanges, sequence: u64, note: &RunNote) -> io::Result<()> {
    records.insert(&numbered_key(NOTE, sequence), &serde_json::to_vec(note)?)
}

fn insert_log(records: &mut ProofChanges, sequence: u64, log: &[u8]) -> io::Result<()> {
    if log.is_empty() {
        return Ok(());
    }
    records.insert(&numbered_key(LOG_LENGTH, sequence), &(log.len() as u64).to_be_bytes())?;
    records.insert(&numbered_key(LOG, sequence), log)
}

pub fn remove(records: &mut ProofChanges, sequence: u64) -> io::Result<()> {
    if let Some(name) = records.get(&numbered_key(NAME, sequence))? {
        records.remove(&proof_key(&name))?;
    }
    // A later run may have taken the replay key.
    if let Some(key) = records.get(&numbered_key(REPLAY_OF, sequence))?
        && records.get(&key)?.is_some_and(|value| first_number(&value) == sequence)
    {
        records.remove(&key)?;
    }
    NUMBERED.into_iter().try_for_each(|prefix| records.remove(&numbered_key(prefix, sequence)))
}

/// Evicts the proofs and the logs above their limits.
pub fn evict(records: &mut ProofChanges, proofs_max: u64, logs_bytes_max: u64) -> io::Result<()> {
    while let Some(sequence) = PROOFS.next_victim(records, proofs_max)? {
        remove(records, sequence)?;
    }
    while let Some(sequence) = LOGS.next_victim(records, logs_bytes_max)? {
        records.remove(&numbered_key(LOG_LENGTH, sequence))?;
        records.insert(&numbered_key(LOG, sequence), &[])?;
    }
    Ok(())
}
