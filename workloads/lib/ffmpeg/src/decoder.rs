//! The input of a decoder, which is the same for audio and video.

use crate::error::{Error, call};
use crate::packet::Packet;
use crate::sys;
use crate::track::Parameters;
use std::ptr::null_mut;

pub struct Decoder(pub sys::Handle);

impl Decoder {
    pub fn open(parameters: &Parameters) -> Result<Self, Error> {
        let mut decoder = Self(null_mut());
        // SAFETY: the shim copies the parameters, and sets the handle, which `drop` closes.
        call(|| parameters.with_raw(|raw| unsafe { sys::shim_open_decoder(raw, &mut decoder.0) }))?;
        Ok(decoder)
    }

    pub fn send(&mut self, packet: Option<Packet>) -> Result<(), Error> {
        // FFmpeg takes an empty packet for the end of the stream.
        if packet.is_some_and(|packet| packet.data.is_empty()) {
            return Ok(());
        }
        let raw = packet.map(Packet::to_raw);
        // SAFETY: the shim copies the packet.
        call(|| unsafe { sys::shim_send_packet(self.0, raw.as_ref()) }).map(drop)
    }
}

impl Drop for Decoder {
    fn drop(&mut self) {
        // SAFETY: nothing uses the decoder any more.
        unsafe { sys::shim_close_decoder(self.0) }
    }
}
