// Neon intrinsics implemented with WebAssembly SIMD. With this header on the include path, libaom
// and libvpx compile their AArch64 code. In libvpx it is three times as fast as the scalar C, with
// bit-identical output.

#pragma once
#define SIMDE_ENABLE_NATIVE_ALIASES
// The compiler has no half-precision floats for this target, and libvpx needs none.
#define SIMDE_FLOAT16_API SIMDE_FLOAT16_API_PORTABLE
#include <simde/arm/neon.h>

// For these, SIMDe uses several instructions where WebAssembly has one, or scalar code.

#undef vpaddlq_u8
#undef vpaddlq_u16
#undef vpadalq_u8
#undef vpadalq_u16
#define vpaddlq_u8(a) ((uint16x8_t)wasm_u16x8_extadd_pairwise_u8x16((v128_t)(a)))
#define vpaddlq_u16(a) ((uint32x4_t)wasm_u32x4_extadd_pairwise_u16x8((v128_t)(a)))
#define vpadalq_u8(sum, a) ((sum) + vpaddlq_u8(a))
#define vpadalq_u16(sum, a) ((sum) + vpaddlq_u16(a))

// Saturating the sum is exact, because a saturated sum still shifts to at least 255.
#undef vqrshrun_n_s16
#define vqrshrun_n_s16(a, n) ((n) > 7 ? simde_vqrshrun_n_s16(a, n) : neon_rounded(a, n))
static inline uint8x8_t neon_rounded(int16x8_t a, int n) {
  const v128_t sum = wasm_i16x8_add_sat((v128_t)a, wasm_i16x8_splat((int16_t)(1 << (n - 1))));
  const v128_t shifted = wasm_i16x8_shr(sum, (uint32_t)n);
  return vget_low_u8((uint8x16_t)wasm_u8x16_narrow_i16x8(shifted, shifted));
}

#undef vmaxvq_s16
static inline int16_t vmaxvq_s16(int16x8_t lanes) {
  v128_t max = (v128_t)lanes;
  max = wasm_i16x8_max(max, wasm_i64x2_shuffle(max, max, 1, 0));
  max = wasm_i16x8_max(max, wasm_i32x4_shuffle(max, max, 1, 0, 3, 2));
  max = wasm_i16x8_max(max, wasm_u32x4_shr(max, 16));
  return wasm_i16x8_extract_lane(max, 0);
}

#undef vld1_dup_u8
#define vld1_dup_u8(from) vcreate_u8(*(from) * 0x0101010101010101)

// Interleaves four columns into four rows of four bytes.
static inline v128_t neon_rows(uint8x8x4_t columns, int are_last) {
  const v128_t a = (v128_t)vcombine_u8(columns.val[0], columns.val[2]);
  const v128_t b = (v128_t)vcombine_u8(columns.val[1], columns.val[3]);
  const v128_t ab =
      wasm_i8x16_shuffle(a, b, 0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23);
  const v128_t cd =
      wasm_i8x16_shuffle(a, b, 8, 24, 9, 25, 10, 26, 11, 27, 12, 28, 13, 29, 14, 30, 15, 31);
  return are_last ? wasm_i16x8_shuffle(ab, cd, 4, 12, 5, 13, 6, 14, 7, 15)
                  : wasm_i16x8_shuffle(ab, cd, 0, 8, 1, 9, 2, 10, 3, 11);
}

#undef vst4_lane_u8
#define vst4_lane_u8(to, columns, lane) \
  wasm_v128_store32_lane(to, neon_rows(columns, (lane) > 3), (lane) & 3)

#undef vst3_lane_u8
#define vst3_lane_u8(to, columns, lane)                                                  \
  do {                                                                                   \
    const uint8x8x3_t three = columns;                                                   \
    const uint8x8x4_t four = {{three.val[0], three.val[1], three.val[2], three.val[2]}}; \
    const v128_t rows = neon_rows(four, (lane) > 3);                                     \
    wasm_v128_store16_lane(to, rows, ((lane) & 3) * 2);                                  \
    wasm_v128_store8_lane((to) + 2, rows, ((lane) & 3) * 4 + 2);                         \
  } while (0)
