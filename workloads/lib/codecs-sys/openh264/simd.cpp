// Bit-exact WebAssembly SIMD kernels for OpenH264, whose own SIMD code is all assembly.
// Numbers in comments are sections of ITU-T H.264.

#include <wasm_simd128.h>

#include "encoder.h"
#include "sad_common.h"
#include "vaacalculation.h"

namespace WelsEnc {
// The library's `InitFunctionPointers`, renamed by `openh264.sh`.
int32_t InitScalarFunctions(sWelsEncCtx *, SWelsSvcCodingParam *, uint32_t);
}  // namespace WelsEnc

using namespace WelsEnc;

// The deblocking filters, which the workload `video` shares with its H.264 decoder.
extern "C" {
void h264_smooth_luma_rows(uint8_t *, int32_t, int32_t, int32_t, int8_t *);
void h264_smooth_luma_columns(uint8_t *, int32_t, int32_t, int32_t, int8_t *);
void h264_flatten_luma_rows(uint8_t *, int32_t, int32_t, int32_t);
void h264_flatten_luma_columns(uint8_t *, int32_t, int32_t, int32_t);
void h264_smooth_chroma_rows(uint8_t *, uint8_t *, int32_t, int32_t, int32_t, int8_t *);
void h264_smooth_chroma_columns(uint8_t *, uint8_t *, int32_t, int32_t, int32_t, int8_t *);
void h264_flatten_chroma_rows(uint8_t *, uint8_t *, int32_t, int32_t, int32_t);
void h264_flatten_chroma_columns(uint8_t *, uint8_t *, int32_t, int32_t, int32_t);
}

namespace {

typedef int16_t Words __attribute__((vector_size(16)));

// Interleave the first halves of two vectors, or the second ones, by lanes of 16, 32 or 64 bits.
Words low16(v128_t a, v128_t b) {
  return (Words)wasm_i16x8_shuffle(a, b, 0, 8, 1, 9, 2, 10, 3, 11);
}
Words high16(v128_t a, v128_t b) {
  return (Words)wasm_i16x8_shuffle(a, b, 4, 12, 5, 13, 6, 14, 7, 15);
}
Words low32(v128_t a, v128_t b) { return (Words)wasm_i32x4_shuffle(a, b, 0, 4, 1, 5); }
Words high32(v128_t a, v128_t b) { return (Words)wasm_i32x4_shuffle(a, b, 2, 6, 3, 7); }
Words low64(v128_t a, v128_t b) { return (Words)wasm_i64x2_shuffle(a, b, 0, 2); }
Words high64(v128_t a, v128_t b) { return (Words)wasm_i64x2_shuffle(a, b, 1, 3); }

// Samples of one row, or of several short rows concatenated.
template <int WIDTH>
v128_t row(const uint8_t *at, int32_t pitch) {
  if (WIDTH == 16) return wasm_v128_load(at);
  if (WIDTH == 8) return wasm_v128_load64_lane(at + pitch, wasm_v128_load64_zero(at), 1);
  v128_t rows = wasm_v128_load32_zero(at);
  rows = wasm_v128_load32_lane(at + pitch, rows, 1);
  rows = wasm_v128_load32_lane(at + 2 * pitch, rows, 2);
  return wasm_v128_load32_lane(at + 3 * pitch, rows, 3);
}

int32_t sum(v128_t words) {
  v128_t longs = wasm_u32x4_extadd_pairwise_u16x8(words);
  longs = wasm_i32x4_add(longs, wasm_i32x4_shuffle(longs, longs, 2, 3, 0, 1));
  return wasm_i32x4_extract_lane(longs, 0) + wasm_i32x4_extract_lane(longs, 1);
}

// Sum of absolute differences.
template <int WIDTH, int HEIGHT>
int32_t sad(uint8_t *a, int32_t a_pitch, uint8_t *b, int32_t b_pitch) {
  const int rows = 16 / WIDTH;
  v128_t total = wasm_i16x8_const_splat(0);
  for (int y = 0; y < HEIGHT; y += rows) {
    const v128_t one = row<WIDTH>(a + y * a_pitch, a_pitch);
    const v128_t other = row<WIDTH>(b + y * b_pitch, b_pitch);
    const v128_t difference =
        wasm_v128_or(wasm_u8x16_sub_sat(one, other), wasm_u8x16_sub_sat(other, one));
    total = wasm_i16x8_add(total, wasm_u16x8_extadd_pairwise_u8x16(difference));
  }
  return sum(total);
}

// The SAD at the four neighboring positions: above, below, left and right.
template <int WIDTH, int HEIGHT>
void sad_around(uint8_t *a, int32_t a_pitch, uint8_t *b, int32_t b_pitch, int32_t *sums) {
  sums[0] = sad<WIDTH, HEIGHT>(a, a_pitch, b - b_pitch, b_pitch);
  sums[1] = sad<WIDTH, HEIGHT>(a, a_pitch, b + b_pitch, b_pitch);
  sums[2] = sad<WIDTH, HEIGHT>(a, a_pitch, b - 1, b_pitch);
  sums[3] = sad<WIDTH, HEIGHT>(a, a_pitch, b + 1, b_pitch);
}

// Difference of eight samples.
Words difference(const uint8_t *a, const uint8_t *b) {
  return (Words)wasm_u16x8_load8x8(a) - (Words)wasm_u16x8_load8x8(b);
}

// Difference of two rows of four samples.
Words difference(const uint8_t *a, int32_t a_pitch, const uint8_t *b, int32_t b_pitch) {
  const v128_t one = wasm_v128_load32_lane(a + a_pitch, wasm_v128_load32_zero(a), 1);
  const v128_t other = wasm_v128_load32_lane(b + b_pitch, wasm_v128_load32_zero(b), 1);
  return (Words)wasm_u16x8_extend_low_u8x16(one) - (Words)wasm_u16x8_extend_low_u8x16(other);
}

// Hadamard-transforms each group of four lanes, and returns partial sums of the magnitudes. Each
// term appears twice at half its value, because |a + b| + |a - b| = 2 max(|a|, |b|).
Words magnitudes(Words a, Words b) {
  const Words first = (Words)wasm_i32x4_shuffle(a, b, 0, 2, 4, 6);
  const Words second = (Words)wasm_i32x4_shuffle(a, b, 1, 3, 5, 7);
  const Words parts[] = {first + second, first - second};
  Words total = {0};
  for (int part = 0; part < 2; part++) {
    const v128_t magnitude = wasm_i16x8_abs(parts[part]);
    const v128_t other = wasm_i16x8_shuffle(magnitude, magnitude, 1, 0, 3, 2, 5, 4, 7, 6);
    total += (Words)wasm_i16x8_max(magnitude, other);
  }
  return total;
}

// Sum of absolute transformed differences (4x4 Hadamard), halved.
template <int WIDTH, int HEIGHT>
int32_t satd(uint8_t *a, int32_t a_pitch, uint8_t *b, int32_t b_pitch) {
  int32_t total = 0;
  for (int y = 0; y < HEIGHT; y += 4, a += 4 * a_pitch, b += 4 * b_pitch) {
    if (WIDTH == 4) {
      const Words rows01 = difference(a, a_pitch, b, b_pitch);
      const Words rows23 = difference(a + 2 * a_pitch, a_pitch, b + 2 * b_pitch, b_pitch);
      const Words sums = rows01 + rows23, diff = rows01 - rows23;
      const Words even = low64(sums, diff), odd = high64(sums, diff);
      total += sum(magnitudes(even + odd, even - odd));
      continue;
    }
    Words all = {0};
    for (int x = 0; x < WIDTH; x += 8) {
      Words rows[4];
      for (int row = 0; row < 4; row++) {
        rows[row] = difference(a + x + row * a_pitch, b + x + row * b_pitch);
      }
      const Words sum02 = rows[0] + rows[2], sum13 = rows[1] + rows[3];
      const Words diff02 = rows[0] - rows[2], diff13 = rows[1] - rows[3];
      all += magnitudes(sum02 + sum13, sum02 - sum13) +
             magnitudes(diff02 + diff13, diff02 - diff13);
    }
    total += sum(all);
  }
  return total / 2;
}

// Two adjacent 4x4 blocks: each vector has a row of both, or a column of both.
struct Blocks {
  Words lines[4];

  // Swaps rows and columns. The result stores one block after the other.
  void transpose(Words *first, Words *second) const {
    const Words a = low16(lines[0], lines[1]), b = low16(lines[2], lines[3]);
    const Words c = high16(lines[0], lines[1]), d = high16(lines[2], lines[3]);
    first[0] = low32(a, b), first[1] = high32(a, b);
    second[0] = low32(c, d), second[1] = high32(c, d);
  }

  Blocks transposed() const {
    Words a[2], b[2];
    transpose(a, b);
    return {{low64(a[0], b[0]), high64(a[0], b[0]), low64(a[1], b[1]), high64(a[1], b[1])}};
  }

  // 8.6.1.
  Blocks forward() const {
    const Words sum03 = lines[0] + lines[3], sum12 = lines[1] + lines[2];
    const Words diff03 = lines[0] - lines[3], diff12 = lines[1] - lines[2];
    return {{sum03 + sum12, 2 * diff03 + diff12, sum03 - sum12, diff03 - 2 * diff12}};
  }

  // 8.5.12.2.
  Blocks inverse() const {
    const Words sum = lines[0] + lines[2], diff = lines[0] - lines[2];
    const Words odd = (lines[1] >> 1) - lines[3], even = lines[1] + (lines[3] >> 1);
    return {{sum + even, diff + odd, diff - odd, sum - even}};
  }
};

void dct_two(int16_t *to, uint8_t *a, int32_t a_pitch, uint8_t *b, int32_t b_pitch) {
  Blocks blocks;
  for (int y = 0; y < 4; y++) blocks.lines[y] = difference(a + y * a_pitch, b + y * b_pitch);
  Words *coefficients = (Words *)to;
  blocks.forward().transposed().forward().transpose(coefficients, coefficients + 2);
}

void dct_four(int16_t *to, uint8_t *a, int32_t a_pitch, uint8_t *b, int32_t b_pitch) {
  dct_two(to, a, a_pitch, b, b_pitch);
  dct_two(to + 32, a + 4 * a_pitch, a_pitch, b + 4 * b_pitch, b_pitch);
}

// Inverse-transforms two blocks, and adds the residual to the prediction.
void idct_two(uint8_t *to, int32_t pitch, uint8_t *from, int32_t from_pitch, int16_t *blocks) {
  const Words *all = (const Words *)blocks;
  Blocks rows = {{low64(all[0], all[2]), high64(all[0], all[2]), low64(all[1], all[3]),
                  high64(all[1], all[3])}};
  rows = rows.transposed().inverse().transposed().inverse();
  for (int y = 0; y < 4; y++) {
    const Words samples =
        (Words)wasm_u16x8_load8x8(from + y * from_pitch) + ((rows.lines[y] + 32) >> 6);
    wasm_v128_store64_lane(to + y * pitch, wasm_u8x16_narrow_i16x8(samples, samples), 0);
  }
}

void idct_four(uint8_t *to, int32_t pitch, uint8_t *from, int32_t from_pitch, int16_t *blocks) {
  idct_two(to, pitch, from, from_pitch, blocks);
  idct_two(to + 4 * pitch, pitch, from + 4 * from_pitch, from_pitch, blocks + 32);
}

// Quantizes one block, and returns the lane-wise maximum magnitude of its two halves.
v128_t quantize(int16_t *block, const int16_t *rounding, const int16_t *factors) {
  const v128_t zero = wasm_i16x8_const_splat(0), factor = wasm_v128_load(factors);
  const v128_t low = low16(factor, zero), high = high16(factor, zero);
  v128_t largest = zero;
  for (int half = 0; half < 16; half += 8) {
    const Words old = *(Words *)(block + half), sign = old >> 15;
    const v128_t magnitude = (Words)wasm_i16x8_abs(old) + *(const Words *)rounding;
    // WebAssembly has no 16-bit multiply-high.
    const v128_t a = wasm_u32x4_shr(wasm_i32x4_dot_i16x8(low16(magnitude, zero), low), 16);
    const v128_t b = wasm_u32x4_shr(wasm_i32x4_dot_i16x8(high16(magnitude, zero), high), 16);
    const v128_t quantized = wasm_i16x8_narrow_i32x4(a, b);
    largest = wasm_i16x8_max(largest, quantized);
    *(Words *)(block + half) = ((Words)quantized ^ sign) - sign;
  }
  return largest;
}

void quantize_one(int16_t *block, const int16_t *rounding, const int16_t *factors) {
  quantize(block, rounding, factors);
}

void quantize_four(int16_t *blocks, const int16_t *rounding, const int16_t *factors) {
  for (int block = 0; block < 4; block++) quantize(blocks + 16 * block, rounding, factors);
}

// Also stores the largest magnitude of each block.
void quantize_four_max(int16_t *blocks, const int16_t *rounding, const int16_t *factors,
                       int16_t *largest) {
  v128_t maxima[4];
  for (int block = 0; block < 4; block++) {
    maxima[block] = quantize(blocks + 16 * block, rounding, factors);
  }
  const v128_t a = wasm_i16x8_max(low64(maxima[0], maxima[1]), high64(maxima[0], maxima[1]));
  const v128_t b = wasm_i16x8_max(low64(maxima[2], maxima[3]), high64(maxima[2], maxima[3]));
  const v128_t pairs =
      wasm_i16x8_max(wasm_i32x4_shuffle(a, b, 0, 2, 4, 6), wasm_i32x4_shuffle(a, b, 1, 3, 5, 7));
  const v128_t all = wasm_i32x4_max(wasm_u32x4_shr(pairs, 16),
                                    wasm_v128_and(pairs, wasm_i32x4_const_splat(0xffff)));
  wasm_v128_store64_lane(largest, wasm_i16x8_narrow_i32x4(all, all), 0);
}

// Writes up to eight samples.
void write(uint8_t *to, v128_t words, int32_t count) {
  const v128_t samples = wasm_u8x16_narrow_i16x8(words, words);
  if (count >= 8) {
    wasm_v128_store64_lane(to, samples, 0);
  } else {
    uint8_t all[16];
    wasm_v128_store(all, samples);
    for (int32_t x = 0; x < count; x++) to[x] = all[x];
  }
}

// Half-pel luma interpolation between samples that are `step` apart (8.4.2.2.1).
void half_pel(const uint8_t *from, int32_t pitch, uint8_t *to, int32_t to_pitch, int32_t width,
              int32_t height, int32_t step) {
  for (; height > 0; height--, from += pitch, to += to_pitch) {
    for (int32_t x = 0; x < width; x += 8) {
      Words samples[6];
      for (int tap = 0; tap < 6; tap++) {
        samples[tap] = (Words)wasm_u16x8_load8x8(from + x + (tap - 2) * step);
      }
      const Words sum = samples[0] + samples[5] - 5 * (samples[1] + samples[4]) +
                        20 * (samples[2] + samples[3]);
      write(to + x, (sum + 16) >> 5, width - x);
    }
  }
}

void half_pel_horizontal(const uint8_t *from, int32_t pitch, uint8_t *to, int32_t to_pitch,
                         int32_t width, int32_t height) {
  half_pel(from, pitch, to, to_pitch, width, height, 1);
}

void half_pel_vertical(const uint8_t *from, int32_t pitch, uint8_t *to, int32_t to_pitch,
                       int32_t width, int32_t height) {
  half_pel(from, pitch, to, to_pitch, width, height, pitch);
}

// Chroma motion compensation, in eighths of a sample (8.4.2.2.2).
void mc_chroma(const uint8_t *from, int32_t pitch, uint8_t *to, int32_t to_pitch, int16_t mv_x,
               int16_t mv_y, int32_t width, int32_t height) {
  const int16_t x = mv_x & 7, y = mv_y & 7;
  const int16_t weights[] = {(int16_t)((8 - x) * (8 - y)), (int16_t)(x * (8 - y)),
                             (int16_t)((8 - x) * y), (int16_t)(x * y)};
  for (; height > 0; height--, from += pitch, to += to_pitch) {
    const Words sum = (Words)wasm_u16x8_load8x8(from) * weights[0] +
                      (Words)wasm_u16x8_load8x8(from + 1) * weights[1] +
                      (Words)wasm_u16x8_load8x8(from + pitch) * weights[2] +
                      (Words)wasm_u16x8_load8x8(from + pitch + 1) * weights[3];
    write(to, (sum + 32) >> 6, width);
  }
}

}  // namespace

// These replace functions of the library: `openh264.sh` omits or renames the originals.

#define COMPARE(WIDTH, HEIGHT)                                                               \
  int32_t WelsSampleSad##WIDTH##x##HEIGHT##_c(uint8_t *a, int32_t a_pitch, uint8_t *b,       \
                                              int32_t b_pitch) {                             \
    return sad<WIDTH, HEIGHT>(a, a_pitch, b, b_pitch);                                       \
  }                                                                                          \
  void WelsSampleSadFour##WIDTH##x##HEIGHT##_c(uint8_t *a, int32_t a_pitch, uint8_t *b,      \
                                               int32_t b_pitch, int32_t *sums) {             \
    sad_around<WIDTH, HEIGHT>(a, a_pitch, b, b_pitch, sums);                                 \
  }
COMPARE(16, 16)
COMPARE(16, 8)
COMPARE(8, 16)
COMPARE(8, 8)
COMPARE(8, 4)
COMPARE(4, 8)
COMPARE(4, 4)

// The SAD of each 8x8 block of two pictures, in macroblock order.
void WelsVP::VAACalcSad_c(const uint8_t *a, const uint8_t *b, int32_t width, int32_t height,
                          int32_t pitch, int32_t *total, int32_t *sums) {
  *total = 0;
  for (int32_t y = 0; y + 16 <= height; y += 16) {
    for (int32_t x = 0; x + 16 <= width; x += 16) {
      for (int32_t block = 0; block < 4; block++) {
        const int32_t at = (y + block / 2 * 8) * pitch + x + block % 2 * 8;
        *sums = sad<8, 8>((uint8_t *)a + at, pitch, (uint8_t *)b + at, pitch);
        *total += *sums++;
      }
    }
  }
}

int32_t WelsEnc::InitFunctionPointers(sWelsEncCtx *encoder, SWelsSvcCodingParam *settings,
                                      uint32_t cpu_flags) {
  const int32_t result = InitScalarFunctions(encoder, settings, cpu_flags);
  SWelsFuncPtrList *functions = encoder->pFuncList;
  PSampleSadSatdCostFunc *satds = functions->sSampleDealingFuncs.pfSampleSatd;
  satds[BLOCK_16x16] = satd<16, 16>;
  satds[BLOCK_16x8] = satd<16, 8>;
  satds[BLOCK_8x16] = satd<8, 16>;
  satds[BLOCK_8x8] = satd<8, 8>;
  satds[BLOCK_8x4] = satd<8, 4>;
  satds[BLOCK_4x8] = satd<4, 8>;
  satds[BLOCK_4x4] = satd<4, 4>;
  functions->sMcFuncs.pfLumaHalfpelHor = half_pel_horizontal;
  functions->sMcFuncs.pfLumaHalfpelVer = half_pel_vertical;
  functions->sMcFuncs.pMcChromaFunc = mc_chroma;
  functions->pfDctFourT4 = dct_four;
  functions->pfIDctFourT4 = idct_four;
  functions->pfQuantization4x4 = quantize_one;
  functions->pfQuantizationFour4x4 = quantize_four;
  functions->pfQuantizationFour4x4Max = quantize_four_max;
  DeblockingFunc *deblocking = &functions->pfDeblocking;
  deblocking->pfLumaDeblockingLT4Ver = h264_smooth_luma_rows;
  deblocking->pfLumaDeblockingLT4Hor = h264_smooth_luma_columns;
  deblocking->pfLumaDeblockingEQ4Ver = h264_flatten_luma_rows;
  deblocking->pfLumaDeblockingEQ4Hor = h264_flatten_luma_columns;
  deblocking->pfChromaDeblockingLT4Ver = h264_smooth_chroma_rows;
  deblocking->pfChromaDeblockingLT4Hor = h264_smooth_chroma_columns;
  deblocking->pfChromaDeblockingEQ4Ver = h264_flatten_chroma_rows;
  deblocking->pfChromaDeblockingEQ4Hor = h264_flatten_chroma_columns;
  return result;
}
