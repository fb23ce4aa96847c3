//! Blocks of planar samples, which every stage of the pipeline takes and returns.

use std::ops::Range;

/// Planar samples: one vector per channel, with full scale at -1 and 1. `f64` represents 32-bit
/// integer and float samples exactly.
pub type Block = Vec<Vec<f64>>;

/// Returns the number of frames, that is of samples per channel.
pub fn frames(block: &Block) -> usize {
    block.first().map_or(0, Vec::len)
}

/// Returns the samples in interleaved order.
pub fn interleaved(block: &Block) -> impl Iterator<Item = f64> {
    (0..frames(block)).flat_map(move |frame| block.iter().map(move |channel| channel[frame]))
}

/// Trims a block that starts at `position` to a range of frames, and advances the position.
pub fn trim(mut block: Block, position: &mut u64, range: &Range<u64>) -> Option<Block> {
    let length = frames(&block) as u64;
    let within = |limit: u64| limit.saturating_sub(*position).min(length) as usize;
    let (first, end) = (within(range.start), within(range.end));
    *position += length;
    if first >= end {
        return None;
    }
    for channel in &mut block {
        channel.truncate(end);
        channel.drain(..first);
    }
    Some(block)
}
