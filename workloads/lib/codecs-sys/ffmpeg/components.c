// The supported decoders and parsers. `ffmpeg.sh` compiles all that are named here, and each module
// links those that its features select.

#include <libavcodec/avcodec.h>

#include "shim/shim.h"

#define AUDIO_DECODERS \
    DECODER(aac, AAC) DECODER(aac_latm, AAC_LATM) DECODER(ac3, AC3) DECODER(eac3, EAC3) \
    DECODER(dca, DTS) DECODER(truehd, TRUEHD) DECODER(mp1float, MP1) DECODER(mp2float, MP2) \
    DECODER(mp3float, MP3) DECODER(opus, OPUS) DECODER(vorbis, VORBIS) DECODER(flac, FLAC) \
    DECODER(alac, ALAC) DECODER(ape, APE) DECODER(wavpack, WAVPACK) DECODER(wmav1, WMAV1) \
    DECODER(wmav2, WMAV2) DECODER(wmapro, WMAPRO) DECODER(amrnb, AMR_NB) DECODER(amrwb, AMR_WB) \
    DECODER(gsm, GSM) DECODER(gsm_ms, GSM_MS) DECODER(nellymoser, NELLYMOSER) \
    DECODER(speex, SPEEX) DECODER(adpcm_g722, ADPCM_G722) DECODER(adpcm_g726, ADPCM_G726) \
    DECODER(adpcm_ima_qt, ADPCM_IMA_QT) DECODER(adpcm_ima_wav, ADPCM_IMA_WAV) \
    DECODER(adpcm_ms, ADPCM_MS) DECODER(adpcm_swf, ADPCM_SWF) DECODER(pcm_alaw, PCM_ALAW) \
    DECODER(pcm_mulaw, PCM_MULAW) DECODER(pcm_bluray, PCM_BLURAY) DECODER(pcm_dvd, PCM_DVD) \
    DECODER(pcm_s8, PCM_S8) DECODER(pcm_u8, PCM_U8) DECODER(pcm_s16be, PCM_S16BE) \
    DECODER(pcm_s16le, PCM_S16LE) DECODER(pcm_s24be, PCM_S24BE) DECODER(pcm_s24le, PCM_S24LE) \
    DECODER(pcm_s32be, PCM_S32BE) DECODER(pcm_s32le, PCM_S32LE) DECODER(pcm_f32be, PCM_F32BE) \
    DECODER(pcm_f32le, PCM_F32LE) DECODER(pcm_f64be, PCM_F64BE) DECODER(pcm_f64le, PCM_F64LE)

#define VIDEO_DECODERS \
    DECODER(h264, H264) DECODER(hevc, HEVC) DECODER(vp8, VP8) DECODER(vp9, VP9) \
    DECODER(mpeg1video, MPEG1VIDEO) DECODER(mpeg2video, MPEG2VIDEO) DECODER(mpeg4, MPEG4) \
    DECODER(h263, H263) DECODER(flv, FLV1) DECODER(msmpeg4v2, MSMPEG4V2) \
    DECODER(msmpeg4v3, MSMPEG4V3) DECODER(wmv1, WMV1) DECODER(wmv2, WMV2) DECODER(wmv3, WMV3) \
    DECODER(vc1, VC1) DECODER(theora, THEORA) DECODER(mjpeg, MJPEG) DECODER(prores, PRORES) \
    DECODER(dnxhd, DNXHD) DECODER(dvvideo, DVVIDEO) DECODER(ffv1, FFV1) DECODER(gif, GIF) \
    DECODER(qtrle, QTRLE) DECODER(rawvideo, RAWVIDEO)

#define AUDIO_PARSERS \
    PARSER(aac) PARSER(aac_latm) PARSER(ac3) PARSER(amr) PARSER(dca) PARSER(flac) PARSER(gsm) \
    PARSER(mlp) PARSER(mpegaudio) PARSER(opus) PARSER(vorbis)

#define VIDEO_PARSERS \
    PARSER(gif) PARSER(h263) PARSER(h264) PARSER(hevc) PARSER(mpeg4video) PARSER(mpegvideo) \
    PARSER(vc1) PARSER(vp3) PARSER(vp8) PARSER(vp9)

int is_supported(enum AVCodecID codec) {
  switch (codec) {
#define DECODER(name, id) case AV_CODEC_ID_##id:
    AUDIO_DECODERS VIDEO_DECODERS
#undef DECODER
    // libaom decodes this one.
    case AV_CODEC_ID_AV1:
      return 1;
    default:
      return 0;
  }
}

// The system's libraries have their own lists.
#ifdef __wasm__

#define DECODER(name, id) extern const struct FFCodec ff_##name##_decoder;
#define PARSER(name) extern const AVCodecParser ff_##name##_parser;
AUDIO_DECODERS VIDEO_DECODERS AUDIO_PARSERS VIDEO_PARSERS
#undef DECODER
#undef PARSER

#define DECODER(name, id) &ff_##name##_decoder,
const struct FFCodec *const codec_list[] = {
#ifdef FFMPEG_AUDIO_DECODERS
    AUDIO_DECODERS
#endif
#ifdef FFMPEG_VIDEO_DECODERS
    VIDEO_DECODERS
#endif
    NULL};

#define PARSER(name) &ff_##name##_parser,
const AVCodecParser *const parser_list[] = {
    AUDIO_PARSERS
#ifdef FFMPEG_VIDEO_PARSERS
    VIDEO_PARSERS
#endif
    NULL};

// Replaces FFmpeg's function, which needs a clock that WASI lacks. No demuxer or decoder calls it.
uint32_t av_get_random_seed(void) { return 0; }

#endif
