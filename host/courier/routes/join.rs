//! The route on which a carrier redeems an invitation.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use compute_interface::problem::HttpProblem;
use tokio::sync::Mutex;

use super::parsed;
use crate::Courier;
use crate::base::blocking::blocking;
use crate::invitations::InvitationError;
use crate::wire::JoinRequest;

/// Redeems an invitation: the carrier becomes a peer of this node.
#[utoipa::path(
    post, path = "/v1/courier/peers", operation_id = "redeemInvitation", security(()),
    params(
        ("Courier-Invitation" = String, Header,
            description = "Public key of the invitation: 64 hexadecimal digits."),
        ("Courier-Destination" = String, Header, description = "Public key of this node."),
        ("Courier-Carrier" = String, Header, description = "Public key of the carrier."),
        ("Courier-Signature" = String, Header,
            description = "Signature of these keys by the invitation: 128 hexadecimal digits."),
    ),
    responses(
        (status = 204, description = "The carrier is a peer.",
            headers(("Courier-Signature" = String, description = "This node's confirmation."))),
        (status = 403, description = "The invitation is unknown, used or expired."),
        (status = 422, description = "A header is missing or invalid."),
    ),
)]
pub async fn redeem(
    State(courier): State<Arc<Courier>>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    // No owner: callers have no token, so all together get one thread.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());
    let request = JoinRequest {
        invitation: parsed(&headers, "courier-invitation", "a public key")?,
        destination: parsed(&headers, "courier-destination", "a public key")?,
        carrier: parsed(&headers, "courier-carrier", "a public key")?,
    };
    let signature = parsed(&headers, "courier-signature", "a signature")?;
    let turn = ONE_AT_A_TIME.lock().await;
    let redeemed = blocking(move || {
        let _turn = turn;
        courier.redeem(&request, &signature)
    });
    let confirmation = redeemed.await?.map_err(|error| match error {
        InvitationError::File(_) | InvitationError::Courier(_) => {
            HttpProblem::of_host("storage_failed", &error)
        }
        refusal => HttpProblem::new(403, "forbidden", refusal.to_string()),
    })?;
    tracing::info!(carrier = %request.carrier, "a carrier has redeemed an invitation");
    Ok((StatusCode::NO_CONTENT, [("courier-signature", confirmation.to_string())]).into_response())
}
