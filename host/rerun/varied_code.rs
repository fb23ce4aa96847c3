//! Rewrites a metered module so that a run can vary the choices of its code: the sign of a NaN,
//! unused stack, fresh heap and addresses. The added code follows the meter, so it costs no gas.
//!
//! 1. [`CodeTargets`] finds the stack frames, `malloc` and `realloc`.
//! 2. Each frame and each place where the meter makes a NaN canonical gets a call of a helper.
//! 3. Each of the two functions moves behind the others, and a wrapper takes its index.

mod targets;
mod added_code;

use std::borrow::Cow;

use wasm_encoder::reencode::{Reencode as _, RoundtripReencoder};
use wasm_encoder::{
    CodeSection, ExportSection, FunctionSection, GlobalSection, InstructionSink, Module,
    RawSection, TypeSection,
};
use wasmparser::{Parser, Payload, TypeRef};

use self::added_code::{CodeHelper, CodeHelpers};
use self::targets::CodeTargets;
use crate::sandbox::examine::adapter_end;
use crate::sandbox::meter::{self, CodeOrigin, MeterError, WHOLE_STATE, rewrite_with_origins};
use crate::sandbox::{Admitted, GateLimits};

/// Part of the name of cached code. Raise it with each change of the output.
pub const VARIED_CODE_DOMAIN: &str = "compute-host varied code v2";

/// A metered module, and the origins of each body's code.
pub struct MeteredCode {
    pub metered: Vec<u8>,
    /// Empty if a lowering or the linker has moved the code.
    pub origins: Vec<Vec<CodeOrigin>>,
}

impl MeteredCode {
    /// Meters `wasm`, which has passed the gate.
    pub fn plain(wasm: &[u8]) -> Result<Self, MeterError> {
        let source = PlainModule::of(wasm)?;
        let (metered, origins) = rewrite_with_origins(&source.plain)?;
        Ok(source.code(metered, origins))
    }

    /// Does the same, and adds the code that varies.
    pub fn varied(wasm: &[u8]) -> Result<Self, MeterError> {
        let source = PlainModule::of(wasm)?;
        let (metered, mut origins) = rewrite_with_origins(&source.plain)?;
        let targets = match source.has_own_addresses {
            true => CodeTargets::of(&source.plain)?,
            false => CodeTargets::default(),
        };
        let varied = rewrite(&metered, &mut origins, &targets)?;
        Ok(source.code(varied, origins))
    }
}

/// The input of the meter, which needs no lowering.
pub struct PlainModule {
    pub plain: Vec<u8>,
    /// Whether the author's addresses are those of the memory.
    has_own_addresses: bool,
    /// Whether the offsets of the code are those of the author's debug information.
    pub has_own_offsets: bool,
}

impl PlainModule {
    /// `wasm` has passed the gate.
    pub fn of(wasm: &[u8]) -> Result<Self, MeterError> {
        let admitted = Admitted::passed(&GateLimits::DEFAULT, wasm.into());
        let lowered = admitted.lowered();
        let has_own_addresses = matches!(lowered, Cow::Borrowed(_)) && adapter_end(wasm).is_none();
        let plain = meter::lower(&lowered)?;
        let has_own_offsets = has_own_addresses && plain.is_none();
        let plain = plain.unwrap_or_else(|| lowered.into_owned());
        Ok(Self { plain, has_own_addresses, has_own_offsets })
    }

    fn code(&self, metered: Vec<u8>, origins: Vec<Vec<CodeOrigin>>) -> MeteredCode {
        MeteredCode { metered, origins: if self.has_own_offsets { origins } else { Vec::new() } }
    }
}

/// Also moves the origins to their new places.
fn rewrite(
    metered: &[u8],
    origins: &mut [Vec<CodeOrigin>],
    targets: &CodeTargets,
) -> Result<Vec<u8>, MeterError> {
    let payloads = Parser::new(0).parse_all(metered).collect::<Result<Vec<_>, _>>()?;
    let mut helpers = helpers_for(&payloads, targets)?;
    let mut code = CodeSection::new();
    for payload in &payloads {
        let Payload::CodeSectionEntry(body) = payload else { continue };
        let index = code.len() as usize;
        // The meter's helpers have no origins.
        let Some(origins) = origins.get_mut(index) else {
            code.raw(body.as_bytes());
            continue;
        };
        let body = with_calls(body.as_bytes(), origins, targets, &mut helpers);
        if targets.malloc == Some(index) {
            origins.clear();
            code.function(&helpers.wrap_malloc(body));
        } else if targets.realloc == Some(index) {
            origins.clear();
            code.function(&helpers.wrap_realloc(body));
        } else {
            code.raw(&body);
        }
    }
    let mut module = Module::new();
    for payload in payloads {
        match payload {
            Payload::TypeSection(own) => {
                let mut types = TypeSection::new();
                RoundtripReencoder.parse_type_section(&mut types, own).map_err(unsupported)?;
                module.section(helpers.add_types(&mut types));
            }
            Payload::FunctionSection(own) => {
                let mut functions = FunctionSection::new();
                for ty in own {
                    functions.function(ty?);
                }
                module.section(helpers.add_functions(&mut functions));
            }
            Payload::GlobalSection(own) => {
                let mut globals = GlobalSection::new();
                RoundtripReencoder.parse_global_section(&mut globals, own).map_err(unsupported)?;
                module.section(helpers.add_globals(&mut globals));
            }
            Payload::ExportSection(own) => {
                let mut exports = ExportSection::new();
                for export in own {
                    let export = export?;
                    // No snapshot would hold the added globals.
                    if export.name != WHOLE_STATE {
                        exports.export(export.name, export.kind.into(), export.index);
                    }
                }
                module.section(helpers.add_exports(&mut exports));
            }
            Payload::CodeSectionStart { .. } => _ = module.section(helpers.add_bodies(&mut code)),
            // The offsets of the branch hints have changed.
            Payload::CustomSection(_) => {}
            other => {
                if let Some((id, range)) = other.as_section() {
                    module.section(&RawSection { id, data: &metered[range] });
                }
            }
        }
    }
    Ok(module.finish())
}

fn unsupported<E>(_: E) -> MeterError {
    MeterError::Unsupported("a section that cannot be copied")
}

/// Counts the items of the module, which precede those of the helpers.
fn helpers_for(payloads: &[Payload<'_>], targets: &CodeTargets) -> Result<CodeHelpers, MeterError> {
    let mut helpers = CodeHelpers::new(targets.stack_pointer);
    for payload in payloads {
        match payload {
            Payload::TypeSection(all) => helpers.first_type = all.count(),
            Payload::ImportSection(all) => {
                for import in all.clone().into_imports() {
                    helpers.first_function += u32::from(matches!(import?.ty, TypeRef::Func(_)));
                }
            }
            Payload::FunctionSection(all) => helpers.first_function += all.count(),
            Payload::GlobalSection(all) => helpers.first_global = all.count(),
            _ => {}
        }
    }
    Ok(helpers)
}

/// Returns a metered body with the calls of helpers.
fn with_calls(
    body: &[u8],
    origins: &mut [CodeOrigin],
    targets: &CodeTargets,
    helpers: &mut CodeHelpers,
) -> Vec<u8> {
    let start_of = |origin: &CodeOrigin| body.len() - origin.bytes_to_end as usize;
    let mut bytes = body[..origins.first().map_or(body.len(), start_of)].to_vec();
    let mut starts = Vec::with_capacity(origins.len());
    for (at, origin) in origins.iter().enumerate() {
        let stretch = &body[start_of(origin)..origins.get(at + 1).map_or(body.len(), start_of)];
        starts.push(bytes.len());
        // The meter leaves out dead code.
        if stretch.is_empty() {
            continue;
        }
        if let Some(frame_bytes) = targets.frames.get(&origin.offset) {
            let fill = helpers.index(CodeHelper::FillFrame);
            InstructionSink::new(&mut bytes).i32_const(*frame_bytes).call(fill);
        }
        bytes.extend(stretch);
        if origin.canonical_shape != 0 {
            let negate = helpers.index(CodeHelper::NegateNan(origin.canonical_shape));
            InstructionSink::new(&mut bytes).call(negate);
        }
    }
    for (origin, start) in origins.iter_mut().zip(starts) {
        origin.bytes_to_end = (bytes.len() - start) as u32;
    }
    bytes
}
