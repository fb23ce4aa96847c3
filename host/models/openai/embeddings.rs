//! `/v1/embeddings`: text embeddings by a stored model.

use axum::Json;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use data_encoding::BASE64;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::fields::{malformed, unsupported};
use super::job::{self, ModelJob};
use super::proof_headers;
use crate::service::ModelService;
use crate::store::ModelTask;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_slices::job::{LANGUAGE, LimitsChoice, Slice};

/// Most texts of a request, as at OpenAI.
const TEXTS_MAX: usize = 2_048;

/// Texts of one request that wait for a thread at once.
const AT_ONCE: usize = 8;

/// A request for embeddings.
#[derive(Deserialize, ToSchema)]
#[schema(as = EmbeddingsQuestion)]
pub struct EmbeddingsBody {
    /// Name of a stored embedding model.
    model: String,
    input: EmbeddedInput,
    /// `float` for lists of numbers, which is the default, or `base64`.
    encoding_format: Option<EncodingFormat>,
    /// Number of dimensions: always that of the model.
    dimensions: Option<u64>,
}

/// A text, or up to 2,048.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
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
}

/// Numbers, or their bytes in base64.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = VectorBody)]
enum EmbeddingValues {
    Numbers(Vec<f32>),
    Base64(String),
}

/// Number of tokens; 0 if the model does not say it.
#[derive(Serialize, ToSchema)]
struct EmbeddingsUsage {
    prompt_tokens: u64,
    total_tokens: u64,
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
        let texts = match self {
            Self::Text(text) => vec![text],
            Self::Texts(texts) => texts,
            Self::Tokens(tokens) => {
                let detail = format!(
                    "`input` has {} tokens or token arrays, but only text is supported; send the \
                     texts themselves (LangChain: `check_embedding_ctx_length=False`)",
                    tokens.len()
                );
                return Err(unsupported("input", detail));
            }
        };
        if (1..=TEXTS_MAX).contains(&texts.len()) {
            Ok(texts)
        } else {
            let detail = format!("`input` must have from 1 to {TEXTS_MAX} texts");
            Err(malformed("input", detail))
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
    let (texts, format) = (body.input.texts()?, body.encoding_format.unwrap_or_default());
    let args = ["output=json".to_owned()];
    let model =
        ModelJob::find(&service, &caller, body.model, &[ModelTask::Encode], &args, limits).await?;
    let (runner, model) = (&service.slices.runner, &model);
    // The first text prepares the model, which the others then use.
    let results = stream::iter(texts.into_iter().map(|text| async move {
        let ran = runner.run_for_output(model.on(slice_of(model, text))).await;
        let answer = model.succeeded(ran)?;
        let values = embedding_of(answer.result.output.as_deref().unwrap_or_default())?;
        Ok::<_, HttpProblem>((answer.result.proof.slice_id().clone(), values))
    }));
    let results: Vec<_> = results.buffered(AT_ONCE).try_collect().await?;
    let headers = match &*results {
        [(id, _)] => proof_headers(id),
        _ => HeaderMap::new(),
    };
    let (mut data, mut tokens) = (Vec::new(), 0);
    for (index, (id, (values, read))) in results.into_iter().enumerate() {
        if body.dimensions.is_some_and(|wanted| wanted != values.len() as u64) {
            let detail = format!("this model's embeddings have {} dimensions", values.len());
            return Err(unsupported("dimensions", detail));
        }
        tokens += read;
        let (embedding, slice_id) = (EmbeddingValues::of(values, format), id.as_str().to_owned());
        data.push(EmbeddingBody { object: "embedding", index, embedding, slice_id });
    }
    let usage = EmbeddingsUsage { prompt_tokens: tokens, total_tokens: tokens };
    let model = model.record.name.to_string();
    Ok((headers, Json(EmbeddingsResponse { object: "list", data, model, usage })).into_response())
}

/// Returns the slice for a text. The workload `language` reads JSON too, so a text that looks like
/// that must be quoted.
fn slice_of(model: &ModelJob, text: String) -> Slice {
    let slice = match model.record.workload == LANGUAGE.name {
        true => serde_json::json!({ "text": text }).to_string(),
        false => text,
    };
    Slice::from_bytes(slice.into_bytes())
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
        unsupported("model", "this is not an embedding model; run it with `compute infer`")
    })?;
    Ok((values, tokens))
}

#[cfg(test)]
mod tests {
    use super::*;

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
