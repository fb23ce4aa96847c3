# The exception tag with which `longjmp` unwinds. Zig's C library does not define it.
.tagtype __c_longjmp i32
.globl __c_longjmp
__c_longjmp:
