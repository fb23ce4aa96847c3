//! Responses of HTTP intermediaries, such as proxies and login pages. None counts
//! as delivered. The message says which server probably responds, and what to do.

use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, HeaderMap};

/// Explanation of a success whose body is an HTML page.
pub const PAGE: &str = "with a web page and no acknowledgement: this network may ask for a login, \
    or another server has this address; open the address in a browser";

/// Returns whether the body is an HTML page. A node never sends one to a carrier.
pub fn is_page(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default().trim();
    ["text/html", "application/xhtml+xml"].iter().any(|page| kind.eq_ignore_ascii_case(page))
}

/// Explains a refusal that does not have the format of a node's. Returns `None` if the status says
/// enough.
pub fn explanation(status: StatusCode) -> Option<&'static str> {
    Some(match status.as_u16() {
        300..=399 => {
            "this network may ask for a login; if the peer has moved, set its new address with \
            `node courier peer add`"
        }
        400 => "another server responds; its address may need `https://`",
        401 | 407 | 511 => {
            "a proxy or this network asks for a login, which a node does not have; let deliveries \
            pass without one"
        }
        403..=405 => {
            "another server responds, or a proxy does not pass this request to the node; check the \
            peer's address"
        }
        408 => {
            "a proxy before the node waits too short for a slow link; raise its time limit (nginx: \
            `client_body_timeout`)"
        }
        413 => {
            "a proxy before the node refuses bodies of this length; raise its limit (nginx: \
            `client_max_body_size`)"
        }
        502 | 503 => {
            "a proxy responds and does not reach the node behind it; start the node, or correct its \
            address in the proxy's settings"
        }
        504 => {
            "a proxy got no response from the node behind it in time; check the node, or raise the \
            proxy's time limit (nginx: `proxy_read_timeout`)"
        }
        _ => return None,
    })
}
