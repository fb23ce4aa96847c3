#!/bin/sh
# Builds the decoder or the encoder of libaom for WASI from Debian's sources. `build.py` runs it
# in an empty directory:
#
#     libaom.sh fetch             downloads the sources
#     libaom.sh build decoder     creates `include` and `lib`; ZIG is the compiler
#     libaom.sh build encoder     the same, for 8-bit images
set -eu
here=$(dirname "$(realpath "$0")")
version=3.12.1

if [ "$1" = fetch ]; then
    # shellcheck source=debian.sh
    . "$here/debian.sh"
    debian source --download-only --tar-only aom
    debian download libsimde-dev
    sha256sum --check --quiet <<END
40c929a41b2a59c24319a699c358351422829b3ae646de31b18cbabed0191962  aom_$version.orig.tar.gz
e94efe3356d69b0056dd95746f3cf29551130766b3f3503365e40e9d1c8f8ee7  aom_$version-1+deb13u1.debian.tar.xz
END
    tar -xf "aom_$version.orig.tar.gz"
    tar -xf "aom_$version-1+deb13u1.debian.tar.xz"
    # Debian's patches have the security fixes.
    xargs -I{} patch -s -p1 -d "aom-$version" -i ../debian/patches/{} <debian/patches/series
    dpkg -x libsimde-dev_*.deb simde
    rm -rf apt debian ./*.tar.* ./*.deb
    exit
fi

aom=aom-$version
mkdir -p build/config include lib
# Errors unwind with `longjmp`, which WebAssembly implements with exceptions.
sjlj="-mllvm -wasm-enable-sjlj"
case $2 in
decoder) settings=CONFIG_AV1_ENCODER=0 ;;
encoder)
    settings="CONFIG_AV1_DECODER=0 CONFIG_AV1_HIGHBITDEPTH=0 CONFIG_DENOISE=0"
    # The workload `image` defines a `longjmp` that exits.
    sjlj=
    ;;
esac
# Generate the configuration without CMake: the defaults, for Arm, without threads.
perl -0 -ne 'print "#define $1 $2\n" while /set_aom_\w+_var\(\s*(\w+)\s+(\d+)\b/g' \
    $aom/build/cmake/aom_config_defaults.cmake >build/config/aom_config.h
for setting in AOM_ARCH_AARCH64=1 HAVE_NEON=1 HAVE_UNISTD_H=1 CONFIG_LIBYUV=0 CONFIG_MULTITHREAD=0 \
    CONFIG_RUNTIME_CPU_DETECT=0 CONFIG_WEBM_IO=0 CONFIG_SVT_AV1=0 $settings; do
    sed -i "s/^#define ${setting%=*} .*/#define ${setting%=*} ${setting#*=}/" build/config/aom_config.h
done
printf '#define VERSION_%s\n' 'MAJOR 0' 'MINOR 0' 'PATCH 0' 'EXTRA ""' 'PACKED 0' "STRING \"$version\"" \
    "STRING_NOSP \"$version\"" >build/config/aom_version.h
for header in aom_dsp_rtcd:aom_dsp/aom_dsp_rtcd_defs.pl aom_scale_rtcd:aom_scale/aom_scale_rtcd.pl \
    av1_rtcd:av1/common/av1_rtcd_defs.pl; do
    perl $aom/build/cmake/rtcd.pl --arch=arm64 --disable-arm_crc32 --disable-neon_dotprod --disable-neon_i8mm \
        --disable-sve --disable-sve2 --sym="${header%:*}" --config=build/config/aom_config.h \
        "$aom/${header#*:}" >"build/config/${header%:*}.h"
done

flags="-target wasm32-wasi -mcpu=generic+simd128+exception_handling $sjlj -O3 -DNDEBUG -w"
flags="$flags -fno-sanitize=undefined -ffile-prefix-map=$PWD=/libaom -I$here/simd -I$PWD/simde/usr/include"
flags="$flags -Ibuild -I$aom"
# Precompile SIMDe's header, which takes longer to compile than the Neon files that include it.
# shellcheck disable=SC2086 # several options
"$ZIG" cc $flags -x c-header "$here/simd/arm_neon.h" -o build/neon.pch
coder=$(echo "$2" | tr '[:lower:]' '[:upper:]')
lists="AOM_(?:DSP_COMMON|DSP_$coder|AV1_COMMON|AV1_$coder|MEM|SCALE|UTIL)_(?:SOURCES|INTRIN_NEON)"
# Read CMake's source lists, skipping the blocks of disabled options.
off=$(sed -n 's/^#define \(CONFIG_\w*\) 0$/\1/p' build/config/aom_config.h | paste -s -d '|')
perl -0 -ne "s/^( *)if\\((?:$off)\\)\n.*?^\\1endif\\(\\)//smg;
    for my \$list (/list\\(APPEND (?:$lists)\\b(.*?)\\)/sg) { print \"\$1\\n\" while \$list =~ /AOM_ROOT}\\/(\w[^\"]+\\.c)\"/g }" \
    $aom/aom_*/*.cmake $aom/av1/av1.cmake >build/sources
ls $aom/aom/src/*.c $aom/aom_ports/aarch64_cpudetect.c $aom/aom_*/*_rtcd.c $aom/av1/common/av1_rtcd.c \
    $aom/third_party/fastfeat/*.c $aom/third_party/vector/*.c |
    sed "s|^$aom/||" >>build/sources
xargs -P "$(nproc)" -I{} sh -c 'case $3 in *_neon.c) pch="-include-pch build/neon.pch" ;; esac
    exec "$0" cc $1 $pch -c "$2/$3" -o "build/$(echo "$3" | tr / _).o"' "$ZIG" "$flags" "$aom" {} <build/sources
"$ZIG" ar rcs lib/libaom.a build/*.o
cp -r $aom/aom include
rm -rf build simde "$aom"
