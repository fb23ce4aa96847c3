//! The parts of the OpenAPI description that all routes that run a model share.

use utoipa::openapi::path::{Operation, ParameterIn};
use utoipa::openapi::{Header, Object, OpenApi, RefOr, Response, Type};
use utoipa::{IntoParams as _, Modify};

use compute_jobs::job::LimitsChoice;

const ERRORS: [(&str, &str); 5] = [
    (
        "400",
        "The body is invalid, uses an unsupported feature, or exceeds the model's context length; \
         `param` names the field.",
    ),
    ("404", "No model with this name is stored."),
    ("413", "The body is too long for this node."),
    ("422", "The model rejects the input, or the job exceeds a limit."),
    ("504", "The time limit passed before the job ended."),
];

const HEADERS: [(&str, &str); 3] = [
    ("Policy-Warning", "The parts of a cluster policy without which the job runs on the node."),
    ("Slice-Id", "Slice id of the proof, if the response comes from a single job."),
    ("Link", "Path of this proof, with `rel=\"describedby\"`."),
];

/// Adds the limits, the headers and the errors to each `POST` route.
pub struct ModelRouteParts;

impl Modify for ModelRouteParts {
    fn modify(&self, document: &mut OpenApi) {
        document.paths.paths.values_mut().filter_map(|item| item.post.as_mut()).for_each(complete);
    }
}

fn complete(operation: &mut Operation) {
    let limits = LimitsChoice::into_params(|| Some(ParameterIn::Query));
    operation.parameters = Some(limits.into_iter().map(Into::into).collect());
    let responses = &mut operation.responses.responses;
    if let Some(RefOr::T(success)) = responses.get_mut("200") {
        for (name, description) in HEADERS {
            let mut header = Header::new(Object::with_type(Type::String));
            header.description = Some(description.to_owned());
            success.headers.insert(name.to_owned(), header.into());
        }
    }
    for (status, description) in ERRORS {
        responses.entry(status.to_owned()).or_insert_with(|| Response::new(description).into());
    }
}
