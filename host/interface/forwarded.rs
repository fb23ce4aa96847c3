//! Requests that a proxy has forwarded. Without tokens, the node takes each caller for its owner,
//! and a proxy on this machine connects for untrusted clients.

use std::net::{IpAddr, SocketAddr};

use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{LINK, LOCATION};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;

use super::access::Exposure;

/// Names of headers that only proxies add (RFC 9110, section 7.6.3; RFC 8586).
const NAMES: [&str; 2] = ["via", "cdn-loop"];

/// Parts of the names of such headers. Each product has its own: `Forwarded` (RFC 7239),
/// `X-Forwarded-For`, `X-Vercel-Forwarded-For`, `X-Azure-ClientIP`, `X-NginX-Proxy`.
const PARTS: [&str; 6] =
    ["forwarded", "clientip", "remote-addr", "proxy", "x-original-", "x-envoy-"];

/// End of the names that give a client's address: `X-Real-IP`, `True-Client-IP`,
/// `CF-Connecting-IP`. A client that connects itself has no need of them.
const ADDRESS: &str = "-ip";

/// Header with the addresses through which a request came. Each proxy adds one at the end.
const FORWARDED_FOR: &str = "x-forwarded-for";

/// Returns the address of the request's client. Behind a proxy, that is the address that this proxy
/// has added; a client can send others before it.
pub(crate) fn client_address(request: &Request, exposure: Exposure) -> Option<IpAddr> {
    let forwarded = || {
        let last = request.headers().get_all(FORWARDED_FOR).iter().next_back()?;
        last.to_str().ok()?.rsplit(',').next()?.trim().parse().ok()
    };
    let connected = || {
        let connection = request.extensions().get::<ConnectInfo<SocketAddr>>()?;
        Some(connection.0.ip().to_canonical())
    };
    let forwarded = if exposure == Exposure::BehindProxy { forwarded() } else { None };
    forwarded.or_else(connected)
}

/// Returns a header that only a proxy sends, if the request has one. Some proxies send none: nginx
/// and HAProxy add only the headers that their configuration names.
pub(crate) fn forwarding_header(headers: &HeaderMap) -> Option<&HeaderName> {
    headers.keys().find(|name| is_forwarding(name))
}

/// Returns whether only a proxy sends a header of this name.
pub fn is_forwarding(name: &HeaderName) -> bool {
    // A `HeaderName` is in lower case.
    let name = name.as_str();
    NAMES.contains(&name) || name.ends_with(ADDRESS) || PARTS.iter().any(|part| name.contains(part))
}

/// Middleware that makes the paths in `Location` and `Link` relative if the request came through a
/// proxy, which can have the node below a path of its own.
pub async fn relative_links(
    State(exposure): State<Exposure>,
    request: Request,
    next: Next,
) -> Response {
    if exposure != Exposure::BehindProxy && forwarding_header(request.headers()).is_none() {
        return next.run(request).await;
    }
    let root = match request.uri().path().matches('/').count() {
        0 | 1 => "./".to_owned(),
        slashes => "../".repeat(slashes - 1),
    };
    let mut response = next.run(request).await;
    for (name, opening) in [(LOCATION, ""), (LINK, "<")] {
        let Some(value) = response.headers_mut().get_mut(name) else { continue };
        let path =
            value.to_str().ok().and_then(|text| text.strip_prefix(opening)?.strip_prefix('/'));
        let relative = path.map(|path| HeaderValue::try_from(format!("{opening}{root}{path}")));
        if let Some(Ok(relative)) = relative {
            *value = relative;
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn the_address_of_the_last_proxy_counts() {
        let connected: SocketAddr = "127.0.0.1:1".parse().unwrap();
        let client = |exposure, forwarded: &[&str]| {
            let mut request = Request::new(Body::empty());
            request.extensions_mut().insert(ConnectInfo(connected));
            for value in forwarded {
                request.headers_mut().append(FORWARDED_FOR, value.parse().unwrap());
            }
            client_address(&request, exposure).unwrap().to_string()
        };
        let forged = ["192.0.2.1", "192.0.2.2, 203.0.113.9"];
        assert_eq!(client(Exposure::BehindProxy, &forged), "203.0.113.9");
        assert_eq!(client(Exposure::BehindProxy, &["2001:db8::1"]), "2001:db8::1");
        for (exposure, forwarded) in [
            (Exposure::Tls, &forged[..]),
            (Exposure::Loopback, &forged),
            (Exposure::BehindProxy, &["unknown"]),
            (Exposure::BehindProxy, &[]),
        ] {
            assert_eq!(client(exposure, forwarded), "127.0.0.1", "{exposure:?}");
        }
    }

    fn is_forwarded(name: &str) -> bool {
        let name: HeaderName = name.parse().unwrap();
        let headers = HeaderMap::from_iter([(name, HeaderValue::from_static("value"))]);
        forwarding_header(&headers).is_some()
    }

    #[test]
    fn the_headers_of_proxies_are_known() {
        for name in [
            "Forwarded",
            "Via",
            "X-Forwarded",
            "X-Forwarded-For",
            "X-Forwarded-Host",
            "X-Forwarded-Proto",
            "X-Forwarded-Server",
            "X-Original-Forwarded-For",
            "X-Original-URL",
            "X-Real-IP",
            "X-Client-IP",
            "X-Cluster-Client-IP",
            "True-Client-IP",
            "CF-Connecting-IP",
            "CDN-Loop",
            "Fastly-Client-IP",
            "Fly-Client-IP",
            "X-Azure-ClientIP",
            "X-Appengine-User-IP",
            "X-Envoy-External-Address",
            "X-ProxyUser-Ip",
            "WL-Proxy-Client-IP",
            "X-NginX-Proxy",
            "X-Remote-Addr",
        ] {
            assert!(is_forwarded(name), "{name}");
        }
    }

    /// Headers that programs and browsers send to a node on their own machine.
    #[test]
    fn the_headers_of_clients_are_not_those_of_a_proxy() {
        for name in [
            "Accept",
            "Authorization",
            "Connection",
            "Content-Description",
            "Cookie",
            "Origin",
            "Prefer",
            "Referer",
            "Sec-Fetch-Site",
            "Slice-Id",
            "Traceparent",
            "Upgrade-Insecure-Requests",
            "User-Agent",
            "X-Amzn-Trace-Id",
            "X-Cloud-Trace-Context",
            "X-Request-Id",
            "X-Requested-With",
        ] {
            assert!(!is_forwarded(name), "{name}");
        }
    }
}
