//! Schemas of the price board's requests and responses, for the OpenAPI description.

use compute_interface::schema::NameSchema;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Lane of offers: `all`, a reference workload, the digest of a module, or `WORK@UNIT`.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(
    as = Lane,
    pattern = "^(all|transcode|inference|[0-9a-f]{64}|[a-z0-9._/-]{1,64}@[a-z0-9._/-]{1,31})$"
)]
pub struct LaneSchema(String);

/// Price in whole units.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Price, minimum = 1, maximum = 9_007_199_254_740_991_u64)]
pub struct PriceSchema(u64);

/// Quantile, as a decimal fraction.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Quantile, pattern = "^0\\.[0-9]{1,6}$")]
pub struct QuantileSchema(String);

/// Offer of a price. The name of the token is the provider.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Offer)]
pub struct OfferSchema {
    price: PriceSchema,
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
    One(RecordedSchema),
    List(Vec<RecordedSchema>),
}

/// Recorded offer, and the counts of its lane after it.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Recorded)]
pub struct RecordedSchema {
    price: PriceSchema,
    lane: LaneSchema,
    provider: NameSchema,
    time_ms: u64,
    samples: u64,
    providers: u64,
}

/// Quantiles of the last offers of a lane.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Bands)]
pub struct BandsSchema {
    lane: LaneSchema,
    /// Maximum number of offers that count.
    window: u64,
    samples: u64,
    providers: u64,
    oldest_age_ms: Option<u64>,
    newest_age_ms: Option<u64>,
    /// True if there are too few offers or providers; then there are no quantiles.
    insufficient: bool,
    p25: Option<BandSchema>,
    median: Option<BandSchema>,
    p75: Option<BandSchema>,
    /// The requested quantiles, in the order of the request.
    others: Vec<BandSchema>,
}

/// One quantile of the offers.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Band)]
pub struct BandSchema {
    quantile: String,
    /// Price in whole units, rounded.
    price: u64,
    /// Exact price, as a whole number or a fraction.
    exact: String,
}

/// Suggested price, and its calculation.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = Suggestion)]
pub struct SuggestionSchema {
    /// Price in whole units, rounded; null if there are too few offers or providers.
    price: Option<u64>,
    /// Exact price, as a whole number or a fraction.
    exact: Option<String>,
    /// The bound that lowered the price: `four_times_p75` or `price_max`.
    clamped_by: Option<String>,
    backlog: u32,
    bands: BandsSchema,
}

/// Offer that counts in a lane.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = CountedOffer)]
pub struct CountedOfferSchema {
    price: PriceSchema,
    lane: LaneSchema,
    provider: NameSchema,
    time_ms: u64,
}

#[cfg(test)]
mod tests {
    use compute_interface::schema::assert_describes;
    use serde_json::json;

    use super::*;
    use crate::{Lane, Offer, Price, PriceBoard, Settings};

    #[test]
    fn the_schemas_describe_real_responses() {
        let mut board = PriceBoard::new(&Settings::default());
        for provider in ["a", "b", "c", "d", "e"] {
            let (price, provider) = (Price::new(Price::MAX).unwrap(), provider.parse().unwrap());
            let offer = Offer { price, lane: Lane::Transcode, provider, time_ms: 1_000 };
            board.record(&offer);
            assert_describes::<CountedOfferSchema>(&json!(offer));
            let recorded = crate::RecordedOffer { offer, samples: 1, providers: 1 };
            assert_describes::<RecordedSchema>(&json!(recorded));
        }
        let bands = board.bands(Lane::Transcode, &["0.9".parse().unwrap()], 1_000);
        assert!(!bands.insufficient && bands.others.len() == 1);
        assert_describes::<BandsSchema>(&json!(bands));
        let suggestion = board.suggest(Lane::Transcode, 1, 1_000);
        assert!(suggestion.clamped_by.is_some());
        assert_describes::<SuggestionSchema>(&json!(suggestion));
    }
}
