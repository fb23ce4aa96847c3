//! Gives numpy the integers of a 64-bit machine. `node_runtime/integers.py` is the other half.
//!
//! numpy's type number 7 is `long`, which is also `intp` and has 32 bits here; 9 is `long long`.
//! Indices stay `intp`, because compiled code stores them as such.

use anyhow::ensure;

use crate::python_data::patch::ModulePatch;

const DESCRIPTOR: &str = "call $PyArray_DescrFromType";

/// Addresses of `_Intp_dtype` and `_Int64_dtype`.
const INTP: u32 = 27_642_972;
const INT64: u32 = 27_642_964;

/// The first arguments of a loop.
const THREE: &str = "local.get 0 local.get 1 local.get 2";

pub fn widen(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    patch.link(include_str!("integers.wat"))?;
    change_default(patch)?;
    allow_indices(patch)?;
    match_long_loops(patch)?;
    check_arithmetic(patch)?;
    check_casts(patch)
}

fn change_default(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    let long = format!("i32.const 7 {DESCRIPTOR}");
    let int64 = format!("i32.const 9 {DESCRIPTOR}");
    for (function, count) in [
        ("discover_descriptor_from_pylong", 1), // np.array([1])
        ("int_default_descriptor", 1),          // np.add(1, 2)
        ("_convert_from_any", 1),               // dtype=int
        ("PyArray_ArangeObj", 1),
        ("_multiarray_umath_exec", 1), // the placeholder of a large Python int in a ufunc
        ("py_resolve_dtypes_generic", 2),
    ] {
        patch.replace(function, count, &long, &int64)?;
    }
    for (function, context) in [
        ("discover_descriptor_from_pylong", "i32.const _ i32.const 9 local.get 2"),
        ("can_cast_pyscalar_scalar_to", "i32.const _ i32.const 12 i32.const 15"),
        ("convert_ufunc_arguments", "i32.load i32.const _ i32.eq"),
    ] {
        patch.replace(function, 1, &context.replace('_', "7"), &context.replace('_', "9"))?;
    }
    // np.square(100_000): the fast path stores its argument itself.
    let narrow = format!("i32.store offset=304 {long}");
    let wide = format!("i64.extend_i32_s i64.store offset=304 {int64}");
    patch.replace("ufunc_generic_fastcall", 1, &narrow, &wide)?;
    // mask * 2
    let [intp, int64] = [INTP, INT64].map(|address| format!("i32.load offset={address}"));
    patch.replace("int_common_dtype", 2, &intp, &int64)?;
    // sum, prod and cumsum of small types: 10 for an even number, which is unsigned, and else 9.
    let wide = format!("i32.const 10 local.get 9 i32.const 1 i32.and i32.sub {DESCRIPTOR}");
    patch.replace("reducelike_promote_and_resolve", 1, &format!("local.get 9 {DESCRIPTOR}"), &wide)
}

/// Allows an implicit cast from int64 to `intp`, as in `repeat`, if it changes no value.
fn allow_indices(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    const FUNCTION: &str = "PyArray_FromArray";
    let casting = patch.add_local(FUNCTION)?;
    // The flags are `NPY_ARRAY_FORCECAST` and `NPY_SAME_VALUE_CASTING_FLAG`.
    let force = format!(
        "{THREE} call $is_implicit_narrowing if \
        local.get 2 i32.const 16 i32.or local.set 2 i32.const 64 local.set {casting} end"
    );
    patch.prepend(FUNCTION, &force)?;
    let checked = format!("i32.const 4 local.get {casting} i32.or call $PyArray_AssignArray");
    patch.replace(FUNCTION, 1, "i32.const 4 call $PyArray_AssignArray", &checked)
}

/// `scipy.special` has loops such as `(long, double) -> double`. Unless int64 matches them, it gets
/// the loop for doubles, in which `eval_laguerre(300, 50.0)` is wrong.
fn match_long_loops(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    const FUNCTION: &str = "ufunc_loop_matches";
    let gives_float = patch.add_local(FUNCTION)?;
    let test = format!("local.get 0 local.get 6 call $gives_float local.set {gives_float}");
    patch.prepend(FUNCTION, &test)?;
    let as_int64 = format!(
        "i32.const 9 local.get 5 \
        local.get 5 i32.const 7 i32.eq local.get {gives_float} i32.and select {DESCRIPTOR}"
    );
    patch.replace(FUNCTION, 4, &format!("local.get 5 {DESCRIPTOR}"), &as_int64)
}

/// Lets 32-bit arithmetic signal an overflow.
fn check_arithmetic(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    for ty in ["INT", "LONG"] {
        // In the order of `$exact` in integers.wat.
        let operations = ["add", "subtract", "multiply", "power", "left_shift", "square"];
        for (number, operation) in operations.into_iter().enumerate() {
            let check = format!("{THREE} i32.const {number} call $check_loop");
            patch.prepend(&format!("{ty}_{operation}"), &check)?;
        }
        let dot = format!("{THREE} local.get 3 local.get 5 call $check_dot");
        patch.prepend(&format!("{ty}_dot"), &dot)?;
        patch.prepend(&format!("{ty}_matmul"), &format!("{THREE} call $check_matmul"))?;
        patch.replace(&format!("{ty}_lcm"), 1, "i32.mul", "call $multiply")?;
    }
    // Scalars. Their own warning is not enough, because code often silences all warnings.
    for ty in ["int", "long"] {
        let warn = "call $PyUFunc_GiveFloatingpointErrors";
        for operation in ["add", "subtract", "multiply"] {
            patch.replace(
                &format!("{ty}_{operation}"),
                1,
                warn,
                &format!("call $signal {warn}"),
            )?;
        }
        patch.replace(&format!("{ty}_power"), 2, "i32.mul", "call $multiply")?;
        patch.replace(&format!("{ty}_lshift"), 1, "i32.shl", "call $shift")?;
    }
    Ok(())
}

/// Lets the 32-bit loops of `reduce`, `accumulate` and `at` signal an overflow too.
pub fn check_folds(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    patch.link(include_str!("v4/integers.wat"))?;
    for ty in ["INT", "LONG"] {
        for (number, operation) in ["add", "subtract", "multiply"].into_iter().enumerate() {
            let check = format!("{THREE} i32.const {number} call $check_fold");
            patch.prepend(&format!("{ty}_{operation}"), &check)?;
            let apply = format!(
                "local.get 1 local.get 2 local.get 3 i32.const {number} call $apply_at i32.const 0"
            );
            patch.prepend(&format!("{ty}_{operation}_indexed"), &format!("{apply} return"))?;
        }
    }
    Ok(())
}

/// Lets a cast signal that it cuts an int64, and treat a NaN or a large float as x86-64 does.
fn check_casts(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    let mut truncations = 0;
    for (name, from, to) in patch.names().filter_map(as_cast).collect::<Vec<_>>() {
        match (from.as_str(), to.as_str()) {
            ("longlong", "int" | "long") => {
                patch
                    .prepend(&name, "local.get 1 local.get 2 local.get 3 call $check_narrowing")?;
            }
            ("half" | "float" | "double" | "cfloat" | "cdouble", _) => {
                truncations += check_truncations(patch, &name)?;
            }
            _ => {}
        }
    }
    ensure!(truncations > 0, "no cast truncates a float");
    Ok(())
}

/// Returns the name and the two types of a loop such as `_contig_cast_double_to_int`.
fn as_cast(name: &str) -> Option<(String, String, String)> {
    let (layout, types) = name.split_once("_cast_")?;
    let (from, to) = types.split_once("_to_")?;
    let is_loop = matches!(layout, "" | "_aligned" | "_contig" | "_aligned_contig");
    is_loop.then(|| (name.to_owned(), from.to_owned(), to.to_owned()))
}

fn check_truncations(patch: &mut ModulePatch<'_>, name: &str) -> anyhow::Result<usize> {
    let mut count = 0;
    for (integer, sign) in [("i32", 's'), ("i32", 'u'), ("i64", 's'), ("i64", 'u')] {
        for (float, promote) in [("f32", "f64.promote_f32"), ("f64", "")] {
            let checked = format!("{promote} call $to_{integer}_{sign}");
            count += patch.replace_all(
                name,
                &format!("{integer}.trunc_sat_{float}_{sign}"),
                &checked,
            )?;
        }
    }
    Ok(count)
}
