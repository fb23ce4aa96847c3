//! WebAssembly SIMD kernels for `rusty_h264`, whose own kernels support only x86 and Arm. They use
//! intrinsics, or arrays of 8 or 16 samples that the compiler vectorizes. Numbers in comments are
//! sections of ITU-T H.264.

#![cfg(target_arch = "wasm32")]
#![allow(clippy::too_many_arguments, reason = "the decoder fixes the signatures")]

pub mod census;
mod samples;
mod chroma;
mod deblock;
mod luma;
mod residual;

pub use chroma::{mc_chroma_w4, mc_chroma_w8};
pub use deblock::{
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
