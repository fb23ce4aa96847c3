//! The secret of a token in a request: in `Authorization`, or in the cookie of a browser.

use axum::http::header::{
    ACCEPT, AUTHORIZATION, COOKIE, HOST, InvalidHeaderValue, ORIGIN, WWW_AUTHENTICATE,
};
use axum::http::{HeaderMap, HeaderValue};
use data_encoding::BASE64;

use crate::digest::Digest;
use crate::problem::HttpProblem;

/// Path of the page that asks for a token, and of the request that sets the cookie.
pub const SIGN_IN: &str = "/sign-in";
pub const SIGN_OUT: &str = "/sign-out";

const LIFETIME_SECONDS: u64 = 30 * 24 * 60 * 60;

/// Header of the web UI's own requests, which must not make the browser ask for a password.
const OF_SCRIPT: &str = "x-requested-with";

/// Returns the secret of `Bearer SECRET`, the password of `Basic`, or else that of the cookie.
/// Refuses a second `Authorization` header, because a proxy may have checked the other one.
pub fn secret(headers: &HeaderMap) -> Result<Option<String>, HttpProblem> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    match (values.next(), values.next()) {
        (_, Some(_)) => {
            let detail = "the request must not have more than one `Authorization` header";
            Err(HttpProblem::new(400, "malformed", detail))
        }
        (value, None) => Ok(value.map_or_else(|| secret_in_cookie(headers), secret_of)),
    }
}

fn secret_of(value: &HeaderValue) -> Option<String> {
    let (scheme, value) = value.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(value.trim().to_owned());
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = String::from_utf8(BASE64.decode(value.trim().as_bytes()).ok()?).ok()?;
    // No secret has spaces, and `echo` adds a line end to what it encodes.
    Some(pair.split_once(':')?.1.trim().to_owned())
}

pub(crate) fn unauthorized(detail: &'static str, headers: &HeaderMap) -> HttpProblem {
    let problem = HttpProblem::new(401, "unauthorized", detail)
        .header(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    // A browser gets a page for signing in, and not its own dialog.
    if wants_page(headers) || headers.contains_key(OF_SCRIPT) {
        return problem;
    }
    let basic = HeaderValue::from_static("Basic realm=\"node\", charset=\"UTF-8\"");
    problem.header(WWW_AUTHENTICATE, basic)
}

/// Cookies know no ports, so the name tells the nodes of one host apart.
fn cookie_name(headers: &HeaderMap) -> String {
    let host = Digest::of(headers.get(HOST).map_or(&[], HeaderValue::as_bytes));
    format!("node-{}", &host.to_string()[..8])
}

fn secret_in_cookie(headers: &HeaderMap) -> Option<String> {
    let lines = headers.get_all(COOKIE).iter().map(|it| String::from_utf8_lossy(it.as_bytes()));
    lines.into_iter().find_map(|line| {
        let start = cookie_name(headers) + "=";
        line.split(';').find_map(|cookie| cookie.trim().strip_prefix(&start).map(str::to_owned))
    })
}

/// Returns the `Set-Cookie` that stores a secret, or removes it. Without a `Path`, the cookie holds
/// for the node's own directory, also below a proxy.
pub fn set_cookie(
    headers: &HeaderMap,
    secret: Option<&str>,
) -> Result<HeaderValue, InvalidHeaderValue> {
    let is_encrypted = headers.get(ORIGIN).is_some_and(|it| it.as_bytes().starts_with(b"https:"));
    let secure = if is_encrypted { "; Secure" } else { "" };
    let (value, seconds) = secret.map_or(("", 0), |secret| (secret, LIFETIME_SECONDS));
    format!("{}={value}; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}", cookie_name(headers))
        .try_into()
}

/// Returns whether a browser opens a page.
pub fn wants_page(headers: &HeaderMap) -> bool {
    headers.get(ACCEPT).is_some_and(|types| types.as_bytes().starts_with(b"text/html"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_may_have_been_encoded_with_a_line_end() {
        for pair in ["any:secret", "any:secret\n", ":secret\r\n"] {
            let value = format!("Basic {}", BASE64.encode(pair.as_bytes()));
            let secret = secret_of(&HeaderValue::try_from(value).unwrap());
            assert_eq!(secret.as_deref(), Some("secret"));
        }
    }
}
