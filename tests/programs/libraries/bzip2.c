// A target for libFuzzer that rejects all but valid bzip2 files. It allocates while it reads its input.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "bzlib.h"

static unsigned capacity;

void bz_internal_error(int code) { abort(); }

int LLVMFuzzerInitialize(int *argc, char ***argv) {
    capacity = *argc == 1 && **argv ? 1 << 20 : 0;
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    unsigned length = capacity;
    return BZ2_bzBuffToBuffDecompress(malloc(length), &length, (char *)data, size, 0, 0) == BZ_OK ? 0 : -1;
}

#ifndef __wasm__
int main(int argc, char **argv) {
    static uint8_t data[1 << 20];
    LLVMFuzzerInitialize(&argc, &argv);
    return -LLVMFuzzerTestOneInput(data, fread(data, 1, sizeof data, stdin));
}
#endif
