//! The four changes to the wheel's module. They let the gate admit it, and the node take a snapshot
//! after the imports.

use std::collections::HashMap;

use anyhow::Context as _;
use wasm_encoder::{
    CodeSection, EntityType, Function, ImportSection, InstructionSink, MemArg, Module, RawSection,
};
use wasmparser::{FunctionBody, KnownCustom, Name, Operator, Parser, Payload, TypeRef};

const WASI: &str = "wasi_snapshot_preview1";

/// The code that the interpreter runs when it starts, and our replacement.
const IMPORTS: &str = "import encodings, io, os, sys, json, csv, re, _colorize";
const PRELOAD: &str = "exec(open('/runtime/preload.py').read())";

/// Returns the changed module, without custom sections. `wasm` must have the pinned digest.
pub fn apply(wasm: &[u8]) -> anyhow::Result<Vec<u8>> {
    let functions = ModuleFunctions::of(wasm)?;
    let mut module = Module::new();
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload?;
        let Some((id, range)) = payload.as_section() else { continue };
        match payload {
            Payload::CustomSection(_) => continue,
            Payload::ImportSection(imports) => module.section(&only_wasi(imports)?),
            Payload::CodeSectionStart { .. } => module.section(&functions.code()?),
            Payload::DataSection(_) => {
                module.section(&RawSection { id, data: &with_preload(&wasm[range])? })
            }
            _ => module.section(&RawSection { id, data: &wasm[range] }),
        };
    }
    Ok(module.finish())
}

/// Replaces the only foreign import, which nothing calls, by a WASI function of the same type.
fn only_wasi(imports: wasmparser::ImportSectionReader<'_>) -> anyhow::Result<ImportSection> {
    let mut section = ImportSection::new();
    for import in imports.into_imports() {
        let import = import?;
        let TypeRef::Func(ty) = import.ty else { anyhow::bail!("an import is no function") };
        let name = if import.module == WASI { import.name } else { "fd_read" };
        section.import(WASI, name, EntityType::Function(ty));
    }
    Ok(section)
}

/// Lets a file of the root tree decide what the snapshot contains.
fn with_preload(data: &[u8]) -> anyhow::Result<Vec<u8>> {
    let bytes = IMPORTS.len();
    let start = data.windows(bytes).position(|text| text == IMPORTS.as_bytes());
    let start = start.context("the first imports are not found")?;
    let mut data = data.to_vec();
    data[start..][..bytes].copy_from_slice(format!("{PRELOAD:bytes$}").as_bytes());
    Ok(data)
}

struct ModuleFunctions<'a> {
    imported: u32,
    bodies: Vec<FunctionBody<'a>>,
    indices: HashMap<&'a str, u32>,
}

impl<'a> ModuleFunctions<'a> {
    fn of(wasm: &'a [u8]) -> anyhow::Result<Self> {
        let mut functions = Self { imported: 0, bodies: Vec::new(), indices: HashMap::new() };
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::ImportSection(imports) => functions.imported = imports.count(),
                Payload::CodeSectionEntry(body) => functions.bodies.push(body),
                Payload::CustomSection(section) => {
                    let KnownCustom::Name(names) = section.as_known() else { continue };
                    for names in names {
                        let Name::Function(names) = names? else { continue };
                        for naming in names {
                            let naming = naming?;
                            functions.indices.insert(naming.name, naming.index);
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(functions)
    }

    fn index(&self, name: &str) -> anyhow::Result<u32> {
        self.indices.get(name).copied().with_context(|| format!("`{name}` is not found"))
    }

    fn code(&self) -> anyhow::Result<CodeSection> {
        let initialize = self.index("_initialize")?;
        let status = self.index("__wrap___wasi_fd_filestat_get")?;
        let mut code = CodeSection::new();
        for (index, body) in (self.imported..).zip(&self.bodies) {
            match index {
                _ if index == initialize => code.function(&self.starting_interpreter()?),
                _ if index == status => code.raw(&self.hiding_slice(body)?),
                _ => code.raw(body.as_bytes()),
            };
        }
        Ok(code)
    }

    /// Returns an `_initialize` that also starts the interpreter.
    fn starting_interpreter(&self) -> anyhow::Result<Function> {
        let mut function = Function::new([]);
        let constructors = self.index("__wasm_call_ctors")?;
        function.instructions().call(constructors).call(self.index("wizer_initialize")?).end();
        Ok(function)
    }

    /// CPython calls `fstat(0)` when it starts, and the slice's length would rule out a snapshot.
    /// Until `run` begins, it gets the status of standard output: `fd |= !(fd | is_running)`.
    fn hiding_slice(&self, body: &FunctionBody<'_>) -> anyhow::Result<Vec<u8>> {
        let locals_bytes = body.get_operators_reader()?.original_position() - body.range().start;
        let (locals, operators) = body.as_bytes().split_at(locals_bytes);
        let mut patched = locals.to_vec();
        let mut sink = InstructionSink::new(&mut patched);
        sink.local_get(0).local_get(0).i32_const(0).i32_load8_u(self.running_flag()?);
        sink.i32_or().i32_eqz().i32_or().local_set(0);
        patched.extend(operators);
        Ok(patched)
    }

    /// Returns the address of the flag that `run` sets. The wrapper of `random_get` reads it first.
    fn running_flag(&self) -> anyhow::Result<MemArg> {
        let wrapper = self.index("__wrap___wasi_random_get")? - self.imported;
        for operator in self.bodies[wrapper as usize].get_operators_reader()? {
            if let Operator::I32Load8U { memarg } = operator? {
                return Ok(MemArg { offset: memarg.offset, align: 0, memory_index: 0 });
            }
        }
        anyhow::bail!("the flag of `run` is not found")
    }
}
