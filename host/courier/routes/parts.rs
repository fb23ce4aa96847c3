//! Bundles in parts: a carrier whose connection broke asks where to resume, and sends the rest.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, HeaderName};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use compute_interface::body::{BodyPieces, CHUNK_BYTES};
use compute_interface::problem::HttpProblem;
use compute_interface::schema::BinarySchema;
use data_encoding::BASE64;
use tracing::{Instrument as _, Span};

use super::{acknowledged, file_statement, number, parse, parsed, refusal_of};
use crate::base::blocking::blocking;
use crate::base::pace::Pace;
use crate::key::Signature;
use crate::wire::group::GROUPS_HEADER;
use crate::wire::{Delivery, HELD_HEADER, REPEATS_HEADER};
use crate::{Courier, DeliveryRefusal, IncomingPart, PartialLease, ReceivedPart};

const OFFSET: HeaderName = HeaderName::from_static("upload-offset");

/// Time for which a request that was superseded still receives. If its connection is broken, the
/// data in flight has arrived by then.
const UNDER_WAY_MAX: Duration = Duration::from_millis(500);

/// State of a delivery whose carrier wants to resume.
enum InterruptedDelivery {
    /// The bundle was received: the acknowledgement's bytes.
    Received(Vec<u8>),
    /// The next part may be received.
    Open(PartialLease),
}

/// Tells how much of a bundle has arrived.
///
/// The headers are those of a delivery, with `Upload-Length` in place of `Content-Length`.
#[utoipa::path(
    head, path = "/v1/courier/bundles", operation_id = "findDelivery", security(()),
    tag = "courier",
    params(
        ("Upload-Length" = u64, Header, description = "Length of the whole bundle in bytes."),
        ("Courier-Repeats" = Option<String>, Header, nullable = false,
            description = "Id of the acknowledged receipt that this delivery repeats."),
    ),
    responses(
        (status = 204, description = "The bundle's bytes up to `Upload-Offset` are on disk.",
            headers(
                ("Upload-Offset" = u64, description = "Number of bytes."),
                ("Courier-Held" = String, description = "This node's signed statement that it \
                    still has the bundle of `Courier-Repeats`, in base64."),
            )),
        (status = 403, description = "The carrier is not a peer of this node, or its signature \
            does not match."),
        (status = 409, description = "Another bundle was delivered under this id."),
        (status = 410, description = "The receipt has expired by this node's clock."),
        (status = 413, description = "The bundle is larger than `courier.bundle_bytes_max`."),
        (status = 422, description = "A header is missing or invalid, or the bundle is for another \
            node."),
        (status = 429, description = "Another request for this bundle is ending; retry after the \
            seconds in `Retry-After`."),
    ),
)]
pub async fn offset(
    State(courier): State<Arc<Courier>>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let (delivery, signature) = parse(&headers, "upload-length")?;
    let repeated = match headers.contains_key(REPEATS_HEADER) {
        true => Some(parsed(&headers, REPEATS_HEADER, "32 lowercase hexadecimal digits")?),
        false => None,
    };
    let lease = match find(&courier, &delivery, signature).await? {
        InterruptedDelivery::Received(_) => return Ok(partial(delivery.bundle.bytes)),
        InterruptedDelivery::Open(lease) => lease,
    };
    let respond = move || {
        let _slot = repeated.map(|_| courier.quotas.slot(&delivery.carrier)).transpose()?;
        let held =
            repeated.map(|repeated| courier.answer_repeat(&delivery, repeated)).transpose()?;
        let headers =
            |signed: Vec<u8>| [(HELD_HEADER, BASE64.encode(&signed)), (GROUPS_HEADER, "1".into())];
        let held = held.flatten().map(headers);
        Ok::<_, DeliveryRefusal>((held, partial(courier.arrived_bytes(&lease)?)).into_response())
    };
    Ok(blocking(respond).await??)
}

/// Receives a part of a bundle.
///
/// The headers are those of a delivery, and two more. The part begins where the former one ended,
/// and `HEAD` tells where that was.
#[utoipa::path(
    patch, path = "/v1/courier/bundles", operation_id = "continueDelivery", security(()),
    tag = "courier",
    params(
        ("Upload-Length" = u64, Header, description = "Length of the whole bundle in bytes."),
        ("Upload-Offset" = u64, Header, description = "Position of the part in the bundle."),
    ),
    request_body(content = BinarySchema, content_type = "application/octet-stream"),
    responses(
        (status = 200, body = BinarySchema,
            content_type = "application/vnd.compute-host.acknowledgement",
            description = "The bundle was stored before; the response is the acknowledgement."),
        (status = 201, body = BinarySchema,
            content_type = "application/vnd.compute-host.acknowledgement",
            description = "The bundle is complete and stored; the response is the \
                acknowledgement."),
        (status = 202, description = "The bundle is an increment that refers to content which \
            this node lacks. The signed header `Courier-Status` tells what it has."),
        (status = 204, description = "The part is on disk, and the bundle is not complete.",
            headers(("Upload-Offset" = u64, description = "Number of bytes on disk."))),
        (status = 403, description = "The carrier is not a peer of this node, or its signature \
            does not match."),
        (status = 408, description = "The part arrived too slowly: no bytes for 30 s, or less than \
            2 KiB/s after the first 30 s. What arrived is kept."),
        (status = 409, description = "The part does not begin where the former one ended, or \
            another bundle was delivered under this id."),
        (status = 410, description = "The receipt has expired by this node's clock."),
        (status = 413, description = "The bundle is larger than `courier.bundle_bytes_max`."),
        (status = 422, description = "A header is missing or invalid, the bundle is for another \
            node, or its length or digest differs from the headers. After a wrong digest, the \
            bundle begins again with its first byte."),
        (status = 429, description = "The carrier has reached its share of the deliveries in \
            progress; retry after the seconds in `Retry-After`."),
        (status = 503, description = "The carrier has reached its share of the storage, or this \
            node cannot store the bundle; retry after the seconds in `Retry-After`."),
    ),
)]
pub async fn append(
    State(courier): State<Arc<Courier>>,
    request: Request<Body>,
) -> Result<Response, HttpProblem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let (delivery, signature) = parse(&headers, "upload-length")?;
    let offset = number(&headers, "upload-offset")?;
    let lease = match find(&courier, &delivery, signature).await? {
        InterruptedDelivery::Received(acknowledgement) => {
            return acknowledged(courier, delivery, acknowledgement, StatusCode::OK).await;
        }
        InterruptedDelivery::Open(lease) => lease,
    };
    let refuse = refusal_of(&courier, &delivery);
    let statement = file_statement(&headers, &delivery)?;
    let begin = {
        let (courier, delivery, refuse) = (courier.clone(), delivery.clone(), refuse.clone());
        move || courier.begin_part(delivery, offset, lease).map_err(refuse)
    };
    let mut incoming = blocking(begin).await??;
    incoming.set_statement(statement);
    // A task of its own, because the server drops this function when the connection breaks. The
    // task then writes what has arrived.
    let receive = async move {
        let incoming = write_all(BodyPieces::at(Pace::DELIVERY, body), incoming).await?;
        blocking(move || incoming.finish().map_err(refuse)).await?
    };
    Ok(match tokio::spawn(receive.instrument(Span::current())).await?? {
        ReceivedPart::Partial { bytes } => partial(bytes),
        ReceivedPart::Stored { acknowledgement, is_new } => {
            let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
            acknowledged(courier, delivery, acknowledgement, status).await?
        }
    })
}

/// Checks a delivery, and ends the former request for it.
async fn find(
    courier: &Arc<Courier>,
    delivery: &Delivery,
    signature: Signature,
) -> Result<InterruptedDelivery, HttpProblem> {
    let refuse = refusal_of(courier, delivery);
    let check = || {
        let (courier, delivery) = (courier.clone(), delivery.clone());
        blocking(move || courier.find_acknowledgement(&delivery, &signature))
    };
    if let Some(acknowledgement) = check().await?.map_err(&refuse)? {
        return Ok(InterruptedDelivery::Received(acknowledgement));
    }
    let lease = courier.take_partial(delivery).await;
    let lease = lease.ok_or(DeliveryRefusal::Busy).map_err(&refuse)?;
    // The former request may have completed the bundle.
    Ok(match check().await?.map_err(&refuse)? {
        Some(acknowledgement) => InterruptedDelivery::Received(acknowledgement),
        None => InterruptedDelivery::Open(lease),
    })
}

/// Writes the body to disk, one chunk at a time. Also writes what arrived before an error.
async fn write_all(
    mut pieces: BodyPieces,
    mut incoming: IncomingPart,
) -> Result<IncomingPart, HttpProblem> {
    let superseded = incoming.superseded();
    let mut superseded = Box::pin(async move {
        superseded.await;
        tokio::time::sleep(UNDER_WAY_MAX).await;
    });
    let mut held = Vec::new();
    loop {
        let piece = tokio::select! {
            piece = pieces.next() => piece,
            () = &mut superseded => Err(DeliveryRefusal::Busy.into()),
        };
        if let Ok(Some(piece)) = &piece {
            held.extend_from_slice(piece);
        }
        if held.len() >= CHUNK_BYTES || !matches!(piece, Ok(Some(_))) {
            let bytes = std::mem::take(&mut held);
            incoming = blocking(move || incoming.write(&bytes).map(|()| incoming)).await??;
        }
        if piece?.is_none() {
            return Ok(incoming);
        }
    }
}

fn partial(bytes: u64) -> Response {
    (StatusCode::NO_CONTENT, [(OFFSET, bytes.to_string()), (CACHE_CONTROL, "no-store".to_owned())])
        .into_response()
}
