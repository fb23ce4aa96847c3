# The tag of the exceptions by which `longjmp` unwinds. Zig's C library has all of it but this.
.tagtype __c_longjmp i32
.globl __c_longjmp
__c_longjmp:
