// The state that the audio and the video decoder share.

#pragma once

#include <libavfilter/avfilter.h>

#include "shim.h"

struct shim_decoder {
  AVCodecContext *context;
  AVPacket *packet;
  // The frame that the caller reads.
  AVFrame *frame;
  // For video: a decoded frame on its way to the deinterlacer, and the format of the deinterlacer.
  AVFrame *decoded;
  AVFilterGraph *graph;
  AVFilterContext *source, *sink;
  int width, height, format;
};

// Converts the result of a function that returns a frame.
static inline int frame_result(int error) {
  if (error == AVERROR(EAGAIN) || error == AVERROR_EOF) return SHIM_NOTHING;
  return error < 0 ? error : SHIM_FOUND;
}
