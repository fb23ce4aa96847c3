//! Streaming of output while the guest still writes it, such as the tokens of a completion. The
//! result of the run counts, and not what was streamed.
//!
//! New output is found at the guest's next call, or when it gets more gas, which is within a
//! millisecond. So a guest that writes byte by byte causes no flood, and other runs cost no more.

use std::sync::Arc;

use crate::world::WorldSettings;

/// Gets each new part of an output.
pub type OutputListener = Arc<dyn Fn(&[u8]) + Send + Sync>;

/// Maximum bytes of a run that are streamed: a long text.
pub const STREAMED_BYTES_MAX: usize = 1 << 20;

/// Returns the bytes of a run that are streamed. Those of a process are streamed whole, as the
/// transcript of both standard streams.
pub fn streamed_bytes_max(world: &WorldSettings) -> usize {
    if world.is_on_demand() { usize::MAX } else { STREAMED_BYTES_MAX }
}

/// The output of a guest, as far as it was streamed.
pub struct OutputStream {
    listener: OutputListener,
    bytes: usize,
    bytes_max: usize,
}

impl OutputStream {
    pub fn new(listener: OutputListener, bytes_max: usize) -> Self {
        Self { listener, bytes: 0, bytes_max }
    }

    /// Passes on what is new in `output`.
    pub fn flush(&mut self, output: &[u8]) {
        let end = output.len().min(self.bytes_max);
        if end > self.bytes {
            (self.listener)(&output[self.bytes..end]);
            self.bytes = end;
        }
    }

    /// Does the same for an output that is emptied next.
    pub(crate) fn drain(&mut self, output: &[u8]) {
        self.flush(output);
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn each_chunk_of_an_output_is_streamed_once() {
        let streamed = Arc::new(Mutex::new(Vec::new()));
        let all = streamed.clone();
        let listener: OutputListener =
            Arc::new(move |part: &[u8]| all.lock().unwrap().push(part.to_vec()));
        let mut output = OutputStream::new(listener, STREAMED_BYTES_MAX);
        for text in ["", "a", "a", "abc"] {
            output.flush(text.as_bytes());
        }
        output.flush(&vec![0; 2 * STREAMED_BYTES_MAX]);
        let lengths: Vec<usize> = streamed.lock().unwrap().iter().map(Vec::len).collect();
        assert_eq!(lengths, [1, 2, STREAMED_BYTES_MAX - 3]);
    }
}
