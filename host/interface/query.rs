//! Queries of requests. The OpenAPI description of the parameters decides how a query is read: it
//! has their names, types and ranges, and says which of them may be repeated.

use std::ops::RangeInclusive;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use utoipa::openapi::path::Parameter;
use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::{Object, RefOr, Schema, Type};
use utoipa::{IntoParams, Number};

use super::problem::HttpProblem;
use crate::base::quantity::{self, NotAQuantity};
use crate::base::text::explained;

/// Longest unknown name that an error repeats.
const NAME_CHARS_MAX: usize = 64;

/// Extractor of the parameters of a request.
pub struct Parameters<T>(pub T);

impl<S: Sync, T: DeserializeOwned + IntoParams> FromRequestParts<S> for Parameters<T> {
    type Rejection = HttpProblem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpProblem> {
        parse(parts.uri.query().unwrap_or_default(), &T::into_params(|| None)).map(Self)
    }
}

/// Extractor like [`Parameters`] that ignores unknown parameters, for routes whose clients are
/// written for other servers.
pub struct KnownParameters<T>(pub T);

impl<S: Sync, T: DeserializeOwned + IntoParams> FromRequestParts<S> for KnownParameters<T> {
    type Rejection = HttpProblem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpProblem> {
        let known = T::into_params(|| None);
        let pairs = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
        let pairs = pairs.filter(|(name, _)| known.iter().any(|known| known.name == *name));
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        parse(&query, &known).map(Self)
    }
}

/// The reason why a parameter does not have its value.
#[derive(Debug, thiserror::Error)]
enum WrongValue {
    #[error(transparent)]
    Quantity(#[from] NotAQuantity),
    #[error("`true` or `false` is expected")]
    Flag(#[from] std::str::ParseBoolError),
}

/// Parses a query that may have these parameters. Numbers may have a unit, as in the config.
pub fn parse<T: DeserializeOwned>(query: &str, known: &[Parameter]) -> Result<T, HttpProblem> {
    let mut values = Map::new();
    for (name, text) in form_urlencoded::parse(query.as_bytes()) {
        let parameter = known.iter().find(|parameter| parameter.name == name);
        let parameter = parameter.ok_or_else(|| unknown(&name, known))?;
        let value = value(parameter, &text)
            .map_err(|error| HttpProblem::malformed(format!("`{name}`: {error}")))?;
        match (values.get_mut(&*name), value) {
            (Some(Value::Array(former)), Value::Array(more)) => former.extend(more),
            (Some(_), _) => {
                return Err(HttpProblem::malformed(format!("the query has `{name}` twice")));
            }
            (None, value) => drop(values.insert(name.into_owned(), value)),
        }
    }
    read(&values).map_err(|error| {
        // Without the parameter at fault, there is another error or none.
        let is_at_fault = |name: &&String| {
            let mut others = values.clone();
            others.remove(*name);
            read::<T>(&others).err().as_ref() != Some(&error)
        };
        HttpProblem::malformed(match values.keys().find(is_at_fault) {
            Some(name) => format!("`{name}`: {error}"),
            None => error,
        })
    })
}

fn read<T: DeserializeOwned>(values: &Map<String, Value>) -> Result<T, String> {
    T::deserialize(values).map_err(|error| explained(&error.to_string()))
}

fn unknown(name: &str, known: &[Parameter]) -> HttpProblem {
    let name: String = name.chars().take(NAME_CHARS_MAX).collect();
    let known: Vec<&str> = known.iter().map(|parameter| parameter.name.as_str()).collect();
    let detail = match known.join(", ") {
        known if known.is_empty() => format!("the parameter {name:?} is unknown; there are none"),
        known => format!("the parameter {name:?} is unknown; the parameters are {known}"),
    };
    HttpProblem::malformed(detail)
}

/// Converts the text of a parameter to JSON, by its schema.
fn value(parameter: &Parameter, text: &str) -> Result<Value, WrongValue> {
    Ok(match &parameter.schema {
        Some(RefOr::T(Schema::Array(_))) if parameter.explode == Some(false) => {
            text.split(',').collect()
        }
        Some(RefOr::T(Schema::Array(_))) => Value::Array(vec![text.into()]),
        Some(RefOr::T(Schema::Object(object))) => match object.schema_type {
            SchemaType::Type(Type::Integer) => {
                let number = quantity::setting(&parameter.name, text)?;
                quantity::within(number, &range(object))?.into()
            }
            SchemaType::Type(Type::Boolean) => text.parse::<bool>()?.into(),
            _ => text.into(),
        },
        _ => text.into(),
    })
}

/// Returns the range of a whole number.
fn range(object: &Object) -> RangeInclusive<u64> {
    let bound = |number: &Option<Number>| match number {
        Some(Number::Int(bound)) => u64::try_from(*bound).ok(),
        Some(Number::UInt(bound)) => Some(*bound as u64),
        Some(Number::Float(bound)) => Some(*bound as u64),
        None => None,
    };
    bound(&object.minimum).unwrap_or(0)..=bound(&object.maximum).unwrap_or(u64::MAX)
}

/// Formats a query with the fields of `parameters`, without those that are null.
pub fn format(parameters: &impl Serialize) -> serde_json::Result<String> {
    let mut query = form_urlencoded::Serializer::new(String::new());
    let values: Map<String, Value> = serde_json::from_value(serde_json::to_value(parameters)?)?;
    for (name, value) in &values {
        let several = match value {
            Value::Array(several) => several,
            one => std::slice::from_ref(one),
        };
        for value in several.iter().filter(|value| !value.is_null()) {
            match value {
                Value::String(text) => query.append_pair(name, text),
                other => query.append_pair(name, &other.to_string()),
            };
        }
    }
    Ok(query.finish())
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Letter(char);

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
    #[serde(default)]
    #[into_params(parameter_in = Query)]
    struct Trial {
        #[param(minimum = 1, maximum = 9_000)]
        timeout_ms: Option<u64>,
        fail: Option<bool>,
        #[serde(rename = "arg")]
        #[param(style = Form, explode)]
        args: Vec<String>,
        #[param(style = Form, explode = false)]
        owners: Option<Vec<String>>,
        #[param(value_type = Option<String>)]
        id: Option<Letter>,
    }

    fn parsed(query: &str) -> Result<Trial, String> {
        parse(query, &Trial::into_params(|| None)).map_err(|problem| problem.detail().to_owned())
    }

    #[test]
    fn a_query_is_read_as_it_is_described() {
        let all = Trial {
            timeout_ms: Some(2_000),
            fail: Some(true),
            args: vec!["a b".to_owned(), String::new()],
            owners: Some(vec!["anna".to_owned(), "bob".to_owned()]),
            id: Some(Letter('7')),
        };
        let query = "timeout_ms=2s&arg=a%20b&fail=true&owners=anna,bob&arg=&id=7";
        assert_eq!(parsed(query).as_ref(), Ok(&all));
        assert_eq!(parsed(&format(&all).unwrap()), Ok(all));
        assert_eq!(format(&Trial::default()).unwrap(), "");
    }

    #[test]
    fn a_wrong_query_is_explained() {
        for (query, expected) in [
            ("gas=1", "\"gas\" is unknown; the parameters are timeout_ms, fail, arg, owners, id"),
            ("id=1&id=2", "the query has `id` twice"),
            ("fail=true&id=12&arg=a", "`id`: "),
            ("fail=", "`fail`: `true` or `false` is expected"),
            ("timeout_ms=10s", "`timeout_ms`: it must be from 1 to 9000"),
            ("timeout_ms=", "`timeout_ms`: a time with its unit is expected"),
        ] {
            let detail = parsed(query).unwrap_err();
            assert!(detail.contains(expected), "{query}: {detail}");
        }
    }
}
