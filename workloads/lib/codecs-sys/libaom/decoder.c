// A shim over libaom's decoder, with an ABI that does not depend on the library's version. A
// function that can fail returns an error message, or NULL.

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <aom/aom_decoder.h>
#include <aom/aomdx.h>

struct av1_image {
  const uint8_t *planes[3];
  // In bytes.
  uint32_t strides[3];
  uint32_t width, height;
  // Chroma subsampling, as a shift of the luma dimensions.
  uint32_t chroma_shift_x, chroma_shift_y;
  uint32_t bits, sample_bytes;
  // Code points of ITU-T H.273.
  uint32_t primaries, transfer, matrix, is_full_range;
};

static const char *message(aom_codec_ctx_t *codec, aom_codec_err_t error) {
  if (error == AOM_CODEC_OK) return NULL;
  const char *detail = aom_codec_error_detail(codec);
  return detail ? detail : aom_codec_err_to_string(error);
}

const char *av1_open(aom_codec_ctx_t **opened) {
  aom_codec_ctx_t *codec = *opened = calloc(1, sizeof *codec);
  if (!codec) return "out of memory";
  const aom_codec_dec_cfg_t config = {.threads = 1, .allow_lowbitdepth = 1};
  return message(codec, aom_codec_dec_init(codec, aom_codec_av1_dx(), &config, 0));
}

// Sets the image's width to 0 if the frame is not shown.
const char *av1_decode(aom_codec_ctx_t *codec, const uint8_t *frame, uint32_t length,
                       struct av1_image *image) {
  memset(image, 0, sizeof *image);
  const char *failure = message(codec, aom_codec_decode(codec, frame, length, NULL));
  if (failure) return failure;
  aom_codec_iter_t images = NULL;
  const aom_image_t *found = aom_codec_get_frame(codec, &images);
  if (!found) return NULL;
  for (int plane = 0; plane < 3; plane++) {
    image->planes[plane] = found->planes[plane];
    image->strides[plane] = (uint32_t)found->stride[plane];
  }
  image->width = found->d_w;
  image->height = found->d_h;
  image->chroma_shift_x = found->x_chroma_shift;
  image->chroma_shift_y = found->y_chroma_shift;
  image->bits = found->bit_depth;
  image->sample_bytes = found->fmt & AOM_IMG_FMT_HIGHBITDEPTH ? 2 : 1;
  image->primaries = found->cp;
  image->transfer = found->tc;
  image->matrix = found->mc;
  image->is_full_range = found->range == AOM_CR_FULL_RANGE;
  return NULL;
}

void av1_close(aom_codec_ctx_t *codec) {
  if (codec) aom_codec_destroy(codec);
  free(codec);
}
