//! AVX-512 with VNNI, which multiplies and adds pairs of 16 bits in one step. Its instructions for
//! 8 bits need unsigned activations, and are not used.

use std::arch::x86_64::{
    __m512i, _mm512_add_ps, _mm512_cvtepi32_ps, _mm512_dpwssd_epi32, _mm512_loadu_ps,
    _mm512_loadu_si512, _mm512_mul_ps, _mm512_set1_epi32, _mm512_setzero_si512, _mm512_storeu_ps,
};

use super::panel::{PANEL_ROWS, Panel, PanelSums, add_products_of_panel};
use super::row::InputGroup;

add_products_of_panel! {
    feature: "avx512f,avx512vnni", integers: __m512i, lanes: 16, vectors: 8,
    zero: _mm512_setzero_si512, load: _mm512_loadu_si512, splat: _mm512_set1_epi32,
    add_pairs: _mm512_dpwssd_epi32, to_floats: _mm512_cvtepi32_ps, load_floats: _mm512_loadu_ps,
    store_floats: _mm512_storeu_ps, multiply: _mm512_mul_ps, add: _mm512_add_ps,
}
