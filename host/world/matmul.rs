//! Matrix multiplication, as a host function. Inference spends most of its time in it, and the host
//! has wider SIMD registers than WebAssembly.

use compute_matmul::doubles::DoubleShape;
use compute_matmul::integers::{GROUP, IntegerKernel, IntegerProducts};
use compute_matmul::{Kernel, Tile};
use compute_meter::{matmul_f64_gas, matmul_gas, matmul_i8_gas};

use super::abi::{HostCall, HostResult};
use super::memory::GuestMemory;
use super::outcome::{Outcome, Trap};

/// Bytes of an element.
const ELEMENT_BYTES: u64 = 4;

/// Steps between two checks of the deadline. For the largest tile they take 0.1 ms, and some
/// milliseconds if all numbers are denormal.
const PIECE_STEPS: u64 = 256;

/// Products of a group with a vector between two checks of the deadline. They take some 0.2 ms.
const PIECE_GROUPS: u64 = 1 << 17;

/// Rows that are multiplied together, so that a piece has whole ones of these.
const PIECE_ROWS: u64 = 16;

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Adds A * B to C, as [`compute_matmul`] defines it. A has `mr` rows and is stored by columns.
    /// B has `nr` columns and is stored by rows, like C. All three are read before C is written, so
    /// they may overlap.
    ///
    /// A dimension that no tile has ends the run as if the guest had checked it: `unreachable`.
    pub fn matmul_tile_f32(
        &mut self,
        k: u32,
        a: u32,
        mr: u32,
        b: u32,
        nr: u32,
        c: u32,
    ) -> HostResult<()> {
        self.charge_gas(matmul_gas(k, mr, nr))?;
        let Self { memory, run, .. } = self;
        // A matrix that is longer than any memory is beyond its end, too.
        let bytes = |rows: u32, columns: u32| {
            (u64::from(rows) * u64::from(columns)).saturating_mul(ELEMENT_BYTES)
        };
        let a = memory.part(a, bytes(k, mr))?;
        let b = memory.part(b, bytes(k, nr))?;
        let c = memory.part(c, bytes(mr, nr))?;
        let (rows, columns) = (mr as usize, nr as usize);
        let mut tile = Tile::read(Kernel::fastest(), (rows, columns), memory.read(c.clone()))
            .ok_or(Outcome::Trap(Trap::Unreachable))?;
        let mut step = 0;
        while step < u64::from(k) {
            run.gas_meter.check_interrupt()?;
            let next = u64::from(k).min(step + PIECE_STEPS);
            let piece = |start: u64, dimension: u32| {
                let column_bytes = u64::from(dimension) * ELEMENT_BYTES;
                start + step * column_bytes..start + next * column_bytes
            };
            let [a, b] = memory.read_all([piece(a.start, mr), piece(b.start, nr)]);
            tile.add_product(a, b);
            step = next;
        }
        tile.write(memory.overwrite(c));
        Ok(())
    }

    /// Adds alpha * A * B to C, as `docs/design/abi.md` defines it; `alpha` has the bits of an
    /// `f64`. A and B are read before C is written, so they may overlap it. The limits keep a call
    /// short, so only its charge checks the deadline.
    ///
    /// Dimensions beyond the limits end the run as if the guest had checked them: `unreachable`.
    pub fn matmul_f64(
        &mut self,
        k: u32,
        a: u32,
        rows: u32,
        b: u32,
        columns: u32,
        c: u32,
        stride: u32,
        alpha: u64,
    ) -> HostResult<()> {
        self.charge_gas(matmul_f64_gas(k, rows, columns))?;
        let shape = DoubleShape::new(k, rows, columns).filter(|_| stride >= columns);
        let shape = shape.ok_or(Outcome::Trap(Trap::Unreachable))?;
        let Self { memory, run, .. } = self;
        let bytes = |elements: u32| u64::from(elements) * size_of::<f64>() as u64;
        let a = memory.part(a, bytes(k * rows))?;
        let b = memory.part(b, bytes(k * columns))?;
        let c = memory.part(c, u64::from(rows - 1) * bytes(stride) + bytes(columns))?;
        let kernel = Kernel::fastest();
        let alpha = f64::from_bits(alpha);
        let [a, b] = memory.read_all([a, b]);
        run.double_sums.multiply(kernel, shape, a, b);
        for row in 0..rows {
            let start = c.start + u64::from(row) * bytes(stride);
            let part = start..start + bytes(columns);
            let former = memory.read(part.clone());
            let results = run.double_sums.finish_row(kernel, row as usize, alpha, former);
            memory.overwrite(part).copy_from_slice(results);
        }
        Ok(())
    }

    /// Multiplies rows of integers with vectors, as [`compute_matmul::integers`] defines it. Each
    /// of the `rows` rows has `groups` groups of weights, and each of the `count` vectors as many
    /// activations. All is read before the products are written, so the parts may overlap.
    ///
    /// Dimensions beyond the limits end the run as if the guest had checked them: `unreachable`.
    pub fn matmul_i8(
        &mut self,
        groups: u32,
        weights: u32,
        scales: u32,
        rows: u32,
        vectors: u32,
        vector_scales: u32,
        count: u32,
        products: u32,
    ) -> HostResult<()> {
        self.charge_gas(matmul_i8_gas(groups, rows, count))?;
        let Self { memory, run, .. } = self;
        // A part that is longer than any memory is beyond its end, too.
        let bytes = |one: u32, other: u32, each: u64| {
            (u64::from(one) * u64::from(other)).saturating_mul(each)
        };
        let weights = memory.part(weights, bytes(rows, groups, GROUP as u64))?;
        let scales = memory.part(scales, bytes(rows, groups, ELEMENT_BYTES))?;
        let vectors = memory.part(vectors, bytes(count, groups, 2 * GROUP as u64))?;
        let vector_scales = memory.part(vector_scales, bytes(count, 1, ELEMENT_BYTES))?;
        let target = memory.part(products, bytes(rows, count, ELEMENT_BYTES))?;
        let dimensions = [groups, rows, count].map(|dimension| dimension as usize);
        let mut products = IntegerProducts::new(IntegerKernel::fastest(), dimensions)
            .ok_or(Outcome::Trap(Trap::Unreachable))?;
        let (groups, rows) = (u64::from(groups), u64::from(rows));
        let piece_rows = (PIECE_GROUPS / (groups * u64::from(count))).next_multiple_of(PIECE_ROWS);
        let piece_rows = piece_rows.max(PIECE_ROWS);
        for row in (0..rows).step_by(piece_rows as usize) {
            run.gas_meter.check_interrupt()?;
            let next = rows.min(row + piece_rows);
            let piece =
                |start: u64, each: u64| start + row * groups * each..start + next * groups * each;
            let [weights, scales, vectors, vector_scales] = memory.read_all([
                piece(weights.start, GROUP as u64),
                piece(scales.start, ELEMENT_BYTES),
                vectors.clone(),
                vector_scales.clone(),
            ]);
            products.multiply((weights, scales), (vectors, vector_scales));
        }
        products.write(memory.overwrite(target));
        Ok(())
    }
}
