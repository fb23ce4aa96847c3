//! `WorkLane`: the lane of prices that were paid for a workload or a model.

use std::fmt;

const WORK_BYTES_MAX: usize = 64;
const UNIT_BYTES_MAX: usize = 31;

/// `WORK@UNIT`, such as `image@eur`. The unit is part of the name, so that no band mixes units.
/// The text is padded with zeros, which keeps a lane `Copy`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkLane([u8; WORK_BYTES_MAX + 1 + UNIT_BYTES_MAX]);

impl WorkLane {
    /// Returns the lane for the names in a price list; `None` if one is too long. They become
    /// lowercase, and any other character its code point: `€` is `u20ac`.
    pub fn of(work: &str, unit: &str) -> Option<Self> {
        let plain = |name: &str| -> String {
            let escape = |c| if is_plain(c) { c.into() } else { format!("u{:x}", u32::from(c)) };
            name.to_ascii_lowercase().chars().map(escape).collect()
        };
        Self::parse(&format!("{}@{}", plain(work), plain(unit)))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (work, unit) = text.split_once('@')?;
        let is_name =
            |name: &str, max| (1..=max).contains(&name.len()) && name.chars().all(is_plain);
        (is_name(work, WORK_BYTES_MAX) && is_name(unit, UNIT_BYTES_MAX))
            .then(|| Self(std::array::from_fn(|at| text.as_bytes().get(at).copied().unwrap_or(0))))
    }
}

const fn is_plain(character: char) -> bool {
    matches!(character, 'a'..='z' | '0'..='9' | '.' | '_' | '-' | '/')
}

impl fmt::Display for WorkLane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(String::from_utf8_lossy(&self.0).trim_end_matches('\0'))
    }
}

impl fmt::Debug for WorkLane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_a_price_list_give_one_lane() {
        let of = |work: &str, unit| WorkLane::of(work, unit).map(|lane| lane.to_string());
        assert_eq!(of("Owner/Model-1.5", "EUR").unwrap(), "owner/model-1.5@eur");
        assert_eq!(of("a@<b>", "€").unwrap(), "au40u3cbu3e@u20ac");
        let (work, unit) = ("w".repeat(WORK_BYTES_MAX), "u".repeat(UNIT_BYTES_MAX));
        assert_eq!(of(&work, &unit), Some(format!("{work}@{unit}")));
        for wrong in ["image", "@eur", "image@", "a@b@c", "Image@eur", &format!("w{work}@eur")] {
            assert_eq!(WorkLane::parse(wrong), None, "{wrong}");
        }
    }
}
