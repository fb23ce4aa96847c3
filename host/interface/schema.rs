//! Schemas that several subjects share, for the OpenAPI description.
//!
//! * `...Body` types are what the handlers send and receive.
//! * `...Schema` types describe values that other modules write. A test reads real JSON with them.
//!
//! `deny_unknown_fields` also states in a schema that there are no other fields.

use std::borrow::Cow;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// BLAKE3 digest: 64 lowercase hexadecimal digits.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Digest, pattern = "^[0-9a-f]{64}$")]
pub struct DigestSchema(String);

/// Digest or name of a module, or name of a token or provider.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Name, min_length = 1, max_length = 64, pattern = "^[a-z0-9][a-z0-9._-]*$")]
pub struct NameSchema(String);

/// Slice id: 1 to 128 printable ASCII characters, no space.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = SliceId, min_length = 1, max_length = 128, pattern = "^[!-~]+$")]
pub struct SliceIdSchema(String);

/// Task id: 32 lowercase hexadecimal digits.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = TaskId, pattern = "^[0-9a-f]{32}$")]
pub struct TaskIdSchema(String);

/// Raw binary data.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Binary, format = Binary)]
pub struct BinarySchema(String);

/// Error, as in RFC 9457.
#[derive(Debug, Default, Serialize, ToSchema)]
#[schema(as = Problem)]
pub struct ProblemBody {
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub title: &'static str,
    pub status: u16,
    /// Explanation for people.
    pub detail: Cow<'static, str>,
    /// Stable error code for programs; docs/service.md lists the codes.
    pub code: &'static str,
    /// Report of the gate for a refused module: all rules that the module breaks. With the code
    /// `not_equal`, the `Trial` of the new build.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>, nullable = false)]
    pub report: Option<Value>,
    /// Final refusal of a bundle, signed by this node, in base64; see docs/reference/courier.md.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = Byte)]
    pub refusal: Option<String>,
    /// Field of the request that is at fault, for some errors of stored models.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub param: Option<String>,
    /// Stores that accept no work, for `not_ready`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stores: Option<Vec<&'static str>>,
    /// Code of the outcome, for `guest_failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub outcome: Option<&'static str>,
    /// The guest's own code, for the outcome `failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub failure: Option<i32>,
    /// Log of the guest, for `guest_failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub log: Option<String>,
}

/// Response of a probe.
#[derive(Serialize, ToSchema)]
#[schema(as = Health)]
pub struct HealthBody {
    pub status: &'static str,
}

/// Asserts that `T` has exactly the fields of `json`. For tests of the schemas of each subject.
///
/// # Panics
/// If a field is missing or unknown.
#[track_caller]
pub fn assert_describes<T: DeserializeOwned + Serialize>(json: &Value) {
    let parsed: T = serde_json::from_value(json.clone()).expect("the schema has all fields");
    assert_eq!(serde_json::to_value(parsed).expect("a schema is JSON"), *json);
}
