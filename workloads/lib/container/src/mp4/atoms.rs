//! The tree of boxes, which QuickTime calls atoms (`box` is a keyword of Rust).

use shiguredo_mp4::{BoxHeader, Decode};

#[derive(Clone, Copy)]
pub struct Atom<'a> {
    pub kind: [u8; 4],
    /// The box with its header.
    pub whole: &'a [u8],
    pub content: &'a [u8],
}

impl<'a> Atom<'a> {
    /// Returns the first child of a type.
    pub fn find(&self, kind: &[u8; 4]) -> Option<Self> {
        find(self.content, kind)
    }

    pub fn decoded<T: Decode>(&self) -> Option<T> {
        Some(T::decode(self.whole).ok()?.0)
    }

    pub fn name(&self) -> String {
        self.kind.escape_ascii().to_string()
    }
}

/// Returns the boxes in `bytes`, up to the first corrupt one.
pub fn atoms(mut bytes: &[u8]) -> impl Iterator<Item = Atom<'_>> {
    std::iter::from_fn(move || {
        let (header, content) = BoxHeader::decode_header_and_payload(bytes).ok()?;
        let (whole, rest) = bytes.split_at(header.external_size() + content.len());
        bytes = rest;
        Some(Atom {
            kind: header.box_type.as_bytes().try_into().unwrap_or(*b"uuid"),
            whole,
            content,
        })
    })
}

pub fn find<'a>(bytes: &'a [u8], kind: &[u8; 4]) -> Option<Atom<'a>> {
    atoms(bytes).find(|atom| atom.kind == *kind)
}

pub fn encode_box(kind: &[u8; 4], content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len() + 8).expect("an index is shorter than 4 GiB");
    [&length.to_be_bytes()[..], kind, content].concat()
}

pub fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

pub fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}
