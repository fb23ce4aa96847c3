// A shim over libaom's encoder, with an ABI that does not depend on the library's version.

#include <stddef.h>
#include <stdint.h>

#include <aom/aom_encoder.h>
#include <aom/aomcx.h>

struct avif_frame {
  // Luma and two chroma planes, or luma alone: 8 bits, full range, no row padding.
  const uint8_t *planes[3];
  uint32_t width, height;
  // Subsampled chroma is 4:2:0, and otherwise 4:4:4.
  uint32_t has_chroma, is_subsampled;
};

// From this speed on, libaom's palette search is poor and doubles the size of a clear sky.
#define SPEED_WITHOUT_PALETTES 8

// Code points of ITU-T H.273.
enum { UNSPECIFIED = 2, PRIMARIES_BT709 = 1, TRANSFER_SRGB = 13, MATRIX_BT601 = 6 };

static aom_codec_err_t configure(aom_codec_ctx_t *codec, int has_chroma, int quantizer, int speed) {
  const int controls[][2] = {
      {AOME_SET_CPUUSED, speed},
      {AOME_SET_CQ_LEVEL, quantizer},
      {AV1E_SET_ENABLE_PALETTE, speed < SPEED_WITHOUT_PALETTES},
      {AV1E_SET_COLOR_RANGE, AOM_CR_FULL_RANGE},
      {AV1E_SET_COLOR_PRIMARIES, has_chroma ? PRIMARIES_BT709 : UNSPECIFIED},
      {AV1E_SET_TRANSFER_CHARACTERISTICS, has_chroma ? TRANSFER_SRGB : UNSPECIFIED},
      {AV1E_SET_MATRIX_COEFFICIENTS, has_chroma ? MATRIX_BT601 : UNSPECIFIED},
  };
  for (size_t each = 0; each < sizeof controls / sizeof *controls; each++) {
    aom_codec_err_t error = aom_codec_control(codec, controls[each][0], controls[each][1]);
    if (error) return error;
  }
  return AOM_CODEC_OK;
}

// Encodes an image as one frame, and passes its bytes to `write` in one or more calls. The
// quantizer is 0 to 63, and the speed 0 to 9. Returns libaom's error code, or 0.
int avif_encode_frame(const struct avif_frame *frame, int quantizer, int speed,
                      void (*write)(void *file, const uint8_t *bytes, size_t length), void *file) {
  aom_codec_iface_t *encoder = aom_codec_av1_cx();
  aom_codec_enc_cfg_t config;
  aom_codec_err_t error = aom_codec_enc_config_default(encoder, &config, AOM_USAGE_ALL_INTRA);
  if (error) return error;
  const int shift = !frame->has_chroma || frame->is_subsampled;
  config.g_profile = shift ? 0 : 1;
  config.g_w = frame->width;
  config.g_h = frame->height;
  config.g_threads = 1;
  config.g_limit = 1;
  config.rc_end_usage = AOM_Q;
  config.monochrome = !frame->has_chroma;

  aom_image_t image = {
      .fmt = shift ? AOM_IMG_FMT_I420 : AOM_IMG_FMT_I444,
      .range = AOM_CR_FULL_RANGE,
      .bit_depth = 8,
      .monochrome = !frame->has_chroma,
      .w = frame->width,
      .h = frame->height,
      .d_w = frame->width,
      .d_h = frame->height,
      .x_chroma_shift = shift,
      .y_chroma_shift = shift,
  };
  for (int plane = 0; plane < 3; plane++) {
    image.planes[plane] = (uint8_t *)frame->planes[plane];
    image.stride[plane] = plane ? (frame->width + shift) >> shift : frame->width;
  }

  aom_codec_ctx_t codec;
  if ((error = aom_codec_enc_init(&codec, encoder, &config, 0))) return error;
  error = configure(&codec, frame->has_chroma, quantizer, speed);
  if (!error) error = aom_codec_encode(&codec, &image, 0, 1, 0);
  const aom_codec_cx_pkt_t *packet;
  for (aom_codec_iter_t iter = NULL; !error && (packet = aom_codec_get_cx_data(&codec, &iter));)
    if (packet->kind == AOM_CODEC_CX_FRAME_PKT)
      write(file, packet->data.frame.buf, packet->data.frame.sz);
  aom_codec_destroy(&codec);
  return error;
}
