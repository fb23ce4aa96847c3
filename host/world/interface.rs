//! Interfaces for guests: the names and types of the functions that a guest may import, and of its
//! entry point. A guest may import the functions of the `compute` ABI, version 1, and of WASI
//! preview 1.

use wasmparser::ValType;

/// The module name of a guest's imports, and of the meter's own.
pub const ABI_MODULE: &str = compute_meter::IMPORT_MODULE;

/// Name, parameters and results.
pub type AbiFunction = (&'static str, &'static [ValType], &'static [ValType]);

/// Passes the functions of the `compute` ABI to the macro `$then`, after `$context`.
#[macro_export]
macro_rules! with_compute_functions {
    ($then:ident $($context:tt)*) => {
        $then! { $($context)*
            input_len() -> u64
            input_read(dst: u32, offset: u64, len: u32) -> u32
            input_blake3(offset: u64, len: u64, dst: u32) -> ()
            blake3(ptr: u32, len: u32, dst: u32) -> ()
            blake3_update(ptr: u32, len: u32) -> ()
            blake3_finish(dst: u32) -> ()
            matmul_tile_f32(k: u32, a: u32, mr: u32, b: u32, nr: u32, c: u32) -> ()
            matmul_f64(
                k: u32, a: u32, rows: u32, b: u32, columns: u32, c: u32, stride: u32, alpha: u64
            ) -> ()
            matmul_i8(
                groups: u32, weights: u32, scales: u32, rows: u32, vectors: u32,
                vector_scales: u32, count: u32, products: u32
            ) -> ()
            conv_f32(ptr: u32) -> ()
            decoder_forward(
                graph: u32, graph_len: u32, tokens: u32, count: u32, outputs: u32, dst: u32
            ) -> u32
            decoder_forward_v2(
                graph: u32, graph_len: u32, tokens: u32, count: u32, outputs: u32, dst: u32
            ) -> u32
            decoder_forward_v3(
                graph: u32, graph_len: u32, tokens: u32, count: u32, outputs: u32, dst: u32
            ) -> u32
            args_len() -> u64
            args_read(dst: u32, offset: u64, len: u32) -> u32
            asset_len(index: u32) -> i64
            asset_read(index: u32, dst: u32, offset: u64, len: u32) -> u32
            output_write(ptr: u32, len: u32) -> ()
            proof_commit(ptr: u32) -> ()
            log(ptr: u32, len: u32) -> ()
        }
    };
}

/// The module name of the functions that C declares and does not define.
pub const C_MODULE: &str = "env";

/// The functions of Emscripten that do nothing without a page in a browser. Each program that
/// `emcc -sSTANDALONE_WASM -sALLOW_MEMORY_GROWTH` builds imports them.
const EMSCRIPTEN_FUNCTIONS: &[AbiFunction] =
    &[("emscripten_notify_memory_growth", &[ValType::I32], &[])];

/// The module name of the functions of WASI preview 1.
pub const WASI_MODULE: &str = "wasi_snapshot_preview1";

/// Passes the functions of WASI preview 1 to the macro `$then`, after `$context`: those that return
/// an error number, and then those without a result.
#[macro_export]
macro_rules! with_wasi_functions {
    ($then:ident $($context:tt)*) => {
        $then! { $($context)*
            args_get(pointers: u32, bytes: u32)
            args_sizes_get(count: u32, bytes: u32)
            clock_res_get(id: u32, resolution: u32)
            clock_time_get(id: u32, precision: u64, time: u32)
            environ_get(pointers: u32, bytes: u32)
            environ_sizes_get(count: u32, bytes: u32)
            fd_advise(fd: u32, offset: u64, len: u64, advice: u32)
            fd_allocate(fd: u32, offset: u64, bytes: u64)
            fd_close(fd: u32)
            fd_datasync(fd: u32)
            fd_fdstat_get(fd: u32, result: u32)
            fd_fdstat_set_flags(fd: u32, flags: u32)
            fd_fdstat_set_rights(fd: u32, base: u64, inherited: u64)
            fd_filestat_get(fd: u32, result: u32)
            fd_filestat_set_size(fd: u32, bytes: u64)
            fd_filestat_set_times(fd: u32, accessed: u64, modified: u64, flags: u32)
            fd_pread(fd: u32, buffers: u32, count: u32, offset: u64, read: u32)
            fd_prestat_dir_name(fd: u32, ptr: u32, len: u32)
            fd_prestat_get(fd: u32, result: u32)
            fd_pwrite(fd: u32, buffers: u32, count: u32, offset: u64, written: u32)
            fd_read(fd: u32, buffers: u32, count: u32, read: u32)
            fd_readdir(fd: u32, ptr: u32, len: u32, cookie: u64, result: u32)
            fd_renumber(from: u32, to: u32)
            fd_seek(fd: u32, offset: u64, whence: u32, result: u32)
            fd_sync(fd: u32)
            fd_tell(fd: u32, result: u32)
            fd_write(fd: u32, buffers: u32, count: u32, written: u32)
            path_create_directory(fd: u32, ptr: u32, len: u32)
            path_filestat_get(fd: u32, lookup: u32, ptr: u32, len: u32, result: u32)
            path_filestat_set_times(
                fd: u32, lookup: u32, ptr: u32, len: u32, accessed: u64, modified: u64, flags: u32
            )
            path_link(
                fd: u32, lookup: u32, ptr: u32, len: u32, new_fd: u32, new_ptr: u32, new_len: u32
            )
            path_open(
                fd: u32, lookup: u32, ptr: u32, len: u32, how: u32, rights: u64, inherited: u64,
                flags: u32, result: u32
            )
            path_readlink(
                fd: u32, ptr: u32, len: u32, target_ptr: u32, target_len: u32, result: u32
            )
            path_remove_directory(fd: u32, ptr: u32, len: u32)
            path_rename(fd: u32, ptr: u32, len: u32, new_fd: u32, new_ptr: u32, new_len: u32)
            path_symlink(ptr: u32, len: u32, fd: u32, new_ptr: u32, new_len: u32)
            path_unlink_file(fd: u32, ptr: u32, len: u32)
            poll_oneoff(subscriptions: u32, events: u32, count: u32, result: u32)
            proc_raise(signal: u32)
            random_get(ptr: u32, len: u32)
            sched_yield()
            sock_accept(fd: u32, flags: u32, result: u32)
            sock_recv(
                fd: u32, buffers: u32, count: u32, flags: u32, received: u32, result_flags: u32
            )
            sock_send(fd: u32, buffers: u32, count: u32, flags: u32, sent: u32)
            sock_shutdown(fd: u32, how: u32)
            ;
            proc_exit(code: u32)
        }
    };
}

macro_rules! value_type {
    (u32) => {
        ValType::I32
    };
    (u64) => {
        ValType::I64
    };
    (i64) => {
        ValType::I64
    };
}

macro_rules! result_types {
    (()) => {
        &[]
    };
    ($type:ident) => {
        &[value_type!($type)]
    };
}

macro_rules! function_table {
    ($($name:ident($($argument:ident: $type:ident),*) -> $result:tt)*) => {
        &[$((stringify!($name), &[$(value_type!($type)),*], result_types!($result)),)*]
    };
    (
        $($name:ident($($argument:ident: $type:ident),*))*;
        $($terminator:ident($($end_argument:ident: $end_type:ident),*))*
    ) => {
        &[
            $((stringify!($name), &[$(value_type!($type)),*], &[ValType::I32]),)*
            $((stringify!($terminator), &[$(value_type!($end_type)),*], &[]),)*
        ]
    };
}

/// The functions of the `compute` ABI.
pub const ABI_FUNCTIONS: &[AbiFunction] = with_compute_functions!(function_table);

/// The functions of WASI preview 1.
pub(crate) const WASI_FUNCTIONS: &[AbiFunction] = with_wasi_functions!(function_table);

/// Returns the function that a guest may import under these names.
pub(crate) fn known_import(module: &str, name: &str) -> Option<&'static AbiFunction> {
    let functions = match module {
        ABI_MODULE => ABI_FUNCTIONS,
        WASI_MODULE => WASI_FUNCTIONS,
        C_MODULE => EMSCRIPTEN_FUNCTIONS,
        _ => return None,
    };
    functions.iter().find(|(known, ..)| *known == name)
}

/// Export name of the entry point of a guest: `() -> i32`.
pub const RUN: &str = "run";
/// Export name of the entry point of a WASI command, which has no result.
pub const COMMAND_START: &str = "_start";

/// Returns whether an export name is reserved: names for the meter and for later versions of the
/// ABI, and names of functions that the host calls.
pub(crate) fn is_reserved_export(name: &str) -> bool {
    matches!(name, COMMAND_START | "_initialize") || name.starts_with("compute_")
}
