//! JSON schemas of the signatures in a component's summary. docs/components.md has the JSON of each
//! WIT type.

use rmcp::model::{JsonObject, object};
use serde_json::{Value, json};

/// Deepest type: the summary is a part of a stranger's module.
const DEPTH_MAX: usize = 32;

/// Returns the name of a function, and the schema of its arguments as an object.
pub fn of_signature(signature: &str) -> Option<(String, JsonObject)> {
    let (name, rest) = signature.split_once(": func(")?;
    let parameters = SignatureReader { rest, depth: 0 }.members(")")?;
    Some((name.to_owned(), object(record(parameters)?)))
}

/// A name with a type; a case may lack the type.
type NamedType<'a> = (&'a str, Option<WitType>);

struct WitType {
    schema: Value,
    is_option: bool,
}

struct SignatureReader<'a> {
    rest: &'a str,
    depth: usize,
}

impl<'a> SignatureReader<'a> {
    fn take(&mut self, text: &str) -> bool {
        self.rest.trim_start().strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    fn word(&mut self) -> Option<&'a str> {
        let rest = self.rest.trim_start();
        let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && it != '-')?;
        self.rest = &rest[end..];
        Some(&rest[..end]).filter(|word| !word.is_empty())
    }

    fn list<T>(&mut self, end: &str, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.take(end) {
            items.push(item(self)?);
            self.take(",");
        }
        Some(items)
    }

    fn members(&mut self, end: &str) -> Option<Vec<NamedType<'a>>> {
        self.list(end, |it| Some((it.word()?, if it.take(":") { Some(it.value()?) } else { None })))
    }

    fn value(&mut self) -> Option<WitType> {
        self.depth = Some(self.depth + 1).filter(|depth| *depth <= DEPTH_MAX)?;
        let kind = self.word()?;
        let schema = if self.take("{") {
            of_members(kind, self.members("}")?)
        } else if self.take("<") {
            let parameter =
                |it: &mut Self| if it.take("_") { Some(None) } else { it.value().map(Some) };
            of_parameters(kind, self.list(">", parameter)?)
        } else {
            of_primitive(kind)
        };
        self.depth -= 1;
        Some(WitType { schema: schema?, is_option: kind == "option" })
    }
}

fn of_primitive(kind: &str) -> Option<Value> {
    let integer = |min: i64, max: u64| json!({ "type": "integer", "minimum": min, "maximum": max });
    Some(match kind {
        "bool" => json!({ "type": "boolean" }),
        "string" => json!({ "type": "string" }),
        "char" => json!({ "type": "string", "minLength": 1, "maxLength": 1 }),
        "f32" | "f64" => json!({ "type": "number" }),
        // Clients round a bound beyond 2^53, and providers then refuse it.
        "u64" => json!({ "type": "integer", "minimum": 0 }),
        "s64" => json!({ "type": "integer" }),
        "u8" | "u16" | "u32" => integer(0, u64::MAX >> (64 - kind[1..].parse::<u32>().ok()?)),
        "s8" | "s16" | "s32" => {
            let min = i64::MIN >> (64 - kind[1..].parse::<u32>().ok()?);
            integer(min, (!min).cast_unsigned())
        }
        _ => return None,
    })
}

fn of_parameters(kind: &str, types: Vec<Option<WitType>>) -> Option<Value> {
    let nothing = || json!({ "type": "null" });
    let is_nested = matches!(types.first(), Some(Some(WitType { is_option: true, .. })));
    let schemas: Vec<Value> =
        types.into_iter().map(|it| it.map_or_else(nothing, |it| it.schema)).collect();
    Some(match (kind, schemas.as_slice()) {
        ("list", [item]) => json!({ "type": "array", "items": item }),
        ("map", [_, value]) => json!({ "type": "object", "additionalProperties": value }),
        ("option", [some]) if is_nested => json!({ "anyOf": [tagged("some", some), nothing()] }),
        ("option", [some]) => json!({ "anyOf": [some, nothing()] }),
        ("result", [ok, err]) => json!({ "anyOf": [tagged("ok", ok), tagged("err", err)] }),
        ("tuple", items) => tuple(items),
        _ => return None,
    })
}

/// Some clients know only `items`.
fn tuple(items: &[Value]) -> Value {
    let any = match items {
        [first, rest @ ..] if rest.iter().all(|item| item == first) => first.clone(),
        _ => json!({ "anyOf": items }),
    };
    let count = items.len();
    json!({
        "type": "array", "prefixItems": items, "items": any, "minItems": count, "maxItems": count,
    })
}

fn of_members(kind: &str, members: Vec<NamedType<'_>>) -> Option<Value> {
    let names: Vec<&str> = members.iter().map(|(name, _)| *name).collect();
    let one_name = json!({ "type": "string", "enum": names });
    let case = |(name, ty): NamedType<'_>| match ty {
        Some(ty) => tagged(name, &ty.schema),
        None => json!({ "const": name }),
    };
    match kind {
        "record" => record(members),
        "enum" => Some(one_name),
        "flags" => Some(json!({ "type": "array", "items": one_name, "uniqueItems": true })),
        "variant" => Some(json!({ "anyOf": members.into_iter().map(case).collect::<Vec<_>>() })),
        _ => None,
    }
}

fn record(members: Vec<NamedType<'_>>) -> Option<Value> {
    let mut properties = JsonObject::new();
    let mut required = Vec::new();
    for (name, ty) in members {
        let ty = ty?;
        required.extend((!ty.is_option).then_some(name));
        properties.insert(name.to_owned(), ty.schema);
    }
    Some(object_of(properties.into(), &required))
}

fn tagged(name: &str, schema: &Value) -> Value {
    object_of(json!({ name: schema }), &[name])
}

/// Gemini's SDK fails on `"additionalProperties": false`. The call refuses other properties.
fn object_of(properties: Value, required: &[&str]) -> Value {
    json!({ "type": "object", "properties": properties, "required": required })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema_of(ty: &str) -> Option<Value> {
        let (_, schema) = of_signature(&format!("a:b/c#f: func(x: {ty}) -> u8"))?;
        Some(schema["properties"]["x"].clone())
    }

    #[test]
    fn each_type_has_the_schema_of_its_json() {
        let schema = schema_of("record { a-b: list<s8>, c: option<tuple<u64, char>> }").unwrap();
        assert_eq!(schema["required"], json!(["a-b"]));
        let item = json!({ "type": "integer", "minimum": -128, "maximum": 127 });
        assert_eq!(schema["properties"]["a-b"]["items"], item);
        let tuple = &schema["properties"]["c"]["anyOf"][0];
        assert_eq!(tuple["prefixItems"][0], json!({ "type": "integer", "minimum": 0 }));
        assert_eq!(tuple["items"]["anyOf"], tuple["prefixItems"]);
        assert_eq!(schema_of("tuple<f64, f64>").unwrap()["items"], json!({ "type": "number" }));
        let schema = schema_of("variant { point, circle: result<_, enum { a, b }> }").unwrap();
        assert_eq!(schema["anyOf"][0], json!({ "const": "point" }));
        let result = &schema["anyOf"][1]["properties"]["circle"]["anyOf"];
        assert_eq!(result[0]["properties"]["ok"], json!({ "type": "null" }));
        assert_eq!(result[1]["properties"]["err"]["enum"], json!(["a", "b"]));
        assert_eq!(schema_of("map<string, s8>").unwrap()["additionalProperties"], item);
        let schema = schema_of("option<option<bool>>").unwrap();
        assert_eq!(schema["anyOf"][0]["required"], json!(["some"]));
    }

    #[test]
    fn a_cut_or_deep_signature_has_none() {
        let deep = format!("{}u8{}", "list<".repeat(100), ">".repeat(100));
        for ty in ["resource", "record { a: u8, ... }", "list<u8", "u0", &deep] {
            assert!(schema_of(ty).is_none(), "{ty}");
        }
    }
}
