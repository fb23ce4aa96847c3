//! Data of a run in the store of an engine. The type is this package's own, so it can implement the
//! traits of the engines.

use std::ops::{Deref, DerefMut};

use compute_world::run::StoreData;

/// The data of a run. `M` is the engine's handle of a memory.
pub struct EngineData<M> {
    pub data: StoreData<M>,
}

impl<M> EngineData<M> {
    pub const fn new(data: StoreData<M>) -> Self {
        Self { data }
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
