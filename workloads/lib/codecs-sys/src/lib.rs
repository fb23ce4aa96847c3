//! Links the C codecs that the features select, each with a small C shim. A workload writes
//! `use codecs_sys as _;` and declares the shim's functions next to their safe wrapper.

#![no_std]
