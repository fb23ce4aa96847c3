//! The atomic operators, by their codes. All that access memory come in the same seven variants.

use wasm_encoder::{Instruction, MemArg};
use wasmparser::{BinaryReader, BinaryReaderError};

pub struct AtomicOperator {
    pub action: AtomicAction,
    pub form: &'static AtomicForm,
    pub offset: u32,
}

/// The action at an address.
#[derive(Clone, Copy)]
pub enum AtomicAction {
    Notify,
    Wait,
    Load,
    Store,
    Modify(Arithmetic),
    Exchange,
    CompareExchange,
}

#[derive(Clone, Copy)]
pub enum Arithmetic {
    Add,
    Subtract,
    And,
    Or,
    Xor,
}

/// A type and a width, with the plain operators for them.
pub struct AtomicForm {
    /// Whether the values are `i64`.
    pub is_long: bool,
    pub bytes: u32,
    pub load: fn(MemArg) -> Instruction<'static>,
    pub store: fn(MemArg) -> Instruction<'static>,
}

macro_rules! forms {
    ($($is_long:literal $bytes:literal $load:ident $store:ident,)*) => {
        &[$(AtomicForm {
            is_long: $is_long,
            bytes: $bytes,
            load: Instruction::$load,
            store: Instruction::$store,
        }),*]
    };
}

/// The forms, in the order of the codes.
const FORMS: &[AtomicForm; 7] = forms![
    false 4 I32Load I32Store,
    true 8 I64Load I64Store,
    false 1 I32Load8U I32Store8,
    false 2 I32Load16U I32Store16,
    true 1 I64Load8U I64Store8,
    true 2 I64Load16U I64Store16,
    true 4 I64Load32U I64Store32,
];

/// The actions in all forms, in the order of the codes.
const ACTIONS: [AtomicAction; 9] = [
    AtomicAction::Load,
    AtomicAction::Store,
    AtomicAction::Modify(Arithmetic::Add),
    AtomicAction::Modify(Arithmetic::Subtract),
    AtomicAction::Modify(Arithmetic::And),
    AtomicAction::Modify(Arithmetic::Or),
    AtomicAction::Modify(Arithmetic::Xor),
    AtomicAction::Exchange,
    AtomicAction::CompareExchange,
];

/// Code of the first operator in [`ACTIONS`].
const FIRST_CODE: usize = 0x10;

/// Reads the bytes of a valid atomic operator. Returns `None` for `atomic.fence`.
pub fn read(bytes: &[u8]) -> Result<Option<AtomicOperator>, BinaryReaderError> {
    let mut reader = BinaryReader::new(bytes, 0);
    reader.read_u8()?;
    let code = reader.read_var_u32()? as usize;
    let (action, form) = match code {
        0 => (AtomicAction::Notify, &FORMS[0]),
        1 => (AtomicAction::Wait, &FORMS[0]),
        2 => (AtomicAction::Wait, &FORMS[1]),
        FIRST_CODE.. => {
            let code = code - FIRST_CODE;
            (ACTIONS[code / FORMS.len()], &FORMS[code % FORMS.len()])
        }
        _ => return Ok(None),
    };
    // The alignment equals the width.
    reader.read_var_u32()?;
    Ok(Some(AtomicOperator { action, form, offset: reader.read_var_u32()? }))
}
