//! Several memories as consecutive regions of one. So the job's memory limit covers their sum, and
//! hosts, snapshots and browsers know one memory.
//!
//! The exported memory comes first, where host functions expect it. Each access checks the bounds
//! of its region and adds the region's base. A region grows by moving those behind it.

use wasm_encoder::ValType::{I32, I64};
use wasm_encoder::{BlockType, ExportKind, InstructionSink, MemoryType};
use wasmparser::Operator;

use super::access::memory_access;
use super::code::Code;
use super::error::{LowerError, NOWHERE, PAGES_MAX, check_pages};
use super::module::{EditedModule, SegmentMode};

/// A page has 2^16 bytes.
const PAGE_SHIFT: i32 = 16;

/// A region that moves others reserves a quarter of their size for its next growths. So growing
/// page by page takes linear time.
const RESERVE_SHIFT: i32 = 2;

/// The place of one memory.
#[derive(Clone, Copy, Default)]
struct MemoryRegion {
    /// The `i32` global with its first address; `None` for the first region.
    base: Option<u32>,
    /// The `i64` global with its size in bytes.
    size: u32,
    /// Whether its accesses need a bounds check.
    is_checked: bool,
    /// The function for `memory.grow`.
    grow: u32,
}

/// The first functions of a module, which access the merged memory through the first memory.
#[derive(Clone, Copy)]
pub struct AdapterFunctions {
    /// The index behind the last of them.
    pub end: u32,
    /// The one whose body the pass writes: it returns the base of the memory with a given index.
    pub memory_base: u32,
}

pub fn lower(
    module: &mut EditedModule<'_>,
    adapter: Option<AdapterFunctions>,
) -> Result<(), LowerError> {
    let memories = module.memories.clone();
    if memories.len() < 2 {
        return Ok(());
    }
    let minimum = memories.iter().map(|memory| memory.minimum).sum();
    check_pages(minimum)?;
    module.memories = vec![MemoryType { minimum, maximum: Some(PAGES_MAX), ..memories[0] }];
    let mut order: Vec<usize> = (0..memories.len()).collect();
    for (name, kind, index) in &mut module.exports {
        if *kind == ExportKind::Memory {
            let exported = std::mem::take(index) as usize;
            if *name == "memory" {
                order[..=exported].rotate_right(1);
            }
        }
    }

    let mut regions = vec![MemoryRegion::default(); memories.len()];
    let (mut bases, mut end) = (vec![0; memories.len()], 0);
    for &index in &order {
        let bytes = memories[index].minimum << PAGE_SHIFT;
        let base = vec![Operator::I32Const { value: end as i32 }];
        regions[index] = MemoryRegion {
            base: (index != order[0]).then(|| module.add_global(I32, base)),
            size: module.add_global(I64, vec![Operator::I64Const { value: bytes as i64 }]),
            is_checked: index < memories.len() - module.own_memories,
            grow: 0,
        };
        (bases[index], end) = (end, end + bytes);
    }
    for (mode, bytes) in &mut module.data {
        if let SegmentMode::Active { target, offset } = mode {
            let index = std::mem::take(target) as usize;
            let end = u64::from(*offset) + bytes.len() as u64;
            let fits = end <= memories[index].minimum << PAGE_SHIFT;
            *offset = if fits { bases[index] as u32 + *offset } else { NOWHERE };
        }
    }

    let mut functions = module.defined();
    for (position, &index) in order.iter().enumerate() {
        let later = order[position + 1..].iter().filter_map(|later| regions[*later].base);
        let pages_max = memories[index].maximum.unwrap_or(PAGES_MAX).min(PAGES_MAX);
        let code = regions[index].growth(pages_max, &later.collect::<Vec<_>>());
        regions[index].grow = module.add_function("<memory.grow>", &[I32], &[I32], code);
    }
    if let Some(AdapterFunctions { end, memory_base }) = adapter {
        let mut unchecked = regions.clone();
        unchecked[0].is_checked = false;
        module
            .rewrite(functions.start..end, |code, operator| replace(&unchecked, code, operator))?;
        module.bodies[(memory_base - functions.start) as usize] = base_of(&regions).finish();
        functions.start = end;
    }
    module.rewrite(functions, |code, operator| replace(&regions, code, operator))
}

/// Returns the body of [`AdapterFunctions::memory_base`].
fn base_of(regions: &[MemoryRegion]) -> Code {
    let mut code = Code::new(1);
    let sink = &mut code.sink();
    for (index, base) in (0..).zip(regions).filter_map(|(index, it)| Some((index, it.base?))) {
        sink.local_get(0).i32_const(index).i32_eq().if_(BlockType::Empty);
        sink.global_get(base).return_().end();
    }
    sink.unreachable().end();
    code
}

fn replace(
    regions: &[MemoryRegion],
    code: &mut Code,
    mut operator: Operator<'_>,
) -> Result<bool, LowerError> {
    let region = |index: u32| regions[index as usize];
    if let Some(access) = memory_access(&mut operator) {
        let operands = code.pop_all(&access.operands(I32));
        let reach = (access.memarg.offset + access.bytes()) as i64;
        let region = region(std::mem::take(&mut access.memarg.memory));
        region.address(&mut code.sink(), operands[0], |sink| _ = sink.i64_const(reach));
        code.push(&operands[1..]);
        return code.operator(operator).map(|()| true);
    }
    let range = |code: &mut Code, memory: u32, address: u32, length: u32| {
        let reach = |sink: &mut InstructionSink<'_>| _ = sink.local_get(length).i64_extend_i32_u();
        region(memory).address(&mut code.sink(), address, reach);
    };
    match operator {
        Operator::MemorySize { mem } => region(mem).pages(&mut code.sink()),
        Operator::MemoryGrow { mem } => _ = code.sink().call(region(mem).grow),
        Operator::MemoryFill { mem } => {
            let [to, value, length] = code.pop([I32; 3]);
            range(code, mem, to, length);
            code.push(&[value, length]).memory_fill(0);
        }
        Operator::MemoryCopy { dst_mem, src_mem } => {
            let [to, from, length] = code.pop([I32; 3]);
            range(code, dst_mem, to, length);
            range(code, src_mem, from, length);
            code.push(&[length]).memory_copy(0, 0);
        }
        Operator::MemoryInit { data_index, mem } => {
            let [to, from, length] = code.pop([I32; 3]);
            range(code, mem, to, length);
            code.push(&[from, length]).memory_init(0, data_index);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

impl MemoryRegion {
    /// Pushes the merged memory's address for the one in the local `address`. It is [`NOWHERE`] if
    /// the region lacks the bytes from there on, whose number `reach` pushes as an `i64`.
    fn address(
        self,
        sink: &mut InstructionSink<'_>,
        address: u32,
        reach: impl FnOnce(&mut InstructionSink<'_>),
    ) {
        sink.local_get(address);
        if let Some(base) = self.base {
            sink.global_get(base).i32_add();
        }
        if self.is_checked {
            sink.i32_const(NOWHERE as i32).local_get(address).i64_extend_i32_u();
            reach(sink);
            sink.i64_add().global_get(self.size).i64_le_u().select();
        }
    }

    /// Pushes the size in pages.
    fn pages(self, sink: &mut InstructionSink<'_>) {
        sink.global_get(self.size).i64_const(PAGE_SHIFT.into()).i64_shr_u().i32_wrap_i64();
    }

    /// Returns the body of `memory.grow`. `later` has the bases of the regions behind this one.
    fn growth(self, pages_max: u64, later: &[u32]) -> Code {
        let mut code = Code::new(1);
        let delta = 0;
        // All are numbers of pages, except for `end` and `moved`, which are bytes.
        let [old, missing, added, end, moved] = [I32; 5].map(|ty| code.local(ty));
        let sink = &mut code.sink();
        let fail_if = |sink: &mut InstructionSink<'_>| {
            sink.if_(BlockType::Empty).i32_const(-1).return_().end();
        };
        let bytes = |sink: &mut InstructionSink<'_>, pages| {
            sink.local_get(pages).i32_const(PAGE_SHIFT).i32_shl();
        };
        sink.local_get(delta).i32_const(pages_max as i32);
        self.pages(sink);
        fail_if(sink.local_tee(old).i32_sub().i32_gt_u());

        if let Some(&next) = later.first() {
            sink.local_get(old).local_get(delta).i32_add().global_get(next).local_tee(end);
            if let Some(base) = self.base {
                sink.global_get(base).i32_sub();
            }
            sink.i32_const(PAGE_SHIFT).i32_shr_u().i32_sub().local_tee(missing);
            sink.i32_const(0).i32_gt_s().if_(BlockType::Empty);
            sink.memory_size(0).i32_const(PAGE_SHIFT).i32_shl().local_get(end).i32_sub();
            sink.local_tee(moved).i32_const(PAGE_SHIFT + RESERVE_SHIFT).i32_shr_u();
            sink.local_get(missing).i32_add().local_tee(added);
            // The job's limit may leave no room for the reserve.
            sink.memory_grow(0).i32_const(-1).i32_eq().if_(BlockType::Empty);
            fail_if(sink.local_get(missing).local_tee(added).memory_grow(0).i32_const(-1).i32_eq());
            sink.end();
            bytes(sink.local_get(end), added);
            sink.i32_add().local_get(end).local_get(moved).memory_copy(0, 0);
            // Only the vacated bytes are not 0.
            bytes(sink.local_get(end).i32_const(0).local_get(moved), added);
            bytes(sink.local_get(moved), added);
            sink.i32_lt_u().select().memory_fill(0);
            for &base in later {
                bytes(sink.global_get(base), added);
                sink.i32_add().global_set(base);
            }
            sink.end();
        } else {
            fail_if(sink.local_get(delta).memory_grow(0).i32_const(-1).i32_eq());
        }
        bytes(sink.global_get(self.size), delta);
        sink.i64_extend_i32_u().i64_add().global_set(self.size).local_get(old).end();
        code
    }
}
