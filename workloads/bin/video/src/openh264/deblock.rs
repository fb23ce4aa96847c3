//! Exports the decoder's SIMD deblocking filters to OpenH264. `codecs-sys` installs them.

use rusty_h264_accel::{
    deblock_chroma_eq4_h, deblock_chroma_eq4_v, deblock_chroma_lt4_h, deblock_chroma_lt4_v,
    deblock_luma_eq4_h, deblock_luma_eq4_v, deblock_luma_lt4_h, deblock_luma_lt4_v,
};
use std::slice::from_raw_parts_mut;

/// Defines the C function `$name`. OpenH264 passes the first sample after the edge in each plane.
/// The filter takes slices that start `$before` samples earlier and have `$length` samples.
macro_rules! edge {
    ($name:ident = $filter:ident($($plane:ident),*; $stride:ident $(, $tc:ident)?)
        from $before:expr, $length:expr) => {
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name(
            $($plane: *mut u8,)*
            $stride: usize,
            alpha: i32,
            beta: i32,
            $($tc: &[i8; 4],)?
        ) {
            // SAFETY: OpenH264 pads its planes on all sides.
            $(let $plane = unsafe { from_raw_parts_mut($plane.sub($before), $length) };)*
            $filter($($plane,)* $stride, alpha, beta $(, $tc)?);
        }
    };
}

edge!(h264_smooth_luma_rows = deblock_luma_lt4_v(luma; stride, tc)
    from 4 * stride, 7 * stride + 16);
edge!(h264_flatten_luma_rows = deblock_luma_eq4_v(luma; stride) from 4 * stride, 7 * stride + 16);
edge!(h264_smooth_luma_columns = deblock_luma_lt4_h(luma; stride, tc) from 4, 15 * stride + 8);
edge!(h264_flatten_luma_columns = deblock_luma_eq4_h(luma; stride) from 4, 15 * stride + 8);
edge!(h264_smooth_chroma_rows = deblock_chroma_lt4_v(cb, cr; stride, tc)
    from 2 * stride, 3 * stride + 8);
edge!(h264_flatten_chroma_rows = deblock_chroma_eq4_v(cb, cr; stride)
    from 2 * stride, 3 * stride + 8);
edge!(h264_smooth_chroma_columns = deblock_chroma_lt4_h(cb, cr; stride, tc)
    from 2, 7 * stride + 4);
edge!(h264_flatten_chroma_columns = deblock_chroma_eq4_h(cb, cr; stride) from 2, 7 * stride + 4);
