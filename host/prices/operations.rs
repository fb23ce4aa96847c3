//! Operations on the price board: each is a request of the HTTP API and a command.

use axum::http::Method;
use clap::Args;
use compute_interface::operation::{FieldLocation, Operation};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::bands::{Bands, Suggestion};
use super::offer::{Lane, LaneSchema, Offer, Price, ProviderName};
use super::quantile::Quantile;
use crate::base::quantity::counts;

/// Limit on quantiles in one request.
pub const QUANTILES_MAX: usize = 64;

/// Records offers that are made now, all or none.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct OfferPrices(pub Vec<NewOffer>);

/// An offer that is made now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewOffer {
    pub price: Price,
    pub lane: Lane,
    pub provider: ProviderName,
}

/// A recorded offer, and the number of offers and providers in its lane after it; both are 0 if the
/// lane was not created and the offer counts only overall.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Recorded)]
pub struct RecordedOffer {
    #[serde(flatten)]
    pub offer: Offer,
    pub samples: usize,
    pub providers: usize,
}

/// Quantile, as a decimal fraction.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Quantile, pattern = "^0\\.[0-9]{1,6}$")]
pub struct QuantileSchema(String);

#[derive(Args, Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ShowBands {
    /// The lane: transcode, inference, a module's digest, WORK@UNIT, or `all`
    #[arg(long, default_value = "all")]
    #[serde(default)]
    #[param(value_type = Option<LaneSchema>)]
    pub lane: Lane,
    /// Another quantile, such as 0.9 or p99.9; may be repeated
    #[arg(long = "quantile", value_name = "Q")]
    #[serde(default, rename = "quantile")]
    #[param(value_type = Option<Vec<QuantileSchema>>, style = Form, explode, max_items = 64)]
    pub quantiles: Vec<Quantile>,
}

#[derive(Args, Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SuggestPrice {
    /// The lane: transcode, inference, a module's digest, WORK@UNIT, or `all`
    #[arg(long, default_value = "all")]
    #[serde(default)]
    #[param(value_type = Option<LaneSchema>)]
    pub lane: Lane,
    /// Number of pieces of work that wait
    #[arg(long, value_name = "N", value_parser = counts::<u32>(0..=u32::MAX.into()))]
    #[param(value_type = u64, maximum = 4_294_967_295_u64)]
    pub backlog: u32,
}

#[derive(Args, Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ListOffers {
    /// The lane: transcode, inference, a module's digest, WORK@UNIT, or `all`
    #[arg(long, default_value = "all")]
    #[serde(default)]
    #[param(value_type = Option<LaneSchema>)]
    pub lane: Lane,
    /// Only the last N [default: all that count]
    #[arg(long, value_name = "N", value_parser = counts::<usize>(0..=u64::MAX))]
    pub last: Option<usize>,
}

impl Operation for OfferPrices {
    type Answer = Vec<RecordedOffer>;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/prices";
}

impl Operation for ShowBands {
    type Answer = Bands;
    const PATH: &str = "/v1/prices/bands";
}

impl Operation for SuggestPrice {
    type Answer = Suggestion;
    const PATH: &str = "/v1/prices/suggestion";
}

impl Operation for ListOffers {
    type Answer = Vec<Offer>;
    const PATH: &str = "/v1/prices/history";
}
