#!/bin/sh
# Builds FFmpeg's libraries for WASI from Debian's sources, in their LGPL configuration. `build.py`
# runs it in an empty directory:
#
#     ffmpeg.sh fetch     downloads the sources
#     ffmpeg.sh build     creates `include` and `lib`; ZIG is the compiler
set -eu
here=$(dirname "$(realpath "$0")")
version=7.1.6

if [ "$1" = fetch ]; then
    # shellcheck source=debian.sh
    . "$here/debian.sh"
    debian source --download-only --tar-only ffmpeg
    sha256sum --check --quiet <<END
d1406dea139dba8b99409d78222272fe25fe30cc5dad7e11c70874f45e4ed17f  ffmpeg_$version.orig.tar.xz
END
    tar -xf "ffmpeg_$version.orig.tar.xz"
    rm -rf apt ./*.tar.xz*
    exit
fi

# Prints the names of the decoders or parsers in `components.c`, separated by commas.
components() {
    grep -o "$1([a-z0-9_]*" "$here/ffmpeg/components.c" | cut -d'(' -f2 | grep -vx name | sort -u |
        paste -sd,
}
demuxers=aac,ac3,aiff,amr,ape,asf,au,avi,caf,dts,dv,eac3,flac,flv,gif,h264,hevc,ivf,loas,matroska
demuxers=$demuxers,mov,mp3,mpegps,mpegts,mpegvideo,mxf,ogg,w64,wav,wv,yuv4mpegpipe

# The libraries record their configuration, so it names no directory.
mkdir bin
flags="-target wasm32-wasi -mcpu=generic+simd128 -g0 -fno-sanitize=undefined"
printf '#!/bin/sh\nexec "%s" cc %s "$@"\n' "$ZIG" "$flags" >bin/wasi-cc
printf '#!/bin/sh\nexec "%s" ar "$@"\n' "$ZIG" >bin/wasi-ar
chmod +x bin/*
prefix=$PWD
PATH=$prefix/bin:$PATH
cd "ffmpeg-$version"
./configure --prefix=/ --enable-cross-compile --target-os=none --arch=wasm32 --cc=wasi-cc \
    --ar=wasi-ar --ranlib=true --nm=true --strip=true --pkg-config=false --optflags=-O2 \
    --disable-asm --disable-pthreads --disable-runtime-cpudetect --disable-autodetect \
    --disable-network --disable-programs --disable-doc --disable-debug --disable-iamf \
    --disable-avdevice --disable-postproc --disable-swscale --disable-everything \
    --enable-demuxer="$demuxers" --enable-decoder="$(components DECODER)" \
    --enable-parser="$(components PARSER)" --enable-bsf=extract_extradata --enable-filter=yadif
# WASI has neither temporary files nor memory maps.
sed -i 's/tempnam([^)]*)/NULL/' libavutil/file_open.c
sed -i -E 's/(HAVE_MMAP|HAVE_MKSTEMP) 1/\1 0/' config.h
# Each module links its own lists, from `components.c`.
echo 'extern const FFCodec *const codec_list[];' >libavcodec/codec_list.c
echo 'extern const AVCodecParser *const parser_list[];' >libavcodec/parser_list.c
# Only the decoders need speed.
echo 'libavformat/%.o libavutil/%.o: CFLAGS += -Os' >>ffbuild/config.mak
echo 'libavutil/tx_float.o: CFLAGS += -O2' >>ffbuild/config.mak
make -s -j"$(nproc)" install-libs install-headers DESTDIR="$prefix"

cd "$prefix"
rm -rf bin lib/pkgconfig "ffmpeg-$version"
