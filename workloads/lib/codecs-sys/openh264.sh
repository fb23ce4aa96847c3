#!/bin/sh
# Builds the encoder of OpenH264 for WASI from Debian's sources. `build.py` runs it in an empty
# directory:
#
#     openh264.sh fetch     downloads the sources
#     openh264.sh build     creates `include` and `lib`; ZIG is the compiler
#
# `openh264.sh openh264.so` links `openh264/shim.c` with Debian's native library of the same
# version, a reference for tests.
set -eu
here=$(dirname "$(realpath "$0")")
version=2.6.0

# shellcheck source=debian.sh
[ "$1" = build ] || . "$here/debian.sh"

if [ "$1" = openh264.so ]; then
    debian download libopenh264-8 libopenh264-dev
    for package in ./*.deb; do dpkg -x "$package" debian; done
    library=$(echo "$PWD"/debian/usr/lib/*-linux-gnu/libopenh264.so.8)
    cc -shared -fPIC -O1 -Idebian/usr/include "$here/openh264/shim.c" "$library" "-Wl,-rpath,${library%/*}" -o "$1"
    exit
fi

if [ "$1" = fetch ]; then
    debian source --download-only --tar-only openh264
    sha256sum --check --quiet <<END
52fc65775e03abe70f3f453c3c57fa7b31c71fe240de84da53d75f2ddc7dd519  openh264_$version+dfsg.orig.tar.xz
END
    tar -xf "openh264_$version+dfsg.orig.tar.xz"
    rm -rf apt ./*.tar.xz
    exit
fi

codec=openh264-$version/codec
# WASI has no threads, so `single_thread.cpp` replaces the thread library. `simd.cpp` replaces
# `sad_common.cpp` and the two functions that are renamed here.
sources=$(find $codec/common/src $codec/encoder $codec/processing -name '*.cpp' ! -name WelsThreadLib.cpp \
    ! -name DllEntry.cpp ! -name sad_common.cpp)
sed -i 's/\bInitFunctionPointers\b/InitScalarFunctions/' $codec/encoder/core/src/encoder.cpp
sed -i 's/\bVAACalcSad_c\b/VAACalcSadScalar_c/' $codec/processing/src/vaacalc/vaacalcfuncs.cpp
includes=$(find $codec -type d ! -path '*/decoder*' ! -path '*/build*' -printf '-I%p ')
flags="-target wasm32-wasi -mcpu=generic+simd128 -O3 -DNDEBUG -w -fno-exceptions -fno-rtti -fno-threadsafe-statics"
# Inline more than usual, because metering adds overhead to each call.
flags="$flags -mllvm -inline-threshold=700 -D_WASI_EMULATED_SIGNAL -fno-sanitize=undefined"
flags="$flags -ffile-prefix-map=$PWD=/openh264 -ffile-prefix-map=$here=/openh264"
mkdir -p build include lib
# shellcheck disable=SC2086 # several options
printf '%s\n' $sources "$here/openh264/single_thread.cpp" "$here/openh264/simd.cpp" |
    xargs -P "$(nproc)" -I{} sh -c '"$0" c++ $1 -c "$2" -o "build/$(basename "$2").o"' "$ZIG" "$flags $includes" {}
"$ZIG" ar rcs lib/libopenh264.a build/*.o
cp -r $codec/api/wels include
rm -rf build "openh264-$version"
