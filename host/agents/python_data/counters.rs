//! Replaces 32-bit counters of compiled statistics. `v3/node_runtime/counters.py` has the others.

use crate::python_data::patch::ModulePatch;

pub fn widen(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    average_ranks(patch)?;
    square_sample_sizes(patch)
}

/// pandas divides the sum of tied ranks by their number. The ranks are consecutive, so
/// `last - (ties - 1) / 2` is the same double, and needs no sum.
fn average_ranks(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    // Cython makes a function for each of eight integer types, two float types, and objects.
    for variant in 0..11 {
        let sum = if variant < 8 { 28 } else { 27 };
        let ties = format!("local.get {} f64.convert_i32_u", sum + 4);
        let last = format!("local.get {} f64.convert_i32_u", sum + 6);
        patch.replace(
            &format!("__pyx_fuse_{variant}__pyx_f_6pandas_5_libs_5algos_rank_sorted_1d"),
            1,
            &format!("local.get {sum} f64.convert_i32_s {ties} f64.div"),
            &format!("{last} {ties} f64.const 1 f64.sub f64.const 0.5 f64.mul f64.sub"),
        )?;
    }
    Ok(())
}

/// `scipy.stats.qmc.discrepancy` divides by `n ** 2`.
fn square_sample_sizes(patch: &mut ModulePatch<'_>) -> anyhow::Result<()> {
    const PARAMETERS: &str = "(_object*, _object* const*, long, _object*)";
    for method in ["1_cy_wrapper_centered", "3_cy_wrapper_wrap_around", "5_cy_wrapper_mixture"] {
        patch.replace(
            &format!("__pyx_pw_5scipy_5stats_7_qmc_cy_{method}_discrepancy{PARAMETERS}"),
            1,
            "local.get 1 i32.mul f64.convert_i32_u",
            "f64.convert_i32_u local.get 1 f64.convert_i32_u f64.mul",
        )?;
    }
    Ok(())
}
