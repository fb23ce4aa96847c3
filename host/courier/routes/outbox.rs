//! `/v1/courier/outbox`: bundles that tokens send through this node, which is their carrier.

use std::str::FromStr;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{BodyPieces, UploadSource};
use compute_interface::disk::of_storage;
use compute_interface::pools::ServicePools;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::schema::{BinarySchema, NameSchema};
use compute_market::Account;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::CourierService;
use crate::base::shares::Share;
use crate::base::tenant::Tenant;
use crate::digest::Digest;
use crate::events::CourierEvent;
use crate::key::KeyName;
use crate::send::{BundleUpload, SendError, SentFile};
use crate::wire::{BundleName, FileAttributes, Sender};

pub const OUTBOX_PATH: &str = "/v1/courier/outbox";

const MODIFIED_HEADER: &str = "Courier-Modified-Ns";
const EXECUTABLE_HEADER: &str = "Courier-Executable";
const PRIVATE_HEADER: &str = "Courier-Private";
const CONTENT_HEADER: &str = "Courier-Content";
const AGAIN_HEADER: &str = "Courier-Again";

const CLAIM_DOMAIN: &str = "compute-host courier claimed content v1";

#[derive(Deserialize, Serialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct OutboxQuery {
    /// The peer of this node that receives the bundle.
    #[param(value_type = NameSchema)]
    pub to: KeyName,
    /// Name of the bundle's file; that of a folder in a tar archive ends with `/`.
    #[param(value_type = Option<String>)]
    pub name: Option<BundleName>,
    /// Milliseconds for which delivery is tried; by default and at most `courier.expires_ms`.
    #[param(minimum = 1)]
    pub expires_in_ms: Option<u64>,
}

/// The response of a carrier. A client refuses one without `keeps_versions`.
#[derive(Serialize, Deserialize)]
pub struct OutboxReply {
    #[serde(flatten)]
    pub sent: CourierEvent,
    #[serde(default)]
    pub keeps_versions: bool,
}

impl From<CourierEvent> for OutboxReply {
    fn from(sent: CourierEvent) -> Self {
        Self { sent, keeps_versions: true }
    }
}

/// The receipt of a bundle.
#[derive(Serialize, ToSchema)]
#[schema(as = SentBundle)]
struct SentBundleSchema {
    id: String,
    bytes: u64,
    /// State of the same bundle before: `new`, `pending`, `dead` or `acknowledged`.
    was: String,
    sender: String,
    to: String,
    /// Id of the receipt that delivers an acknowledged bundle again, unless the peer still has it.
    #[schema(nullable = false)]
    repeat: Option<String>,
    /// True: this node honours the `Courier-` headers.
    keeps_versions: bool,
}

/// An upload, and the disk space that it holds until it has a receipt.
struct TokenUpload {
    upload: BundleUpload,
    pools: ServicePools,
    tenant: Tenant,
    bytes: u64,
    shares: Vec<Share<Tenant>>,
}

/// Accepts a bundle, and carries it to a peer.
///
/// The sender is the token's account, or else `token:NAME`. A repeat has the same receipt: it has
/// the sender, bytes and mode of the newest version under its name for that peer. Time and mode
/// travel only with a name.
#[utoipa::path(
    post, path = "/v1/courier/outbox", operation_id = "sendBundle", tag = "courier",
    params(
        OutboxQuery,
        ("Courier-Modified-Ns" = Option<i64>, Header, nullable = false,
            description = "Modification time of the file, in nanoseconds since 1970-01-01 UTC."),
        ("Courier-Executable" = Option<bool>, Header, nullable = false,
            description = "The file has the execute bit."),
        ("Courier-Private" = Option<bool>, Header, nullable = false,
            description = "Only its owner may read the file."),
        ("Courier-Content" = Option<String>, Header, nullable = false, pattern = "^[0-9a-f]{64}$",
            description = "Digest of a folder without its times. It replaces the bytes in the \
                comparison with this token's earlier bundles."),
        ("Courier-Again" = Option<bool>, Header, nullable = false,
            description = "Deliver even a repeat."),
    ),
    request_body(content = BinarySchema, content_type = "application/octet-stream"),
    responses(
        (status = 200, body = SentBundleSchema,
            description = "The bundle and its receipt are on disk."),
        (status = 402, description = "The token's account, or the header `Cost-Max`, does not \
            cover the price of the delivery."),
        (status = 403, description = "The token lacks the permission `send`."),
        (status = 404, description = "This node has no such peer."),
        (status = 413, description = "The bundle is larger than `courier.bundle_bytes_max`, or \
            than one token may hold on disk."),
        (status = 422, description = "A parameter is invalid, unknown or missing."),
        (status = 429, description = "The token has reached a rate or a share, or the queue is \
            half full; retry after the seconds in `Retry-After`."),
        (status = 507, description = "The disk has too little free space."),
    ),
)]
pub async fn send(
    State(CourierService { courier, pools, market, .. }): State<CourierService>,
    caller: Caller,
    Parameters(OutboxQuery { to, name, expires_in_ms }): Parameters<OutboxQuery>,
    request: Request,
) -> Result<Json<OutboxReply>, HttpProblem> {
    caller.require(Permission::Send)?;
    let (tenant, longest_ms) = (caller.tenant, courier.settings().token_expires_ms());
    if expires_in_ms.is_some_and(|wanted| wanted > longest_ms) {
        let detail = format!("this node keeps a bundle for at most {longest_ms} ms; ask for less");
        return Err(HttpProblem::malformed(detail));
    }
    // The name of a sender chooses the account that pays, so no other token may get that name.
    let sender = match market.account_of(&tenant) {
        Some(Account::Buyer(account)) => account,
        _ => format!("token:{}", tenant.token().unwrap_or(Tenant::LOCAL)),
    };
    let sender = sender.parse::<Sender>().map_err(|it| HttpProblem::malformed(it.to_string()))?;
    let file = file_of(request.headers(), &tenant)?;
    let (_request, mut memory) = (pools.runs.reserve(&tenant, 1)?, pools.memory_of(&tenant)?);
    let (order, settings) = (market.order_of(&tenant), courier.settings().clone());
    let begin = move || courier.begin_send(sender, Some(to), expires_in_ms.or(Some(longest_ms)));
    let upload = pools.on_disk(&tenant, begin).await??.with_file(name, file).of_token();
    let upload = TokenUpload { upload, pools, tenant, bytes: 0, shares: Vec::new() };
    let finish = move |staged: TokenUpload| {
        let credit = settings.credit(staged.bytes, 1);
        let covered = order.map_or(Ok(()), |order| order.check_reward(credit));
        covered.map_err(|error| HttpProblem::from(&error))?;
        Ok(Json(CourierEvent::from(staged.upload.finish()?).into()))
    };
    let mut source = UploadSource::Body(BodyPieces::new(request.into_body()));
    source.write_to(Vec::new(), &mut memory, upload, TokenUpload::write, finish).await
}

/// Returns the headers that describe a file. The name in a sealed bundle is not among them.
pub fn headers_of(file: &SentFile) -> Vec<(&'static str, String)> {
    let mut headers = vec![
        (EXECUTABLE_HEADER, file.attributes.is_executable.to_string()),
        (PRIVATE_HEADER, file.attributes.is_private.to_string()),
        (AGAIN_HEADER, file.again.to_string()),
    ];
    headers.extend(file.attributes.modified_ns.map(|ns| (MODIFIED_HEADER, ns.to_string())));
    headers.extend(file.content.map(|digest| (CONTENT_HEADER, digest.to_string())));
    headers
}

fn file_of(headers: &HeaderMap, tenant: &Tenant) -> Result<SentFile, HttpProblem> {
    let flag = |name| header(headers, name, "`true` or `false`").map(|it| it == Some(true));
    let attributes = FileAttributes {
        modified_ns: header(headers, MODIFIED_HEADER, "a signed integer of 64 bits")?,
        is_executable: flag(EXECUTABLE_HEADER)?,
        is_private: flag(PRIVATE_HEADER)?,
    };
    // The digest is only a claim. Bound to its token, it makes no bundle of another one a repeat.
    let token = tenant.token().unwrap_or(Tenant::LOCAL).as_bytes();
    let content = header::<Digest>(headers, CONTENT_HEADER, "64 hexadecimal digits")?
        .map(|claim| Digest::in_domain(CLAIM_DOMAIN, &[&claim.as_bytes()[..], token].concat()));
    Ok(SentFile { attributes, content, again: flag(AGAIN_HEADER)?, ..SentFile::default() })
}

fn header<T: FromStr>(all: &HeaderMap, name: &str, rule: &str) -> Result<Option<T>, HttpProblem> {
    let Some(value) = all.get(name) else { return Ok(None) };
    match value.to_str().map(str::parse) {
        Ok(Ok(value)) => Ok(Some(value)),
        _ => Err(HttpProblem::malformed(format!("the header `{name}` must be {rule}"))),
    }
}

impl TokenUpload {
    fn write(&mut self, bytes: &[u8]) -> Result<(), HttpProblem> {
        self.bytes += bytes.len() as u64;
        self.pools.check_spool(&self.tenant, self.bytes)?;
        self.shares.push(self.pools.spool.reserve(&self.tenant, bytes.len() as u64)?);
        Ok(self.upload.write(bytes)?)
    }
}

impl From<SendError> for HttpProblem {
    fn from(error: SendError) -> Self {
        match &error {
            SendError::UnknownPeer(name) => {
                let detail = format!("this node has no peer `{name}`; ask its operator to add it");
                Self::new(404, "no_such_peer", detail)
            }
            SendError::TooLarge { .. } => Self::new(413, "too_large", error.to_string()),
            SendError::Full { .. } => {
                let detail = "the courier's queue has no room for this bundle; send it later";
                Self::new(429, "busy", detail).after(Some(Self::BUSY_RETRY))
            }
            SendError::Expired | SendError::TooManyHops | SendError::Increment => {
                Self::malformed(error.to_string())
            }
            SendError::Storage(cause) => of_storage("storage_failed", cause),
            SendError::Store(cause) => Self::of_host("storage_failed", cause),
        }
    }
}
