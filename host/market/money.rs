//! `Money`: an exact amount. Outside of the program it is a decimal string, never a float.

use std::fmt;
use std::iter::Sum;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::str::FromStr;

use compute_base::text::serde_as_text;
use utoipa::ToSchema;

const DECIMALS: usize = 9;
const NANOS_PER_UNIT: i128 = 10_i128.pow(DECIMALS as u32);

/// Limit on the digits before the point, at which 10^8 amounts can be added without overflow.
const WHOLE_DIGITS_MAX: usize = 21;

/// An amount in the node's unit, with up to nine decimals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ToSchema)]
#[schema(value_type = String, pattern = r"^-?[0-9]{1,21}(\.[0-9]{1,9})?$")]
pub struct Money(i128);

serde_as_text!(Money);

impl Money {
    pub const ZERO: Self = Self(0);

    /// Creates an amount from a number of 10^-9 units.
    pub const fn from_nanos(nanos: i128) -> Self {
        Self(nanos)
    }

    pub const fn from_units(units: u64) -> Self {
        Self(units as i128 * NANOS_PER_UNIT)
    }

    pub const fn nanos(self) -> i128 {
        self.0
    }

    /// Rounds to the nearest hundredth of a unit.
    pub const fn in_cents(self) -> Self {
        const CENT: i128 = NANOS_PER_UNIT / 100;
        Self((self.0 + CENT / 2).div_euclid(CENT) * CENT)
    }

    /// Rounds to the nearest whole unit.
    pub const fn rounded_units(self) -> i128 {
        (self.0 + NANOS_PER_UNIT / 2).div_euclid(NANOS_PER_UNIT)
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("an amount has digits, and up to nine decimals after a point, such as 20 or 0.0002")]
pub struct NotMoney;

impl FromStr for Money {
    type Err = NotMoney;

    fn from_str(text: &str) -> Result<Self, NotMoney> {
        let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
        let (whole, decimals) = digits.split_once('.').unwrap_or((digits, "0"));
        let is_number = |digits: &str, max| {
            (1..=max).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
        };
        if !is_number(whole, WHOLE_DIGITS_MAX) || !is_number(decimals, DECIMALS) {
            return Err(NotMoney);
        }
        let nanos: i128 = format!("{whole}{decimals:0<DECIMALS$}").parse().map_err(|_| NotMoney)?;
        Ok(Self(sign * nanos))
    }
}

/// Writes at least two decimals.
impl fmt::Display for Money {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, nanos) = (if self.0 < 0 { "-" } else { "" }, self.0.abs());
        let decimals = format!("{:0DECIMALS$}", nanos % NANOS_PER_UNIT);
        f.pad(&format!("{sign}{}.{:0<2}", nanos / NANOS_PER_UNIT, decimals.trim_end_matches('0')))
    }
}

impl Add for Money {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

impl Sub for Money {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 - other.0)
    }
}

impl AddAssign for Money {
    fn add_assign(&mut self, other: Self) {
        self.0 += other.0;
    }
}

impl SubAssign for Money {
    fn sub_assign(&mut self, other: Self) {
        self.0 -= other.0;
    }
}

impl Sum for Money {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::ZERO, Add::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_exact_or_refused() {
        for (text, nanos, shown) in [
            ("20", 20_000_000_000, "20.00"),
            ("0.1", 100_000_000, "0.10"),
            ("-0.000000001", -1, "-0.000000001"),
        ] {
            assert_eq!((text.parse(), Money(nanos).to_string()), (Ok(Money(nanos)), shown.into()));
        }
        for text in ["", "1,5", "1.", ".5", "+1", "1e3", "0.0000000001", "--1", &"9".repeat(22)] {
            assert_eq!(text.parse::<Money>(), Err(NotMoney), "{text}");
        }
    }
}
