//! The interface of the decoders.

use super::raw::RawPicture;

/// A result for a frame. A frame can be corrupt and still have a picture.
pub enum Decoded {
    Picture(RawPicture),
    /// The frame serves only as a reference.
    Hidden,
    Corrupt(String),
}

/// Takes the number of a frame in decode order, and a result for it.
pub type Output<'a> = &'a mut dyn FnMut(usize, Decoded);

pub trait Decode {
    /// Decodes frame `number` of the segment, and passes on all results that are ready.
    fn decode(&mut self, number: usize, frame: &[u8], out: Output);

    /// Flushes the pictures that the decoder still holds.
    fn finish(&mut self, _out: Output) {}
}
