// Logging, codec contexts and parsers.

#include <stdio.h>
#include <string.h>

#include <libavformat/avformat.h>

#include "shim.h"

#ifdef __wasm__
#define THREAD_LOCAL
#else
#define THREAD_LOCAL _Thread_local
#endif

// FFmpeg reports much damage only in its log.
static THREAD_LOCAL char first_error[200];
static THREAD_LOCAL int64_t damage_position = -1;

static void on_log(void *object, int level, const char *format, va_list arguments) {
  if (level > AV_LOG_ERROR) return;
  const AVFormatContext *demuxer = object;
  int is_demuxer = object && !strcmp((*(const AVClass **)object)->class_name, "AVFormatContext");
  if (is_demuxer && demuxer->pb && damage_position < 0) damage_position = avio_tell(demuxer->pb);
  if (!first_error[0]) vsnprintf(first_error, sizeof first_error, format, arguments);
}

void shim_clear_log(void) {
  av_log_set_callback(on_log);
  first_error[0] = 0;
  damage_position = -1;
}

// Returns the offset in the file at which a demuxer has logged an error, or -1.
int64_t shim_damage_position(void) { return damage_position; }

// Returns the first error in the log, or else the description of `error`.
const char *shim_message(int error) {
  if (!first_error[0]) av_strerror(error, first_error, sizeof first_error);
  return first_error;
}

void get_speakers(const AVChannelLayout *layout, uint8_t speakers[SPEAKERS_MAX]) {
  for (int index = 0; index < SPEAKERS_MAX; index++) {
    int speaker = av_channel_layout_channel_from_index(layout, index);
    speakers[index] = speaker >= 0 && speaker <= AV_CHAN_TOP_BACK_RIGHT ? speaker : 255;
  }
}

AVCodecContext *new_context(const struct shim_parameters *parameters) {
  const AVCodecDescriptor *codec = avcodec_descriptor_get_by_name(parameters->codec);
  AVCodecContext *context = codec ? avcodec_alloc_context3(avcodec_find_decoder(codec->id)) : NULL;
  if (!context) return NULL;
  context->codec_type = codec->type;
  context->codec_id = codec->id;
  context->codec_tag = parameters->tag;
  context->bit_rate = parameters->bitrate;
  context->bits_per_coded_sample = parameters->coded_bits;
  context->bits_per_raw_sample = parameters->raw_bits;
  context->width = parameters->width;
  context->height = parameters->height;
  // Uncompressed frames have no header that says whether they are interlaced.
  if (parameters->field_order <= AV_FIELD_BT) context->field_order = parameters->field_order;
  context->sample_rate = parameters->rate;
  context->ch_layout.nb_channels = parameters->channels;
  context->block_align = parameters->block_align;
  if (parameters->extradata_bytes) {
    context->extradata = av_mallocz(parameters->extradata_bytes + AV_INPUT_BUFFER_PADDING_SIZE);
    if (!context->extradata) {
      avcodec_free_context(&context);
      return NULL;
    }
    memcpy(context->extradata, parameters->extradata, parameters->extradata_bytes);
    context->extradata_size = parameters->extradata_bytes;
  }
  return context;
}

struct shim_parser {
  AVCodecParserContext *parser;
  AVCodecContext *context;
  uint8_t *padded;
  unsigned padded_bytes;
};

struct shim_picture_header {
  int64_t duration;
  uint32_t width, height;
  int32_t order_count;
  // 1 is the top field, 2 the bottom field, and 0 a frame.
  uint32_t field;
  uint32_t is_b_frame;
};

void shim_close_parser(struct shim_parser *parser) {
  av_parser_close(parser->parser);
  avcodec_free_context(&parser->context);
  av_free(parser->padded);
  av_free(parser);
}

// Returns NULL if the codec has no parser.
struct shim_parser *shim_open_parser(const struct shim_parameters *parameters) {
  struct shim_parser *parser = av_mallocz(sizeof *parser);
  if (!parser) return NULL;
  parser->context = new_context(parameters);
  if (parser->context) parser->parser = av_parser_init(parser->context->codec_id);
  if (!parser->parser) {
    shim_close_parser(parser);
    return NULL;
  }
  parser->parser->flags |= PARSER_FLAG_COMPLETE_FRAMES;
  return parser;
}

void shim_parse(struct shim_parser *parser, const uint8_t *frame, uint32_t bytes,
                struct shim_picture_header *header) {
  AVCodecParserContext *found = parser->parser;
  av_fast_padded_malloc(&parser->padded, &parser->padded_bytes, bytes);
  if (!parser->padded) return;
  memcpy(parser->padded, frame, bytes);
  uint8_t *rest;
  int rest_bytes;
  av_parser_parse2(found, parser->context, &rest, &rest_bytes, parser->padded, bytes,
                   AV_NOPTS_VALUE, AV_NOPTS_VALUE, -1);
  AVRational rate = parser->context->framerate;
  *header = (struct shim_picture_header){
      .duration = rate.num > 0 && rate.den > 0 ? av_rescale_q(1, av_inv_q(rate), NANOSECONDS) : 0,
      .width = found->width,
      .height = found->height,
      .order_count = found->output_picture_number,
      .field = found->picture_structure % AV_PICTURE_STRUCTURE_FRAME,
      .is_b_frame = found->pict_type == AV_PICTURE_TYPE_B,
  };
}
