// Divides by the length of its slice, in an inlined function.

__attribute__((import_module("compute"), import_name("input_len"))) long long input_len(void);

__attribute__((always_inline)) static inline int divide(int sum, int rows) {
    return sum / rows;
}

__attribute__((noinline)) int mean(int rows) {
    return divide(100, rows) + 1;
}

__attribute__((export_name("run"))) int run(void) {
    return mean(input_len()) == 0;
}
