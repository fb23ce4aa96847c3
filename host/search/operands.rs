//! `OperandHints`: where a run has compared a part of its input with another value, that value is
//! worth a try in its place. This follows REDQUEEN's input-to-state correspondence.

use std::ops::Range;

use fastrand::Rng;
use memchr::memmem;

/// Limit on the strings that begin with one word.
const JOINED_MAX: usize = 8;

/// Limit on the words that are joined. A hash function has many more.
const WORDS_MAX: usize = 24;

/// The part of an input in which operands are sought.
const SCANNED_BYTES_MAX: usize = 16 << 10;

/// The forms in which an input can have an integer.
#[derive(Clone, Copy)]
enum OperandForm {
    Byte,
    LittleEndian,
    BigEndian,
    Decimal,
    Character,
}

#[derive(Clone, PartialEq)]
struct OperandReplacement {
    from: Vec<u8>,
    to: Vec<u8>,
}

impl OperandReplacement {
    /// Returns the strings of this word and further `parts`, which may overlap.
    fn joined(&self, parts: &[Self], input: &[u8]) -> Vec<Self> {
        let mut strings = vec![self.clone()];
        for done in 0..JOINED_MAX {
            let Some(string) = strings.get(done).cloned() else { break };
            let longer = parts.iter().filter_map(|next| string.followed_by(next, input));
            strings.extend(longer.take(1 + JOINED_MAX - strings.len()));
        }
        strings.split_off(1)
    }

    fn followed_by(&self, next: &Self, input: &[u8]) -> Option<Self> {
        let starts = (self.to.len() + 1).saturating_sub(next.to.len()).max(1)..=self.to.len();
        starts.into_iter().find_map(|at| {
            let from = [&self.from, next.from.strip_prefix(&self.from[at..])?].concat();
            let to = [&self.to, next.to.strip_prefix(&self.to[at..])?].concat();
            memmem::find(input, &from).map(|_| Self { from, to })
        })
    }
}

impl OperandForm {
    const OTHERS: [Self; 4] = [Self::Byte, Self::Decimal, Self::BigEndian, Self::Character];

    fn found_in(self, input: &[u8], operands: &[[u64; 2]]) -> Vec<OperandReplacement> {
        let pairs = operands.iter().flat_map(|&[one, other]| [[one, other], [other, one]]);
        let all = pairs.filter_map(|pair| self.replacement(pair));
        let is_found = |it: &OperandReplacement| match self {
            Self::Decimal => {
                let digits = it.from.strip_prefix(b"-").unwrap_or(&it.from);
                input.split(|byte| !byte.is_ascii_digit()).any(|number| number == digits)
            }
            _ => memmem::find(input, &it.from).is_some(),
        };
        all.filter(is_found).collect()
    }

    fn replacement(self, pair: [u64; 2]) -> Option<OperandReplacement> {
        let width = width_of(pair[0]).max(width_of(pair[1]));
        let character = |code: u64| char::from_u32(code.try_into().ok()?);
        let [from, to] = match self {
            Self::Byte if width == 1 => pair.map(|it| vec![it as u8]),
            Self::LittleEndian if width > 1 => pair.map(|it| it.to_le_bytes()[..width].to_vec()),
            Self::BigEndian if width > 1 => pair.map(|it| it.to_be_bytes()[8 - width..].to_vec()),
            Self::Decimal => pair.map(|it| it.cast_signed().to_string().into_bytes()),
            Self::Character if pair[0].max(pair[1]) > 0x7f => {
                [character(pair[0])?, character(pair[1])?].map(|it| it.to_string().into_bytes())
            }
            _ => return None,
        };
        Some(OperandReplacement { from, to })
    }
}

/// Returns the encodings of `words`, in one list for each form that has any.
pub fn encodings_of(words: &[u32]) -> Vec<Vec<Vec<u8>>> {
    let forms = OperandForm::OTHERS.into_iter().chain([OperandForm::LittleEndian]);
    let in_form = |form: OperandForm| {
        Vec::from_iter(words.iter().filter_map(|it| Some(form.replacement([(*it).into(); 2])?.to)))
    };
    forms.map(in_form).filter(|encodings| !encodings.is_empty()).collect()
}

/// Returns the bytes that an integer has without its extension by zeros or by its sign.
fn width_of(value: u64) -> usize {
    let extension = value.leading_zeros().max(value.leading_ones().saturating_sub(1));
    (u64::BITS - extension).div_ceil(8).max(1) as usize
}

/// Completes each string at its longest prefix in the input, the longest first. A short prefix
/// counts only if the next bytes were compared, as `memcmp` does.
fn completions(input: &[u8], tests: &[[u64; 2]], strings: &[&[u8]]) -> Vec<OperandReplacement> {
    let mut compared = vec![[false; 256]; 256];
    for [one, other] in tests.iter().filter(|pair| pair[0].max(pair[1]) < 256) {
        compared[*one as usize][*other as usize] = true;
        compared[*other as usize][*one as usize] = true;
    }
    let mut all = Vec::new();
    for string in strings {
        let with_prefix = |at: usize| {
            let equal =
                input[at..].iter().zip(*string).take_while(|(one, other)| one == other).count();
            let compared = &compared[usize::from(*string.get(equal)?)];
            let is_tested = input.get(at + equal).is_none_or(|found| compared[usize::from(*found)]);
            (equal > 1 || is_tested).then_some((equal, at))
        };
        if let Some((equal, at)) = (0..input.len()).filter_map(with_prefix).max() {
            let from = &input[at..input.len().min(at + string.len())];
            let forms = [string.to_vec(), [string, &from[equal..]].concat()];
            all.extend(forms.map(|to| (equal, OperandReplacement { from: from.to_vec(), to })));
        }
    }
    all.sort_by_key(|(equal, _)| std::cmp::Reverse(*equal));
    all.dedup();
    all.into_iter().map(|(_, replacement)| replacement).collect()
}

pub struct OperandHints {
    /// One list for each form that has any, so that the many single bytes do not hide the others.
    by_form: Vec<Vec<OperandReplacement>>,
    /// The matches of several bytes, which are rarely false positives, in the order of priority.
    likely: Vec<OperandReplacement>,
}

impl OperandHints {
    /// `words` are the operands that can be parts of a longer string.
    pub fn new(input: &[u8], tests: &[[u64; 2]], words: &[[u64; 2]], strings: &[&[u8]]) -> Self {
        let input = &input[..input.len().min(SCANNED_BYTES_MAX)];
        let mut parts = OperandForm::LittleEndian.found_in(input, words);
        parts.truncate(WORDS_MAX);
        let wide = parts.len();
        parts.extend(OperandForm::Byte.found_in(input, words).into_iter().take(WORDS_MAX));
        let joined = parts[..wide].iter().flat_map(|first| first.joined(&parts, input));
        let all = [tests, words].concat();
        let wide = OperandForm::LittleEndian.found_in(input, &all);
        let likely: Vec<_> = joined.chain(wide).chain(completions(input, tests, strings)).collect();
        let mut by_form = Vec::from(OperandForm::OTHERS.map(|form| form.found_in(input, &all)));
        by_form.insert(2, likely.clone());
        by_form.retain(|list| !list.is_empty());
        Self { by_form, likely }
    }

    /// Returns an input for each likely replacement.
    pub fn likely_inputs(&self, input: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        self.likely.iter().filter_map(|OperandReplacement { from, to }| {
            let start = memmem::rfind(input, from)?;
            Some([&input[..start], to, &input[start + from.len()..]].concat())
        })
    }

    /// Prefers the first forms.
    fn any(&self, rng: &mut Rng) -> Option<&OperandReplacement> {
        let last = rng.choice(0..self.by_form.len())?;
        let form = rng.usize(..=last);
        rng.choice(&self.by_form[form])
    }

    pub fn any_value(&self, rng: &mut Rng) -> Option<&[u8]> {
        Some(&self.any(rng)?.to)
    }

    /// Returns the place of an operand, and the other one.
    pub fn replacement(&self, input: &[u8], rng: &mut Rng) -> Option<(Range<usize>, Vec<u8>)> {
        let OperandReplacement { from, to } = self.any(rng)?;
        let after = rng.usize(..=input.len());
        let later = memmem::find(&input[after..], from).map(|at| after + at);
        let start = later.or_else(|| memmem::find(input, from))?;
        Some((start..start + from.len(), to.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operand_is_replaced_in_each_form() {
        let word = |text: &[u8]| text.iter().rev().fold(0, |all, it| all << 8 | u64::from(*it));
        let words = |old: &str, new: &str| [old, new].map(|it| word(it.as_bytes()));
        for (operands, expected) in [
            (vec![[-70_000_i64 as u64, 12]], "abcdefg -70000"),
            (vec![[0x6162, 0x7879]], "xycdefg 12"),
            (vec![['c' as u64, '€' as u64]], "ab€defg 12"),
            (vec![words("bc", "XY"), words("d", "Z")], "aXYZefg 12"),
            (vec![words("abcd", "KEYW"), words("defg", "WORD")], "KEYWORD 12"),
            (vec![words("e", "A")], "abcdATAefg 12"),
        ] {
            let hints = OperandHints::new(b"abcdefg 12", &operands, &operands, &[b"cdATA"]);
            let gives_it = |seed| {
                let mut input = b"abcdefg 12".to_vec();
                let (place, new) = hints.replacement(&input, &mut Rng::with_seed(seed)).unwrap();
                input.splice(place, new);
                input == expected.as_bytes()
            };
            assert!((0..500).any(gives_it), "{expected}");
        }
    }
}
