// The intrinsics of SSE2 that libvpx uses, and libwebp does not.

#pragma once
#include_next <emmintrin.h>

#define _mm_setr_epi16(a, b, c, d, e, f, g, h) wasm_i16x8_make(a, b, c, d, e, f, g, h)
#define _mm_cmplt_epi16(a, b) wasm_i16x8_lt(a, b)
#define _mm_cmplt_epi32(a, b) wasm_i32x4_lt(a, b)
#define _mm_slli_epi32(a, n) wasm_i32x4_shl(a, n)
#define _mm_extract_epi16(a, lane) wasm_u16x8_extract_lane(a, lane)

// Halves of vectors, which SSE2 moves as numbers.
typedef v128_t __m128;
typedef uint64_t __m64;
#define _mm_castsi128_ps(a) (a)
#define _mm_castps_si128(a) (a)
#define _mm_loadh_pi(a, from) wasm_v128_load64_lane(from, a, 1)
#define _mm_storeh_pi(to, a) wasm_v128_store64_lane(to, a, 1)
#define _mm_set_epi8(p, o, n, m, l, k, j, i, h, g, f, e, d, c, b, a) \
  wasm_i8x16_make(a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p)
