//! The functions that a request lets the model call.

use runtime::Failure;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::prompt::{GenerationInput, OutputSchema, invalid};

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct ToolCall {
    pub name: String,
    /// A JSON object, which the token limit may have cut.
    pub arguments: String,
}

/// The tools that a completion can call.
#[derive(Debug)]
pub struct Tools {
    /// Each function has a schema.
    pub functions: Vec<OutputSchema>,
    /// Whether a completion must call a tool.
    pub is_required: bool,
    /// Whether a completion may have several calls.
    pub is_parallel: bool,
}

impl Tools {
    /// Returns `None` if the input allows no calls.
    pub fn of(input: &GenerationInput) -> Result<Option<Self>, Failure> {
        let choice = input.tool_choice.clone().unwrap_or_else(|| json!("auto"));
        if choice == "none" || choice == "auto" && input.tools.is_empty() {
            return Ok(None);
        }
        let mut functions: Vec<_> = input.tools.iter().map(function).collect::<Result<_, _>>()?;
        let is_named = choice.get("function").is_some();
        let subset = &choice["allowed_tools"];
        let (mode, allowed) = match subset["tools"].as_array() {
            Some(tools) => (subset["mode"].as_str(), Some(&tools[..])),
            None if is_named => (Some("required"), Some(std::slice::from_ref(&choice))),
            None => (choice.as_str(), None),
        };
        let names = |tool: &Value, it: &OutputSchema| tool["function"]["name"] == *it.name;
        let is_known = |tool: &Value| functions.iter().any(|it| names(tool, it));
        let are_known = allowed.into_iter().flatten().all(is_known);
        functions.retain(|it| allowed.is_none_or(|all| all.iter().any(|tool| names(tool, it))));
        if functions.is_empty() || !are_known || !matches!(mode, Some("auto" | "required")) {
            return Err(Failure::input(
                "invalid `tool_choice`; it is auto, none, required, a function in `tools`, or \
                 `allowed_tools` with a `mode` and some of these functions",
            ));
        }
        let is_parallel = !is_named && input.parallel_tool_calls != Some(false);
        Ok(Some(Self { functions, is_required: mode == Some("required"), is_parallel }))
    }
}

fn function(tool: &Value) -> Result<OutputSchema, Failure> {
    let function = OutputSchema::deserialize(&tool["function"]).ok();
    let function = function.filter(|it| !it.name.is_empty());
    let mut function = function.ok_or_else(|| invalid("tools", tool))?;
    let none = || [("additionalProperties".into(), false.into())].into_iter().collect();
    function.schema.get_or_insert_with(none).entry("type").or_insert("object".into());
    Ok(function)
}
