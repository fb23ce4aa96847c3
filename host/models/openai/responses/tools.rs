//! The tools of a response. The model sees a function of a namespace as `NAMESPACE__NAME`.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::super::fields::{malformed, unsupported};
use super::super::generation::conversation::Notes;
use compute_interface::problem::HttpProblem;

const PARAM: &str = "tools";

/// Most bytes of the name and the description of a namespace, which each of its functions repeats.
const NAMESPACE_BYTES_MAX: usize = 4 << 10;

/// Most functions in namespaces.
const MEMBERS_MAX: usize = 1_024;

/// The tools of a request.
#[derive(Default)]
pub struct ResponseTools {
    /// The functions, in the format of chat completions.
    pub functions: Vec<Value>,
    /// The functions in namespaces, by the name that the model sees.
    members: HashMap<String, NamespaceMember>,
    /// A note for each tool that the model does not get.
    pub notes: Notes,
}

struct NamespaceMember {
    namespace: String,
    name: String,
}

impl ResponseTools {
    pub fn of(tools: &[Value]) -> Result<Self, HttpProblem> {
        let mut all = Self::default();
        for tool in tools {
            match tool["type"].as_str() {
                Some("namespace") => all.add_namespace(tool)?,
                // Codex offers this search of the provider's cache by default.
                Some("web_search") if tool["external_web_access"] == false => {
                    all.notes = vec!["the model had no `web_search`: this node caches no pages"];
                }
                _ => all.functions.push(function(tool)?),
            }
        }
        let mut plain = tools.iter().filter(|tool| tool["type"] == "function");
        let is_member = |name: &&str| all.members.contains_key(*name);
        match plain.find_map(|tool| tool["name"].as_str().filter(is_member)) {
            Some(name) => Err(ambiguous(name)),
            None => Ok(all),
        }
    }

    fn add_namespace(&mut self, tool: &Value) -> Result<(), HttpProblem> {
        let (Some(namespace), Some(tools)) = (tool["name"].as_str(), tool["tools"].as_array())
        else {
            return Err(malformed(PARAM, "a namespace in `tools` needs `name` and `tools`"));
        };
        let purpose = tool["description"].as_str().unwrap_or_default();
        if namespace.len() + purpose.len() > NAMESPACE_BYTES_MAX
            || self.members.len() + tools.len() > MEMBERS_MAX
        {
            let detail = format!(
                "the namespaces in `tools` may have {MEMBERS_MAX} functions, and each a name and a \
                 description of {NAMESPACE_BYTES_MAX} bytes; shorten `{namespace:.64}`"
            );
            return Err(malformed(PARAM, detail));
        }
        for member in tools {
            let mut function = function(member)?;
            let name = member["name"].as_str().map(str::to_owned);
            let name =
                name.ok_or_else(|| malformed(PARAM, "a function in `tools` needs `name`"))?;
            let whole = qualified(Some(namespace), &name);
            let description = member["description"].as_str().unwrap_or_default();
            function["function"]["name"] = whole.as_str().into();
            function["function"]["description"] = format!("{purpose}\n{description}").trim().into();
            let member = NamespaceMember { namespace: namespace.to_owned(), name };
            if self.members.insert(whole.clone(), member).is_some() {
                return Err(ambiguous(&whole));
            }
            self.functions.push(function);
        }
        Ok(())
    }

    /// Gives the item of a call the name and the namespace by which the client knows its function.
    pub fn restore_name(&self, item: &mut Value) {
        if let Some(member) = item["name"].as_str().and_then(|name| self.members.get(name)) {
            item["name"] = member.name.as_str().into();
            item["namespace"] = member.namespace.as_str().into();
        }
    }
}

/// Returns the name by which the model knows a function.
pub fn qualified(namespace: Option<&str>, name: &str) -> String {
    namespace.map_or_else(|| name.to_owned(), |namespace| format!("{namespace}__{name}"))
}

/// Converts `tool_choice` to the form of chat completions.
pub fn tool_choice(choice: &Value) -> Value {
    let named = |tool: &Value| match (tool["type"].as_str(), tool["name"].as_str()) {
        (Some("function"), Some(name)) => {
            let name = qualified(tool["namespace"].as_str(), name);
            json!({ "type": "function", "function": { "name": name } })
        }
        _ => nested(tool),
    };
    match choice["tools"].as_array().filter(|_| choice["type"] == "allowed_tools") {
        Some(tools) => {
            let tools: Vec<Value> = tools.iter().map(named).collect();
            nested(&json!({ "type": "allowed_tools", "mode": choice["mode"], "tools": tools }))
        }
        None => named(choice),
    }
}

/// Converts `{"type": T, ...}` to the form of chat completions, `{"type": T, T: {...}}`.
pub fn nested(value: &Value) -> Value {
    let (Some(fields), Some(kind)) = (value.as_object(), value["type"].as_str()) else {
        return value.clone();
    };
    let mut fields = fields.clone();
    fields.retain(|name, value| name != "type" && !value.is_null());
    json!({ "type": kind, kind: fields })
}

fn function(tool: &Value) -> Result<Value, HttpProblem> {
    if tool["type"] == "function" {
        return Ok(nested(tool));
    }
    let kind = tool["type"].as_str().unwrap_or_default();
    let mut detail = format!("`tools` has the type `{kind:.32}`; the node supports only functions");
    if kind == "web_search" {
        detail += ", so remove it, or set `web_search = \"disabled\"` in the config of Codex";
    }
    Err(unsupported(PARAM, detail))
}

fn ambiguous(name: &str) -> HttpProblem {
    malformed(PARAM, format!("two functions in `tools` have the name `{name:.64}`; rename one"))
}
