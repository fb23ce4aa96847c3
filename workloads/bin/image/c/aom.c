// A function over the encoder of libaom for `src/avif.rs`. Its types are the same with each version
// of the library.

#include <stddef.h>
#include <stdint.h>

#include <aom/aom_encoder.h>
#include <aom/aomcx.h>

struct avif_picture {
  // Luma and two colours, or luma alone: 8 bits with the full range, and rows without gaps.
  const uint8_t *planes[3];
  uint32_t width, height;
  // Without colours, there is one plane. Half the colours are those of 4:2:0.
  uint32_t has_colours, has_half_colours;
};

// From this speed on, libaom searches badly for palettes, which double a picture with a clear sky.
#define SPEED_WITHOUT_PALETTES 8

// Numbers of ITU-T H.273.
enum { UNSPECIFIED = 2, PRIMARIES_BT709 = 1, TRANSFER_SRGB = 13, MATRIX_BT601 = 6 };

static aom_codec_err_t set_up(aom_codec_ctx_t *codec, int has_colours, int quantizer, int speed) {
  const int controls[][2] = {
      {AOME_SET_CPUUSED, speed},
      {AOME_SET_CQ_LEVEL, quantizer},
      {AV1E_SET_ENABLE_PALETTE, speed < SPEED_WITHOUT_PALETTES},
      {AV1E_SET_COLOR_RANGE, AOM_CR_FULL_RANGE},
      {AV1E_SET_COLOR_PRIMARIES, has_colours ? PRIMARIES_BT709 : UNSPECIFIED},
      {AV1E_SET_TRANSFER_CHARACTERISTICS, has_colours ? TRANSFER_SRGB : UNSPECIFIED},
      {AV1E_SET_MATRIX_COEFFICIENTS, has_colours ? MATRIX_BT601 : UNSPECIFIED},
  };
  for (size_t each = 0; each < sizeof controls / sizeof *controls; each++) {
    aom_codec_err_t error = aom_codec_control(codec, controls[each][0], controls[each][1]);
    if (error) return error;
  }
  return AOM_CODEC_OK;
}

// Encodes a picture as one frame, and passes its bytes to `write`, perhaps in parts. The quantizer
// is from 0 to 63, and the speed from 0 to 9. Returns an error of libaom, or 0.
int avif_encode_frame(const struct avif_picture *picture, int quantizer, int speed,
               void (*write)(void *file, const uint8_t *bytes, size_t length), void *file) {
  aom_codec_iface_t *encoder = aom_codec_av1_cx();
  aom_codec_enc_cfg_t config;
  aom_codec_err_t error = aom_codec_enc_config_default(encoder, &config, AOM_USAGE_ALL_INTRA);
  if (error) return error;
  const int shift = !picture->has_colours || picture->has_half_colours;
  config.g_profile = shift ? 0 : 1;
  config.g_w = picture->width;
  config.g_h = picture->height;
  config.g_threads = 1;
  config.g_limit = 1;
  config.rc_end_usage = AOM_Q;
  config.monochrome = !picture->has_colours;

  aom_image_t image = {
      .fmt = shift ? AOM_IMG_FMT_I420 : AOM_IMG_FMT_I444,
      .range = AOM_CR_FULL_RANGE,
      .bit_depth = 8,
      .monochrome = !picture->has_colours,
      .w = picture->width,
      .h = picture->height,
      .d_w = picture->width,
      .d_h = picture->height,
      .x_chroma_shift = shift,
      .y_chroma_shift = shift,
  };
  for (int plane = 0; plane < 3; plane++) {
    image.planes[plane] = (uint8_t *)picture->planes[plane];
    image.stride[plane] = plane ? (picture->width + shift) >> shift : picture->width;
  }

  aom_codec_ctx_t codec;
  if ((error = aom_codec_enc_init(&codec, encoder, &config, 0))) return error;
  error = set_up(&codec, picture->has_colours, quantizer, speed);
  if (!error) error = aom_codec_encode(&codec, &image, 0, 1, 0);
  const aom_codec_cx_pkt_t *packet;
  for (aom_codec_iter_t place = NULL; !error && (packet = aom_codec_get_cx_data(&codec, &place));)
    if (packet->kind == AOM_CODEC_CX_FRAME_PKT)
      write(file, packet->data.frame.buf, packet->data.frame.sz);
  aom_codec_destroy(&codec);
  return error;
}
