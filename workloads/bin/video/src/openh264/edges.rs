//! Lets the encoder filter edges by the decoder's functions. `c/vectors.cpp` has their table.

use rusty_h264_accel::{
    deblock_chroma_eq4_h, deblock_chroma_eq4_v, deblock_chroma_lt4_h, deblock_chroma_lt4_v,
    deblock_luma_eq4_h, deblock_luma_eq4_v, deblock_luma_lt4_h, deblock_luma_lt4_v,
};
use std::slice::from_raw_parts_mut;

/// Defines `$name` for C. The encoder passes the first sample behind the edge in each plane. The
/// filter takes planes that begin `$before` samples earlier, and have `$length`.
macro_rules! edge {
    ($name:ident = $filter:ident($($plane:ident),*; $pitch:ident $(, $most:ident)?)
        from $before:expr, $length:expr) => {
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name(
            $($plane: *mut u8,)*
            $pitch: usize,
            alpha: i32,
            beta: i32,
            $($most: &[i8; 4],)?
        ) {
            // SAFETY: the planes of the encoder have a margin around the picture.
            $(let $plane = unsafe { from_raw_parts_mut($plane.sub($before), $length) };)*
            $filter($($plane,)* $pitch, alpha, beta $(, $most)?);
        }
    };
}

edge!(h264_smooth_luma_rows = deblock_luma_lt4_v(luma; pitch, most) from 4 * pitch, 7 * pitch + 16);
edge!(h264_flatten_luma_rows = deblock_luma_eq4_v(luma; pitch) from 4 * pitch, 7 * pitch + 16);
edge!(h264_smooth_luma_columns = deblock_luma_lt4_h(luma; pitch, most) from 4, 15 * pitch + 8);
edge!(h264_flatten_luma_columns = deblock_luma_eq4_h(luma; pitch) from 4, 15 * pitch + 8);
edge!(h264_smooth_chroma_rows = deblock_chroma_lt4_v(blue, red; pitch, most)
    from 2 * pitch, 3 * pitch + 8);
edge!(h264_flatten_chroma_rows = deblock_chroma_eq4_v(blue, red; pitch)
    from 2 * pitch, 3 * pitch + 8);
edge!(h264_smooth_chroma_columns = deblock_chroma_lt4_h(blue, red; pitch, most)
    from 2, 7 * pitch + 4);
edge!(h264_flatten_chroma_columns = deblock_chroma_eq4_h(blue, red; pitch) from 2, 7 * pitch + 4);
