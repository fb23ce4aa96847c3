//! Operations: requests of the HTTP API that commands send too. One type has the options of the
//! command, the parameters of the request, and the text for both.

use axum::http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Location of the fields of an operation in its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldLocation {
    Query,
    /// The body, as JSON.
    Body,
}

/// A request to a node.
pub trait Operation: Serialize {
    /// The JSON body of the response.
    type Answer: DeserializeOwned;

    const METHOD: Method = Method::GET;
    const FIELDS: FieldLocation = FieldLocation::Query;

    /// Pattern of the route, such as `/v1/modules/{module}`.
    const PATH: &'static str;

    /// Returns the name in the path, if the pattern has one.
    fn name(&self) -> Option<String> {
        None
    }
}
