#!/bin/sh
# Builds libvpx for WASI from Debian's sources. `build.py` runs it in an empty directory:
#
#     libvpx.sh fetch     downloads the sources
#     libvpx.sh build     creates `include` and `lib`; ZIG is the compiler
#
# `libvpx.sh vpxenc` fetches Debian's native encoder of the same version, a reference for tests.
set -eu
here=$(dirname "$(realpath "$0")")
version=1.15.0

# shellcheck source=debian.sh
[ "$1" = build ] || . "$here/debian.sh"

case $1 in
vpxenc)
    debian download libc6 libgcc-s1 libstdc++6 libvpx9 vpx-tools
    for package in ./*.deb; do dpkg -x "$package" debian; done
    libraries=$(echo "$PWD"/debian/usr/lib/*-linux-gnu)
    printf '#!/bin/sh\nexec %s --library-path "%s" "%s" "$@"\n' "$(echo "$libraries"/ld-linux-*)" "$libraries" \
        "$PWD/debian/usr/bin/vpxenc" >vpxenc
    chmod +x vpxenc
    exit
    ;;
fetch)
    debian source --download-only --tar-only libvpx
    debian download libsimde-dev
    sha256sum --check --quiet <<END
a6cfd199c5c567cfa4e6d991ec36690d9af801585b5db959c1494b5b15f821a5  libvpx_$version.orig.tar.xz
5305c07e08d604e56acf27a7bba32e49133456da83ff2f29eb899b5fa2f89625  libvpx_$version-2.1+deb13u1.debian.tar.xz
END
    tar -xf "libvpx_$version.orig.tar.xz"
    tar -xf "libvpx_$version-2.1+deb13u1.debian.tar.xz"
    # Debian's patches have the security fixes.
    xargs -I{} patch -s -p1 -d "libvpx-$version" -i ../debian/patches/{} <debian/patches/series
    dpkg -x libsimde-dev_*.deb simde
    rm -rf apt debian ./*.tar.xz ./*.deb
    exit
    ;;
esac

# Errors unwind with `longjmp`, which WebAssembly implements with exceptions.
flags="-target wasm32-wasi -mcpu=generic+simd128+exception_handling -mllvm -wasm-enable-sjlj -O3 -DNDEBUG -w"
# Inline more than usual, because metering adds overhead to each call.
flags="$flags -mllvm -inline-threshold=700 -fno-sanitize=undefined -ffile-prefix-map=$PWD=/libvpx"
flags="$flags -I$here/simd -I$PWD/simde/usr/include"
mkdir build bin
# Configure for Arm, but compile for WebAssembly. SIMDe's header is precompiled, because it takes
# longer to compile than the Neon files that include it.
cat >bin/cc <<END
#!/bin/bash
pch=()
for option; do
    shift
    case \$option in
    -march=*) continue ;;
    *_neon.c) [ ! -e neon.pch ] || pch=(-include-pch neon.pch) ;;
    esac
    set -- "\$@" "\$option"
done
exec "$ZIG" cc $flags "\${pch[@]}" "\$@"
END
printf '#!/bin/sh\nexec "%s" ar "$@"\n' "$ZIG" >bin/ar
chmod +x bin/*
cd build
export CC="$PWD/../bin/cc" LD="$PWD/../bin/cc" AR="$PWD/../bin/ar" AS=true STRIP=true NM=true
"../libvpx-$version/configure" --target=arm64-linux-gcc --disable-neon_dotprod --disable-neon_i8mm \
    --disable-sve --disable-sve2 --disable-runtime-cpu-detect --disable-multithread --disable-examples \
    --disable-tools --disable-docs --disable-unit-tests --disable-webm-io --disable-libyuv \
    --disable-dependency-tracking --disable-postproc --disable-vp8-encoder --disable-vp9-highbitdepth \
    --size-limit=16384x16384
make -s vp9_rtcd.h vpx_dsp_rtcd.h
# The Neon version of this function assumes 64-bit pointers.
sed -i 's/^#define vp9_diamond_search_sad .*/#define vp9_diamond_search_sad vp9_diamond_search_sad_c/' vp9_rtcd.h
# These use a pairwise multiply-add, which WebAssembly and SSE2 have and Neon lacks.
sed -i -E 's/\b(vpx_fdct[0-9x]+(_1|_rd)?|vpx_variance[0-9x]+|vp9_quantize_fp)_neon\b/\1_sse2/g' ./*_rtcd.h \
    "../libvpx-$version/vp9/encoder/arm/neon/vp9_dct_neon.c"
sed -i 's/\bvpx_convolve8_horiz_neon\b/vpx_convolve8_horiz_wasm/' vpx_dsp_rtcd.h \
    "../libvpx-$version/vpx_dsp/arm/vpx_convolve_neon.c"
options=$(sed -n 's/^CFLAGS *= *//p' libs-arm64-linux-gcc.mk)
# shellcheck disable=SC2086 # several options
"$CC" $options -x c-header "$here/simd/arm_neon.h" -o neon.pch
make -s -j"$(nproc)" libvpx.a
setjmp=$(dirname "$ZIG")/lib/libc/wasi/libc-top-half/musl/src/setjmp/wasm32/rt.c
"$CC" -c "$setjmp" -o setjmp.o
"$CC" -c "$here/libvpx/tag.s" -o tag.o
for source in vpx_dsp/x86/fwd_txfm_sse2 vpx_dsp/x86/variance_sse2 vp9/encoder/x86/vp9_quantize_sse2; do
    # shellcheck disable=SC2086 # several options
    "$CC" $options -I. "-I../libvpx-$version" -c "../libvpx-$version/$source.c" -o "${source##*/}.o"
done
# shellcheck disable=SC2086 # several options
"$CC" $options -I. "-I../libvpx-$version" -c "$here/libvpx/convolve.c" -o convolve.o
"$AR" rcs libvpx.a setjmp.o tag.o convolve.o ./*_sse2.o

cd ..
mkdir -p include lib
mv build/libvpx.a lib
cp -r "libvpx-$version/vpx" include
rm -rf build bin simde "libvpx-$version"
