//! Prices as people and spreadsheets write them: `1.350,00 €`, `$1,350.00`, `CHF 1'350.-`.

use crate::offer::{NotAPrice, Price};

/// Signs and codes of currencies, each with the code of ISO 4217. Other text beside a number may
/// change its meaning, as in `5 Mio`.
const CURRENCIES: [(&str, &str); 36] = [
    ("€", "EUR"),
    ("EUR", "EUR"),
    ("US$", "USD"),
    ("R$", "BRL"),
    ("$", "USD"),
    ("USD", "USD"),
    ("£", "GBP"),
    ("GBP", "GBP"),
    ("¥", "JPY"),
    ("￥", "JPY"),
    ("JPY", "JPY"),
    ("CNY", "CNY"),
    ("₹", "INR"),
    ("INR", "INR"),
    ("Fr.", "CHF"),
    ("CHF", "CHF"),
    ("zł", "PLN"),
    ("PLN", "PLN"),
    ("Kč", "CZK"),
    ("CZK", "CZK"),
    ("Ft", "HUF"),
    ("HUF", "HUF"),
    ("kr", "kr"),
    ("SEK", "SEK"),
    ("NOK", "NOK"),
    ("DKK", "DKK"),
    ("BRL", "BRL"),
    ("₩", "KRW"),
    ("KRW", "KRW"),
    ("₺", "TRY"),
    ("TRY", "TRY"),
    ("₽", "RUB"),
    ("RUB", "RUB"),
    ("CAD", "CAD"),
    ("AUD", "AUD"),
    ("¤", ""),
];

/// Thousands separators that are never decimal separators. Spaces are such separators, too.
const GROUP_MARKS: [char; 3] = ['\'', '’', '_'];

/// Returns whether a word names a currency.
pub fn is_currency(word: &str) -> bool {
    CURRENCIES.iter().any(|(sign, _)| word.eq_ignore_ascii_case(sign))
}

/// A price, as far as its text alone shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PriceText<'a> {
    /// The number without its currency.
    number: &'a str,
    /// Code of the currency; empty if the text names none.
    pub currency: &'static str,
}

/// Reason why a text is no price.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnclearPrice {
    #[error(transparent)]
    NotAPrice(#[from] NotAPrice),
    #[error("it can mean {0} or a fraction; write {0}, without a mark between thousands")]
    Ambiguous(u64),
}

impl<'a> PriceText<'a> {
    pub fn new(text: &'a str) -> Self {
        let text = text.trim();
        let without = |sign: &str| {
            let (start, end) = (text.get(..sign.len()), text.len().checked_sub(sign.len()));
            let is_sign = |part: &str| part.eq_ignore_ascii_case(sign);
            match (
                start.is_some_and(is_sign),
                end.filter(|end| text.get(*end..).is_some_and(is_sign)),
            ) {
                (true, _) => Some(&text[sign.len()..]),
                (false, end) => Some(&text[..end?]),
            }
        };
        let known = CURRENCIES.iter().find_map(|(sign, code)| Some((without(sign)?, *code)));
        let (number, currency) = known.unwrap_or((text, ""));
        // The Swiss write `120.-`. Elsewhere, a last dash can mean a negative number.
        let whole = number.trim().trim_end_matches(['-', '–', '—']);
        let number = if whole.ends_with(['.', ',']) { whole } else { number.trim() };
        Self { number, currency }
    }

    /// Returns the decimal separator, if the number shows it: `,` in `1.350,00`, `1.350.000`
    /// and `2,5`, and `.` in `1,350.00`.
    pub fn decimal_mark(&self) -> Option<char> {
        let marks: Vec<(usize, char)> = self.marks().collect();
        let (last_at, last) = *marks.last()?;
        let other = if last == ',' { '.' } else { ',' };
        let is_repeated = marks.iter().filter(|(_, mark)| *mark == last).count() > 1;
        let has_groups = marks.len() > 1 || self.number.contains(is_group_mark);
        let (whole, fraction) = (&self.number[..last_at], &self.number[last_at + 1..]);
        let is_clear = has_groups || fraction.len() != 3 || !(1..=3).contains(&whole.len());
        match is_repeated {
            true => Some(other),
            false => (is_clear || whole == "0").then_some(last),
        }
    }

    /// Returns the price. `decimal_mark` is that of the other prices in the list.
    pub fn price(&self, decimal_mark: Option<char>) -> Result<Price, UnclearPrice> {
        if let Ok(price) = self.number.parse() {
            return Ok(price);
        }
        let own_mark = self.decimal_mark();
        let parts = own_mark.and_then(|mark| self.number.rsplit_once(mark));
        let (whole, fraction) = parts.unwrap_or((self.number, ""));
        let units = grouped(whole).filter(|_| fraction.bytes().all(|digit| digit == b'0'));
        let price = Price::new(units.ok_or(NotAPrice)?)?;
        // The only mark of `1,350` is clear if that of a fraction elsewhere in the list is another.
        let is_clear = |(_, mark)| own_mark.is_some() || decimal_mark.is_some_and(|it| it != mark);
        match self.marks().next().is_none_or(is_clear) {
            true => Ok(price),
            false => Err(UnclearPrice::Ambiguous(price.units())),
        }
    }

    fn marks(&self) -> impl Iterator<Item = (usize, char)> {
        self.number.char_indices().filter(|(_, c)| matches!(c, '.' | ','))
    }
}

fn is_group_mark(c: char) -> bool {
    c.is_whitespace() || GROUP_MARKS.contains(&c)
}

/// Returns a whole number whose thousands may have marks between them, all of one kind. In India,
/// the groups before the last one have two digits.
fn grouped(text: &str) -> Option<u64> {
    let is_mark = |c: char| is_group_mark(c) || matches!(c, '.' | ',');
    let mark = text.chars().find(|c| is_mark(*c));
    let groups: Vec<&str> = text.split(|c| Some(c) == mark).collect();
    if let [first, between @ .., last] = &*groups {
        let is_grouped = (1..=3).contains(&first.len())
            && between.iter().all(|group| (2..=3).contains(&group.len()))
            && last.len() == 3;
        if !is_grouped {
            return None;
        }
    }
    let digits = groups.concat();
    digits.bytes().all(|digit| digit.is_ascii_digit()).then(|| digits.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_price_is_read_as_people_write_it() {
        for text in [
            "1350",
            " 1350 ",
            "1350.0",
            "1350.00",
            "1350,00",
            "1.350,00",
            "1,350.00",
            "1 350",
            "1 350,00",
            "1\u{a0}350",
            "1\u{202f}350,00",
            "1'350",
            "1'350.00",
            "1’350.-",
            "1.350,-",
            "1350.–",
            "€1350",
            "1.350,00 €",
            "$1,350.00",
            "1350 EUR",
            "CHF 1'350.00",
            "1350,00\u{a0}zł",
            "1_350",
            "1.35k",
            "+1350",
        ] {
            assert_eq!(PriceText::new(text).price(None), Ok(Price::new(1_350).unwrap()), "{text}");
        }
        for (text, units) in
            [("1.234.567", 1_234_567), ("1,234,567.00", 1_234_567), ("12,34,567", 1_234_567)]
        {
            assert_eq!(PriceText::new(text).price(None), Ok(Price::new(units).unwrap()), "{text}");
        }
    }

    #[test]
    fn a_mark_that_may_begin_a_fraction_is_asked_about() {
        for text in ["1,350", "1.350", "€ 1.350"] {
            let amount = PriceText::new(text);
            assert_eq!(amount.price(None), Err(UnclearPrice::Ambiguous(1_350)), "{text}");
            let mark = if text.contains(',') { '.' } else { ',' };
            assert_eq!(amount.price(Some(mark)), Ok(Price::new(1_350).unwrap()));
            let other = if text.contains(',') { ',' } else { '.' };
            assert_eq!(amount.price(Some(other)), Err(UnclearPrice::Ambiguous(1_350)));
        }
    }

    #[test]
    fn what_is_no_whole_number_is_no_price() {
        for text in [
            "",
            "-1",
            "(120)",
            "0",
            "1.5",
            "1,5",
            "118.50",
            "0,350",
            "0.350",
            "1.35,000",
            "1,2,3",
            "1.2.3,4",
            "5 Mio",
            "120-",
            "120 %",
            "120 $ 5",
            "1 2",
            "1'35",
            "twelve",
            "€",
            ",",
            ".",
            "1,,350",
            "1350 - 1400",
        ] {
            assert_eq!(PriceText::new(text).price(None), Err(NotAPrice.into()), "{text}");
        }
    }
}
