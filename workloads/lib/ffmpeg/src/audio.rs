//! Audio decoders.

use crate::decoder::Decoder;
use crate::error::{Error, call};
use crate::packet::Packet;
use crate::sys;
use crate::track::{Parameters, speakers};

pub struct AudioDecoder(Decoder);

pub struct AudioFrame {
    pub pts: Option<i64>,
    /// Sample rate, in Hz.
    pub rate: u32,
    /// The samples of each channel, with full scale at -1 and 1.
    pub channels: Vec<Vec<f64>>,
    /// Each channel's bit number in a WAV channel mask. Empty if the layout is unknown.
    pub speakers: Vec<u8>,
    /// Bit depth of integer samples, or `None` for floats.
    pub bits: Option<u32>,
}

impl AudioDecoder {
    pub fn open(parameters: &Parameters) -> Result<Self, Error> {
        Decoder::open(parameters).map(Self)
    }

    /// Sends a packet, or `None` at the end. All frames must have been received.
    pub fn send(&mut self, packet: Option<Packet>) -> Result<(), Error> {
        self.0.send(packet)
    }

    /// Returns the next frame, or `None` if the decoder needs a packet.
    pub fn receive(&mut self) -> Result<Option<AudioFrame>, Error> {
        let (handle, mut raw) = (self.0.0, sys::AudioFrame::default());
        // SAFETY: the decoder is open.
        if !call(|| unsafe { sys::shim_receive_audio(handle, &mut raw) })? {
            return Ok(None);
        }
        let channel = |channel| {
            let mut samples = vec![0.0; raw.samples as usize];
            // SAFETY: the frame has this channel, and so many samples.
            unsafe { sys::shim_read_channel(handle, channel, samples.as_mut_ptr()) };
            samples
        };
        Ok(Some(AudioFrame {
            pts: sys::time(raw.pts),
            rate: raw.rate,
            channels: (0..raw.channels).map(channel).collect(),
            speakers: speakers(&raw.speakers, raw.channels),
            bits: (raw.is_float == 0).then_some(raw.bits),
        }))
    }
}
