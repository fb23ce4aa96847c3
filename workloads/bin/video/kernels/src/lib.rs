//! Inner loops of the crate `rusty_h264`, which has its own only for x86 and Arm. They work on
//! vectors of WebAssembly, or on arrays of 8 or 16 samples, which the compiler keeps in vectors.
//! Numbers in comments are sections of ITU-T H.264.

pub mod census;
mod chroma;
mod edges;
mod luma;
mod residual;
mod samples;

pub use chroma::{mc_chroma_w4, mc_chroma_w8};
pub use edges::{
    deblock_chroma_eq4_h, deblock_chroma_eq4_v, deblock_chroma_lt4_h, deblock_chroma_lt4_v,
    deblock_luma_eq4_h, deblock_luma_eq4_v, deblock_luma_lt4_h, deblock_luma_lt4_v,
};
pub use luma::{
    hpel_fused, mc_centre, mc_centre_hq, mc_centre_vq, mc_hor_qpel, mc_hor20, mc_hv_qpel,
    mc_ver_qpel, mc_ver02, pixel_avg,
};
pub use residual::{
    flat_add_4x4, idct4x4_add, idct4x4_deq_add, luma_dc_from_scan, nnz_raster_from_z,
};
