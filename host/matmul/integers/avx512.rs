//! AVX-512: 32 registers of 32 elements.

use std::arch::x86_64::{
    __m512i, _mm512_add_epi32, _mm512_add_ps, _mm512_cvtepi32_ps, _mm512_loadu_ps,
    _mm512_loadu_si512, _mm512_madd_epi16, _mm512_mul_ps, _mm512_set1_epi32, _mm512_setzero_si512,
    _mm512_storeu_ps,
};

use super::panel::{PANEL_ROWS, Panel, PanelSums, add_products_of_panel};
use super::row::InputGroup;

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn add_pairs(sums: __m512i, weights: __m512i, inputs: __m512i) -> __m512i {
    _mm512_add_epi32(sums, _mm512_madd_epi16(weights, inputs))
}

add_products_of_panel! {
    feature: "avx512f,avx512bw", integers: __m512i, lanes: 16, vectors: 8,
    zero: _mm512_setzero_si512, load: _mm512_loadu_si512, splat: _mm512_set1_epi32,
    add_pairs: add_pairs, to_floats: _mm512_cvtepi32_ps, load_floats: _mm512_loadu_ps,
    store_floats: _mm512_storeu_ps, multiply: _mm512_mul_ps, add: _mm512_add_ps,
}
