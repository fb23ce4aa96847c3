//! Reads the headers of video frames without decoding them.

use crate::sys;
use crate::track::Parameters;

pub struct Parser(sys::Handle);

/// The header of a frame. Values that a codec's parser does not find are 0.
#[derive(Clone, Copy, Debug, Default)]
pub struct PictureHeader {
    pub size: [u32; 2],
    pub duration: i64,
    /// The picture order count of H.264 and HEVC.
    pub order_count: i32,
    /// Set if the packet starts with a single field.
    pub field: Option<Field>,
    pub is_b_frame: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Top,
    Bottom,
}

impl Parser {
    /// Returns `None` if the codec has no parser.
    pub fn open(parameters: &Parameters) -> Option<Self> {
        // SAFETY: the shim copies the parameters.
        let handle = parameters.with_raw(|raw| unsafe { sys::shim_open_parser(raw) });
        (!handle.is_null()).then(|| Self(handle))
    }

    /// Parses the next frame in decode order.
    pub fn parse(&mut self, frame: &[u8]) -> PictureHeader {
        let mut raw = sys::PictureHeader::default();
        // SAFETY: the shim copies the frame.
        unsafe { sys::shim_parse(self.0, frame.as_ptr(), frame.len() as u32, &mut raw) };
        PictureHeader {
            size: raw.size,
            duration: sys::time(raw.duration).unwrap_or(0),
            order_count: raw.order_count,
            field: [None, Some(Field::Top), Some(Field::Bottom)][raw.field as usize],
            is_b_frame: raw.is_b_frame != 0,
        }
    }
}

impl Drop for Parser {
    fn drop(&mut self) {
        // SAFETY: nothing uses the parser any more.
        unsafe { sys::shim_close_parser(self.0) }
    }
}
