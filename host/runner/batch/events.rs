//! The results of a batch on their way from the running node to a command.

use compute_base::binary::Binary;
use compute_interface::event_stream::RawBytes;
use compute_proof::SliceProof;
use tokio::sync::mpsc::{self, error::SendError};

use super::{BatchEvent, BatchPart, SliceReport};
use crate::{RunAnswer, RunResult};

/// Size of one piece of an output in the events.
const PIECE_BYTES: usize = 32 << 10;

/// Sends the result of a slice as events, until the receiver is gone.
pub async fn send_answer(
    answer: RunAnswer,
    certificate: Option<Vec<u8>>,
    events: &mpsc::Sender<BatchEvent>,
) -> Result<(), SendError<BatchEvent>> {
    let RunAnswer { result, source } = answer;
    for piece in result.output.as_deref().unwrap_or_default().chunks(PIECE_BYTES) {
        events.send(BatchEvent::Output(RawBytes::new(piece.to_vec()))).await?;
    }
    let has_output = result.output.is_some();
    let (proof, log) = (Binary(result.proof.to_bytes()), Binary(result.log.clone()));
    let certificate = certificate.map(Binary);
    events.send(BatchEvent::Ran { proof, source, log, has_output, certificate }).await
}

/// Reads the parts of a batch from its events.
#[derive(Default)]
pub struct EventReader {
    output: Vec<u8>,
}

impl EventReader {
    /// Adds an event, and returns a part when it is complete. `Err` says why the node's events are
    /// not valid.
    pub fn read(&mut self, event: BatchEvent) -> Result<Option<BatchPart>, String> {
        Ok(match event {
            BatchEvent::Output(piece) => {
                self.output.extend_from_slice(piece.content());
                None
            }
            BatchEvent::Ran { proof, source, log, has_output, certificate } => {
                let output = std::mem::take(&mut self.output);
                let proof =
                    SliceProof::from_stored_bytes(&proof.0).map_err(|error| error.to_string())?;
                let result = RunResult::of(proof, has_output.then_some(output), log.0).into();
                let result = Ok(RunAnswer { result, source });
                let certificate = certificate.map(|certificate| certificate.0);
                Some(BatchPart::Ended(SliceReport { result, certificate }))
            }
            BatchEvent::NotRun(failure) => Some(BatchPart::Ended(failure.into())),
            BatchEvent::Written { piece } => Some(BatchPart::Written(piece.0)),
            BatchEvent::Compiling | BatchEvent::Warning(_) => None,
        })
    }
}
