// A shim over FFmpeg, with an ABI that does not depend on the libraries' version. The modules link
// FFmpeg 7.1, and the unit tests the system's, from 5.1. `lib/ffmpeg/src/sys.rs` mirrors the types.
// A function that can fail returns a negative error code of FFmpeg. Times are in nanoseconds.

#pragma once

#include <stdint.h>

#include <libavcodec/avcodec.h>

#define NANOSECONDS ((AVRational){1, 1000000000})

// Results of the functions that return a packet or a frame, besides errors.
enum { SHIM_NOTHING, SHIM_FOUND };

// The most channels whose speaker positions are reported.
#define SPEAKERS_MAX 8

struct shim_parameters {
  int64_t bitrate;
  const char *codec;
  const uint8_t *extradata;
  uint32_t extradata_bytes, tag, coded_bits, raw_bits;
  uint32_t width, height, field_order;
  uint32_t rate, channels, block_align;
};

struct shim_packet {
  // INT64_MIN if unknown.
  int64_t pts, dts;
  int64_t duration;
  // Offset in the file at or before the data, or -1.
  int64_t position;
  const uint8_t *data, *new_extradata;
  uint32_t bytes, new_extradata_bytes, track;
  // Samples to drop at the start and at the end.
  uint32_t delay, padding;
  uint32_t is_keyframe, is_discarded, is_corrupt, is_encrypted, has_palette;
};

struct shim_color {
  // Code points of ITU-T H.273.
  uint32_t primaries, transfer, matrix;
  // 0 is unknown, 1 limited and 2 full.
  uint32_t range;
};

int is_supported(enum AVCodecID codec);

// Writes each channel's bit number in a WAV channel mask, or 255.
void get_speakers(const AVChannelLayout *layout, uint8_t speakers[SPEAKERS_MAX]);

// Returns a context that is not opened, or NULL.
AVCodecContext *new_context(const struct shim_parameters *parameters);
