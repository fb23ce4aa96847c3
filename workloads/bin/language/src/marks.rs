//! Control tokens inside a text. Decoding skips them, but they carry the structure of a turn. A
//! *mark* is a character that stands for one, from the planes that Unicode leaves unassigned. Text
//! that only spells the name of a control token is thus never taken for it.

use std::ops::Range;

/// The mark of token 0 is the first code point of plane 4.
const MARKS: Range<u32> = 0x4_0000..0xE_0000;

pub fn mark_of(token: u32) -> Option<char> {
    char::from_u32(MARKS.start.checked_add(token).filter(|code| MARKS.contains(code))?)
}

pub fn token_of(mark: char) -> Option<u32> {
    is_mark(mark).then(|| u32::from(mark) - MARKS.start)
}

pub fn is_mark(character: char) -> bool {
    MARKS.contains(&character.into())
}

pub fn without_marks(text: &str) -> String {
    text.replace(is_mark, "")
}
