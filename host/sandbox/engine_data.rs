//! Data of a run in the store of an engine. The type is this package's own, so it can implement the
//! traits of the engines.

use std::ops::{Deref, DerefMut};

use super::streaming::{OutputStream, streamed_bytes_max};
use compute_world::run::StoreData;

/// The data of a run. `M` is the engine's handle of a memory.
pub struct EngineData<M> {
    pub data: StoreData<M>,
    /// `None` if the output is not streamed.
    stream: Option<OutputStream>,
}

impl<M> EngineData<M> {
    pub fn new(mut data: StoreData<M>) -> Self {
        let bytes_max = streamed_bytes_max(&data.run.world_start.settings, &data.run.limits);
        let stream = data.run.listener.take().map(|it| OutputStream::new(it, bytes_max));
        Self { data, stream }
    }

    /// Streams new output to the listener.
    #[inline]
    pub fn stream_output(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.flush(&self.data.run.output);
        }
    }
}

impl<M> Deref for EngineData<M> {
    type Target = StoreData<M>;

    fn deref(&self) -> &StoreData<M> {
        &self.data
    }
}

impl<M> DerefMut for EngineData<M> {
    fn deref_mut(&mut self) -> &mut StoreData<M> {
        &mut self.data
    }
}
