//! Matrix multiplication by the host, which has wider SIMD registers than WebAssembly.
//!
//! tract chooses among all kernels that are linked in. These kernels have larger tiles than
//! tract's, and leave the inner loop to the host. The summation order is the same, so the results
//! are bit-identical.

use std::sync::OnceLock;

use tract_linalg::isa::{Arch, IsaReq};
use tract_linalg::mmm::{DynKernel, FusedKerSpec, FusedSpec, MatMatMul, OutputStoreKer};
use tract_linalg::mmm_routines::MmmRoutine;
use tract_linalg::mmm_tiers::MmmTier;
use tract_linalg::pack::Packing;
use tract_onnx::prelude::DatumType;

#[link(wasm_import_module = "compute")]
unsafe extern "C" {
    /// C += A * B. A is column-major; B and C are row-major.
    fn matmul_tile_f32(k: u32, a: *const u8, mr: u32, b: *const u8, nr: u32, c: *mut f32);
}

/// Columns in a tile of tract.
const COLUMNS: usize = 32;

/// For smaller matrices, copying a tile costs more than the host saves.
const DEPTH_MIN: usize = 16;
const COLUMNS_MIN: usize = 8;

/// Higher than the precedence of tract's WebAssembly kernels.
const PRECEDENCE: u8 = 2;

type Tile<const ROWS: usize> = [[f32; COLUMNS]; ROWS];

/// Runs fused operations on one tile. Returns 1 for an unsupported operation.
///
/// # Safety
///
/// The pointers in `operations` must be tract's, for a tile of this size.
unsafe fn kernel<const ROWS: usize>(operations: &[FusedKerSpec<f32>]) -> isize {
    use FusedKerSpec as Operation;
    let mut tile: Tile<ROWS> = [[0.0; COLUMNS]; ROWS];
    for operation in operations {
        // SAFETY: tract's pointers cover each row, column or element of the tile.
        unsafe {
            match *operation {
                Operation::Done => break,
                Operation::Clear => tile = [[0.0; COLUMNS]; ROWS],
                Operation::LoadTile(_, from) => {
                    map(&mut tile, |i, j, _| *from.add(i * COLUMNS + j))
                }
                Operation::ScalarMin(scalar) => map(&mut tile, |_, _, x| min(scalar, x)),
                Operation::ScalarMax(scalar) => map(&mut tile, |_, _, x| max(scalar, x)),
                Operation::ScalarAdd(scalar) => map(&mut tile, |_, _, x| scalar + x),
                Operation::ScalarMul(scalar) => map(&mut tile, |_, _, x| scalar * x),
                Operation::ScalarSub(scalar) => map(&mut tile, |_, _, x| scalar - x),
                Operation::ScalarSubF(scalar) => map(&mut tile, |_, _, x| x - scalar),
                Operation::LeakyRelu(slope) => {
                    map(&mut tile, |_, _, x| if x > 0.0 { x } else { slope * x });
                }
                Operation::PerRowMin(row) => map(&mut tile, |i, _, x| min(*row.add(i), x)),
                Operation::PerRowMax(row) => map(&mut tile, |i, _, x| max(*row.add(i), x)),
                Operation::PerRowAdd(row) => map(&mut tile, |i, _, x| *row.add(i) + x),
                Operation::PerRowMul(row) => map(&mut tile, |i, _, x| *row.add(i) * x),
                Operation::PerRowSub(row) => map(&mut tile, |i, _, x| *row.add(i) - x),
                Operation::PerRowSubF(row) => map(&mut tile, |i, _, x| x - *row.add(i)),
                Operation::PerColMin(column) => map(&mut tile, |_, j, x| min(*column.add(j), x)),
                Operation::PerColMax(column) => map(&mut tile, |_, j, x| max(*column.add(j), x)),
                Operation::PerColAdd(column) => map(&mut tile, |_, j, x| *column.add(j) + x),
                Operation::PerColMul(column) => map(&mut tile, |_, j, x| *column.add(j) * x),
                Operation::PerColSub(column) => map(&mut tile, |_, j, x| *column.add(j) - x),
                Operation::PerColSubF(column) => map(&mut tile, |_, j, x| x - *column.add(j)),
                Operation::AddRowColProducts(row, column) => {
                    map(&mut tile, |i, j, x| x + *row.add(i) * *column.add(j));
                }
                Operation::AddUnicast(from) => map(&mut tile, |i, j, x| x + *element(&from, i, j)),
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

fn map<const ROWS: usize>(tile: &mut Tile<ROWS>, function: impl Fn(usize, usize, f32) -> f32) {
    for (i, row) in tile.iter_mut().enumerate() {
        for (j, value) in row.iter_mut().enumerate() {
            *value = function(i, j, *value);
        }
    }
}

/// Returns the minimum, with the NaN behavior of tract's kernels.
fn min(scalar: f32, x: f32) -> f32 {
    if scalar < x { scalar } else { x }
}

fn max(scalar: f32, x: f32) -> f32 {
    if scalar > x { scalar } else { x }
}

/// # Safety
///
/// `store` must have the element.
unsafe fn element(store: &OutputStoreKer, i: usize, j: usize) -> *mut f32 {
    let offset = store.row_byte_stride * i as isize + store.col_byte_stride * j as isize;
    // SAFETY: guaranteed by the caller.
    unsafe { store.ptr.offset(offset) as *mut f32 }
}

/// # Safety
///
/// `to` must have all elements of the tile.
unsafe fn store<const ROWS: usize>(tile: &Tile<ROWS>, to: &OutputStoreKer) {
    let is_dense = to.col_byte_stride == size_of::<f32>() as isize;
    for (i, row) in tile.iter().enumerate() {
        // SAFETY: guaranteed by the caller.
        unsafe {
            if is_dense {
                std::ptr::copy_nonoverlapping(row.as_ptr(), element(to, i, 0), COLUMNS);
            } else {
                row.iter().enumerate().for_each(|(j, value)| *element(to, i, j) = *value);
            }
        }
    }
}

/// Returns whether the kernel supports an operation. The others are for quantized integers.
fn can_fuse(operation: &FusedSpec) -> bool {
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
                declared.can_fuse = can_fuse;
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
        preferred: |_, dtype, query, _| {
            let is_large = query.n.is_none_or(|columns| columns >= COLUMNS_MIN)
                && query.k.is_none_or(|depth| depth >= DEPTH_MIN);
            // The smallest tile that holds the remaining rows.
            (dtype == DatumType::F32 && is_large).then(|| match query.m.unwrap_or(32) % 32 {
                1..=8 => "host_f32_8x32",
                9..=16 => "host_f32_16x32",
                _ => "host_f32_32x32",
            })
        },
    }
}
