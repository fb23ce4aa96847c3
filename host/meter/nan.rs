//! Analysis of where the bits of a NaN can be observed. Arithmetic may produce a NaN with any bits,
//! depending on the CPU. A canonical NaN is the same everywhere, but making it takes time. So
//! a NaN is made canonical only where something other than arithmetic of the same shape reads it.
//!
//! The walk over a body numbers its float values, and records how each is read. A *join* is one of
//! several values: what a local holds where edges meet, or what `select` chooses. A value is *lazy*
//! in a shape if each NaN that it can be comes from arithmetic of that shape. A lazy value can be
//! made canonical late, where it is read from a local. Any other value can also have bits that must
//! stay, because programs do copy memory through floats. So the results of arithmetic that it can
//! be are made canonical early, unless only arithmetic of their shape reads it.

use super::role::{F32, F32X4, F64, F64X2, Shapes};

/// Version of the NaN rule. An observed NaN is canonical if arithmetic made it, as if each operator
/// made its result canonical. Otherwise it keeps its exact bits.
pub const NAN_RULE_VERSION: u16 = 1;

const ALL: Shapes = F32 | F64 | F32X4 | F64X2;
/// Pseudo-shape of a read that observes the exact bits.
const BITS: Shapes = 16;

/// A value in a body, by its index in [`FloatValues`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FloatValue(u32);

impl FloatValue {
    /// All values with exact bits, which must stay. Integers count as such.
    pub const EXACT: Self = Self(0);
    /// The first value of a local.
    pub const ZERO: Self = Self(1);
}

struct ValueRecord {
    /// The index of the operator that pushes the value.
    at: usize,
    origin: Origin,
    /// The shapes in which operators read the value, and [`BITS`] if something observes its bits.
    reads: Shapes,
}

#[derive(Clone, Copy)]
enum Origin {
    Exact,
    /// Arithmetic in one shape made it.
    Arithmetic(Shapes),
    /// An operator made it that never produces a NaN in these shapes.
    Number(Shapes),
    /// The same value, read from where it was kept.
    Kept(FloatValue),
    /// One of the values that flow into it.
    Join,
}

/// The float values of one body.
pub struct FloatValues {
    records: Vec<ValueRecord>,
    /// Values, each with a join that it flows into.
    flows: Vec<(FloatValue, FloatValue)>,
}

impl FloatValues {
    pub fn new() -> Self {
        let mut values = Self { records: Vec::new(), flows: Vec::new() };
        values.add(0, Origin::Exact);
        values.add(0, Origin::Number(ALL));
        values
    }

    pub fn arithmetic(&mut self, at: usize, shape: Shapes) -> FloatValue {
        self.add(at, Origin::Arithmetic(shape))
    }

    pub fn number(&mut self, at: usize, shapes: Shapes) -> FloatValue {
        self.add(at, Origin::Number(shapes))
    }

    /// Records that the operator `at` pushes a value that a local holds, or that it chooses.
    pub fn kept(&mut self, at: usize, value: FloatValue) -> FloatValue {
        if value == FloatValue::EXACT { value } else { self.add(at, Origin::Kept(value)) }
    }

    pub fn join(&mut self) -> FloatValue {
        self.add(0, Origin::Join)
    }

    fn add(&mut self, at: usize, origin: Origin) -> FloatValue {
        self.records.push(ValueRecord { at, origin, reads: 0 });
        FloatValue(self.records.len() as u32 - 1)
    }

    /// Returns a value that is one of these.
    pub fn choice(&mut self, first: FloatValue, second: FloatValue) -> FloatValue {
        if first == second {
            return first;
        }
        let join = self.join();
        self.flow(first, join);
        self.flow(second, join);
        join
    }

    /// Returns the value itself, if this one was read from where it was kept.
    pub fn itself(&self, value: FloatValue) -> FloatValue {
        match self.records[value.0 as usize].origin {
            Origin::Kept(value) => value,
            _ => value,
        }
    }

    /// Records that a join can be this value.
    pub fn flow(&mut self, value: FloatValue, join: FloatValue) {
        self.flows.push((value, join));
    }

    /// Records that arithmetic of `shape` reads the value.
    pub fn read(&mut self, value: FloatValue, shape: Shapes) {
        self.records[value.0 as usize].reads |= shape;
    }

    /// Records that the exact bits of the value are observed.
    pub fn observe(&mut self, value: FloatValue) {
        self.read(value, BITS);
    }

    /// Returns the operators after which the value must be made canonical, with its shape, in the
    /// order of the body.
    pub fn canonical(&self) -> Vec<(usize, Shapes)> {
        let lazy = self.lazy();
        let early = self.early_reads(&lazy);
        let place = |(record, early_reads): (&ValueRecord, &Shapes)| {
            let (shape, reads) = match record.origin {
                Origin::Arithmetic(shape) => (shape, *early_reads),
                // A value with other early reads is canonical already.
                Origin::Kept(FloatValue(value))
                    if early[value as usize] & !lazy[value as usize] == 0 =>
                {
                    (lazy[value as usize], record.reads)
                }
                _ => return None,
            };
            (shape != 0 && reads & !shape != 0).then_some((record.at, shape))
        };
        self.records.iter().zip(&early).filter_map(place).collect()
    }

    /// Returns the shape in which each value is lazy. The shape is 0 for a value that can have
    /// exact bits, and for one that is never a NaN from arithmetic.
    fn lazy(&self) -> Vec<Shapes> {
        // For each value, the shapes that all its origins agree on; for a join, all at first, then
        // only fewer. And whether arithmetic is among them.
        let found = self.records.iter().map(|record| match record.origin {
            Origin::Arithmetic(shape) => (shape, true),
            Origin::Number(shapes) => (shapes, false),
            Origin::Join => (ALL, false),
            Origin::Exact | Origin::Kept(_) => (0, false),
        });
        let found = spread(found.collect(), self.flows.iter().copied(), |join, value| {
            (join.0 & value.0, join.1 | value.1)
        });
        found.into_iter().map(|(agreed, made)| if made { agreed } else { 0 }).collect()
    }

    /// Returns for each value the reads before which nothing can make it canonical.
    fn early_reads(&self, lazy: &[Shapes]) -> Vec<Shapes> {
        let mut reads: Vec<Shapes> = self.records.iter().map(|record| record.reads).collect();
        for record in &self.records {
            if let Origin::Kept(FloatValue(value)) = record.origin
                && lazy[value as usize] == 0
            {
                reads[value as usize] |= record.reads;
            }
        }
        spread(reads, self.flows.iter().map(|(value, join)| (*join, *value)), |to, from| to | from)
    }
}

/// Merges the finding of each value into those that its edges lead to, until nothing changes. Each
/// finding can change only a few times, so this ends soon for any pattern of edges.
fn spread<T: Copy + PartialEq>(
    mut found: Vec<T>,
    edges: impl Iterator<Item = (FloatValue, FloatValue)> + Clone,
    merge: impl Fn(T, T) -> T,
) -> Vec<T> {
    // The edges from value `n` lead to `targets[starts[n]..starts[n + 1]]`.
    let mut starts = vec![0_usize; found.len() + 1];
    edges.clone().for_each(|(from, _)| starts[from.0 as usize] += 1);
    let mut end = 0;
    for start in &mut starts {
        end += *start;
        *start = end;
    }
    let mut targets = vec![0; end];
    for (from, to) in edges {
        starts[from.0 as usize] -= 1;
        targets[starts[from.0 as usize]] = to.0 as usize;
    }
    let mut changed: Vec<usize> =
        (0..found.len()).filter(|from| starts[*from] < starts[from + 1]).collect();
    while let Some(from) = changed.pop() {
        for to in &targets[starts[from]..starts[from + 1]] {
            let merged = merge(found[*to], found[from]);
            if merged != found[*to] {
                found[*to] = merged;
                changed.push(*to);
            }
        }
    }
    found
}

/// Returns the shapes in which these bytes of a vector contain no NaN.
pub fn numbers_in(bytes: [u8; 16]) -> Shapes {
    let singles = bytes.as_chunks::<4>().0.iter().any(|lane| f32::from_le_bytes(*lane).is_nan());
    let doubles = bytes.as_chunks::<8>().0.iter().any(|lane| f64::from_le_bytes(*lane).is_nan());
    (if singles { 0 } else { F32X4 }) | (if doubles { 0 } else { F64X2 })
}
