//! `StreamingRun`: a run whose output the caller gets while the guest writes it.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use compute_jobs::job::RunRequest;
use compute_market::{Order, within};
use compute_sandbox::{OutputListener, OutputSource};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{RunAnswer, RunError, RunProgress, WantedParts, WorkloadRunner};

/// Most bytes that wait for a caller. A caller that falls behind gets the rest with the result.
const WAITING_BYTES_MAX: usize = 256 << 10;

/// A part of a run.
#[derive(Debug)]
pub enum RunPart {
    /// Output that the guest has just written. It counts when the proof is there.
    Written(Vec<u8>),
    /// The last part. The output of the result includes all that was written.
    Ended(Result<RunAnswer, RunError>),
}

/// A run in parts. Dropping it cancels the run.
pub struct StreamingRun {
    run: Option<AnswerFuture>,
    output: LiveOutput,
    progress: RunProgress,
}

type AnswerFuture = Pin<Box<dyn Future<Output = Result<RunAnswer, RunError>> + Send>>;

/// Output that waits for the caller of a run.
#[derive(Clone, Debug)]
struct LiveOutput(Arc<WaitingOutput>);

#[derive(Debug, Default)]
struct WaitingOutput {
    bytes: Mutex<WaitingBytes>,
    bytes_max: usize,
    has_more: Notify,
}

#[derive(Debug, Default)]
struct WaitingBytes {
    waiting: VecDeque<u8>,
    /// Whether some bytes were dropped. All that follow are dropped too, so there is never a gap.
    is_cut: bool,
}

impl LiveOutput {
    fn new(bytes_max: usize) -> Self {
        Self(Arc::new(WaitingOutput { bytes_max, ..WaitingOutput::default() }))
    }

    fn add(&self, output: &[u8]) {
        let mut bytes = self.0.bytes.lock();
        bytes.is_cut |= bytes.waiting.len() + output.len() > self.0.bytes_max;
        if !bytes.is_cut {
            bytes.waiting.extend(output);
            drop(bytes);
            self.0.has_more.notify_one();
        }
    }

    /// Takes at most [`WAITING_BYTES_MAX`], which fit in one event.
    fn take(&self) -> Vec<u8> {
        let waiting = &mut self.0.bytes.lock().waiting;
        waiting.drain(..waiting.len().min(WAITING_BYTES_MAX)).collect()
    }

    /// Waits for output.
    async fn next(&self) -> Vec<u8> {
        loop {
            let waiting = self.take();
            if !waiting.is_empty() {
                return waiting;
            }
            self.0.has_more.notified().await;
        }
    }
}

impl StreamingRun {
    pub const fn progress(&self) -> &RunProgress {
        &self.progress
    }

    /// Returns the next part, and `None` after the last one.
    pub async fn next(&mut self) -> Option<RunPart> {
        let run = self.run.as_mut()?;
        let ended = tokio::select! {
            biased;
            output = self.output.next() => return Some(RunPart::Written(output)),
            ended = run => ended,
        };
        self.run = None;
        Some(RunPart::Ended(ended))
    }
}

impl WorkloadRunner {
    /// Runs like [`WorkloadRunner::run_for_output`], and streams the output. Only a guest on this
    /// machine is streamed; any other output comes as a whole.
    pub fn run_streaming(&self, request: RunRequest) -> StreamingRun {
        // The transcript is not the beginning of the output.
        let has_transcript = request.job.settings.world.output == OutputSource::Changes;
        let waiting_bytes_max = if has_transcript { 0 } else { WAITING_BYTES_MAX };
        let (runner, output) = (self.clone(), LiveOutput::new(waiting_bytes_max));
        let streamed = output.clone();
        let listener: OutputListener = Arc::new(move |part: &[u8]| streamed.add(part));
        let progress = RunProgress::with_listener(listener);
        let watched = progress.clone();
        let run =
            async move { runner.run_for(request, &WantedParts::OUTPUT, None, &watched).await };
        // The body of a response is polled outside of its request.
        StreamingRun { run: Some(Box::pin(within(Order::current(), run))), output, progress }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_caller_gets_a_beginning_without_a_gap() {
        let output = LiveOutput::new(WAITING_BYTES_MAX);
        output.add(b"one ");
        output.add(b"two");
        assert_eq!(output.next().await, b"one two");
        output.add(&[1; WAITING_BYTES_MAX]);
        output.add(b"lost");
        assert_eq!(output.next().await.len(), WAITING_BYTES_MAX);
        output.add(b"lost too");
        assert!(output.0.bytes.lock().waiting.is_empty());
    }
}
