//! Workaround for a fault of wasmi 2.0.0. Its translator panics on a store whose address and value
//! are in the same register, if the offset needs more than 16 bits.

use wasm_encoder::{CodeSection, InstructionSink, Module, RawSection};
use wasmparser::{BinaryReaderError, FunctionBody, Operator, Parser, Payload};

/// Returns `metered` with the value of each such store inverted twice, which moves the address out
/// of the register. The module is already metered, so its gas does not change.
pub fn with_fresh_values(metered: &[u8]) -> Result<Vec<u8>, BinaryReaderError> {
    let (mut module, mut code, mut bodies) = (Module::new(), CodeSection::new(), 0);
    for payload in Parser::new(0).parse_all(metered) {
        match payload? {
            Payload::CodeSectionStart { count, .. } => bodies = count,
            Payload::CodeSectionEntry(body) => {
                if code.raw(&rewritten(&body)?).len() == bodies {
                    module.section(&code);
                }
            }
            payload => {
                if let Some((id, range)) = payload.as_section() {
                    module.section(&RawSection { id, data: &metered[range] });
                }
            }
        }
    }
    Ok(module.finish())
}

fn rewritten(body: &FunctionBody<'_>) -> Result<Vec<u8>, BinaryReaderError> {
    use Operator::{I32Store, I32Store8, I32Store16, I64Store, I64Store8, I64Store16, I64Store32};
    let (source, mut copied, mut bytes) = (body.as_bytes(), 0, Vec::new());
    for operator in body.get_operators_reader()?.into_iter_with_offsets() {
        let (operator, offset) = operator?;
        let (memarg, invert): (_, fn(&mut InstructionSink<'_>)) = match operator {
            I32Store { memarg } | I32Store8 { memarg } | I32Store16 { memarg } => {
                (memarg, |sink| _ = sink.i32_const(-1).i32_xor())
            }
            I64Store { memarg }
            | I64Store8 { memarg }
            | I64Store16 { memarg }
            | I64Store32 { memarg } => (memarg, |sink| _ = sink.i64_const(-1).i64_xor()),
            _ => continue,
        };
        if memarg.offset > u16::MAX.into() {
            let at = offset - body.range().start;
            bytes.extend(&source[copied..at]);
            copied = at;
            (0..2).for_each(|_| invert(&mut InstructionSink::new(&mut bytes)));
        }
    }
    bytes.extend(&source[copied..]);
    Ok(bytes)
}
