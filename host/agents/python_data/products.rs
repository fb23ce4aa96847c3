//! Lets the host multiply matrices of doubles. BLAS and LAPACK do that in `dgemm_kernel`.

use wasmparser::FuncType;
use wasmparser::ValType::{I32, I64};

use crate::python_data::patch::ModulePatch;

pub fn multiply_in_host(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    // The only caller of the foreign import raises an exception instead.
    patch.replace("host_call", 1, "call $host_door_call", "drop drop drop drop i32.const -1")?;
    patch.import_first("matmul_f64", FuncType::new([I32, I32, I32, I32, I32, I32, I32, I64], []));
    patch.link(include_str!("v3/products.wat"))?;
    let try_host = "local.get 0 local.get 1 local.get 2 local.get 3 \
        local.get 4 local.get 5 local.get 6 local.get 7 \
        call $multiply_in_host if i32.const 0 return end";
    patch.prepend("dgemm_kernel", try_host)?;

    // With the first rows of A, the kernel gets only 2 or 6 columns of B at a time. The host
    // repacks A in each call, so it gets whole tiles.
    let below = |count| format!("i32.const {count} local.get 1 i32.const {count} i32.lt_s select");
    for driver in ["dgemm_nn", "dgemm_nt", "dgemm_tn", "dgemm_tt"] {
        patch.replace(driver, 1, &format!("{} {}", below(2), below(6)), &below(128))?;
    }
    Ok(())
}
