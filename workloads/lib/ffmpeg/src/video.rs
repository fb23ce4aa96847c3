//! Video decoders. Interlaced frames come out deinterlaced, one for each pair of fields.

use crate::decoder::Decoder;
use crate::error::{Error, call};
use crate::packet::Packet;
use crate::sys;
use crate::track::{ColorInfo, Parameters, pixel_aspect};

pub struct VideoDecoder(Decoder);

/// A frame in the decoder's memory. Its components are Y, Cb and Cr, or R, G and B, or gray, and
/// then alpha if it has that.
pub struct VideoFrame<'a> {
    decoder: &'a Decoder,
    raw: sys::VideoFrame,
    /// The `pts` of the frame's packet.
    pub pts: Option<i64>,
    pub components: usize,
    pub color: ColorInfo,
    pub pixel_aspect: Option<[u32; 2]>,
    pub is_rgb: bool,
    pub has_alpha: bool,
    /// Whether the decoder has concealed damage.
    pub is_corrupt: bool,
}

impl VideoDecoder {
    pub fn open(parameters: &Parameters) -> Result<Self, Error> {
        Decoder::open(parameters).map(Self)
    }

    /// Sends a packet, or `None` at the end. All frames must have been received.
    pub fn send(&mut self, packet: Option<Packet>) -> Result<(), Error> {
        self.0.send(packet)
    }

    /// Returns the next frame in presentation order, or `None` if the decoder needs a packet.
    pub fn receive(&mut self) -> Result<Option<VideoFrame<'_>>, Error> {
        let mut raw = sys::VideoFrame::default();
        // SAFETY: the decoder is open.
        let is_found = call(|| unsafe { sys::shim_receive_video(self.0.0, &mut raw) })?;
        Ok(is_found.then(|| VideoFrame {
            decoder: &self.0,
            pts: sys::time(raw.pts),
            components: raw.components as usize,
            color: ColorInfo::from_raw(raw.color),
            pixel_aspect: pixel_aspect(raw.pixel_aspect),
            is_rgb: raw.is_rgb != 0,
            has_alpha: raw.has_alpha != 0,
            is_corrupt: raw.is_corrupt != 0,
            raw,
        }))
    }
}

impl Drop for VideoDecoder {
    fn drop(&mut self) {
        // SAFETY: the decoder is open.
        unsafe { sys::shim_close_deinterlacer(self.0.0) }
    }
}

impl VideoFrame<'_> {
    /// Returns the width and the height of a component.
    pub fn size(&self, component: usize) -> (u32, u32) {
        let shift = if matches!(component, 1 | 2) { self.raw.chroma_shift } else { [0, 0] };
        (self.raw.size[0].div_ceil(1 << shift[0]), self.raw.size[1].div_ceil(1 << shift[1]))
    }

    /// Returns the bit depth of a component.
    pub fn bits(&self, component: usize) -> u32 {
        self.raw.bits[component]
    }

    /// Copies a component if it has a plane of 8-bit samples, which is the usual and fast case.
    pub fn bytes(&self, component: usize) -> Option<Vec<u8>> {
        let plane = *self.raw.planes.get(component).filter(|plane| !plane.is_null())?;
        let (width, height) = self.size(component);
        let mut samples = Vec::with_capacity(width as usize * height as usize);
        for row in 0..height as isize {
            let offset = row * self.raw.strides[component] as isize;
            // SAFETY: `row` is a row of the plane, and has a byte for each sample.
            samples.extend_from_slice(unsafe { sys::bytes(plane.offset(offset), width) });
        }
        Some(samples)
    }

    /// Copies a component of any pixel format.
    pub fn samples(&self, component: usize) -> Vec<u16> {
        assert!(component < self.components);
        let (width, height) = self.size(component);
        let mut samples = vec![0; width as usize * height as usize];
        for (row, samples) in (0..).zip(samples.chunks_exact_mut(width.max(1) as usize)) {
            let (handle, out) = (self.decoder.0, samples.as_mut_ptr());
            // SAFETY: the component has this row, and `out` has room for its samples.
            unsafe { sys::shim_read_row(handle, component as u32, row, width, out) };
        }
        samples
    }
}
