//! `/v1/courier`: bundles that carriers deliver, and the counts of the courier.
//! docs/reference/courier.md has the protocol.

mod join;
pub mod outbox;
mod owner;
pub mod delegated;
mod closed;
pub mod parts;

use std::str::FromStr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{BodyPieces, UploadSource};
use compute_interface::log::Routes as _;
use compute_interface::pools::{RequestMemory, ServicePools};
use compute_interface::problem::HttpProblem;
use compute_interface::schema::BinarySchema;
use compute_market::Market;
use data_encoding::BASE64;
use serde::Serialize;
use tokio::sync::watch;
use utoipa::{OpenApi, ToSchema};

use super::sealed::SEALED_NAME;
use super::wire::group::{GROUP_REQUEST_BYTES_MAX, GROUP_TYPE, GROUPS_HEADER, GroupedDelivery};
use super::wire::{Delivery, JoinRequest, Receipt, statement_in};
use super::{Admission, Courier, DeliveryRefusal, FileStatement, IncomingBundle};
use crate::base::blocking::blocking;
use crate::base::pace::Pace;
use crate::digest::Digest;
use crate::key::Signature;
use crate::proof::Blob;

pub use self::closed::ClosedCourier;

/// The courier of a serving node, and what its routes need. Their description is its `OpenApi`.
#[derive(Clone, OpenApi)]
#[openapi(paths(
    receive,
    parts::append,
    parts::offset,
    accepted,
    join::redeem,
    outbox::send,
    status
))]
pub struct CourierService {
    pub courier: Arc<Courier>,
    pub pools: ServicePools,
    pub market: Arc<Market>,
    /// True when the node is to shut down.
    pub stopping: watch::Receiver<bool>,
}

impl CourierService {
    pub fn routes(self) -> Router {
        let carriers = carrier_routes(self.courier.clone());
        let tokens = Router::new().at(outbox::OUTBOX_PATH, post(outbox::send));
        carriers.merge(tokens.at("/v1/courier", get(status)).with_state(self))
    }
}

/// Returns the routes on which carriers join and deliver bundles.
pub fn carrier_routes(courier: Arc<Courier>) -> Router {
    let bundles = post(receive).patch(parts::append).head(parts::offset).options(accepted);
    Router::new()
        .at("/v1/courier/bundles", bundles)
        .at(JoinRequest::PATH, post(join::redeem))
        .with_state(courier)
}

const ACKNOWLEDGEMENT: &str = "application/vnd.compute-host.acknowledgement";

/// Receives a bundle that its carrier has signed.
///
/// docs/reference/courier.md has the protocol, also for a group of bundles in one request.
#[utoipa::path(
    post, path = "/v1/courier/bundles", operation_id = "deliverBundle", security(()),
    params(
        ("Idempotency-Key" = String, Header,
            description = "Id of the receipt: 32 lowercase hexadecimal digits."),
        ("Content-Digest" = String, Header,
            description = "BLAKE3 digest of the bundle: `blake3=:BASE64:`, in the format of RFC \
                9530."),
        ("Courier-Sender" = String, Header,
            description = "Sender of the bundle: 1 to 128 printable ASCII characters, no space."),
        ("Courier-Destination" = String, Header,
            description = "Public key of this node: 64 hexadecimal digits."),
        ("Courier-Carrier" = String, Header,
            description = "Public key of the carrier: 64 hexadecimal digits."),
        ("Courier-Hops" = String, Header,
            description = "Number of nodes that have carried the bundle, the carrier included: 1 \
                to 32."),
        ("Courier-Expires" = String, Header,
            description = "Time at which the receipt expires, in milliseconds since 1970-01-01 \
                UTC."),
        ("Courier-Signature" = String, Header,
            description = "Signature of all these values by the carrier: 128 hexadecimal digits."),
        ("Courier-Name" = Option<String>, Header, nullable = false,
            description = "Ignored beside `Courier-Version`, and refused without it."),
        ("Courier-Version" = Option<String>, Header, nullable = false,
            description = "Name, order, time and mode of the file, signed by the carrier, in \
                base64. The response then has this node's signed `Courier-Confirmation`."),
    ),
    request_body(content = BinarySchema, content_type = "application/octet-stream"),
    responses(
        (status = 200, body = BinarySchema,
            content_type = "application/vnd.compute-host.acknowledgement",
            description = "The bundle was stored before; the response is the acknowledgement."),
        (status = 201, body = BinarySchema,
            content_type = "application/vnd.compute-host.acknowledgement",
            description = "The bundle is stored now; the response is the acknowledgement."),
        (status = 202, description = "The bundle is an increment that refers to content which \
            this node lacks. The signed header `Courier-Status` tells what it has."),
        (status = 403, description = "The carrier is not a peer of this node, or its signature \
            does not match."),
        (status = 408, description = "The bundle arrived too slowly: no bytes for 30 s, or less \
            than 2 KiB/s after the first 30 s."),
        (status = 409, description = "Another bundle was delivered under this id."),
        (status = 410, description = "The receipt has expired by this node's clock."),
        (status = 411, description = "The `Content-Length` header is missing."),
        (status = 413, description = "The bundle is larger than `courier.bundle_bytes_max`."),
        (status = 422, description = "A header is missing or invalid, the bundle is for another \
            node, or its length or digest differs from the headers."),
        (status = 429, description = "The carrier has reached its share of the deliveries in \
            progress; retry after the seconds in `Retry-After`."),
        (status = 503, description = "The carrier has reached its share of the storage, or this \
            node cannot store the bundle; retry after the seconds in `Retry-After`."),
    ),
)]
pub async fn receive(
    State(courier): State<Arc<Courier>>,
    request: Request<Body>,
) -> Result<Response, HttpProblem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let pieces = BodyPieces::at(Pace::DELIVERY, body);
    if !headers.contains_key(CONTENT_LENGTH) {
        let detail = "the request must have the header `Content-Length`";
        return Err(HttpProblem::new(411, "length_required", detail));
    }
    if headers.get(CONTENT_TYPE).is_some_and(|media_type| media_type == GROUP_TYPE) {
        return receive_group(courier, &headers, pieces).await;
    }
    let (delivery, signature) = parse(&headers, "content-length")?;
    let refuse = refusal_of(&courier, &delivery);
    let (admitting, admitted) = (courier.clone(), delivery.clone());
    let admission = blocking(move || admitting.admit(admitted, &signature)).await?;
    let mut incoming = match admission.map_err(&refuse)? {
        Admission::Already(acknowledgement) => {
            return acknowledged(courier, delivery, acknowledgement, StatusCode::OK).await;
        }
        Admission::Open(incoming) => incoming,
    };
    incoming.set_statement(file_statement(&headers, &delivery)?);
    // The courier limits the number of concurrent deliveries, and each holds at most one chunk in
    // memory.
    let mut memory = RequestMemory::default();
    let write = |incoming: &mut Box<IncomingBundle>, bytes: &[u8]| Ok(incoming.write(bytes)?);
    let finish = move |incoming: Box<IncomingBundle>| incoming.finish().map_err(refuse);
    let (acknowledgement, is_new) = UploadSource::Body(pieces)
        .write_to(Vec::new(), &mut memory, incoming, write, finish)
        .await?;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    acknowledged(courier, delivery, acknowledgement, status).await
}

/// The headers are those of the group's first delivery, so no stranger's body is read.
async fn receive_group(
    courier: Arc<Courier>,
    headers: &HeaderMap,
    pieces: BodyPieces,
) -> Result<Response, HttpProblem> {
    let (first, signature) = parse(headers, "upload-length")?;
    let group = blocking(move || courier.admit_group(&first, &signature)).await??;
    // The courier limits the number of concurrent groups.
    let mut memory = RequestMemory::default();
    let body = UploadSource::Body(pieces).collect(GROUP_REQUEST_BYTES_MAX, &mut memory).await?;
    let receive = move || {
        let members = GroupedDelivery::read_all(&body)
            .ok_or_else(|| HttpProblem::malformed("the body is not a group of deliveries"))?;
        let mut replies = Vec::new();
        group.receive(&members)?.iter().for_each(|reply| reply.write(&mut replies));
        Ok(([(CONTENT_TYPE, GROUP_TYPE)], replies).into_response())
    };
    blocking(receive).await?
}

/// Returns the response for a bundle that is stored.
async fn acknowledged(
    courier: Arc<Courier>,
    delivery: Delivery,
    acknowledgement: Vec<u8>,
    status: StatusCode,
) -> Result<Response, HttpProblem> {
    let reply = blocking(move || courier.reply(&delivery, acknowledgement)).await??;
    let header = |name, signed: Option<Vec<u8>>| signed.map(|it| [(name, BASE64.encode(&it))]);
    let headers = (
        header("courier-confirmation", reply.confirmation),
        header("courier-status", reply.status),
        [(GROUPS_HEADER, "1")],
    );
    if reply.acknowledgement.is_empty() {
        return Ok((StatusCode::ACCEPTED, headers, ()).into_response());
    }
    Ok((status, [(CONTENT_TYPE, ACKNOWLEDGEMENT)], headers, reply.acknowledgement).into_response())
}

/// Returns a function that turns a refusal of `delivery` into a response.
fn refusal_of(
    courier: &Arc<Courier>,
    delivery: &Delivery,
) -> impl Fn(DeliveryRefusal) -> HttpProblem + Clone + Send + use<> {
    let (signer, delivery) = (courier.clone(), delivery.clone());
    move |refusal| {
        // Only a signed refusal ends a receipt. Otherwise anybody could refuse in the place of a
        // node.
        let signed = signer.sign_refusal(&delivery, &refusal);
        let signed = signed.map(|signed| BASE64.encode(&signed));
        HttpProblem::from(refusal).with(|body| body.refusal = signed)
    }
}

// A carrier of 0.7.0 seals no bundle for a node that lacks this route.
/// Tells which bundles this node can open, besides plain files.
#[utoipa::path(
    options, path = "/v1/courier/bundles", operation_id = "showAccepted", security(()),
    responses((status = 204, description = "The header names the formats of bundles.",
        headers(("Courier-Accepts" = String, description = "`sealed`: bundles that are encrypted \
            for this node.")))),
)]
pub async fn accepted() -> (StatusCode, [(&'static str, &'static str); 1]) {
    (StatusCode::NO_CONTENT, [("courier-accepts", SEALED_NAME)])
}

/// Shows the number of bundles that the courier holds, and the credit it has earned.
#[utoipa::path(
    get, path = "/v1/courier", operation_id = "showCourier",
    responses(
        (status = 200, body = CourierBody,
            description = "The courier's counts of receipts and bundles, and its credit."),
        (status = 403, description = "The token lacks the permission `courier`."),
    ),
)]
pub async fn status(
    State(service): State<CourierService>,
    caller: Caller,
) -> Result<Json<CourierBody>, HttpProblem> {
    caller.require(Permission::Courier)?;
    let CourierService { courier, pools, .. } = service;
    let read = move || (courier.tally(), courier.store().oldest_pending_ms());
    let counts = pools.on_disk(&caller.tenant, read);
    let (tally, oldest_ms) = counts.await?;
    let oldest_ms = oldest_ms.map_err(|error| HttpProblem::of_host("storage_failed", &error))?;
    Ok(Json(CourierBody {
        pending: tally.pending,
        pending_bytes: tally.pending_bytes,
        oldest_pending_unix_ms: oldest_ms,
        dead: tally.dead,
        received: tally.received,
        received_bytes: tally.received_bytes,
        attempts: tally.attempts,
        failures: tally.failures,
        credited: tally.credited,
        credited_bytes: tally.credited_bytes,
        credit: tally.credit,
    }))
}

/// Counts of the courier's receipts and bundles, and its credit.
#[derive(Serialize, ToSchema)]
#[schema(as = CourierCounts)]
pub struct CourierBody {
    pub pending: u64,
    pub pending_bytes: u64,
    /// Time of the oldest pending receipt; null if none is pending.
    #[schema(required)]
    pub oldest_pending_unix_ms: Option<u64>,
    /// Number of dead letters: receipts that are not tried again by themselves.
    pub dead: u64,
    pub received: u64,
    pub received_bytes: u64,
    pub attempts: u64,
    /// Number of attempts that did not end in a valid acknowledgement.
    pub failures: u64,
    /// Number of acknowledged receipts.
    pub credited: u64,
    pub credited_bytes: u64,
    pub credit: u64,
}

impl From<DeliveryRefusal> for HttpProblem {
    fn from(refusal: DeliveryRefusal) -> Self {
        let kind = refusal.kind();
        // Details of a disk error go to the log, not to the network.
        if let DeliveryRefusal::Storage(cause) = &refusal {
            tracing::error!(code = kind.code, "cannot receive a bundle: {cause}");
        }
        Self::new(kind.status, kind.code, refusal.to_string()).after(kind.retry_after)
    }
}

/// Parses the headers. Each must be present exactly once. `length` names the one with the length of
/// the whole bundle.
fn parse(headers: &HeaderMap, length: &'static str) -> Result<(Delivery, Signature), HttpProblem> {
    let bundle = Blob { blake3: content_digest(headers)?, bytes: number(headers, length)? };
    let hops = number(headers, "courier-hops")?;
    let delivery = Delivery {
        receipt: parsed(headers, "idempotency-key", "32 lowercase hexadecimal digits")?,
        bundle,
        sender: parsed(headers, "courier-sender", "1 to 128 printable ASCII characters")?,
        destination: parsed(headers, "courier-destination", "a public key")?,
        carrier: parsed(headers, "courier-carrier", "a public key")?,
        hops: u8::try_from(hops)
            .ok()
            .filter(|hops| (1..=Receipt::HOPS_MAX).contains(hops))
            .ok_or_else(|| malformed("courier-hops", "a number from 1 to 32"))?,
        expires_ms: number(headers, "courier-expires")?,
    };
    Ok((delivery, parsed(headers, "courier-signature", "a signature")?))
}

/// Reads what the carrier says about the bundle's file.
fn file_statement(headers: &HeaderMap, delivery: &Delivery) -> Result<FileStatement, HttpProblem> {
    match statement_in(headers, "courier-version") {
        Some(signed) => FileStatement::of_version(&signed, delivery).map_err(|error| {
            HttpProblem::malformed(format!("the header `courier-version` is invalid: {error}"))
        }),
        None if headers.contains_key("courier-name") => Err(HttpProblem::malformed(
            "a named bundle needs the header `courier-version`; upgrade the carrier to 0.7.0 or \
            later, or let its proxy pass that header",
        )),
        None => Ok(FileStatement::None),
    }
}

/// Returns the only value of a header. `format` describes valid values, for the error.
fn header<'a>(
    headers: &'a HeaderMap,
    name: &'static str,
    format: &str,
) -> Result<&'a str, HttpProblem> {
    let mut values = headers.get_all(HeaderName::from_static(name)).iter();
    match (values.next().and_then(|value| value.to_str().ok()), values.next()) {
        (Some(value), None) => Ok(value),
        _ => Err(malformed(name, format)),
    }
}

fn parsed<T: FromStr>(
    headers: &HeaderMap,
    name: &'static str,
    format: &str,
) -> Result<T, HttpProblem> {
    header(headers, name, format)?.parse().map_err(|_| malformed(name, format))
}

fn number(headers: &HeaderMap, name: &'static str) -> Result<u64, HttpProblem> {
    let text = header(headers, name, "a number")?;
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_plain).ok_or_else(|| malformed(name, "a number"))
}

/// Parses `blake3=:BASE64:`, the format of digests in RFC 9530.
fn content_digest(headers: &HeaderMap) -> Result<Digest, HttpProblem> {
    const FORMAT: &str = "`blake3=:BASE64:`, with the base64 encoding of 32 bytes";
    let text = header(headers, "content-digest", FORMAT)?;
    let base64 = text.strip_prefix("blake3=:").and_then(|rest| rest.strip_suffix(':'));
    let bytes = base64.and_then(|base64| BASE64.decode(base64.as_bytes()).ok());
    let digest = bytes.and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
    digest.map(Digest::from).ok_or_else(|| malformed("content-digest", FORMAT))
}

fn malformed(name: &str, format: &str) -> HttpProblem {
    let detail = format!("the request must have one header `{name}` with {format}");
    HttpProblem::malformed(detail)
}
