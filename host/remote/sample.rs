use std::collections::BTreeSet;
use std::str::FromStr;

use compute_base::random::random_below;

const MILLION: usize = 1_000_000;

/// A share of all items, such as `5%`, or their number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleSize {
    PerMillion(usize),
    Count(usize),
}

impl FromStr for SampleSize {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let size = match text.strip_suffix('%') {
            Some(percent) => {
                let percent = percent.trim().parse().ok().filter(|it| (1e-4..=100.0).contains(it));
                percent.map(|percent: f64| Self::PerMillion((percent * 1e4).round() as usize))
            }
            None => text.parse().ok().filter(|count| *count > 0).map(Self::Count),
        };
        size.ok_or("a share above 0% and up to 100%, or a number from 1 on, is expected")
    }
}

impl SampleSize {
    /// Chooses indices below `total` at random. A share is rounded up.
    pub fn choose(self, total: usize) -> BTreeSet<usize> {
        let count = match self {
            Self::PerMillion(share) => (total * share).div_ceil(MILLION),
            Self::Count(count) => count.min(total),
        };
        // Floyd's algorithm.
        let mut chosen = BTreeSet::new();
        for last in total - count..total {
            if !chosen.insert(random_below(last + 1)) {
                chosen.insert(last);
            }
        }
        chosen
    }

    /// Decides for one item of a series of unknown length. Returns `None` for a number.
    pub fn draw(self) -> Option<bool> {
        let Self::PerMillion(share) = self else { return None };
        Some(random_below(MILLION) < share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_is_rounded_up_and_random() {
        let choose = |text: &str, total| text.parse::<SampleSize>().unwrap().choose(total);
        for (text, total, count) in [("5%", 200, 10), ("0.5%", 3, 1), ("100%", 7, 7), ("9", 4, 4)] {
            let chosen = choose(text, total);
            assert!(chosen.len() == count && chosen.last() < Some(&total), "{text}: {chosen:?}");
        }
        assert_ne!(choose("50%", 200), choose("50%", 200));
        for text in ["", "0", "0%", "101%", "-1%", "NaN%", "0.5"] {
            assert!(text.parse::<SampleSize>().is_err(), "{text}");
        }
    }
}
