//! `/v1/embeddings`: text embeddings by a stored model.

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use data_encoding::BASE64;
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

const OTHER_FIELDS: KnownFields = KnownFields { harmless: &["keep_alive"], unsupported: &[] };

/// A request for embeddings.
#[derive(Deserialize, ToSchema)]
#[schema(as = EmbeddingsQuestion)]
pub struct EmbeddingsBody {
    /// Name of a stored embedding model.
    model: String,
    input: EmbeddedInput,
    /// `float` for lists of numbers, which is the default, or `base64`.
    encoding_format: Option<EncodingFormat>,
    /// Keeps the first dimensions, and normalizes them to unit length.
    dimensions: Option<usize>,
    /// `false` refuses a text beyond the model's limit, instead of truncating it with a note.
    truncate: Option<bool>,
    #[serde(flatten)]
    #[schema(ignore)]
    others: Map<String, Value>,
}

/// A text, or up to 2,048.
#[derive(Deserialize, ToSchema)]
#[serde(untagged, expecting = "expected a text or an array of texts")]
enum EmbeddedInput {
    Text(String),
    Texts(Vec<String>),
    #[schema(value_type = Vec<Object>)]
    Tokens(Vec<Value>),
}

/// Encoding of the embeddings in a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = VectorForm)]
enum EncodingFormat {
    #[default]
    Float,
    /// Floats of 32 bits, little-endian, in base64.
    Base64,
}

/// Embeddings, in the order of the inputs.
#[derive(Serialize, ToSchema)]
#[schema(as = Embeddings)]
pub struct EmbeddingsResponse {
    /// Always the string `list`.
    object: &'static str,
    data: Vec<EmbeddingBody>,
    model: String,
    usage: EmbeddingsUsage,
}

/// The embedding of a text.
#[derive(Serialize, ToSchema)]
#[schema(as = Embedding)]
struct EmbeddingBody {
    /// Always the string `embedding`.
    object: &'static str,
    index: usize,
    embedding: EmbeddingValues,
    /// Slice id of the proof.
    slice_id: String,
    /// Notes of the model, such as on a truncated text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Numbers, or their bytes in base64.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = VectorBody)]
enum EmbeddingValues {
    Numbers(Vec<f32>),
    Base64(String),
}

/// Number of tokens that the model has read, its gas, and the cost.
#[derive(Serialize, ToSchema)]
struct EmbeddingsUsage {
    prompt_tokens: u64,
    total_tokens: u64,
    #[serde(flatten)]
    #[schema(inline)]
    run: RunUsage,
}

/// Output of a model in the JSON of KServe.
#[derive(Deserialize)]
struct KserveResponse {
    outputs: Vec<KserveOutput>,
    #[serde(default)]
    parameters: KserveParameters,
}

#[derive(Deserialize)]
struct KserveOutput {
    shape: Vec<u64>,
    data: Vec<f32>,
}

#[derive(Default, Deserialize)]
struct KserveParameters {
    #[serde(default)]
    tokens: u64,
}

impl EmbeddedInput {
    fn texts(self) -> Result<Vec<String>, HttpProblem> {
        match self {
            Self::Text(text) => Ok(vec![text]),
            Self::Texts(texts) => Ok(texts),
            Self::Tokens(tokens) => {
                let detail = format!(
                    "`input` has {} tokens or token arrays, but only text is supported; send the \
                     texts themselves (LangChain: `check_embedding_ctx_length=False`)",
                    tokens.len()
                );
                Err(unsupported("input", detail))
            }
        }
    }
}

impl EmbeddingValues {
    fn of(values: Vec<f32>, format: EncodingFormat) -> Self {
        match format {
            EncodingFormat::Float => Self::Numbers(values),
            EncodingFormat::Base64 => {
                let bytes: Vec<u8> =
                    values.iter().flat_map(|number| number.to_le_bytes()).collect();
                Self::Base64(BASE64.encode(&bytes))
            }
        }
    }
}

/// Creates embeddings of texts.
///
/// Each embedding is the output of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/embeddings", operation_id = "embed", tag = "models",
    request_body = EmbeddingsBody,
    responses(
        (status = 200, body = EmbeddingsResponse, description = "An embedding for each text."),
    ),
)]
pub async fn embed(
    State(service): State<ModelService>,
    caller: Caller,
    KnownParameters(limits): KnownParameters<LimitsChoice>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let _run = service.slices.pools.runs.reserve(&caller.tenant, 1)?;
    let mut memory = service.slices.pools.memory_of(&caller.tenant)?;
    let body: EmbeddingsBody = job::read(&service, &caller, request, &mut memory).await?;
    OTHER_FIELDS.check_all(&body.others)?;
    let EmbeddingsBody { model, dimensions, truncate, .. } = body;
    let inputs = body.input.texts()?.into_iter().map(|text| json!({ "text": text }));
    let runs = TextRuns { model: model.clone(), field: "input", inputs, truncate };
    let results = runs.run(&service, &caller, limits, embedding_of).await?;
    let (headers, run) = (text_runs::headers(&results), text_runs::usage(&results));
    let (mut data, mut tokens) = (Vec::new(), 0);
    for (index, result) in results.into_iter().enumerate() {
        let TextResult { id, value: (values, read), notes, .. } = result;
        tokens += read;
        let values = shortened(values, dimensions)?;
        let embedding = EmbeddingValues::of(values, body.encoding_format.unwrap_or_default());
        let slice_id = id.as_str().to_owned();
        data.push(EmbeddingBody { object: "embedding", index, embedding, slice_id, notes });
    }
    let usage = EmbeddingsUsage { prompt_tokens: tokens, total_tokens: tokens, run };
    Ok((headers, Json(EmbeddingsResponse { object: "list", data, model, usage })).into_response())
}

/// Keeps the first `dimensions` of an embedding, and normalizes them unless they are all.
fn shortened(mut values: Vec<f32>, dimensions: Option<usize>) -> Result<Vec<f32>, HttpProblem> {
    let all = values.len();
    let Some(dimensions) = dimensions.filter(|wanted| *wanted != all) else { return Ok(values) };
    if !(1..all).contains(&dimensions) {
        return Err(malformed("dimensions", format!("`dimensions` must be from 1 to {all}")));
    }
    values.truncate(dimensions);
    let norm = values.iter().map(|x| x * x).sum::<f32>().sqrt().max(f32::MIN_POSITIVE);
    Ok(values.into_iter().map(|x| x / norm).collect())
}

/// Returns the embedding in the output of a model, and the number of input tokens.
fn embedding_of(output: &[u8]) -> Result<(Vec<f32>, u64), HttpProblem> {
    let output: Option<KserveResponse> = serde_json::from_slice(output).ok();
    let tokens = output.as_ref().map_or(0, |output| output.parameters.tokens);
    let values = output.and_then(|output| {
        let [KserveOutput { shape, data }] = <[_; 1]>::try_from(output.outputs).ok()?;
        (shape.last() == Some(&(data.len() as u64))).then_some(data)
    });
    let values = values.ok_or_else(|| {
        unsupported("model", "this is not an embedding model; run it with `node infer`")
    })?;
    Ok((values, tokens))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_embedding_has_unit_length() {
        let shorten = |dimensions| shortened(vec![3.0, 4.0, 9.0], Some(dimensions)).ok();
        assert_eq!(shorten(2), Some(vec![0.6, 0.8]));
        assert_eq!([shorten(0), shorten(3), shorten(4)], [None, Some(vec![3.0, 4.0, 9.0]), None]);
    }

    #[test]
    fn only_a_single_vector_is_an_embedding() {
        let output = br#"{"outputs": [{"shape": [1, 2], "data": [0.5, -1]}],
            "parameters": {"tokens": 7}}"#;
        assert_eq!(embedding_of(output).unwrap(), (vec![0.5, -1.0], 7));
        for other in [
            &br#"[{"label": "POSITIVE", "index": 1, "score": 0.9}]"#[..],
            br#"{"outputs": [{"shape": [2, 2], "data": [1, 2, 3, 4]}]}"#,
            br#"{"outputs": []}"#,
            b"",
        ] {
            assert_eq!(embedding_of(other).unwrap_err().code(), "unsupported");
        }
    }
}
