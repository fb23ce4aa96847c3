//! Reads the JSON Schema of a function, for the syntaxes whose arguments are not JSON.

use runtime::Failure;
use serde_json::{Map, Value, json};

use crate::grammar::json_rule;
use crate::prompt::OutputSchema;

use super::rules::MEMBERS_MAX;

/// Most subschemas that the variants of one schema may take to expand. References can form cycles,
/// and `allOf` multiplies alternatives.
const STEPS_MAX: usize = 512;

const TYPES: [&str; 7] = ["string", "object", "array", "number", "integer", "boolean", "null"];

/// The keywords that only the grammar for JSON enforces, and the type to which they apply.
const CONSTRAINTS: [(&str, &[&str]); 3] = [
    ("string", &["pattern", "format", "minLength", "maxLength", "not"]),
    ("array", &["minItems", "maxItems", "uniqueItems", "prefixItems", "contains", "not"]),
    (
        "object",
        &["minProperties", "maxProperties", "propertyNames", "dependentRequired", "if", "not"],
    ),
];

type Keywords = Map<String, Value>;

/// One of the alternatives that a schema allows, without references and combinators.
pub enum Variant {
    Constant(Value),
    Typed(&'static str, Keywords),
}

/// The members of an object.
pub enum Members {
    Named(Vec<Member>),
    /// The schema names none, but allows any with values of this schema.
    Free(Value),
}

pub struct Member {
    pub name: String,
    pub schema: Value,
    pub is_required: bool,
}

/// The schema of a function's arguments, against which references are resolved.
pub struct Parameters<'a> {
    function: &'a OutputSchema,
    pub root: Value,
}

impl<'a> Parameters<'a> {
    pub fn of(function: &'a OutputSchema) -> Self {
        Self { function, root: json!(function.schema) }
    }

    /// Returns at least one variant.
    pub fn variants(&self, schema: &Value) -> Result<Vec<Variant>, Failure> {
        let mut variants = vec![];
        for keywords in self.expand(schema, &mut { STEPS_MAX })? {
            let constants = keywords.get("const").map(std::slice::from_ref);
            if let Some(all) = constants.or_else(|| Some(keywords.get("enum")?.as_array()?)) {
                variants.extend(all.iter().cloned().map(Variant::Constant));
                continue;
            }
            let has_members = keywords.contains_key("properties");
            let types = TYPES.into_iter().filter(|name| match keywords.get("type") {
                Some(types) => has_type(types, name),
                None if has_members => *name == "object",
                None => *name != "integer",
            });
            variants.extend(types.map(|name| Variant::Typed(name, keywords.clone())));
        }
        if variants.is_empty() {
            return Err(self.refusal("has a part that allows no value"));
        }
        Ok(variants)
    }

    pub fn members(&self, object: &Keywords) -> Result<Members, Failure> {
        if object.contains_key("patternProperties") {
            return Err(self.refusal("has `patternProperties`"));
        }
        let others = object.get("additionalProperties");
        let required = object.get("required").and_then(Value::as_array);
        let required: Vec<_> = required.into_iter().flatten().filter_map(Value::as_str).collect();
        let properties = object.get("properties").and_then(Value::as_object);
        let mut all = properties.cloned().unwrap_or_default();
        let other = || others.cloned().unwrap_or(Value::Bool(true));
        for name in &required {
            all.entry(*name).or_insert_with(other);
        }
        if all.is_empty() && others.map_or(properties.is_none(), |it| *it != false) {
            return Ok(Members::Free(other()));
        }
        if all.len() > MEMBERS_MAX {
            return Err(self.refusal(&format!("has more than {MEMBERS_MAX} properties")));
        }
        let member = |(name, schema): (String, Value)| Member {
            is_required: required.contains(&&*name),
            name,
            schema,
        };
        Ok(Members::Named(all.into_iter().filter(|it| it.1 != false).map(member).collect()))
    }

    /// Returns the expression for JSON that matches a part of the schema.
    pub fn json_rule(&self, schema: &Value) -> String {
        let mut part = json!({ "allOf": [schema] });
        if schema.to_string().contains("\"$ref\"") {
            part["$defs"] = json!({ "root": self.root });
            rebase(&mut part);
        }
        let mut output = self.function.clone();
        output.schema = part.as_object().cloned();
        json_rule(&output)
    }

    /// Refuses or notes the constraints on a value that is not written in JSON.
    pub fn check_enforced(&self, kind: &str, keywords: &Keywords) -> Result<(), Failure> {
        let constraints = CONSTRAINTS.iter().filter(|it| it.0 == kind).flat_map(|it| it.1);
        let mut skipped = constraints.filter(|keyword| keywords.contains_key(**keyword));
        skipped.try_for_each(|keyword| self.skip(&format!("`{keyword}`")))
    }

    /// Refuses or notes a `part` of the schema that the grammar does not enforce.
    pub fn skip(&self, part: &str) -> Result<(), Failure> {
        if self.function.strict == Some(true) {
            return Err(self.refusal(&format!("is strict, and has {part}")));
        }
        eprintln!("note: a part of the schema in `tools` is not enforced: {part}");
        Ok(())
    }

    pub fn refusal(&self, reason: &str) -> Failure {
        Failure::Input(format!(
            "`tools`: cannot enforce the schema of {:.64} in this model's syntax for calls: it \
             {reason}; simplify the schema",
            self.function.name
        ))
    }

    /// Returns the alternatives of a schema.
    fn expand(&self, schema: &Value, steps: &mut usize) -> Result<Vec<Keywords>, Failure> {
        let too_large = || self.refusal("has too many alternatives, or a cycle of references");
        *steps = steps.checked_sub(1).ok_or_else(too_large)?;
        let Some(mut own) = schema.as_object().cloned() else {
            return Ok(if *schema == false { vec![] } else { vec![Map::new()] });
        };
        own.retain(|keyword, _| !["$defs", "definitions"].contains(&keyword.as_str()));
        let reference = own.shift_remove("$ref").map(|path| self.resolve(&path)).transpose()?;
        let mut list = |keyword| own.shift_remove(keyword)?.as_array().cloned();
        // The schema is the conjunction of these lists of alternatives.
        let mut factors = Vec::from_iter(reference.map(|target| vec![target.clone()]));
        factors.extend(list("allOf").into_iter().flatten().map(|part| vec![part]));
        factors.extend([list("anyOf"), list("oneOf")].into_iter().flatten());
        let mut all = vec![own];
        for factor in factors {
            let mut product = vec![];
            for option in &factor {
                for keywords in self.expand(option, steps)? {
                    *steps = steps.checked_sub(all.len()).ok_or_else(too_large)?;
                    product.extend(all.iter().map(|base| merge(base.clone(), &keywords)));
                }
            }
            all = product;
        }
        Ok(all)
    }

    fn resolve(&self, path: &Value) -> Result<&Value, Failure> {
        let target = path.as_str().and_then(|path| self.root.pointer(path.strip_prefix('#')?));
        target.ok_or_else(|| self.refusal(&format!("refers to {:.64}", path.to_string())))
    }
}

/// Returns whether the keyword `type` has a name.
fn has_type(types: &Value, name: &str) -> bool {
    *types == name || types.as_array().is_some_and(|all| all.iter().any(|it| *it == name))
}

/// Returns the conjunction of two schemas. Of two bounds with one name, the first counts.
fn merge(mut base: Keywords, more: &Keywords) -> Keywords {
    for (keyword, value) in more {
        let Some(own) = base.get_mut(keyword) else {
            base.insert(keyword.clone(), value.clone());
            continue;
        };
        match (keyword.as_str(), own, value) {
            ("required", Value::Array(own), Value::Array(more)) => own.extend(more.clone()),
            ("enum", Value::Array(own), Value::Array(more)) => own.retain(|it| more.contains(it)),
            ("properties", Value::Object(own), Value::Object(more)) => {
                for (name, schema) in more {
                    let both = own.get(name).map(|first| json!({ "allOf": [first, schema] }));
                    own.insert(name.clone(), both.unwrap_or_else(|| schema.clone()));
                }
            }
            ("type", own, more) => {
                let allows = |types: &Value, name: &str| {
                    has_type(types, name) || name == "integer" && has_type(types, "number")
                };
                *own = TYPES.into_iter().filter(|it| allows(own, it) && allows(more, it)).collect();
            }
            _ => {}
        }
    }
    base
}

/// Points each reference into the definition `root`.
fn rebase(schema: &mut Value) {
    if let Some(Value::String(path)) = schema.get_mut("$ref") {
        *path = path.replacen('#', "#/$defs/root", 1);
    }
    match schema {
        Value::Object(keywords) => keywords.values_mut().for_each(rebase),
        Value::Array(items) => items.iter_mut().for_each(rebase),
        _ => {}
    }
}
