//! Call counters that the decoder expects in this crate. They do nothing.

pub struct Twin;

impl Twin {
    pub fn base(&self) {}
}

macro_rules! twins {
    ($($name:ident)*) => { $(pub static $name: Twin = Twin;)* };
}

twins! {
    DRV_GATHER_TILE DRV_MB_BS DRV_MB_GENERAL DRV_MB_KIND DRV_MB_KIND_INTO DRV_MB_PACKED
    DRV_MB_RECORDS DRV_PACK_MB PACK_MB_INTRA PACK_MB_SPLAT PK_DIFFERS
}
