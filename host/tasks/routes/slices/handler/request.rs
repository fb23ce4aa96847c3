//! The request, as the handler may see it: below the handler's path, and without credentials.

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, Method};
use compute_interface::forwarded::is_forwarding;

const ROUTE: &str = "/handlers/";

/// Tells the handler its path, as frameworks expect it from a proxy.
const PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// Headers that a handler never sees: credentials for the node, the address of the node's page, and
/// those that describe the connection. Nor does it see those of proxies.
const WITHHELD: [&str; 12] = [
    "authorization",
    "cookie",
    "referer",
    "connection",
    "content-length",
    "expect",
    "http2-settings",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

pub struct HandlerRequest {
    pub method: Method,
    /// The path of the handler, without a slash at its end.
    pub prefix: String,
    /// The rest of the path, and the query.
    target: String,
    /// The headers, sorted by name so that equal requests are one job.
    headers: Vec<(HeaderName, HeaderValue)>,
}

impl HandlerRequest {
    pub fn of(request: &Request) -> Self {
        let whole = request.uri().path_and_query().map_or("", |whole| whole.as_str());
        let rest = whole.strip_prefix(ROUTE).unwrap_or_default();
        let (module, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let is_passed =
            |name: &HeaderName| !WITHHELD.contains(&name.as_str()) && !is_forwarding(name);
        let passed = request.headers().iter().filter(|(name, _)| is_passed(name));
        let mut headers: Vec<_> =
            passed.map(|(name, value)| (name.clone(), value.clone())).collect();
        let prefix = format!("{ROUTE}{module}");
        headers.extend(HeaderValue::try_from(&prefix).map(|value| (PREFIX, value)));
        headers.sort_by(|(one, _), (other, _)| one.as_str().cmp(other.as_str()));
        Self {
            method: request.method().clone(),
            prefix,
            target: format!("/{}", target.strip_prefix('/').unwrap_or(target)),
            headers,
        }
    }

    /// Reads what [`Self::head`] has written.
    pub fn parse(head: &[u8]) -> Option<Self> {
        let mut fields = vec![httparse::EMPTY_HEADER; head.len() / 4];
        let mut parsed = httparse::Request::new(&mut fields);
        parsed.parse(head).ok().filter(httparse::Status::is_complete)?;
        let header =
            |it: &httparse::Header<'_>| Some((it.name.parse().ok()?, it.value.try_into().ok()?));
        let mut request = Self {
            method: parsed.method?.parse().ok()?,
            prefix: String::new(),
            target: parsed.path?.to_owned(),
            headers: parsed.headers.iter().map(header).collect::<Option<_>>()?,
        };
        request.prefix = request.header(&PREFIX)?.to_owned();
        Some(request)
    }

    pub fn header(&self, name: &HeaderName) -> Option<&str> {
        self.headers.iter().find(|(found, _)| found == name)?.1.to_str().ok()
    }

    /// Returns the module's name or digest, percent-encoded.
    pub fn module(&self) -> &str {
        &self.prefix[ROUTE.len()..]
    }

    /// Returns the head of the request in the form of HTTP/1.1.
    pub fn head(&self, body_bytes: usize) -> Vec<u8> {
        let mut head = format!("{} {} HTTP/1.1\r\n", self.method, self.target).into_bytes();
        for (name, value) in &self.headers {
            head.extend([name.as_ref(), &b": "[..], value.as_bytes(), b"\r\n"].concat());
        }
        if body_bytes > 0 {
            head.extend(format!("content-length: {body_bytes}\r\n").bytes());
        }
        head.extend(b"\r\n");
        head
    }
}
