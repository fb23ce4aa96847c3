// A shim over libvpx, with an ABI that does not depend on the library's version. A function that
// can fail returns an error message, or NULL.

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <vpx/vp8cx.h>
#include <vpx/vpx_encoder.h>

// Lower speeds use the good-quality deadline and lookahead.
#define REALTIME_SPEED_MIN 5

struct video_settings {
  uint32_t width, height;
  uint32_t ticks_per_second;
  uint32_t quantizer;
  // Kilobits per second. With 0, the quality is constant.
  uint32_t kbps;
  uint32_t keyframe_distance_max;
  int32_t speed;
  uint32_t color_space;
  uint32_t is_full_range;
};

struct video_packet {
  const uint8_t *data;
  size_t length;
  int64_t time;
  uint32_t is_key;
};

struct video_encoder {
  vpx_codec_ctx_t codec;
  struct video_settings settings;
  vpx_codec_iter_t packets;
};

static const char *message(vpx_codec_ctx_t *codec, vpx_codec_err_t error) {
  if (error == VPX_CODEC_OK) return NULL;
  const char *detail = vpx_codec_error_detail(codec);
  return detail ? detail : vpx_codec_err_to_string(error);
}

const char *video_open_encoder(const struct video_settings *settings,
                               struct video_encoder **opened) {
  struct video_encoder *encoder = calloc(1, sizeof *encoder);
  if (!encoder) return "out of memory";
  *opened = encoder;
  encoder->settings = *settings;
  vpx_codec_iface_t *vp9 = vpx_codec_vp9_cx();
  vpx_codec_enc_cfg_t config;
  vpx_codec_err_t error = vpx_codec_enc_config_default(vp9, &config, 0);
  if (error) return vpx_codec_err_to_string(error);
  config.g_w = settings->width;
  config.g_h = settings->height;
  config.g_timebase.num = 1;
  config.g_timebase.den = (int)settings->ticks_per_second;
  config.g_threads = 1;
  config.rc_end_usage = settings->kbps ? VPX_VBR : VPX_Q;
  if (settings->kbps) config.rc_target_bitrate = settings->kbps;
  config.kf_max_dist = settings->keyframe_distance_max;
  if (settings->speed >= REALTIME_SPEED_MIN) config.g_lag_in_frames = 0;
  error = vpx_codec_enc_init(&encoder->codec, vp9, &config, 0);
  if (!error) error = vpx_codec_control(&encoder->codec, VP8E_SET_CPUUSED, settings->speed);
  if (!error) error = vpx_codec_control(&encoder->codec, VP8E_SET_CQ_LEVEL, settings->quantizer);
  if (!error) {
    error = vpx_codec_control(&encoder->codec, VP9E_SET_COLOR_SPACE, (int)settings->color_space);
  }
  if (!error) {
    error = vpx_codec_control(&encoder->codec, VP9E_SET_COLOR_RANGE, (int)settings->is_full_range);
  }
  return message(&encoder->codec, error);
}

// Without planes, flushes the encoder.
const char *video_encode(struct video_encoder *encoder, const uint8_t *const *planes, int64_t time,
                         uint32_t ticks, int is_key) {
  const struct video_settings *settings = &encoder->settings;
  vpx_image_t image;
  if (planes) {
    // The call sets all fields; the planes themselves need not be contiguous.
    vpx_img_wrap(&image, VPX_IMG_FMT_I420, settings->width, settings->height, 1,
                 (unsigned char *)planes[0]);
    for (int plane = 0; plane < 3; plane++) {
      image.planes[plane] = (unsigned char *)planes[plane];
      image.stride[plane] = (int)(plane ? (settings->width + 1) / 2 : settings->width);
    }
  }
  const unsigned long deadline =
      settings->speed >= REALTIME_SPEED_MIN ? VPX_DL_REALTIME : VPX_DL_GOOD_QUALITY;
  encoder->packets = NULL;
  return message(&encoder->codec, vpx_codec_encode(&encoder->codec, planes ? &image : NULL, time,
                                                   ticks, is_key ? VPX_EFLAG_FORCE_KF : 0, deadline));
}

// Returns 0 if the encoder needs more frames. The data is valid until the next frame is encoded.
int video_next_packet(struct video_encoder *encoder, struct video_packet *packet) {
  const vpx_codec_cx_pkt_t *found;
  while ((found = vpx_codec_get_cx_data(&encoder->codec, &encoder->packets))) {
    if (found->kind != VPX_CODEC_CX_FRAME_PKT) continue;
    packet->data = found->data.frame.buf;
    packet->length = found->data.frame.sz;
    packet->time = found->data.frame.pts;
    packet->is_key = (found->data.frame.flags & VPX_FRAME_IS_KEY) != 0;
    return 1;
  }
  return 0;
}

void video_close_encoder(struct video_encoder *encoder) {
  if (encoder) vpx_codec_destroy(&encoder->codec);
  free(encoder);
}
