//! The host that a request is for, and the page from which it comes.

use axum::extract::Request;
use axum::http::header::{HOST, HeaderValue, ORIGIN};
use axum::http::uri::Authority;

use crate::problem::HttpProblem;

/// Returns the name in a host as people write it: perhaps with a scheme, a port, a path, and a last
/// dot.
pub fn host_name(host: &str) -> &str {
    let host = host.trim();
    let host = host.split_once("://").map_or(host, |(_, host)| host);
    let host = host.split('/').next().unwrap_or_default();
    match host.strip_prefix('[').and_then(|host| host.split_once(']')) {
        Some((address, _)) => address,
        // An IPv6 address without brackets has several colons, and no port.
        None if host.matches(':').count() > 1 => host,
        None => host.split(':').next().unwrap_or_default().trim_end_matches('.'),
    }
}

/// Returns the host that the request is for. That of an absolute target counts, and not `Host`
/// (RFC 9112, section 3.2.2).
pub fn authority(request: &Request) -> Result<Authority, HttpProblem> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let one = match (hosts.next(), hosts.next()) {
        (Some(one), None) => one.to_str().ok().and_then(|text| text.parse().ok()),
        _ => None,
    };
    let host = one.ok_or_else(|| {
        HttpProblem::new(400, "malformed", "the request must have exactly one valid `Host`")
    })?;
    Ok(request.uri().authority().cloned().unwrap_or(host))
}

/// Refuses cross-origin requests: a foreign page may not use the browser's credentials for this
/// node.
pub fn check_origin(request: &Request, authority: &Authority) -> Result<(), HttpProblem> {
    let is_own = |origin: &HeaderValue| {
        let origin = origin.to_str().unwrap_or_default();
        let rest = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
        rest.is_some_and(|rest| rest.eq_ignore_ascii_case(authority.as_str()))
    };
    if request.headers().get_all(ORIGIN).iter().all(is_own) && !is_of_other_site(request) {
        return Ok(());
    }
    let detail = "the request comes from a web page of another origin; this node accepts requests \
        of its own page only";
    Err(HttpProblem::new(403, "cross_origin", detail))
}

/// Returns whether a browser says that a page of another origin has caused the request, for example
/// by an image, which has no `Origin` (Fetch Metadata). A link to this node may be followed.
fn is_of_other_site(request: &Request) -> bool {
    let is = |name: &str, values: &[&str]| {
        request.headers().get(name).is_some_and(|found| values.iter().any(|value| found == value))
    };
    let is_link = request.method().is_safe() && is("sec-fetch-mode", &["navigate"]);
    is("sec-fetch-site", &["cross-site", "same-site"]) && !is_link
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_known_as_people_write_it() {
        for (written, name) in [
            ("node.example.org", "node.example.org"),
            ("https://node.example.org:7700/", "node.example.org"),
            (" node.example.org. ", "node.example.org"),
            ("10.0.0.5:7700", "10.0.0.5"),
            ("[::1]:7700", "::1"),
            ("fd00::5", "fd00::5"),
        ] {
            assert_eq!(host_name(written), name);
        }
    }
}
