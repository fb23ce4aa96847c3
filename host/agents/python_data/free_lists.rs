//! Free lists for small Python objects. The wheel has no pymalloc, so each object would go through
//! an indirect call to dlmalloc.
//!
//! Each size of a dlmalloc chunk, a multiple of 16, has a list. Its head is at `HEADS + size`: the
//! first block (i32), and the number of blocks (i32). A freed block begins with the former head.

use crate::python_data::patch::ModulePatch;

/// Address of the heap's first block. Sessions save it like any other.
const HEADS: u32 = 28_063_200;

/// The limits of the lists, which withhold at most 528 KiB from dlmalloc.
const CHUNK_BYTES_MAX: u32 = 512;
const BLOCKS_MAX: u32 = 64;

/// The prefix of the functions of each allocator, and the address of its `malloc` in `_PyRuntime`.
const ALLOCATORS: [(&str, u32); 2] = [("PyMem", 26_152_948), ("PyObject", 26_152_968)];

/// Index of `_PyMem_RawMalloc` in the function table. `tracemalloc` replaces that function, and
/// must then see each call.
const DEFAULT_MALLOC: u32 = 992;

pub fn add(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    let allocate_heads = format!(
        "i32.const {} i32.const 1 call $calloc i32.const {HEADS} i32.ne if unreachable end",
        CHUNK_BYTES_MAX + 8
    );
    patch.prepend("__wasm_call_ctors", &allocate_heads)?;
    for (prefix, malloc) in ALLOCATORS {
        let is_hooked =
            format!("i32.const 0 i32.load offset={malloc} i32.const {DEFAULT_MALLOC} i32.ne");
        pop_block(patch, &format!("{prefix}_Malloc"), &is_hooked)?;
        push_block(patch, &format!("{prefix}_Free"), &is_hooked)?;
    }
    Ok(())
}

/// A chunk has 4 bytes more than its block.
fn pop_block(patch: &mut ModulePatch<'_>, name: &str, is_hooked: &str) -> anyhow::Result<()> {
    let size = patch.add_local(name)?;
    let block = patch.add_local(name)?;
    let bytes_max = CHUNK_BYTES_MAX - 4;
    let code = format!(
        "block
          {is_hooked} local.get 0 i32.const {bytes_max} i32.gt_u i32.or br_if 0
          local.get 0 i32.const 19 i32.add i32.const -16 i32.and local.tee {size}
          i32.load offset={HEADS} local.tee {block}
          if
            local.get {size} local.get {block} i64.load i64.store offset={HEADS}
            local.get {block} return
          end
          local.get 0 call $dlmalloc return
        end"
    );
    patch.prepend(name, &code)
}

/// The size of a chunk precedes its block, with flags in the lowest bits.
fn push_block(patch: &mut ModulePatch<'_>, name: &str, is_hooked: &str) -> anyhow::Result<()> {
    let size = patch.add_local(name)?;
    let count = patch.add_local(name)?;
    let counts = HEADS + 4;
    let code = format!(
        "block
          {is_hooked} local.get 0 i32.eqz i32.or br_if 0
          block
            local.get 0 i32.const 4 i32.sub i32.load i32.const -16 i32.and local.tee {size}
            i32.const {CHUNK_BYTES_MAX} i32.gt_u br_if 0
            local.get {size} i32.load offset={counts} local.tee {count}
            i32.const {BLOCKS_MAX} i32.ge_u br_if 0
            local.get 0 local.get {size} i64.load offset={HEADS} i64.store
            local.get {size}
            local.get {count} i32.const 1 i32.add i64.extend_i32_u i64.const 32 i64.shl
            local.get 0 i64.extend_i32_u i64.or i64.store offset={HEADS}
            return
          end
          local.get 0 call $dlfree return
        end"
    );
    patch.prepend(name, &code)
}
