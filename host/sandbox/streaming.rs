//! Streaming of output while the guest still writes it, such as the tokens of a completion. The
//! result of the run counts, and not what was streamed.
//!
//! New output is found at the guest's next call, or when it gets more gas, which is within a
//! millisecond. So a guest that writes byte by byte causes no flood, and other runs cost no more.

use std::cell::Cell;
use std::sync::Arc;

use compute_world::limits::Limits;
use compute_world::world::WorldSettings;

/// Maximum bytes of a run that are streamed: a long text.
pub const STREAMED_BYTES_MAX: usize = 1 << 20;

/// Returns the bytes of a run that are streamed. The output `changes` is streamed whole, as the
/// transcript of both standard streams.
pub fn streamed_bytes_max(world: &WorldSettings, limits: &Limits) -> usize {
    match world.output.is_changes() {
        true => usize::try_from(limits.output_bytes).unwrap_or(usize::MAX),
        false => STREAMED_BYTES_MAX,
    }
}

/// Gets each new part of an output.
pub type OutputListener = Arc<dyn Fn(&[u8]) + Send + Sync>;

thread_local! {
    /// The listener of the next guest on this thread.
    static NEXT: Cell<Option<OutputListener>> = const { Cell::new(None) };
}

/// Runs a guest on the calling thread by `run`, and streams its output to `listener`.
pub fn with_listener<T>(listener: Option<OutputListener>, run: impl FnOnce() -> T) -> T {
    NEXT.set(listener);
    let result = run();
    // A run may end before its guest begins.
    NEXT.set(None);
    result
}

/// The output of a guest, as far as it was streamed.
pub struct OutputStream {
    listener: OutputListener,
    bytes: usize,
    bytes_max: usize,
}

impl OutputStream {
    /// Returns `None` if the next guest on this thread has no listener.
    pub fn of_next_guest(bytes_max: usize) -> Option<Self> {
        Some(Self { listener: NEXT.take()?, bytes: 0, bytes_max })
    }

    /// Passes on what is new in `output`.
    pub fn flush(&mut self, output: &[u8]) {
        let end = output.len().min(self.bytes_max);
        if end > self.bytes {
            (self.listener)(&output[self.bytes..end]);
            self.bytes = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[test]
    fn each_chunk_of_an_output_is_streamed_once() {
        let streamed = Arc::new(Mutex::new(Vec::new()));
        let all = streamed.clone();
        let listener: OutputListener = Arc::new(move |part: &[u8]| all.lock().push(part.to_vec()));
        let output =
            with_listener(Some(listener), || OutputStream::of_next_guest(STREAMED_BYTES_MAX));
        let mut output = output.expect("a listener");
        for text in ["", "a", "a", "abc"] {
            output.flush(text.as_bytes());
        }
        output.flush(&vec![0; 2 * STREAMED_BYTES_MAX]);
        let lengths: Vec<usize> = streamed.lock().iter().map(Vec::len).collect();
        assert_eq!(lengths, [1, 2, STREAMED_BYTES_MAX - 3]);
        assert!(OutputStream::of_next_guest(1).is_none(), "the listener had one guest");
    }
}
