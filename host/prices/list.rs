//! Lists of offers, as other programs write them: JSON, a JSON object on each line, or CSV, which
//! `table` reads.

mod price_text;
mod table;

use std::fmt;
use std::str::FromStr;

use encoding_rs::WINDOWS_1252;
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use self::price_text::PriceText;
pub use self::table::OfferTable;
use super::offer::{Lane, Price, ProviderName};
use super::operations::NewOffer;
use crate::base::text::{self, NotText, explained};

/// Limit on the offers of one list. No more than [`super::Settings::WINDOW_MAX`] ever count in a
/// lane, and 100 by default.
pub const LISTED_OFFERS_MAX: usize = 10_000;

/// Limit on the text of a list: the longest offers, with space to indent each of their fields, and
/// some more.
pub const LIST_BYTES_MAX: u64 = 8 << 20;

/// First bytes of the files in which Excel and others keep a workbook.
const WORKBOOKS: [&[u8]; 2] = [b"PK\x03\x04", b"\xd0\xcf\x11\xe0"];

/// An offer in a list. The receiver of the list completes it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListedOffer {
    #[serde(deserialize_with = "price_in_any_format")]
    pub price: Price,
    #[serde(default, deserialize_with = "name_in_any_case")]
    pub lane: Option<Lane>,
    #[serde(default, deserialize_with = "name_in_any_case")]
    pub provider: Option<ProviderName>,
}

impl ListedOffer {
    /// Returns the offer, with this lane and provider unless it has its own.
    pub fn or(self, lane: Lane, provider: &ProviderName) -> NewOffer {
        let Self { price, lane: own_lane, provider: own_provider } = self;
        let provider = own_provider.unwrap_or_else(|| provider.clone());
        NewOffer { price, lane: own_lane.unwrap_or(lane), provider }
    }
}

/// Reads a price as a number or as a text, such as `120`, `120.0` or `"120"`, because other
/// programs write all of them.
fn price_in_any_format<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Price, D::Error> {
    let value = Value::deserialize(deserializer)?;
    match value.as_str() {
        Some(text) => PriceText::new(text).price(None).map_err(D::Error::custom),
        None => value.to_string().parse().map_err(D::Error::custom),
    }
}

/// Reads a name. Names are lowercase, so the case in a spreadsheet is ignored.
fn name_in_any_case<'de, D: Deserializer<'de>, T: FromStr<Err: fmt::Display>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    let name = Option::<String>::deserialize(deserializer)?;
    name.map(|name| name.to_lowercase().parse().map_err(D::Error::custom)).transpose()
}

/// An offer in JSON, which must be an object. Without this type, `[120, "all", "anna"]` would be an
/// offer too.
struct OfferObject(ListedOffer);

impl<'de> Deserialize<'de> for OfferObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(OfferVisitor).map(Self)
    }
}

struct OfferVisitor;

impl<'de> Visitor<'de> for OfferVisitor {
    type Value = ListedOffer;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"an offer such as {"price": 120}"#)
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<ListedOffer, A::Error> {
        ListedOffer::deserialize(MapAccessDeserializer::new(fields))
    }
}

/// Reason why a text is not a list of offers. The message names the first invalid offer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotAList(String);

impl NotAList {
    fn too_many() -> Self {
        Self(format!("a list has at most {LISTED_OFFERS_MAX} offers; send the others in another"))
    }
}

/// Parses a list in any format.
pub fn parse(bytes: &[u8]) -> Result<OfferTable, NotAList> {
    match decode(bytes)?.trim_start().starts_with(['[', '{']) {
        true => Ok(OfferTable { offers: parse_json(bytes)?, ..OfferTable::default() }),
        false => parse_csv(bytes),
    }
}

/// Parses a JSON array of offers, or one object after another.
pub fn parse_json(bytes: &[u8]) -> Result<Vec<ListedOffer>, NotAList> {
    let text = decode(bytes)?;
    let mut json = serde_json::Deserializer::from_str(&text);
    let mut offers = Vec::new();
    if text.trim_start().starts_with('[') {
        let read = OfferCollector(&mut offers).deserialize(&mut json).and_then(|()| json.end());
        read.map_err(|error| {
            let message = explained(&error.to_string());
            NotAList(format!("offer {}: {message}", offers.len() + 1))
        })?;
    } else {
        for offer in json.into_iter() {
            let OfferObject(offer) =
                offer.map_err(|error| NotAList(explained(&error.to_string())))?;
            offers.push(offer);
            if offers.len() > LISTED_OFFERS_MAX {
                return Err(NotAList::too_many());
            }
        }
        if offers.is_empty() {
            return Err(NotAList("the text has no offer".to_owned()));
        }
    }
    Ok(offers)
}

/// Collects the offers of an array, so that an error leaves the number of valid ones.
struct OfferCollector<'a>(&'a mut Vec<ListedOffer>);

impl<'de> DeserializeSeed<'de> for OfferCollector<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for OfferCollector<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of offers")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut offers: A) -> Result<(), A::Error> {
        while let Some(OfferObject(offer)) = offers.next_element()? {
            if self.0.len() == LISTED_OFFERS_MAX {
                return Err(A::Error::custom(NotAList::too_many()));
            }
            self.0.push(offer);
        }
        Ok(())
    }
}

/// Parses CSV, of which one line names the columns.
pub fn parse_csv(bytes: &[u8]) -> Result<OfferTable, NotAList> {
    table::parse(&decode(bytes)?)
}

/// Returns the text. Excel exports CSV in a code page. Only currency signs and spaces count beyond
/// ASCII, so Windows-1252 stands for all code pages.
fn decode(bytes: &[u8]) -> Result<String, NotAList> {
    if WORKBOOKS.iter().any(|start| bytes.starts_with(start)) {
        return Err(NotAList("this is a workbook; save its sheet as CSV".to_owned()));
    }
    let text = match text::decoded(bytes) {
        Err(NotText::CodePage(_)) => text::decoded(WINDOWS_1252.decode(bytes).0.as_bytes()),
        text => text,
    };
    text.map_err(|error| NotAList(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(text: &str) -> String {
        parse(text.as_bytes()).unwrap_err().to_string()
    }

    #[test]
    fn a_list_is_the_same_in_each_format() {
        let offer = |price, lane: Option<&str>, provider: Option<&str>| ListedOffer {
            price: Price::new(price).unwrap(),
            lane: lane.map(|lane| lane.parse().unwrap()),
            provider: provider.map(|name| name.parse().unwrap()),
        };
        let expected = [offer(120, Some("transcode"), Some("anna")), offer(9, None, None)];
        let first = r#"{"price":120,"lane":"transcode","provider":"anna"}"#;
        let csv = "price,lane,provider\n120,transcode,anna\n9,,\n";
        let utf_16: Vec<u8> =
            format!("\u{feff}{csv}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for text in [
            format!("[{first}, {{\"price\": 9}}]").as_bytes(),
            format!("\u{feff} [\n{first},\n{{\"price\":9}}\n]\n").as_bytes(),
            format!("{first}\n{{\"price\":9}}\n").as_bytes(),
            format!("{first}\r\n\r\n{{\"price\":9,\"lane\":null}}").as_bytes(),
            csv.as_bytes(),
            format!("\u{feff}{csv}").as_bytes(),
            &utf_16,
            csv.replacen("\n", "\n  \n", 1).as_bytes(),
            format!("sep=,\r\n{csv}").as_bytes(),
            format!(r#"[{},{{"price":"9"}}]"#, first.replace("120", "120.0")).as_bytes(),
            csv.replace('\n', "\r\n").as_bytes(),
            csv.replace(',', ";").as_bytes(),
            csv.replace(',', "\t").as_bytes(),
            b"\n Provider , \"PRICE\",lane,\nanna, \"120\" ,transcode,\n,,,\n\n,9,,",
            b"[{\"price\":\"120,00 EUR\",\"lane\":\"TRANSCODE\",\"provider\":\"Anna\"},{\"price\":9}]",
            b"M\xe4rz\nprice,lane,provider\n120 \x80,transcode,anna\n9,,\n",
        ] {
            let text_shown = String::from_utf8_lossy(text);
            let offers = parse(text).map(|list| list.offers);
            assert_eq!(offers.as_deref(), Ok(&expected[..]), "{text_shown}");
        }
        assert_eq!(parse(b"[]"), Ok(OfferTable::default()));
    }

    #[test]
    fn an_error_names_the_offer() {
        for (text, start) in [
            (r#"[{"price":1},{"price":0}]"#, "offer 2: line 1, column 24: a price is a whole"),
            (r#"[{"price":1},{"lane":"all"}]"#, "offer 2: line 1, column 27: `price` is missing"),
            (r#"[{"price":1} {"price":1}]"#, "offer 2: line 1, column 14: not valid JSON"),
            ("{\"price\":1}\n{\"price\":1,\"lane\":\"x\"}", "line 2, column 22: unknown lane"),
            (
                r#"[{"price":"1,350"}]"#,
                "offer 1: line 1, column 18: it can mean 1350 or a fraction",
            ),
            ("", "no line names the columns"),
            ("120\n125\n", "no line names the columns"),
            ("price,price\n118,119\n", "the column `price` is there twice"),
            ("price\n1\n2,5\n", "line 3: \"2,5\": a price is a whole number"),
            ("price;lane\n1;all\n2,5;all\n", "line 3: \"2,5\": a price is a whole number"),
            ("price,lane\n1,all\n,all\n", "line 3: \"\": a price is a whole number"),
            ("price,provider\n1,Anna B\n", "line 2: \"Anna B\": a provider's name"),
            ("p\0r\0", "the file has zero bytes, so it is binary, UTF-32, or UTF-16 without"),
            ("PK\u{3}\u{4}", "this is a workbook; save its sheet as CSV"),
        ] {
            let message = message(text);
            assert!(message.starts_with(start), "{text}: {message}");
        }
        for text in ["[120]", r#"[[120,"all","anna"]]"#, "{\"price\":1}\n[120,null,null]"] {
            let message = message(text);
            assert!(
                message.contains(r#"an offer such as {"price": 120} is expected"#),
                "{message}"
            );
        }
        assert_eq!(parse_json(b" ").unwrap_err().to_string(), "the text has no offer");
        let error = parse(b"price,provider\n1,\xe4\n").unwrap_err().to_string();
        assert!(error.starts_with("line 2: \"\u{e4}\": a provider's name"), "{error}");
    }

    #[test]
    fn a_longer_list_is_refused() {
        let json = |count| format!("[{}]", vec![r#"{"price":1}"#; count].join(","));
        let lines = |count| vec![r#"{"price":1}"#; count].join("\n");
        let csv = |count| format!("price\n{}", "1\n".repeat(count));
        for list in [&json as &dyn Fn(usize) -> String, &lines, &csv] {
            assert_eq!(
                parse(list(LISTED_OFFERS_MAX).as_bytes()).unwrap().offers.len(),
                LISTED_OFFERS_MAX
            );
            let message = message(&list(LISTED_OFFERS_MAX + 1));
            assert!(message.contains("at most 10000 offers"), "{message}");
        }
    }
}
