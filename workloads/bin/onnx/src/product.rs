//! Products of matrices by the host, which has longer vectors than WebAssembly.
//!
//! The library asks all kernels that are linked in for the one it should use. These have larger
//! tiles than its own, and leave the innermost loop to the host. The order of the sums is the same,
//! so the results have the same bits.

use std::sync::OnceLock;

use tract_linalg::isa::{Arch, IsaReq};
use tract_linalg::mmm::{DynKernel, FusedKerSpec, FusedSpec, MatMatMul, OutputStoreKer};
use tract_linalg::mmm_routines::MmmRoutine;
use tract_linalg::mmm_tiers::MmmTier;
use tract_linalg::pack::Packing;
use tract_onnx::prelude::DatumType;

#[link(wasm_import_module = "compute")]
unsafe extern "C" {
    /// Adds A * B to C. A is stored by columns, and B and C by rows.
    fn matmul_tile_f32(k: u32, a: *const u8, mr: u32, b: *const u8, nr: u32, c: *mut f32);
}

/// Most rows and columns that the host multiplies at once.
pub const SIDE_MAX: usize = 64;

/// Adds A * B to C, which has these rows and columns. A is stored by columns, and B and C by rows.
pub fn add(a: &[f32], b: &[f32], (rows, columns): (usize, usize), c: &mut [f32]) {
    let steps = a.len() / rows;
    let (b, c) = (b[..steps * columns].as_ptr().cast(), c[..rows * columns].as_mut_ptr());
    // SAFETY: the slices have all numbers that the host reads and writes.
    unsafe { matmul_tile_f32(steps as u32, a.as_ptr().cast(), rows as u32, b, columns as u32, c) }
}

/// Columns of each tile of the library.
const COLUMNS: usize = 32;

/// For shorter products, copying a tile costs more than the host saves.
const LEAST_STEPS: usize = 16;
const LEAST_COLUMNS: usize = 8;

/// Above the precedence of the library's kernels for WebAssembly.
const PRECEDENCE: u8 = 2;

type Tile<const ROWS: usize> = [[f32; COLUMNS]; ROWS];

/// Does a list of operations on one tile. Returns 1 for an operation that it does not know.
///
/// # Safety
///
/// The pointers in `operations` must be those of the library for a tile of this size.
unsafe fn kernel<const ROWS: usize>(operations: &[FusedKerSpec<f32>]) -> isize {
    use FusedKerSpec as Operation;
    let mut tile: Tile<ROWS> = [[0.0; COLUMNS]; ROWS];
    for operation in operations {
        // SAFETY: the library's pointers have a number for each row, column or element.
        unsafe {
            match *operation {
                Operation::Done => break,
                Operation::Clear => tile = [[0.0; COLUMNS]; ROWS],
                Operation::LoadTile(_, from) => {
                    each(&mut tile, |i, j, _| *from.add(i * COLUMNS + j))
                }
                Operation::ScalarMin(one) => each(&mut tile, |_, _, x| least(one, x)),
                Operation::ScalarMax(one) => each(&mut tile, |_, _, x| most(one, x)),
                Operation::ScalarAdd(one) => each(&mut tile, |_, _, x| one + x),
                Operation::ScalarMul(one) => each(&mut tile, |_, _, x| one * x),
                Operation::ScalarSub(one) => each(&mut tile, |_, _, x| one - x),
                Operation::ScalarSubF(one) => each(&mut tile, |_, _, x| x - one),
                Operation::LeakyRelu(slope) => {
                    each(&mut tile, |_, _, x| if x > 0.0 { x } else { slope * x });
                }
                Operation::PerRowMin(row) => each(&mut tile, |i, _, x| least(*row.add(i), x)),
                Operation::PerRowMax(row) => each(&mut tile, |i, _, x| most(*row.add(i), x)),
                Operation::PerRowAdd(row) => each(&mut tile, |i, _, x| *row.add(i) + x),
                Operation::PerRowMul(row) => each(&mut tile, |i, _, x| *row.add(i) * x),
                Operation::PerRowSub(row) => each(&mut tile, |i, _, x| *row.add(i) - x),
                Operation::PerRowSubF(row) => each(&mut tile, |i, _, x| x - *row.add(i)),
                Operation::PerColMin(column) => each(&mut tile, |_, j, x| least(*column.add(j), x)),
                Operation::PerColMax(column) => each(&mut tile, |_, j, x| most(*column.add(j), x)),
                Operation::PerColAdd(column) => each(&mut tile, |_, j, x| *column.add(j) + x),
                Operation::PerColMul(column) => each(&mut tile, |_, j, x| *column.add(j) * x),
                Operation::PerColSub(column) => each(&mut tile, |_, j, x| *column.add(j) - x),
                Operation::PerColSubF(column) => each(&mut tile, |_, j, x| x - *column.add(j)),
                Operation::AddRowColProducts(row, column) => {
                    each(&mut tile, |i, j, x| x + *row.add(i) * *column.add(j));
                }
                Operation::AddUnicast(from) => each(&mut tile, |i, j, x| x + *place(&from, i, j)),
                Operation::AddMatMul { k, pa, pb, packing: _ } => {
                    let (rows, columns) = (ROWS as u32, COLUMNS as u32);
                    matmul_tile_f32(k as u32, pa, rows, pb, columns, tile.as_mut_ptr().cast());
                }
                Operation::Store(to) => store(&tile, &to),
                _ => return 1,
            }
        }
    }
    0
}

fn each<const ROWS: usize>(tile: &mut Tile<ROWS>, change: impl Fn(usize, usize, f32) -> f32) {
    for (i, row) in tile.iter_mut().enumerate() {
        for (j, number) in row.iter_mut().enumerate() {
            *number = change(i, j, *number);
        }
    }
}

/// Returns the lesser of two numbers as the library's kernels do, also for NaN.
fn least(one: f32, x: f32) -> f32 {
    if one < x { one } else { x }
}

fn most(one: f32, x: f32) -> f32 {
    if one > x { one } else { x }
}

/// # Safety
///
/// `store` must have the element.
unsafe fn place(store: &OutputStoreKer, i: usize, j: usize) -> *mut f32 {
    let offset = store.row_byte_stride * i as isize + store.col_byte_stride * j as isize;
    // SAFETY: the caller's promise is the condition.
    unsafe { store.ptr.offset(offset) as *mut f32 }
}

/// # Safety
///
/// `to` must have all elements of the tile.
unsafe fn store<const ROWS: usize>(tile: &Tile<ROWS>, to: &OutputStoreKer) {
    let is_dense = to.col_byte_stride == size_of::<f32>() as isize;
    for (i, row) in tile.iter().enumerate() {
        // SAFETY: the caller's promise is the condition.
        unsafe {
            if is_dense {
                std::ptr::copy_nonoverlapping(row.as_ptr(), place(to, i, 0), COLUMNS);
            } else {
                row.iter().enumerate().for_each(|(j, number)| *place(to, i, j) = *number);
            }
        }
    }
}

/// Returns whether the kernel knows an operation. The others are for integers.
fn is_known(operation: &FusedSpec) -> bool {
    use FusedSpec::{QScale, RoundingShiftRight, ShiftLeft};
    !matches!(operation, QScale(..) | RoundingShiftRight(..) | ShiftLeft(..))
}

/// Declares the kernel for tiles with this number of rows.
macro_rules! declare {
    ($make:ident, $name:literal, $rows:literal) => {
        fn $make() -> Box<dyn MatMatMul> {
            static KERNEL: OnceLock<DynKernel<$rows, COLUMNS, f32>> = OnceLock::new();
            let kernel = KERNEL.get_or_init(|| {
                let packing = (f32::packing($rows), f32::packing(COLUMNS));
                let mut declared = DynKernel::new($name, kernel::<$rows>, packing.0, packing.1);
                declared.arch = Some(Arch::Wasm32Simd128);
                declared.isa = IsaReq::ANY;
                declared.can_fuse = is_known;
                declared
            });
            kernel.mmm()
        }
        inventory::submit! { MmmRoutine { make: $make } }
    };
}
declare!(rows_8, "host_f32_8x32", 8);
declare!(rows_16, "host_f32_16x32", 16);
declare!(rows_32, "host_f32_32x32", 32);

inventory::submit! {
    MmmTier {
        arch: Some(Arch::Wasm32Simd128),
        precedence: PRECEDENCE,
        name: "host",
        applies: |_| true,
        preferred: |_, datum, query, _| {
            let is_long = query.n.is_none_or(|columns| columns >= LEAST_COLUMNS)
                && query.k.is_none_or(|steps| steps >= LEAST_STEPS);
            // The smallest tile that holds the last rows.
            (datum == DatumType::F32 && is_long).then(|| match query.m.unwrap_or(32) % 32 {
                1..=8 => "host_f32_8x32",
                9..=16 => "host_f32_16x32",
                _ => "host_f32_32x32",
            })
        },
    }
}
