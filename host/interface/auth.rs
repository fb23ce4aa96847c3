//! Authentication and authorisation: each request is checked for its host name, its origin, its
//! token, and the rate of the token.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::{FromRequestParts, Request, State};
use axum::http::header::{CONNECTION, HOST, HeaderValue, ORIGIN};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{Method, Version};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use parking_lot::RwLock;
use tokio::sync::Notify;

use super::access::{Exposure, Permission, Token, Tokens};
use super::body::drain_on_drop;
use super::connection::{ConnectionOwner, too_many_connections};
use super::credentials::{SIGN_IN, SIGN_OUT, secret, unauthorized};
use super::forwarded::{client_address, forwarding_header};
use super::line_limit::{LineLimit, log_refused_login};
use super::local_users::LocalUserGuard;
use super::log::{RequestToken, record_token};
use super::origin::{authority, check_origin, host_name};
use super::problem::{HttpProblem, for_owner};
use super::rate::Rate;
use super::settings::Serve;
use crate::base::digest::Digest;
use crate::base::shares::Pool;
use crate::base::tenant::Tenant;

/// Delay of the refusal to a token that exceeds its rate. Without it, a client that retries at once
/// would keep the cores busy with refusals alone.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);

/// Routes that need no token: the response says nothing about any tenant, or the sender signs the
/// request.
const OPEN_ROUTES: [(&str, Method); 14] = [
    (PROBES[0], Method::GET),
    (PROBES[1], Method::GET),
    ("/v1/openapi.json", Method::GET),
    ("/verify", Method::GET),
    (SIGN_IN, Method::GET),
    (SIGN_OUT, Method::POST),
    ("/page/style.css", Method::GET),
    ("/page/script.js", Method::GET),
    ("/page/sign-in.js", Method::GET),
    ("/v1/courier/bundles", Method::POST),
    ("/v1/courier/bundles", Method::PATCH),
    ("/v1/courier/bundles", Method::HEAD),
    ("/v1/courier/bundles", Method::OPTIONS),
    ("/v1/courier/peers", Method::POST),
];

/// Paths that anybody may read while the node has a public page.
const SHOP: [&str; 2] = ["/shop", "/v1/price-list"];

/// Paths of health checks. Some load balancers send them in HTTP/1.0.
const PROBES: [&str; 2] = ["/healthz", "/readyz"];

/// Sender of a request, identified by its token.
#[derive(Clone, Debug)]
pub struct Caller {
    pub tenant: Tenant,
    /// `None` for the node's owner, who has every permission.
    token: Option<Arc<Token>>,
    /// The setting `serve.isolate_tenants`.
    isolates_tenants: bool,
    /// Whether the request came through the owner's socket.
    is_local: bool,
}

impl Caller {
    /// The node's owner.
    pub const OWNER: Self =
        Self { tenant: Tenant::OWNER, token: None, isolates_tenants: false, is_local: false };

    pub fn may(&self, permission: Permission) -> bool {
        self.token.as_ref().is_none_or(|token| token.may(permission))
    }

    /// Returns true if the caller has a token with this permission. While the node has no tokens,
    /// no caller has.
    pub fn holds(&self, permission: Permission) -> bool {
        self.token.as_ref().is_some_and(|token| token.may(permission))
    }

    /// Returns true if the caller may exceed the limits of the config, as commands do.
    pub fn may_exceed_limits(&self) -> bool {
        self.is_local || self.holds(Permission::Admin)
    }

    /// Returns true if the modules and metrics of other tokens are hidden from the caller.
    pub fn is_isolated(&self) -> bool {
        self.isolates_tenants && !self.may(Permission::Admin)
    }

    pub fn require(&self, permission: Permission) -> Result<(), HttpProblem> {
        if self.may(permission) {
            return Ok(());
        }
        let detail = format!("this token lacks the permission `{permission}`");
        Err(HttpProblem::new(403, "forbidden", detail))
    }

    /// Returns the name of the caller for records.
    pub fn name(&self) -> String {
        self.tenant.token().map_or_else(|| "owner".to_owned(), |token| format!("token {token}"))
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = HttpProblem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpProblem> {
        let unknown = || HttpProblem::internal("the request was not authenticated");
        parts.extensions.get().cloned().ok_or_else(unknown)
    }
}

/// Checks requests against the tokens of the node.
pub struct Authenticator {
    known: RwLock<Arc<KnownTokens>>,
    replaced: Notify,
    /// Host names that requests may have. `None` if any name is allowed.
    hosts: Option<Vec<String>>,
    /// True once the log has a warning about a proxy that sends no header of its own.
    has_warned: AtomicBool,
    has_shop: AtomicBool,
    exposure: Exposure,
    isolates_tenants: bool,
    refused_logins: LineLimit,
    local_users: LocalUserGuard,
}

/// The accepted tokens.
struct KnownTokens {
    tokens: Tokens,
    /// Each token with its rate, in the order of `tokens`.
    each: Vec<(Arc<Token>, Rate)>,
}

impl KnownTokens {
    fn of(tokens: Tokens) -> Arc<Self> {
        let rate = |token: &Token| Rate::new(token.requests_per_second);
        let each =
            tokens.list().iter().map(|token| (Arc::new(token.clone()), rate(token))).collect();
        Arc::new(Self { tokens, each })
    }
}

impl Authenticator {
    pub fn new(tokens: Tokens, exposure: Exposure, settings: &Serve) -> Self {
        let name = |host: &String| host_name(host).to_owned();
        let hosts =
            (exposure == Exposure::Loopback).then(|| settings.hosts.iter().map(name).collect());
        Self {
            known: RwLock::new(KnownTokens::of(tokens)),
            replaced: Notify::new(),
            hosts,
            has_warned: AtomicBool::new(false),
            has_shop: AtomicBool::new(false),
            exposure,
            isolates_tenants: settings.isolate_tenants,
            refused_logins: LineLimit::default(),
            local_users: LocalUserGuard::new(settings.private),
        }
    }

    /// Replaces the accepted tokens. Requests in progress continue.
    pub fn replace(&self, tokens: Tokens) {
        *self.known.write() = KnownTokens::of(tokens);
        self.replaced.notify_one();
    }

    /// Lets the tokens expire now for which `is_revoked` holds. Returns their hashes.
    pub fn revoke(&self, is_revoked: impl Fn(&Token) -> bool) -> Vec<Digest> {
        let mut known = self.known.write();
        let revoked = known.tokens.list().iter().filter(|token| is_revoked(token));
        let hashes = revoked.map(|token| token.hash).collect();
        *known = KnownTokens::of(known.tokens.without(is_revoked));
        self.replaced.notify_one();
        hashes
    }

    /// Opens or closes the public page and the price list for callers without a token.
    pub fn set_shop(&self, is_open: bool) {
        self.has_shop.store(is_open, Ordering::Relaxed);
    }

    /// Completes when the tokens have been replaced since the last call. Only one task may wait.
    pub async fn replaced(&self) {
        self.replaced.notified().await;
    }

    /// Returns the tenants that have a permission now. The owner is always one of them.
    pub fn tenants_with(&self, permission: Permission) -> HashSet<Tenant> {
        let known = self.known();
        let tokens = known.tokens.list().iter();
        let tokens = tokens.filter(|token| token.may(permission) && !token.has_expired());
        tokens.map(|token| token.name.clone()).chain([Tenant::OWNER]).collect()
    }

    pub const fn exposure(&self) -> Exposure {
        self.exposure
    }

    fn known(&self) -> Arc<KnownTokens> {
        self.known.read().clone()
    }

    /// Returns true if `caller` has a token, or is the owner because the node has no tokens.
    fn identifies(&self, caller: &Caller) -> bool {
        caller.token.is_some() || self.known().tokens.is_empty()
    }

    /// Returns the caller, and the delay that its rate requires. Sets `token_tenant` as soon as the
    /// token is identified, so that a refusal is counted for it too.
    fn authenticate(
        &self,
        request: &Request,
        token_tenant: &mut Option<Tenant>,
    ) -> Result<(Caller, Duration), HttpProblem> {
        if is_bare_probe(request) {
            return Ok((Caller::OWNER, Duration::ZERO));
        }
        let authority = authority(request)?;
        let known = self.known();
        let is_of_shop = request.method().is_safe() && SHOP.contains(&request.uri().path());
        let is_open = is_open(request) || is_of_shop && self.has_shop.load(Ordering::Relaxed);
        let unauthorized = |detail| unauthorized(detail, request.headers());
        if known.tokens.is_empty() && !is_open {
            self.check_is_owners(request)?;
        }
        self.check_host(&authority)?;
        check_origin(request, &authority)?;
        let secret = secret(request.headers())?;
        if is_open || known.tokens.is_empty() {
            return Ok((Caller::OWNER, Duration::ZERO));
        }
        let secret = secret.ok_or_else(|| unauthorized("this node requires a token"))?;
        let at = known.tokens.find(&secret).ok_or_else(|| {
            log_refused_login(&self.refused_logins, client_address(request, self.exposure));
            unauthorized("this node does not know the token")
        })?;
        let (token, rate) = &known.each[at];
        *token_tenant = Some(token.name.clone());
        if token.is_revoked() {
            return Err(unauthorized("the token is revoked; ask the node's owner for a new one"));
        }
        if token.has_expired() {
            return Err(unauthorized("the token has expired; ask the node's owner for a new one"));
        }
        let delay = rate.schedule().map_err(|retry_after| {
            let detail = format!(
                "this token may send {} requests a second, and the requests of a whole second \
                wait already; send fewer at once",
                token.requests_per_second
            );
            HttpProblem::new(429, "too_many_requests", detail).after(Some(retry_after))
        })?;
        let (tenant, token) = (token.name.clone(), Some(token.clone()));
        Ok((
            Caller { tenant, token, isolates_tenants: self.isolates_tenants, is_local: false },
            delay,
        ))
    }

    /// Refuses a request to a node without tokens that is forwarded, or comes from another account:
    /// its sender would have the owner's permissions.
    fn check_is_owners(&self, request: &Request) -> Result<(), HttpProblem> {
        if let Some(header) = forwarding_header(request.headers()) {
            let detail = format!(
                "a proxy has forwarded this request (it has `{header}`), and this node has no \
                tokens, so everybody would have its owner's permissions; create tokens with `node \
                token new`, and start the node with --behind-proxy"
            );
            return Err(HttpProblem::new(403, "forwarded", detail));
        }
        self.local_users.check(request)?;
        // Some programs of this machine use HTTP/1.0 too, so this is no refusal.
        if request.version() == Version::HTTP_10 && !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "a request came in HTTP/1.0, as nginx forwards requests by default; if a proxy \
                lets others reach this node, they have its owner's permissions: create tokens with \
                `node token new`, and start the node with --behind-proxy"
            );
        }
        Ok(())
    }

    /// Refuses a host name that is not one of this node's. A foreign page can make its own name
    /// resolve to this machine, and then send requests as if it came from this node (DNS
    /// rebinding). The page cannot change the name that the browser sends.
    fn check_host(&self, authority: &Authority) -> Result<(), HttpProblem> {
        let Some(hosts) = &self.hosts else { return Ok(()) };
        let name = host_name(authority.host());
        let is_here = name
            .parse::<IpAddr>()
            .map_or(name.eq_ignore_ascii_case("localhost"), |ip| ip.is_loopback());
        if is_here || hosts.iter().any(|host| host.eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        let detail = "this node does not serve the name in `Host`; its owner can add the name \
            to `serve.hosts`, or start the node with --behind-proxy if a proxy forwards requests";
        Err(HttpProblem::new(421, "misdirected", detail))
    }
}

/// Middleware that passes an authorised request on with its [`Caller`], or responds with the
/// refusal.
pub async fn auth_layer(
    State((authenticator, connections)): State<(Arc<Authenticator>, Pool<Tenant>)>,
    request: Request,
    next: Next,
) -> Response {
    let mut request = drain_on_drop(request);
    let mut token_tenant = None;
    let mut response = match authenticator.authenticate(&request, &mut token_tenant) {
        Ok((caller, delay)) => {
            if let Some(name) = caller.tenant.token() {
                record_token(name);
            }
            // A request to an open route does not identify the owner of its connection.
            let owner = request.extensions().get::<ConnectionOwner>();
            let owner = owner.filter(|_| authenticator.identifies(&caller));
            if owner.is_some_and(|owner| owner.set(&caller.tenant, &connections).is_err()) {
                close(too_many_connections().into_response())
            } else {
                request.extensions_mut().insert(caller);
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                next.run(request).await
            }
        }
        Err(problem) => {
            if token_tenant.is_some() {
                tokio::time::sleep(REFUSAL_DELAY).await;
            }
            problem.into_response()
        }
    };
    if let Some(tenant) = token_tenant {
        response.extensions_mut().insert(RequestToken(tenant));
    }
    response
}

/// Returns `response`, marked to close the connection.
fn close(mut response: Response) -> Response {
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Middleware of the local socket: every request is the owner's.
pub async fn owner_layer(request: Request, next: Next) -> Response {
    let mut request = drain_on_drop(request);
    request.extensions_mut().insert(Caller { is_local: true, ..Caller::OWNER });
    for_owner(next.run(request).await)
}

/// Returns whether the request needs no token.
fn is_open(request: &Request) -> bool {
    let (path, method) = (request.uri().path(), request.method());
    let is_its = |open: &Method| method == open || method == Method::HEAD && open == Method::GET;
    OPEN_ROUTES.iter().any(|(open_path, open)| path == *open_path && is_its(open))
}

/// Returns whether the request is a health check in HTTP/1.0 without a host name. No browser sends
/// such a request.
fn is_bare_probe(request: &Request) -> bool {
    request.version() == Version::HTTP_10
        && [Method::GET, Method::HEAD].contains(request.method())
        && PROBES.contains(&request.uri().path())
        && [HOST, ORIGIN].iter().all(|name| !request.headers().contains_key(name))
}
