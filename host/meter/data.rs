//! Data segments, joined. Go's linker leaves out each short range of zeros, so a program has tens
//! of thousands of segments, and engines need long for each. The memory is the same afterwards, and
//! the start costs what it costs with the segments of the module.

use wasm_encoder::{ConstExpr, DataSection};
use wasmparser::{Data, DataKind, Parser, Payload, TypeRef};

use super::constant::{Constant, evaluate};
use super::error::MeterError;

/// Segments are joined over at most this many bytes between them, which are zero. All but a few of
/// Go's are less than 33 bytes apart.
const GAP_BYTES_MAX: usize = 64;

const PAGE_BYTES: u64 = 65_536;

/// The data segments of the metered module: the joined ones, then the passive ones.
pub struct JoinedData {
    /// For each segment of the module, its index in the metered module. An active segment is empty
    /// once the guest has started, so any active one can take its place.
    pub indices: Vec<u32>,
    pub section: DataSection,
}

/// Bytes that are copied to one address at the start.
struct DataRange {
    start: usize,
    bytes: Vec<u8>,
}

impl JoinedData {
    /// Joins the segments of `wasm`. Returns `None` if the module must keep its own, because the
    /// start could fail after some of them, or because their memory or offset is not known here.
    pub fn of(wasm: &[u8]) -> Result<Option<Self>, MeterError> {
        let mut memory_bytes = 0;
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::ImportSection(imports) => {
                    for import in imports.into_imports() {
                        if let TypeRef::Memory(_) = import?.ty {
                            return Ok(None);
                        }
                    }
                }
                Payload::MemorySection(memories) => {
                    for memory in memories.into_iter().take(1) {
                        memory_bytes = memory?.initial.saturating_mul(PAGE_BYTES);
                    }
                }
                Payload::DataSection(section) => {
                    let segments = section.into_iter().collect::<Result<Vec<_>, _>>()?;
                    return Ok(Self::join(&segments, memory_bytes));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    fn join(segments: &[Data<'_>], memory_bytes: u64) -> Option<Self> {
        let (mut placed, mut passive) = (Vec::new(), Vec::new());
        for segment in segments {
            match &segment.kind {
                DataKind::Passive => passive.push(segment.data),
                DataKind::Active { memory_index: 0, offset_expr } => {
                    let Constant::I32(start) = evaluate(offset_expr)? else { return None };
                    let start = start.cast_unsigned() as usize;
                    if (start + segment.data.len()) as u64 > memory_bytes {
                        return None;
                    }
                    placed.push((start, segment.data));
                }
                DataKind::Active { .. } => return None,
            }
        }
        let ranges = ranges(&placed);
        let mut section = DataSection::new();
        for DataRange { start, bytes } in &ranges {
            let start = ConstExpr::i32_const((*start as u32).cast_signed());
            section.active(0, &start, bytes.iter().copied());
        }
        let mut next_passive = section.len();
        let indices = segments.iter().map(|segment| match segment.kind {
            DataKind::Active { .. } => 0,
            DataKind::Passive => {
                next_passive += 1;
                next_passive - 1
            }
        });
        let indices = indices.collect();
        passive.into_iter().for_each(|data| _ = section.passive(data.iter().copied()));
        Some(Self { indices, section })
    }
}

/// Returns the bytes that the segments leave in memory, each an offset and its data. Later segments
/// overwrite earlier ones.
fn ranges(segments: &[(usize, &[u8])]) -> Vec<DataRange> {
    let mut spans: Vec<(usize, usize)> =
        segments.iter().map(|(start, data)| (*start, start + data.len())).collect();
    spans.sort_unstable();
    spans.dedup_by(|next, last| {
        let is_near = next.0 <= last.1 + GAP_BYTES_MAX;
        if is_near {
            last.1 = last.1.max(next.1);
        }
        is_near
    });
    let mut ranges: Vec<DataRange> = spans
        .into_iter()
        .map(|(start, end)| DataRange { start, bytes: vec![0; end - start] })
        .collect();
    for (start, data) in segments {
        let after = ranges.partition_point(|range| range.start <= *start);
        if let Some(range) = after.checked_sub(1).and_then(|at| ranges.get_mut(at)) {
            let at = start - range.start;
            range.bytes[at..at + data.len()].copy_from_slice(data);
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the offsets and lengths of the ranges, and all their bytes.
    fn of(segments: &[(usize, &[u8])]) -> (Vec<(usize, usize)>, Vec<u8>) {
        let ranges = ranges(segments);
        let offsets = ranges.iter().map(|range| (range.start, range.bytes.len())).collect();
        (offsets, ranges.into_iter().flat_map(|range| range.bytes).collect())
    }

    #[test]
    fn near_segments_become_one_with_zeros_between() {
        assert_eq!(of(&[(8, b"ab"), (12, b"c")]), (vec![(8, 5)], b"ab\0\0c".to_vec()));
        assert_eq!(of(&[(12, b"c"), (8, b"ab")]), (vec![(8, 5)], b"ab\0\0c".to_vec()), "any order");
        let far = GAP_BYTES_MAX + 2;
        assert_eq!(of(&[(0, b"a"), (far, b"b")]), (vec![(0, 1), (far, 1)], b"ab".to_vec()));
        assert_eq!(of(&[(0, b"a"), (far - 1, b"b")]).0, [(0, far)]);
    }

    #[test]
    fn a_later_segment_overwrites_an_earlier_one() {
        assert_eq!(of(&[(1, b"abcd"), (2, b"XY")]), (vec![(1, 4)], b"aXYd".to_vec()));
        assert_eq!(of(&[(2, b"XY"), (1, b"abcd")]), (vec![(1, 4)], b"abcd".to_vec()));
        assert_eq!(of(&[(0, b"ab"), (1, b""), (1, b"XYZ"), (0, b"c")]).1, b"cXYZ");
    }
}
