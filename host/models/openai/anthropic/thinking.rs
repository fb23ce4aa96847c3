//! Thinking blocks. The signature of an omitted one holds its text, so that the model gets its
//! reasoning back in the next turn. It proves nothing, and hides nothing.

use data_encoding::BASE64;
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

/// Start of the signatures of this program.
const SIGNATURE: &str = "node:";

/// Whether a model that can reason does so.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ThinkingConfig {
    #[serde(rename = "type")]
    #[schema(inline)]
    kind: ThinkingKind,
    #[schema(inline)]
    display: Option<ThinkingDisplay>,
    /// Not enforced: only `max_tokens` limits the reasoning.
    #[serde(rename = "budget_tokens")]
    _budget_tokens: Option<u64>,
}

#[derive(Deserialize, PartialEq, Eq, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ThinkingKind {
    Enabled,
    Adaptive,
    Disabled,
}

/// `summarized` shows the whole reasoning.
#[derive(Clone, Copy, Default, Deserialize, PartialEq, Eq, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ThinkingDisplay {
    #[default]
    Summarized,
    Omitted,
}

impl ThinkingConfig {
    /// Returns `None` if thinking is off.
    pub fn display(&self) -> Option<ThinkingDisplay> {
        (self.kind != ThinkingKind::Disabled).then(|| self.display.unwrap_or_default())
    }
}

impl ThinkingDisplay {
    pub fn block(self, reasoning: &str) -> Value {
        let (shown, omitted) = match self {
            Self::Summarized => (reasoning, ""),
            Self::Omitted => ("", reasoning),
        };
        let signature = format!("{SIGNATURE}{}", BASE64.encode(omitted.as_bytes()));
        json!({ "type": "thinking", "thinking": shown, "signature": signature })
    }
}

/// Returns the text of an omitted block; `None` if another provider has written it.
pub fn omitted_text(signature: &str) -> Option<String> {
    String::from_utf8(BASE64.decode(signature.strip_prefix(SIGNATURE)?.as_bytes()).ok()?).ok()
}
