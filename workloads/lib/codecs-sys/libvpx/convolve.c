// libvpx's horizontal subpixel interpolation. The Neon version transposes blocks to save loads,
// but in WebAssembly the loads are cheaper than the shuffles.

#include <stdint.h>
#include <wasm_simd128.h>

#include "vpx_dsp_rtcd.h"

#define TAPS 8
#define BITS 7

// The `first` taps at each end of the filter are 0.
static inline __attribute__((always_inline)) void convolve(const uint8_t *from, ptrdiff_t pitch,
                                                           uint8_t *to, ptrdiff_t to_pitch,
                                                           const int16_t *taps, int first,
                                                           int width, int height) {
  v128_t factors[TAPS];
  for (int tap = 0; tap < TAPS; tap++) factors[tap] = wasm_i16x8_splat(taps[tap]);
  from -= TAPS / 2 - 1;
  for (; height > 0; height--, from += pitch, to += to_pitch) {
    for (int x = 0; x < width; x += 8) {
      v128_t products[TAPS], sum = wasm_i16x8_const_splat(1 << (BITS - 1));
      for (int tap = first; tap < TAPS - first; tap++) {
        products[tap] = wasm_i16x8_mul(wasm_u16x8_load8x8(from + x + tap), factors[tap]);
        if (tap != 3 && tap != 4) sum = wasm_i16x8_add(sum, products[tap]);
      }
      // Only the two center taps can overflow, and then the sample saturates.
      sum = wasm_i16x8_add_sat(wasm_i16x8_add_sat(sum, products[3]), products[4]);
      sum = wasm_i16x8_shr(sum, BITS);
      const v128_t samples = wasm_u8x16_narrow_i16x8(sum, sum);
      if (width < 8) {
        wasm_v128_store32_lane(to, samples, 0);
      } else {
        wasm_v128_store64_lane(to + x, samples, 0);
      }
    }
  }
}

void vpx_convolve8_horiz_wasm(const uint8_t *from, ptrdiff_t pitch, uint8_t *to, ptrdiff_t to_pitch,
                              const InterpKernel *filter, int x0_q4, int x_step_q4, int y0_q4,
                              int y_step_q4, int width, int height) {
  const int16_t *taps = filter[x0_q4];
  if (taps[0] | taps[1] | taps[6] | taps[7]) {
    convolve(from, pitch, to, to_pitch, taps, 0, width, height);
  } else {
    convolve(from, pitch, to, to_pitch, taps, 2, width, height);
  }
}
