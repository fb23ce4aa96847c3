//! `/v1/rerank`: orders documents by their relevance to a query, with a stored cross-encoder. The
//! format is that of Cohere and Jina, which llama.cpp and vLLM share.

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::fields::{KnownFields, malformed, unsupported};
use super::job;
use super::text_runs::{self, TextResult, TextRuns};
use super::usage::RunUsage;
use crate::service::ModelService;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_jobs::job::LimitsChoice;

const OTHER_FIELDS: KnownFields = KnownFields {
    harmless: &["priority"],
    unsupported: &[("rank_fields", r#"["text"]"#, "only `text` is ranked")],
};

/// A request to rank documents.
#[derive(Deserialize, ToSchema)]
#[schema(as = RerankRequest)]
pub struct RerankBody {
    /// Name of a stored cross-encoder.
    model: String,
    query: String,
    /// Up to 2,048 documents.
    documents: Vec<RerankDocument>,
    /// Maximum number of results; all by default.
    top_n: Option<usize>,
    /// `true` repeats each document in its result.
    return_documents: Option<bool>,
    /// `false` refuses a document beyond the model's limit, instead of truncating it with a note.
    truncate: Option<bool>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// A text, or an object with `text`.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(untagged, expecting = "a document is a text, or an object with `text`")]
enum RerankDocument {
    Text(String),
    Object { text: String },
}

/// The documents, the most relevant first.
#[derive(Serialize, ToSchema)]
#[schema(as = Ranking)]
pub struct RerankResponse {
    model: String,
    results: Vec<RankedDocument>,
    usage: RunUsage,
}

/// The score of a document.
#[derive(Serialize, ToSchema)]
struct RankedDocument {
    /// Position of the document in the request.
    index: usize,
    /// The model's score, which can be a logit.
    relevance_score: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    document: Option<RerankDocument>,
    /// Slice id of the proof.
    slice_id: String,
    /// Notes of the model, such as on a truncated text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

impl RerankDocument {
    fn text(&self) -> &str {
        let (Self::Text(text) | Self::Object { text }) = self;
        text
    }
}

/// Ranks documents by their relevance to a query.
///
/// Each score is the output of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/rerank", operation_id = "rerank", tag = "models",
    request_body = RerankBody,
    responses((status = 200, body = RerankResponse, description = "The scores of the documents.")),
)]
pub async fn rerank(
    State(service): State<ModelService>,
    caller: Caller,
    KnownParameters(limits): KnownParameters<LimitsChoice>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let _run = service.slices.pools.runs.reserve(&caller.tenant, 1)?;
    let mut memory = service.slices.pools.memory_of(&caller.tenant)?;
    let RerankBody { model, query, documents, top_n, return_documents, truncate, others } =
        job::read(&service, &caller, request, &mut memory).await?;
    OTHER_FIELDS.check_all(&others)?;
    if top_n == Some(0) {
        return Err(malformed("top_n", "`top_n` must be at least 1"));
    }
    let inputs =
        (0..documents.len()).map(|at| json!({ "text": query, "text_pair": documents[at].text() }));
    let runs = TextRuns { model: model.clone(), field: "documents", inputs, truncate };
    let scores = runs.run(&service, &caller, limits, score_of).await?;
    let (headers, usage) = (text_runs::headers(&scores), text_runs::usage(&scores));
    let ranked = scores.into_iter().enumerate().map(|(index, score)| {
        let TextResult { id, value, notes, .. } = score;
        let document = || RerankDocument::Object { text: documents[index].text().to_owned() };
        let document = (return_documents == Some(true)).then(document);
        let slice_id = id.as_str().to_owned();
        RankedDocument { index, relevance_score: value, document, slice_id, notes }
    });
    let mut results: Vec<_> = ranked.collect();
    results.sort_by(|one, other| other.relevance_score.total_cmp(&one.relevance_score));
    results.truncate(top_n.unwrap_or(usize::MAX));
    Ok((headers, Json(RerankResponse { model, results, usage })).into_response())
}

/// Returns the only score in an output: a class of `language`, or a tensor of `onnx`.
fn score_of(output: &[u8]) -> Result<f64, HttpProblem> {
    let output: Value = serde_json::from_slice(output).unwrap_or_default();
    let scores = output.as_array().or(output["outputs"][0]["data"].as_array());
    let score = match scores.map(Vec::as_slice) {
        Some([only]) => only.get("score").unwrap_or(only).as_f64(),
        _ => None,
    };
    score.ok_or_else(|| unsupported("model", "this is not a reranker, which has a single score"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_number_is_a_score() {
        assert_eq!(score_of(br#"[{"label": "LABEL_0", "score": 0.5}]"#).ok(), Some(0.5));
        assert_eq!(score_of(br#"{"outputs": [{"data": [-2]}]}"#).ok(), Some(-2.0));
        for other in [r#"[{"score": 0.9}, {"score": 0.1}]"#, r#"{"outputs": [{"data": [1, 2]}]}"#] {
            assert_eq!(score_of(other.as_bytes()).unwrap_err().code(), "unsupported");
        }
    }
}
