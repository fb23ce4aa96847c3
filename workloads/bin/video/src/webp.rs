//! Animated WebP encoder, a wrapper of libwebp, which stores only the changed area of each frame.

use container::segment::SegmentHeader;
use libwebp_sys as libwebp;
use std::ffi::CStr;
use std::ptr::null_mut;

/// The slowest method of libwebp. The default speed, 8, selects method 2: faster methods save
/// little time, and their files are 10 % larger.
const METHOD_MAX: u32 = 6;
const SPEED_OF_METHOD_0: u32 = 10;

/// Length of the RIFF header.
const RIFF_BYTES: usize = 12;

/// The animation flag of the `VP8X` chunk.
const IS_ANIMATION: u32 = 2;

pub struct Encoder {
    raw: *mut libwebp::WebPAnimEncoder,
    config: libwebp::WebPConfig,
    size: (u32, u32),
    timescale: i64,
    /// Start time of the first picture, and end time of the last one.
    range_ms: Option<(i32, i32)>,
}

impl Encoder {
    pub fn open(
        size: (u32, u32),
        quality: u32,
        speed: u32,
        source: &SegmentHeader,
    ) -> Result<Self, String> {
        let unsupported =
            || format!("{}x{} pixels are not supported; write a smaller size", size.0, size.1);
        let mut config = libwebp::WebPConfig::new().map_err(|()| unsupported())?;
        config.quality = quality as f32;
        config.method = (SPEED_OF_METHOD_0 - speed).min(METHOD_MAX) as i32;
        // SAFETY: null selects the default options.
        let raw = unsafe {
            let options = std::ptr::null();
            let version = libwebp::WebPGetMuxABIVersion();
            libwebp::WebPAnimEncoderNewInternal(size.0 as i32, size.1 as i32, options, version)
        };
        if raw.is_null() {
            return Err(unsupported());
        }
        let timescale = source.timescale.into();
        Ok(Self { raw, config, size, timescale, range_ms: None })
    }

    /// Adds an RGB picture of the encoder's size.
    pub fn add(&mut self, rgb: &[u8], time: i64, ticks: u32) -> Result<(), String> {
        let (width, height) = self.size;
        assert!(rgb.len() == width as usize * height as usize * 3);
        let (start, end) = (self.ms(time), self.ms(time.saturating_add(ticks.into())));
        self.range_ms = Some((self.range_ms.map_or(start, |(first, _)| first), end));
        let mut picture =
            libwebp::WebPPicture::new().map_err(|()| "libwebp has the wrong ABI version")?;
        picture.use_argb = 1;
        (picture.width, picture.height) = (width as i32, height as i32);
        // SAFETY: `rgb` has all rows. libwebp copies them, and the copy is freed.
        let is_added = unsafe {
            let is_added =
                libwebp::WebPPictureImportRGB(&mut picture, rgb.as_ptr(), 3 * width as i32) != 0
                    && libwebp::WebPAnimEncoderAdd(self.raw, &mut picture, start, &self.config)
                        != 0;
            libwebp::WebPPictureFree(&mut picture);
            is_added
        };
        if is_added { Ok(()) } else { Err(self.error()) }
    }

    /// Returns an animation, even if it has a single frame.
    pub fn finish(self) -> Result<Vec<u8>, String> {
        let (start, end) = self.range_ms.unwrap_or_default();
        let mut data = libwebp::WebPData::default();
        // SAFETY: a null picture ends the last frame. The bytes are copied before they are freed.
        let file = unsafe {
            let is_complete =
                libwebp::WebPAnimEncoderAdd(self.raw, null_mut(), end, std::ptr::null()) != 0
                    && libwebp::WebPAnimEncoderAssemble(self.raw, &mut data) != 0;
            let file =
                is_complete.then(|| std::slice::from_raw_parts(data.bytes, data.size).to_vec());
            libwebp::WebPDataClear(&mut data);
            file.ok_or_else(|| self.error())?
        };
        // libwebp writes a still image if the picture never changes.
        let is_still = !file[RIFF_BYTES..].starts_with(b"VP8X");
        Ok(if is_still { self.animation_of(&file[RIFF_BYTES..], end - start) } else { file })
    }

    /// Wraps the chunk of a still image in an animation.
    fn animation_of(&self, picture: &[u8], duration_ms: i32) -> Vec<u8> {
        let u24 = |number: u32| number.to_le_bytes()[..3].to_vec();
        let size = [u24(self.size.0 - 1), u24(self.size.1 - 1)].concat();
        let frame = [&[0; 6], &size[..], &u24(duration_ms as u32), &[0], picture].concat();
        let header = [&IS_ANIMATION.to_le_bytes(), &size[..]].concat();
        let chunks = [chunk(b"VP8X", &header), chunk(b"ANIM", &[0; 6]), chunk(b"ANMF", &frame)];
        chunk(b"RIFF", &[b"WEBP", &chunks.concat()[..]].concat())
    }

    /// Converts a time to milliseconds. Rounding times rather than durations avoids drift.
    fn ms(&self, time: i64) -> i32 {
        let ms = time.saturating_mul(1000).saturating_add(self.timescale / 2);
        ms.div_euclid(self.timescale).clamp(0, i32::MAX.into()) as i32
    }

    fn error(&self) -> String {
        // SAFETY: the encoder is open, and owns the message.
        let message = unsafe { CStr::from_ptr(libwebp::WebPAnimEncoderGetError(self.raw)) };
        message.to_string_lossy().into_owned()
    }
}

impl Drop for Encoder {
    fn drop(&mut self) {
        // SAFETY: nothing uses the encoder any more.
        unsafe { libwebp::WebPAnimEncoderDelete(self.raw) }
    }
}

/// Encodes a RIFF chunk, padded to an even length.
fn chunk(name: &[u8; 4], bytes: &[u8]) -> Vec<u8> {
    [name, &(bytes.len() as u32).to_le_bytes()[..], bytes, &vec![0; bytes.len() % 2]].concat()
}
