// Video frames: deinterlacing, and the samples of any pixel format.

#include <stdio.h>
#include <string.h>

#include <libavfilter/buffersink.h>
#include <libavfilter/buffersrc.h>
#include <libavutil/pixdesc.h>

#include "decoder.h"

struct shim_video_frame {
  int64_t pts;
  // Set for the components that have a plane of 8-bit samples to themselves.
  const uint8_t *planes[3];
  int32_t strides[3];
  uint32_t width, height;
  // Chroma subsampling, as a shift of the luma dimensions.
  uint32_t chroma_shift_x, chroma_shift_y;
  // Y, Cb and Cr, or R, G and B, or gray. Alpha is the last component.
  uint32_t components, bits[4];
  uint32_t pixel_aspect[2];
  struct shim_color color;
  uint32_t is_rgb, has_alpha, is_corrupt;
};

static int is_interlaced(const AVFrame *frame) {
#ifdef AV_FRAME_FLAG_INTERLACED
  return frame->flags & AV_FRAME_FLAG_INTERLACED;
#else
  return frame->interlaced_frame;
#endif
}

// Returns the format that has the components of a packed one, each in a plane, if there is one.
static const AVPixFmtDescriptor *planar_format(const AVPixFmtDescriptor *packed) {
  const uint64_t flags = (packed->flags & ~AV_PIX_FMT_FLAG_BE) | AV_PIX_FMT_FLAG_PLANAR;
  int last = packed->nb_components - 1;
  for (const AVPixFmtDescriptor *format = NULL; (format = av_pix_fmt_desc_next(format));) {
    int fits = format->flags == flags && format->nb_components == packed->nb_components &&
               av_pix_fmt_count_planes(av_pix_fmt_desc_get_id(format)) == last + 1 &&
               format->log2_chroma_w == packed->log2_chroma_w &&
               format->log2_chroma_h == packed->log2_chroma_h;
    for (int at = 0; at <= last; at++)
      fits &= format->comp[at].depth == packed->comp[at].depth && !format->comp[at].shift;
    if (fits) return format;
  }
  return NULL;
}

// Gives each component a plane, as yadif needs. Most uncompressed video is packed, such as UYVY.
static int unpack(AVFrame *frame) {
  const AVPixFmtDescriptor *from = av_pix_fmt_desc_get(frame->format);
  if (!from || av_pix_fmt_count_planes(frame->format) >= from->nb_components) return 0;
  const AVPixFmtDescriptor *to = planar_format(from);
  if (!to) return 0;
  AVFrame *planar = av_frame_alloc();
  uint16_t *row = av_malloc_array(frame->width, sizeof *row);
  int error = AVERROR(ENOMEM);
  if (planar && row) {
    planar->format = av_pix_fmt_desc_get_id(to);
    planar->width = frame->width;
    planar->height = frame->height;
    if ((error = av_frame_get_buffer(planar, 0)) >= 0) error = av_frame_copy_props(planar, frame);
  }
  for (int index = 0; error >= 0 && index < to->nb_components; index++) {
    int is_chroma = index == 1 || index == 2, plane = to->comp[index].plane;
    int width = AV_CEIL_RSHIFT(frame->width, is_chroma ? to->log2_chroma_w : 0);
    int height = AV_CEIL_RSHIFT(frame->height, is_chroma ? to->log2_chroma_h : 0);
    // Writing a row only sets bits.
    memset(planar->data[plane], 0, (size_t)planar->linesize[plane] * height);
    for (int y = 0; y < height; y++) {
      const uint8_t **planes = (const uint8_t **)frame->data;
      av_read_image_line2(row, planes, frame->linesize, from, 0, y, index, width, 0, 2);
      av_write_image_line2(row, planar->data, planar->linesize, to, 0, y, index, width, 2);
    }
  }
  av_frame_unref(frame);
  if (error >= 0) av_frame_move_ref(frame, planar);
  av_frame_free(&planar);
  av_free(row);
  return error;
}

void shim_close_deinterlacer(struct shim_decoder *decoder) { avfilter_graph_free(&decoder->graph); }

static int add_filter(struct shim_decoder *decoder, AVFilterContext **added, const char *name,
                      const char *options) {
  const AVFilter *filter = avfilter_get_by_name(name);
  return avfilter_graph_create_filter(added, filter, name, options, NULL, decoder->graph);
}

// Leaves no graph if yadif does not support the pixel format.
static void open_deinterlacer(struct shim_decoder *decoder, const AVFrame *frame) {
  if (!(decoder->graph = avfilter_graph_alloc())) return;
  decoder->graph->nb_threads = 1;
  decoder->width = frame->width;
  decoder->height = frame->height;
  decoder->format = frame->format;
  char format[100];
  snprintf(format, sizeof format, "video_size=%dx%d:pix_fmt=%d:time_base=1/1", frame->width,
           frame->height, frame->format);
  AVFilterContext *yadif;
  if (add_filter(decoder, &decoder->source, "buffer", format) < 0 ||
      add_filter(decoder, &yadif, "yadif", "deint=interlaced") < 0 ||
      add_filter(decoder, &decoder->sink, "buffersink", NULL) < 0 ||
      avfilter_link(decoder->source, 0, yadif, 0) < 0 ||
      avfilter_link(yadif, 0, decoder->sink, 0) < 0 ||
      avfilter_graph_config(decoder->graph, NULL) < 0)
    shim_close_deinterlacer(decoder);
}

// From the first interlaced frame on, all frames pass the deinterlacer, until their format changes.
static int receive_progressive(struct shim_decoder *decoder) {
  AVFrame *decoded = decoder->decoded;
  av_frame_unref(decoder->frame);
  for (;;) {
    int error = 0;
    if (decoder->graph) {
      error = av_buffersink_get_frame(decoder->sink, decoder->frame);
      // yadif counts time in fields.
      if (error >= 0) decoder->frame->pts /= 2;
      if (error == AVERROR_EOF) shim_close_deinterlacer(decoder);
      else if (error != AVERROR(EAGAIN)) return error;
    }
    error = decoded->buf[0] ? 0 : avcodec_receive_frame(decoder->context, decoded);
    if (error < 0 && !(error == AVERROR_EOF && decoder->graph)) return error;
    if (error >= 0 && (decoder->graph || is_interlaced(decoded)) && (error = unpack(decoded)) < 0)
      return error;
    if (!decoder->graph && is_interlaced(decoded)) open_deinterlacer(decoder, decoded);
    if (!decoder->graph) {
      av_frame_move_ref(decoder->frame, decoded);
      return 0;
    }
    int fits = error >= 0 && decoded->width == decoder->width &&
               decoded->height == decoder->height && decoded->format == decoder->format;
    if ((error = av_buffersrc_add_frame(decoder->source, fits ? decoded : NULL)) < 0) {
      av_frame_unref(decoded);
      shim_close_deinterlacer(decoder);
      return error;
    }
  }
}

int shim_receive_video(struct shim_decoder *decoder, struct shim_video_frame *out) {
  int result = frame_result(receive_progressive(decoder));
  if (result != SHIM_FOUND) return result;
  const AVFrame *frame = decoder->frame;
  const AVPixFmtDescriptor *format = av_pix_fmt_desc_get(frame->format);
  const uint64_t unsupported = AV_PIX_FMT_FLAG_PAL | AV_PIX_FMT_FLAG_BAYER | AV_PIX_FMT_FLAG_FLOAT;
  if (!format || format->flags & unsupported) return AVERROR_PATCHWELCOME;
  *out = (struct shim_video_frame){
      .pts = frame->pts,
      .width = frame->width,
      .height = frame->height,
      .chroma_shift_x = format->log2_chroma_w,
      .chroma_shift_y = format->log2_chroma_h,
      .components = format->nb_components,
      .pixel_aspect = {frame->sample_aspect_ratio.num, frame->sample_aspect_ratio.den},
      .color = {frame->color_primaries, frame->color_trc, frame->colorspace, frame->color_range},
      .is_rgb = !!(format->flags & AV_PIX_FMT_FLAG_RGB),
      .has_alpha = !!(format->flags & AV_PIX_FMT_FLAG_ALPHA),
      .is_corrupt = frame->decode_error_flags || frame->flags & AV_FRAME_FLAG_CORRUPT,
  };
  for (int index = 0; index < format->nb_components; index++) {
    const AVComponentDescriptor *component = &format->comp[index];
    out->bits[index] = component->depth;
    if (index < 3 && component->depth == 8 && component->step == 1) {
      out->planes[index] = frame->data[component->plane];
      out->strides[index] = frame->linesize[component->plane];
    }
  }
  return SHIM_FOUND;
}

// Copies the first `width` samples of a row of the last frame.
void shim_read_row(const struct shim_decoder *decoder, uint32_t index, uint32_t row, uint32_t width,
                   uint16_t *out) {
  const AVFrame *frame = decoder->frame;
  const AVPixFmtDescriptor *format = av_pix_fmt_desc_get(frame->format);
  const AVComponentDescriptor *component = &format->comp[index];
  int is_planar = (format->flags & (AV_PIX_FMT_FLAG_PLANAR | AV_PIX_FMT_FLAG_BE)) ==
                  AV_PIX_FMT_FLAG_PLANAR;
  if (is_planar && component->step == 2 && component->depth > 8 && !component->shift) {
    ptrdiff_t stride = frame->linesize[component->plane];
    memcpy(out, frame->data[component->plane] + (ptrdiff_t)row * stride, 2 * width);
  } else {
    const uint8_t **planes = (const uint8_t **)frame->data;
    av_read_image_line2(out, planes, frame->linesize, format, 0, row, index, width, 0, 2);
  }
}
