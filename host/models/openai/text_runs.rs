//! The runs of an encoder on the texts of one request. Each text is a job of its own.

use axum::http::HeaderMap;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;

use super::fields::{bad_request, malformed};
use super::job::ModelJob;
use super::proof_headers;
use super::usage::RunUsage;
use crate::notes;
use crate::service::ModelService;
use crate::store::ModelTask;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{LimitsChoice, Slice, SliceId};

/// Most texts of a request, as at OpenAI.
const TEXTS_MAX: usize = 2_048;

/// Texts of one request that wait for a thread at once.
const AT_ONCE: usize = 8;

/// Part of a workload's note on a text beyond the model's limit.
const TRUNCATED: &str = "is truncated";

/// The texts of a request.
pub struct TextRuns<I> {
    pub model: String,
    /// The field of the request that has the texts.
    pub field: &'static str,
    /// An object with `text`, and perhaps `text_pair`, for each run.
    pub inputs: I,
    /// `false` refuses a text beyond the model's limit.
    pub truncate: Option<bool>,
}

/// The result for one text.
pub struct TextResult<T> {
    pub id: SliceId,
    pub value: T,
    pub notes: Vec<String>,
    pub gas: u64,
}

impl<I: ExactSizeIterator<Item = Value> + Send> TextRuns<I> {
    /// Returns the results in the order of the texts. `parse` reads an output.
    pub async fn run<T: Send>(
        self,
        service: &ModelService,
        caller: &Caller,
        limits: LimitsChoice,
        parse: fn(&[u8]) -> Result<T, HttpProblem>,
    ) -> Result<Vec<TextResult<T>>, HttpProblem> {
        let Self { model, field, inputs, truncate } = self;
        if !(1..=TEXTS_MAX).contains(&inputs.len()) {
            let detail = format!("`{field}` must have from 1 to {TEXTS_MAX} texts");
            return Err(malformed(field, detail));
        }
        let args = ["output=json".to_owned()];
        let model =
            &ModelJob::find(service, caller, model, &[ModelTask::Encode], &args, limits).await?;
        // The first text prepares the model, which the others then use.
        let runs = stream::iter(inputs.enumerate()).map(|(index, input)| async move {
            let request = model.on(Slice::from_bytes(input.to_string().into_bytes()));
            let result =
                model.succeeded(service.slices.runner.run_for_output(request).await)?.result;
            let notes = notes::in_log(&result.log);
            if truncate == Some(false)
                && let Some(note) = notes.iter().find(|it| it.contains(TRUNCATED))
            {
                let detail = format!("`{field}[{index}]`: {note}; shorten it, or allow `truncate`");
                return Err(bad_request("context_length_exceeded", field, detail));
            }
            let value = parse(result.output.as_deref().unwrap_or_default())?;
            let (id, gas) = (result.proof.slice_id().clone(), result.proof.claim().gas());
            Ok(TextResult { id, value, notes, gas })
        });
        runs.buffered(AT_ONCE).try_collect().await
    }
}

pub fn usage<T>(results: &[TextResult<T>]) -> RunUsage {
    RunUsage::of(results.iter().map(|result| result.gas).fold(0, u64::saturating_add))
}

/// Returns the headers of the proof, if there is only one.
pub fn headers<T>(results: &[TextResult<T>]) -> HeaderMap {
    match results {
        [only] => proof_headers(&only.id),
        _ => HeaderMap::new(),
    }
}
