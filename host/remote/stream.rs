//! `StreamedOutput`: the output of a job that the user sees before its proof.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::ensure;
use compute_interface::interim::{InterimListener, OUTPUT_BYTES_MAX};
use parking_lot::Mutex;
use tokio::sync::mpsc;

#[derive(Clone)]
pub struct StreamedOutput {
    shown: Arc<Mutex<Vec<u8>>>,
    /// Bounded by [`OUTPUT_BYTES_MAX`].
    parts: mpsc::UnboundedSender<Vec<u8>>,
}

impl StreamedOutput {
    pub fn new() -> (Self, mpsc::UnboundedReceiver<Vec<u8>>) {
        // No owner: the output belongs to one command.
        let (parts, received) = mpsc::unbounded_channel();
        (Self { shown: Arc::default(), parts }, received)
    }

    /// Returns the listener of one attempt. It skips what an earlier attempt has shown.
    pub fn listener(&self) -> InterimListener {
        let Self { shown, parts } = self.clone();
        let received = AtomicUsize::new(0);
        InterimListener(Arc::new(move |part| {
            let start = received.fetch_add(part.len(), Ordering::Relaxed);
            let mut shown = shown.lock();
            let new = shown.len().checked_sub(start).and_then(|known| part.get(known..));
            if let Some(new) = new.filter(|new| !new.is_empty())
                && start + part.len() <= OUTPUT_BYTES_MAX
            {
                shown.extend(new);
                // The command may have ended.
                let _ = parts.send(new.to_vec());
            }
        }))
    }

    pub fn check(&self, output: &[u8]) -> anyhow::Result<()> {
        ensure!(output.starts_with(&self.shown.lock()), "the streamed text is not the proven one");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_stream_is_shown_once_and_must_be_true() {
        let (stream, mut received) = StreamedOutput::new();
        for attempt in [&["on", "e t"][..], &["o", "ne two", "!"]] {
            let listener = stream.listener();
            attempt.iter().for_each(|part| listener.0(part.as_bytes().to_vec()));
        }
        let shown: Vec<u8> = std::iter::from_fn(|| received.try_recv().ok()).flatten().collect();
        assert_eq!(shown, b"one two!");
        assert!(stream.check(b"one two! three").is_ok() && stream.check(b"one too!").is_err());
    }
}
