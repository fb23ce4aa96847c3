/* The `compute` ABI, version 1: the host functions of a guest.
 *
 * zig cc -target wasm32-freestanding -Os -nostdlib -Wl,--no-entry -s guest.c -o guest.wasm
 *
 * Each call costs gas: a base and a price per byte, so read windows of some kilobytes, not words. A
 * pointer out of range, or a call that the job does not allow, ends the run. */
#ifndef COMPUTE_H
#define COMPUTE_H

#include <stddef.h>
#include <stdint.h>

#define COMPUTE_IMPORT(name) __attribute__((import_module("compute"), import_name(#name))) extern

/* Entry of the guest: `COMPUTE_RUN int32_t run(void) { ... return 0; }`. 0 means success; any other
 * value is the guest's own failure code. */
#define COMPUTE_RUN __attribute__((export_name("run")))

#define COMPUTE_DIGEST_BYTES 32

/* The slice. A read copies up to `len` bytes from `offset` on, and returns their number: less than
 * `len` near the end, and 0 after it. */
COMPUTE_IMPORT(input_len) uint64_t input_len(void);
COMPUTE_IMPORT(input_read) size_t input_read(void *dst, uint64_t offset, size_t len);
/* BLAKE3 of a part of the slice, without copying it. The host already has that of the whole slice. */
COMPUTE_IMPORT(input_blake3) void input_blake3(uint64_t offset, uint64_t len, uint8_t dst[COMPUTE_DIGEST_BYTES]);

/* BLAKE3 of bytes in the guest's memory. */
COMPUTE_IMPORT(blake3) void blake3(const void *ptr, size_t len, uint8_t dst[COMPUTE_DIGEST_BYTES]);
/* The same in parts. Each run has one hasher, and `blake3_finish` resets it. */
COMPUTE_IMPORT(blake3_update) void blake3_update(const void *ptr, size_t len);
COMPUTE_IMPORT(blake3_finish) void blake3_finish(uint8_t dst[COMPUTE_DIGEST_BYTES]);

/* Adds A * B to C, with the vectors of the host's processor. C has `mr` rows of `nr` numbers, each
 * from 1 to 64. For each of `k` steps, A has a column of `mr` numbers, and B a row of `nr`. The
 * bits are those of the plain loop: k ascending, each product and each sum rounded. */
COMPUTE_IMPORT(matmul_tile_f32) void matmul_tile_f32(size_t k, const float *a, size_t mr, const float *b, size_t nr, float *c);

/* Multiplies `rows` rows of weights with `count` vectors, all with `groups` groups of 64 numbers, and
 * writes the products of each vector. Each group of weights has a scale, and each vector has one.
 * At most 1,024 groups, 64 vectors, and 1,048,576 products. The sums of a group are exact, and
 * added as floats in ascending order. */
COMPUTE_IMPORT(matmul_i8) void matmul_i8(size_t groups, const int8_t *weights, const float *scales, size_t rows,
                                         const int16_t *vectors, const float *vector_scales, size_t count,
                                         float *products);

/* Computes up to 8 channels of a convolution, with an activation (docs/design/abi.md). The input
 * needs up to 15 spare elements at its end. */
enum compute_activation { COMPUTE_CLAMP, COMPUTE_HARD_SWISH, COMPUTE_SILU };
struct compute_conv {
    size_t channels, taps, height, width, pitch;
    const float *weights;
    const uint32_t *offsets;
    const float *input;
    size_t input_len;
    float *output;
    size_t output_stride;
    enum compute_activation activation;
    float a, b;
};
COMPUTE_IMPORT(conv_f32) void conv_f32(const struct compute_conv *conv);

/* Runs a transformer decoder whose weights stay in the assets (docs/design/decoder.md), and writes
 * the outputs of the last `outputs` tokens. Returns 0, or why it wrote nothing. */
COMPUTE_IMPORT(decoder_forward) int decoder_forward(const void *graph, size_t graph_len, const uint32_t *tokens,
                                                    size_t count, size_t outputs, float *dst);

/* The same for a graph of version 2. */
COMPUTE_IMPORT(decoder_forward_v2) int decoder_forward_v2(const void *graph, size_t graph_len, const uint32_t *tokens,
                                                          size_t count, size_t outputs, float *dst);

/* The same for a graph of version 3. With the result 2, `dst` gets the number of tokens that fit, as a uint32_t. */
COMPUTE_IMPORT(decoder_forward_v3) int decoder_forward_v3(const void *graph, size_t graph_len, const uint32_t *tokens,
                                                          size_t count, size_t outputs, float *dst);

/* The job's arguments. */
COMPUTE_IMPORT(args_len) uint64_t args_len(void);
COMPUTE_IMPORT(args_read) size_t args_read(void *dst, uint64_t offset, size_t len);

/* Assets of the job, numbered from 0. The length of a missing asset is -1; reading one ends the
 * run. */
COMPUTE_IMPORT(asset_len) int64_t asset_len(uint32_t index);
COMPUTE_IMPORT(asset_read) size_t asset_read(uint32_t index, void *dst, uint64_t offset, size_t len);

/* Appends to the output. */
COMPUTE_IMPORT(output_write) void output_write(const void *ptr, size_t len);

/* Makes these bytes the slice's proof, at most once. Without a commit, the proof is BLAKE3 of the
 * output. */
COMPUTE_IMPORT(proof_commit) void proof_commit(const uint8_t proof[COMPUTE_DIGEST_BYTES]);

/* Logs a line for the operator; the line is not part of the result. C has a function `log`, hence
 * the name. */
COMPUTE_IMPORT(log) void log_line(const char *ptr, size_t len);

#endif
