// Demuxing from a reader of the caller.

#include <stdio.h>
#include <string.h>

#include <libavformat/avformat.h>
#include <libavutil/dovi_meta.h>
#include <libavutil/intreadwrite.h>

#include "shim.h"

#define BUFFER_BYTES 65536

struct shim_reader {
  void *state;
  int64_t length;
  // Returns the number of bytes, which is 0 at the end.
  uint32_t (*read)(void *state, int64_t offset, uint8_t *buffer, uint32_t bytes);
};

struct shim_demuxer {
  struct shim_reader reader;
  int64_t offset;
  // Whether an index has named bytes that the file lacks.
  int has_passed_end;
  AVIOContext *io;
  AVFormatContext *format;
  AVPacket *packet;
};

struct shim_track {
  struct shim_parameters parameters;
  // INT64_MIN if unknown.
  int64_t start, duration;
  int64_t frame_duration;
  // A bit for each program that has the track.
  uint64_t programs;
  const char *language;
  // 0 is video, 1 audio, 2 subtitles, and 3 anything else.
  uint32_t kind;
  uint32_t timescale, delay;
  uint32_t pixel_aspect[2];
  // Top, bottom, left and right.
  uint32_t crop[4];
  // The entries a, b, c and d of the display matrix.
  int32_t matrix[4];
  struct shim_color color;
  uint32_t is_supported, is_default, is_intra_only, is_lossless, is_encrypted;
  uint32_t has_alpha, needs_dolby_vision;
  uint8_t speakers[SPEAKERS_MAX];
};

struct shim_status {
  int64_t position;
  const char *format;
  uint32_t tracks, allows_discontinuities, has_passed_end;
};

static int on_read(void *opaque, uint8_t *buffer, int bytes) {
  struct shim_demuxer *demuxer = opaque;
  int count = demuxer->reader.read(demuxer->reader.state, demuxer->offset, buffer, bytes);
  demuxer->offset += count;
  return count ? count : AVERROR_EOF;
}

static int64_t on_seek(void *opaque, int64_t offset, int whence) {
  struct shim_demuxer *demuxer = opaque;
  if (whence == AVSEEK_SIZE) return demuxer->reader.length;
  if (whence != SEEK_SET || offset < 0) return AVERROR(EINVAL);
  demuxer->has_passed_end |= offset > demuxer->reader.length;
  return demuxer->offset = offset;
}

void shim_close_demuxer(struct shim_demuxer *demuxer) {
  if (!demuxer) return;
  avformat_close_input(&demuxer->format);
  if (demuxer->io) av_free(demuxer->io->buffer);
  avio_context_free(&demuxer->io);
  av_packet_free(&demuxer->packet);
  av_free(demuxer);
}

// Reads the header. `format` is empty or a demuxer's name, and `options` is `key=value:key=value`.
// The caller closes the demuxer even after a failure.
int shim_open_demuxer(const struct shim_reader *reader, const char *format, const char *options,
                      struct shim_demuxer **opened) {
  struct shim_demuxer *demuxer = *opened = av_mallocz(sizeof *demuxer);
  if (!demuxer) return AVERROR(ENOMEM);
  demuxer->reader = *reader;
  uint8_t *buffer = av_malloc(BUFFER_BYTES);
  demuxer->io = avio_alloc_context(buffer, BUFFER_BYTES, 0, demuxer, on_read, NULL, on_seek);
  demuxer->packet = av_packet_alloc();
  demuxer->format = avformat_alloc_context();
  if (!buffer || !demuxer->io || !demuxer->packet || !demuxer->format) return AVERROR(ENOMEM);
  const AVInputFormat *found = av_find_input_format(format);
  if (!found && av_probe_input_buffer2(demuxer->io, &found, "", NULL, 0, 0) <= 1)
    return SHIM_NOTHING;
  demuxer->format->pb = demuxer->io;
  AVDictionary *dictionary = NULL;
  av_dict_parse_string(&dictionary, options, "=", ":", 0);
  int error = avformat_open_input(&demuxer->format, "", found, &dictionary);
  av_dict_free(&dictionary);
  return error < 0 ? error : SHIM_FOUND;
}

// Reads the first packets, for the tracks and parameters that the header lacks.
void shim_analyze(struct shim_demuxer *demuxer) {
  avformat_find_stream_info(demuxer->format, NULL);
  demuxer->has_passed_end = 0;
}

void shim_get_status(struct shim_demuxer *demuxer, struct shim_status *status) {
  *status = (struct shim_status){
      .position = avio_tell(demuxer->io),
      .format = demuxer->format->iformat->name,
      .tracks = demuxer->format->nb_streams,
      .allows_discontinuities = !!(demuxer->format->iformat->flags & AVFMT_TS_DISCONT),
      .has_passed_end = demuxer->has_passed_end,
  };
}

static int64_t nanoseconds(int64_t time, const AVStream *stream) {
  return time == AV_NOPTS_VALUE ? time : av_rescale_q(time, stream->time_base, NANOSECONDS);
}

static const void *side_data(const AVStream *stream, enum AVPacketSideDataType type, size_t bytes) {
#if LIBAVFORMAT_VERSION_MAJOR >= 61
  const AVCodecParameters *codec = stream->codecpar;
  const AVPacketSideData *found =
      av_packet_side_data_get(codec->coded_side_data, codec->nb_coded_side_data, type);
  return found && found->size >= bytes ? found->data : NULL;
#else
  size_t size;
  const uint8_t *found = av_stream_get_side_data(stream, type, &size);
  return found && size >= bytes ? found : NULL;
#endif
}

static const char *tag(const AVStream *stream, const char *key) {
  const AVDictionaryEntry *entry = av_dict_get(stream->metadata, key, NULL, 0);
  return entry ? entry->value : "";
}

static uint32_t kind_of(const AVStream *stream) {
  switch (stream->codecpar->codec_type) {
    case AVMEDIA_TYPE_VIDEO:
      return stream->disposition & AV_DISPOSITION_ATTACHED_PIC ? 3 : 0;
    case AVMEDIA_TYPE_AUDIO:
      return 1;
    case AVMEDIA_TYPE_SUBTITLE:
      return 2;
    default:
      return 3;
  }
}

// The programs after the 63rd share the last bit.
static uint64_t programs_of(const AVFormatContext *format, uint32_t index) {
  uint64_t programs = 0;
  for (unsigned number = 0; number < format->nb_programs; number++) {
    const AVProgram *program = format->programs[number];
    for (unsigned at = 0; at < program->nb_stream_indexes; at++)
      if (program->stream_index[at] == index) programs |= UINT64_C(1) << FFMIN(number, 63);
  }
  return programs;
}

void shim_get_track(struct shim_demuxer *demuxer, uint32_t index, struct shim_track *track) {
  const AVStream *stream = demuxer->format->streams[index];
  const AVCodecParameters *codec = stream->codecpar;
  const AVCodecDescriptor *descriptor = avcodec_descriptor_get(codec->codec_id);
  int properties = descriptor ? descriptor->props : 0;
  AVRational rate = stream->avg_frame_rate.num > 0 ? stream->avg_frame_rate : stream->r_frame_rate;
  const AVDOVIDecoderConfigurationRecord *dolby =
      side_data(stream, AV_PKT_DATA_DOVI_CONF, sizeof *dolby);
  *track = (struct shim_track){
      .parameters = {codec->bit_rate, descriptor ? descriptor->name : "unknown", codec->extradata,
                     codec->extradata_size, codec->codec_tag, codec->bits_per_coded_sample,
                     codec->bits_per_raw_sample, codec->width, codec->height, codec->field_order,
                     codec->sample_rate, codec->ch_layout.nb_channels, codec->block_align},
      .start = nanoseconds(stream->start_time, stream),
      .duration = nanoseconds(stream->duration, stream),
      .frame_duration = rate.num > 0 ? av_rescale_q(1, av_inv_q(rate), NANOSECONDS) : 0,
      .programs = programs_of(demuxer->format, index),
      .language = tag(stream, "language"),
      .kind = kind_of(stream),
      .timescale = stream->time_base.den,
      .delay = codec->initial_padding,
      .pixel_aspect = {stream->sample_aspect_ratio.num, stream->sample_aspect_ratio.den},
      .color = {codec->color_primaries, codec->color_trc, codec->color_space, codec->color_range},
      .is_supported = is_supported(codec->codec_id),
      .is_default = !!(stream->disposition & AV_DISPOSITION_DEFAULT),
      .is_intra_only = !!(properties & AV_CODEC_PROP_INTRA_ONLY),
      .is_lossless = (properties & (AV_CODEC_PROP_LOSSLESS | AV_CODEC_PROP_LOSSY)) ==
                     AV_CODEC_PROP_LOSSLESS,
      .is_encrypted = *tag(stream, "enc_key_id") != 0,
      .has_alpha = *tag(stream, "alpha_mode") == '1',
      // Profile 5 has no base layer in ordinary colors.
      .needs_dolby_vision = dolby && dolby->dv_profile == 5,
  };
  get_speakers(&codec->ch_layout, track->speakers);
  const int32_t *matrix = side_data(stream, AV_PKT_DATA_DISPLAYMATRIX, 9 * sizeof *matrix);
  for (int at = 0; matrix && at < 4; at++) track->matrix[at] = matrix[at / 2 * 3 + at % 2];
#if LIBAVCODEC_VERSION_INT >= AV_VERSION_INT(61, 10, 100)
  const uint8_t *crop = side_data(stream, AV_PKT_DATA_FRAME_CROPPING, sizeof track->crop);
  for (int at = 0; crop && at < 4; at++) track->crop[at] = AV_RL32(crop + 4 * at);
#endif
}

// Returns the tag after `previous`, of a track or, for an index of -1, of the file.
const AVDictionaryEntry *shim_next_tag(struct shim_demuxer *demuxer, int32_t index,
                                       const AVDictionaryEntry *previous) {
  const AVFormatContext *format = demuxer->format;
  const AVDictionary *tags = index < 0 ? format->metadata : format->streams[index]->metadata;
  return av_dict_get(tags, "", previous, AV_DICT_IGNORE_SUFFIX);
}

void shim_skip_track(struct shim_demuxer *demuxer, uint32_t index) {
  demuxer->format->streams[index]->discard = AVDISCARD_ALL;
}

// The packet is valid until the next call.
int shim_read_packet(struct shim_demuxer *demuxer, struct shim_packet *out) {
  AVPacket *packet = demuxer->packet;
  av_packet_unref(packet);
  int error = av_read_frame(demuxer->format, packet);
  if (error < 0) return error == AVERROR_EOF ? SHIM_NOTHING : error;
  const AVStream *stream = demuxer->format->streams[packet->stream_index];
  size_t extradata_bytes = 0, skip_bytes = 0;
  const uint8_t *extradata =
      av_packet_get_side_data(packet, AV_PKT_DATA_NEW_EXTRADATA, &extradata_bytes);
  const uint8_t *skip = av_packet_get_side_data(packet, AV_PKT_DATA_SKIP_SAMPLES, &skip_bytes);
  *out = (struct shim_packet){
      .pts = nanoseconds(packet->pts, stream),
      .dts = nanoseconds(packet->dts, stream),
      .duration = nanoseconds(packet->duration, stream),
      .position = packet->pos,
      .data = packet->data,
      .new_extradata = extradata,
      .bytes = packet->size,
      .new_extradata_bytes = extradata_bytes,
      .track = packet->stream_index,
      .delay = skip_bytes >= 8 ? AV_RL32(skip) : 0,
      .padding = skip_bytes >= 8 ? AV_RL32(skip + 4) : 0,
      .is_keyframe = !!(packet->flags & AV_PKT_FLAG_KEY),
      .is_discarded = !!(packet->flags & AV_PKT_FLAG_DISCARD),
      .is_corrupt = !!(packet->flags & AV_PKT_FLAG_CORRUPT),
      .is_encrypted = !!av_packet_get_side_data(packet, AV_PKT_DATA_ENCRYPTION_INFO, NULL),
      .has_palette = !!av_packet_get_side_data(packet, AV_PKT_DATA_PALETTE, NULL),
  };
  return SHIM_FOUND;
}
