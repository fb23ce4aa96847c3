//! The end of a ledger after a crash. Pages that were not synced reach the disk in any order.

use compute_base::storage::RecordLog;

use super::record::LedgerRecord;

/// The unit in which a disk loses a write.
const SECTOR_BYTES: u64 = 512;

/// Returns whether a crash explains `tail`, which begins with a damaged record at `offset`. Any
/// other damage may be in a record that was acknowledged.
pub fn is_torn(framing: &RecordLog, offset: u64, tail: &[u8]) -> bool {
    let whole = (1..tail.len()).filter_map(|at| {
        let payload = framing.read(offset + at as u64, &tail[at..])?;
        Some((at, serde_json::from_slice(payload).ok()))
    });
    let whole: Vec<(usize, Option<LedgerRecord>)> = whole.collect();
    let Some((damaged_bytes, _)) = whole.first() else {
        return is_cut(framing, tail) || has_hole(offset, tail);
    };
    // Charges share a sync, so whole ones can follow a lost one. A manual entry is not given up.
    let may_be_lost = |(_, record): &(usize, Option<LedgerRecord>)| match record {
        Some(LedgerRecord::Entry(entry)) => entry.reference.is_none(),
        other => other.is_some(),
    };
    has_hole(offset, &tail[..*damaged_bytes]) && whole.iter().all(may_be_lost)
}

/// Returns whether `tail` is shorter than its length field says.
fn is_cut(framing: &RecordLog, tail: &[u8]) -> bool {
    tail.first_chunk().is_none_or(|length| {
        let bytes = RecordLog::bytes(u32::from_le_bytes(*length) as usize);
        tail.len() < bytes && bytes <= framing.bytes_max()
    })
}

/// Returns whether all that `bytes` have of one sector is zero.
fn has_hole(offset: u64, bytes: &[u8]) -> bool {
    let first = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
    let (head, rest) = bytes.split_at(first.min(bytes.len()));
    let mut sectors = [head].into_iter().chain(rest.chunks(SECTOR_BYTES as usize));
    sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}
