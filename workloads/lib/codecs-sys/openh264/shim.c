// A shim over OpenH264's encoder, with an ABI that does not depend on the library's version.

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <wels/codec_api.h>

// The C header omits the last parameter of this C++ method, and WebAssembly checks signatures.
typedef int (*force_intra_frame)(ISVCEncoder *, bool is_idr, int layer);
#define ALL_LAYERS -1

struct h264_settings {
  uint32_t width, height;
  uint32_t keyframe_distance_max;
  // 0, the fastest, to 2.
  uint32_t complexity;
  // Code points of ITU-T H.273.
  uint32_t primaries, transfer, matrix, is_full_range;
};

struct h264_encoder {
  ISVCEncoder *codec;
  struct h264_settings settings;
  SFrameBSInfo frame;
};

// Returns 0 if the library rejects the settings.
int h264_open(const struct h264_settings *settings, struct h264_encoder **opened) {
  struct h264_encoder *encoder = calloc(1, sizeof *encoder);
  if (!encoder) return 0;
  *opened = encoder;
  encoder->settings = *settings;
  if (WelsCreateSVCEncoder(&encoder->codec)) return 0;
  int log = WELS_LOG_QUIET;
  (*encoder->codec)->SetOption(encoder->codec, ENCODER_OPTION_TRACE_LEVEL, &log);
  SEncParamExt config;
  (*encoder->codec)->GetDefaultParams(encoder->codec, &config);
  config.iUsageType = CAMERA_VIDEO_REAL_TIME;
  config.iPicWidth = (int)settings->width;
  config.iPicHeight = (int)settings->height;
  // Without a bitrate, the frame rate only selects the level, which the muxer corrects.
  config.fMaxFrameRate = 30;
  config.iRCMode = RC_OFF_MODE;
  config.iComplexityMode = (ECOMPLEXITY_MODE)settings->complexity;
  config.uiIntraPeriod = settings->keyframe_distance_max;
  config.eSpsPpsIdStrategy = CONSTANT_ID;
  config.iEntropyCodingModeFlag = 1;
  config.iMultipleThreadIdc = 1;
  config.bEnableFrameSkip = false;
  config.bEnableAdaptiveQuant = false;
  config.bEnableBackgroundDetection = false;
  SSpatialLayerConfig *layer = &config.sSpatialLayers[0];
  layer->iVideoWidth = config.iPicWidth;
  layer->iVideoHeight = config.iPicHeight;
  layer->fFrameRate = config.fMaxFrameRate;
  layer->uiProfileIdc = PRO_MAIN;
  layer->sSliceArgument.uiSliceMode = SM_SINGLE_SLICE;
  layer->bVideoSignalTypePresent = true;
  layer->uiVideoFormat = VF_UNDEF;
  layer->bFullRange = settings->is_full_range != 0;
  layer->bColorDescriptionPresent = true;
  layer->uiColorPrimaries = (unsigned char)settings->primaries;
  layer->uiTransferCharacteristics = (unsigned char)settings->transfer;
  layer->uiColorMatrix = (unsigned char)settings->matrix;
  return !(*encoder->codec)->InitializeExt(encoder->codec, &config);
}

// Encodes one picture to one frame, which is a keyframe if `is_key` is set before or after the
// call. Returns 0 if the library rejects the picture.
int h264_encode(struct h264_encoder *encoder, const uint8_t *const *planes, int64_t time_ms,
                uint32_t quantizer, uint32_t *is_key) {
  ISVCEncoder *codec = encoder->codec;
  SEncParamExt config;
  if ((*codec)->GetOption(codec, ENCODER_OPTION_SVC_ENCODE_PARAM_EXT, &config)) return 0;
  config.sSpatialLayers[0].iDLayerQp = (int)quantizer;
  if ((*codec)->SetOption(codec, ENCODER_OPTION_SVC_ENCODE_PARAM_EXT, &config)) return 0;
  force_intra_frame force = (force_intra_frame)(void (*)(void))(*codec)->ForceIntraFrame;
  if (*is_key) force(codec, true, ALL_LAYERS);
  SSourcePicture picture;
  memset(&picture, 0, sizeof picture);
  picture.iColorFormat = videoFormatI420;
  picture.iPicWidth = (int)encoder->settings.width;
  picture.iPicHeight = (int)encoder->settings.height;
  picture.uiTimeStamp = time_ms;
  for (int plane = 0; plane < 3; plane++) {
    picture.pData[plane] = (unsigned char *)planes[plane];
    picture.iStride[plane] = picture.iPicWidth >> (plane > 0);
  }
  memset(&encoder->frame, 0, sizeof encoder->frame);
  if ((*codec)->EncodeFrame(codec, &picture, &encoder->frame)) return 0;
  *is_key = encoder->frame.eFrameType == videoFrameTypeIDR;
  return 1;
}

// Returns the length of a NAL unit of the last frame, with its start code, or 0 after the last one.
// The data is valid until the next picture is encoded.
uint32_t h264_unit(const struct h264_encoder *encoder, uint32_t index, const uint8_t **data) {
  for (int number = 0; number < encoder->frame.iLayerNum; number++) {
    const SLayerBSInfo *layer = &encoder->frame.sLayerInfo[number];
    const uint8_t *at = layer->pBsBuf;
    for (int unit = 0; unit < layer->iNalCount; unit++) {
      *data = at;
      if (index-- == 0) return (uint32_t)layer->pNalLengthInByte[unit];
      at += layer->pNalLengthInByte[unit];
    }
  }
  return 0;
}

void h264_close(struct h264_encoder *encoder) {
  if (encoder && encoder->codec) {
    (*encoder->codec)->Uninitialize(encoder->codec);
    WelsDestroySVCEncoder(encoder->codec);
  }
  free(encoder);
}
