// Decoders, and the samples of audio frames.

#include "decoder.h"

#include <string.h>

#include <libavutil/intreadwrite.h>

// As in libvpx and libaom.
#define PIXELS_MAX (16384 * 16384)

struct shim_audio_frame {
  int64_t pts;
  uint32_t samples, rate, channels, bits, is_float;
  uint8_t speakers[SPEAKERS_MAX];
};

void shim_close_decoder(struct shim_decoder *decoder) {
  if (!decoder) return;
  avcodec_free_context(&decoder->context);
  av_packet_free(&decoder->packet);
  av_frame_free(&decoder->frame);
  av_frame_free(&decoder->decoded);
  av_free(decoder);
}

// The caller closes the decoder even after a failure.
int shim_open_decoder(const struct shim_parameters *parameters, struct shim_decoder **opened) {
  struct shim_decoder *decoder = *opened = av_mallocz(sizeof *decoder);
  if (!decoder) return AVERROR(ENOMEM);
  AVCodecContext *context = decoder->context = new_context(parameters);
  if (!context || !is_supported(context->codec_id)) return AVERROR_DECODER_NOT_FOUND;
  decoder->packet = av_packet_alloc();
  decoder->frame = av_frame_alloc();
  decoder->decoded = av_frame_alloc();
  if (!decoder->packet || !decoder->frame || !decoder->decoded) return AVERROR(ENOMEM);
  context->thread_count = 1;
  context->pkt_timebase = NANOSECONDS;
  context->max_pixels = PIXELS_MAX;
  // Crop exactly, although the rows are then not aligned.
  context->flags |= AV_CODEC_FLAG_UNALIGNED;
  if (context->codec_id == AV_CODEC_ID_FLAC)
    context->err_recognition = AV_EF_CRCCHECK | AV_EF_EXPLODE;
  // Otherwise the decoder guesses the reordering delay, and drops frames until its guess is right.
  if (context->codec_id == AV_CODEC_ID_H264) context->strict_std_compliance = FF_COMPLIANCE_STRICT;
  return avcodec_open2(context, NULL, NULL);
}

// NULL marks the end of the stream.
int shim_send_packet(struct shim_decoder *decoder, const struct shim_packet *in) {
  if (!in) return avcodec_send_packet(decoder->context, NULL);
  AVPacket *packet = decoder->packet;
  av_packet_unref(packet);
  int error = av_new_packet(packet, in->bytes);
  if (error < 0) return error;
  memcpy(packet->data, in->data, in->bytes);
  packet->pts = in->pts;
  packet->flags = in->is_discarded ? AV_PKT_FLAG_DISCARD : 0;
  if (in->delay || in->padding) {
    uint8_t *skip = av_packet_new_side_data(packet, AV_PKT_DATA_SKIP_SAMPLES, 10);
    if (!skip) return AVERROR(ENOMEM);
    AV_WL32(skip, in->delay);
    AV_WL32(skip + 4, in->padding);
  }
  if (in->new_extradata_bytes) {
    uint8_t *extradata =
        av_packet_new_side_data(packet, AV_PKT_DATA_NEW_EXTRADATA, in->new_extradata_bytes);
    if (!extradata) return AVERROR(ENOMEM);
    memcpy(extradata, in->new_extradata, in->new_extradata_bytes);
  }
  return avcodec_send_packet(decoder->context, packet);
}

int shim_receive_audio(struct shim_decoder *decoder, struct shim_audio_frame *out) {
  AVFrame *frame = decoder->frame;
  int result = frame_result(avcodec_receive_frame(decoder->context, frame));
  if (result != SHIM_FOUND) return result;
  enum AVSampleFormat format = av_get_packed_sample_fmt(frame->format);
  int bits = 8 * av_get_bytes_per_sample(format), raw_bits = decoder->context->bits_per_raw_sample;
  *out = (struct shim_audio_frame){
      .pts = frame->pts,
      .samples = frame->nb_samples,
      .rate = frame->sample_rate,
      .channels = frame->ch_layout.nb_channels,
      .bits = raw_bits > 0 && raw_bits < bits ? raw_bits : bits,
      .is_float = format == AV_SAMPLE_FMT_FLT || format == AV_SAMPLE_FMT_DBL,
  };
  get_speakers(&frame->ch_layout, out->speakers);
  return SHIM_FOUND;
}

// Copies a channel of the last frame, with full scale at -1 and 1.
void shim_read_channel(const struct shim_decoder *decoder, uint32_t channel, double *out) {
  const AVFrame *frame = decoder->frame;
  int is_planar = av_sample_fmt_is_planar(frame->format);
  const void *samples = frame->extended_data[is_planar ? channel : 0];
  int first = is_planar ? 0 : channel, step = is_planar ? 1 : frame->ch_layout.nb_channels;
#define COPY(type, zero, scale)                      \
  for (int at = 0; at < frame->nb_samples; at++)     \
    out[at] = (((const type *)samples)[first + at * step] - zero) * scale;
  switch (av_get_packed_sample_fmt(frame->format)) {
    case AV_SAMPLE_FMT_U8: COPY(uint8_t, 128, 0x1p-7) break;
    case AV_SAMPLE_FMT_S16: COPY(int16_t, 0, 0x1p-15) break;
    case AV_SAMPLE_FMT_S32: COPY(int32_t, 0, 0x1p-31) break;
    case AV_SAMPLE_FMT_FLT: COPY(float, 0, 1.0) break;
    case AV_SAMPLE_FMT_DBL: COPY(double, 0, 1.0) break;
    default: break;
  }
}
