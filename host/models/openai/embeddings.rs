//! `/v1/embeddings`: vectors of texts, by a stored model.

use axum::Json;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use data_encoding::BASE64;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::job::{self, ModelJob, unsupported};
use super::proof_headers;
use crate::service::ModelService;
use crate::store::ModelTask;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_slices::job::{LANGUAGE, Slice};

/// Most texts of a request, as at OpenAI.
const TEXTS_MAX: usize = 2_048;

/// Texts of one request that wait for a thread at once.
const AT_ONCE: usize = 8;

/// Texts whose vectors are wanted.
#[derive(Deserialize, ToSchema)]
#[schema(as = EmbeddingsQuestion)]
pub struct EmbeddingsBody {
    /// Name of a stored model that makes vectors of texts.
    model: String,
    input: EmbeddedInput,
    /// `float` for lists of numbers, which is the default, or `base64`.
    encoding_format: Option<VectorForm>,
    /// Length of the vectors: always that of the model.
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

/// Form of the vectors in an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum VectorForm {
    #[default]
    Float,
    /// Floats of 32 bits, little-endian, in base64.
    Base64,
}

/// Vectors of texts, in their order.
#[derive(Serialize, ToSchema)]
#[schema(as = Embeddings)]
pub struct EmbeddingsAnswer {
    /// Always the word `list`.
    object: &'static str,
    data: Vec<EmbeddingBody>,
    model: String,
    usage: EmbeddingsUsage,
}

/// The vector of a text.
#[derive(Serialize, ToSchema)]
#[schema(as = Embedding)]
struct EmbeddingBody {
    /// Always the word `embedding`.
    object: &'static str,
    index: usize,
    embedding: VectorBody,
    /// Slice id of the proof.
    slice_id: String,
}

/// Numbers, or their bytes in base64.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum VectorBody {
    Numbers(Vec<f32>),
    Base64(String),
}

/// Number of tokens; 0 if the model does not say it.
#[derive(Serialize, ToSchema)]
struct EmbeddingsUsage {
    prompt_tokens: u64,
    total_tokens: u64,
}

/// Answer of a model in the JSON of KServe.
#[derive(Deserialize)]
struct VectorAnswer {
    outputs: Vec<VectorOutput>,
    #[serde(default)]
    parameters: VectorParameters,
}

#[derive(Deserialize)]
struct VectorOutput {
    shape: Vec<u64>,
    data: Vec<f32>,
}

#[derive(Default, Deserialize)]
struct VectorParameters {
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
                    "`input` has {} lists of tokens or tokens, and the models here read text; send \
                    the texts themselves (LangChain: `check_embedding_ctx_length=False`)",
                    tokens.len()
                );
                return Err(unsupported("input", detail));
            }
        };
        if (1..=TEXTS_MAX).contains(&texts.len()) {
            Ok(texts)
        } else {
            let detail = format!("`input` must have from 1 to {TEXTS_MAX} texts");
            Err(HttpProblem::new(400, "malformed", detail).with(|body| body.param = Some("input")))
        }
    }
}

impl VectorBody {
    fn of(vector: Vec<f32>, form: VectorForm) -> Self {
        match form {
            VectorForm::Float => Self::Numbers(vector),
            VectorForm::Base64 => {
                let bytes: Vec<u8> =
                    vector.iter().flat_map(|number| number.to_le_bytes()).collect();
                Self::Base64(BASE64.encode(&bytes))
            }
        }
    }
}

/// Makes vectors of texts.
///
/// Each vector is the answer of an ordinary job: its proof is at `/v1/proofs/{slice_id}`.
#[utoipa::path(
    post, path = "/v1/embeddings", operation_id = "embed", tag = "models",
    request_body = EmbeddingsBody,
    responses(
        (status = 200, body = EmbeddingsAnswer, description = "A vector for each text.",
            headers(
                ("Slice-Id" = String, description = "Slice id of the proof, for a single text."),
                ("Link" = String, description = "Path of this proof, with \
                    `rel=\"describedby\"`."),
            )),
        (status = 400, description = "The body is invalid, or the model makes no vectors of texts; \
            `param` names the member that is at fault."),
        (status = 403, description = "The token lacks the right `run`."),
        (status = 404, description = "No model with this name is stored."),
        (status = 413, description = "The texts are too long for this node."),
        (status = 422, description = "The model refuses a text, for example because it is empty."),
        (status = 504, description = "The time limit passed before the answer ended."),
    ),
)]
pub async fn embed(
    State(service): State<ModelService>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let _run = service.slices.pools.runs.reserve(&caller.tenant, 1)?;
    let mut memory = service.slices.pools.memory_of(&caller.tenant)?;
    let body: EmbeddingsBody = job::read(&service, &caller, request, &mut memory).await?;
    let (texts, form) = (body.input.texts()?, body.encoding_format.unwrap_or_default());
    let args = ["output=json".to_owned()];
    let model = ModelJob::find(&service, &caller, body.model, &[ModelTask::Encode], &args).await?;
    let (runner, model) = (&service.slices.runner, &model);
    // The first text prepares the model, which the others then use.
    let answers = stream::iter(texts.into_iter().map(|text| async move {
        let ran = runner.run_for_output(model.on(slice_of(model, text))).await;
        let answer = model.answered(ran)?;
        let vector = vector_of(answer.result.output.as_deref().unwrap_or_default())?;
        Ok::<_, HttpProblem>((answer.result.proof.slice_id().clone(), vector))
    }));
    let answers: Vec<_> = answers.buffered(AT_ONCE).try_collect().await?;
    let headers = match &*answers {
        [(id, _)] => proof_headers(id),
        _ => HeaderMap::new(),
    };
    let (mut data, mut tokens) = (Vec::new(), 0);
    for (index, (id, (vector, read))) in answers.into_iter().enumerate() {
        if body.dimensions.is_some_and(|wanted| wanted != vector.len() as u64) {
            let detail = format!("the vectors of this model have {} numbers", vector.len());
            return Err(unsupported("dimensions", detail));
        }
        tokens += read;
        let (embedding, slice_id) = (VectorBody::of(vector, form), id.as_str().to_owned());
        data.push(EmbeddingBody { object: "embedding", index, embedding, slice_id });
    }
    let usage = EmbeddingsUsage { prompt_tokens: tokens, total_tokens: tokens };
    let model = model.record.name.to_string();
    Ok((headers, Json(EmbeddingsAnswer { object: "list", data, model, usage })).into_response())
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

/// Returns the vector in the answer of a model, and the number of tokens that it read.
fn vector_of(answer: &[u8]) -> Result<(Vec<f32>, u64), HttpProblem> {
    let answer: Option<VectorAnswer> = serde_json::from_slice(answer).ok();
    let tokens = answer.as_ref().map_or(0, |answer| answer.parameters.tokens);
    let vector = answer.and_then(|answer| {
        let [VectorOutput { shape, data }] = <[_; 1]>::try_from(answer.outputs).ok()?;
        (shape.last() == Some(&(data.len() as u64))).then_some(data)
    });
    let vector = vector.ok_or_else(|| {
        unsupported("model", "this model makes no vectors of texts; `compute infer` asks it")
    })?;
    Ok((vector, tokens))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_vector_of_a_text_is_an_embedding() {
        let answer = br#"{"outputs": [{"shape": [1, 2], "data": [0.5, -1]}],
            "parameters": {"tokens": 7}}"#;
        assert_eq!(vector_of(answer).unwrap(), (vec![0.5, -1.0], 7));
        for other in [
            &br#"[{"label": "POSITIVE", "index": 1, "score": 0.9}]"#[..],
            br#"{"outputs": [{"shape": [2, 2], "data": [1, 2, 3, 4]}]}"#,
            br#"{"outputs": []}"#,
            b"",
        ] {
            assert_eq!(vector_of(other).unwrap_err().code(), "unsupported");
        }
    }
}
