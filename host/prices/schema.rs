//! Schemas of the bodies of `POST /v1/prices`, which have one offer or a list of them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::offer::Price;
use super::operations::RecordedOffer;

/// Offer of a price. The name of the token is the provider.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Offer)]
pub struct OfferSchema {
    price: Price,
    /// Lane of the offer, in any case; `all` by default.
    #[schema(pattern = "^[0-9A-Za-z._/@-]+$")]
    lane: Option<String>,
    /// Name of the provider, in any case. Only a caller without a token, the node's owner, may give
    /// one; `local` by default.
    #[schema(min_length = 1, max_length = 64, pattern = "^[0-9A-Za-z][0-9A-Za-z._-]*$")]
    provider: Option<String>,
}

/// One offer, or a list of up to 10,000, of which each is recorded or none.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = Offers)]
pub enum OffersSchema {
    One(OfferSchema),
    List(Vec<OfferSchema>),
}

/// The recorded offer, or those of a list in its order.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = RecordedOffers)]
pub enum RecordedOffersSchema {
    One(RecordedOffer),
    List(Vec<RecordedOffer>),
}
