//! `ModulePatch`: changes the functions of a module by their names.
//!
//! Code is given in the text format, where `$NAME` is a function of the module.

use std::collections::HashMap;
use std::convert::Infallible;

use anyhow::{Context as _, bail, ensure};
use wasm_encoder::reencode::{self, Reencode, RoundtripReencoder};
use wasm_encoder::{
    CodeSection, EntityType, Function, FunctionSection, ImportSection, Module, RawSection,
    TypeSection, ValType,
};
use wasmparser::{
    BinaryReader, FuncType, FunctionBody, KnownCustom, Name, Operator, Parser, Payload, TypeRef,
};

const WASI: &str = "wasi_snapshot_preview1";

pub struct ModulePatch<'a> {
    wasm: &'a [u8],
    functions: ModuleFunctions,
    /// A text among the data, and its replacement of the same length.
    texts: Vec<(&'static str, String)>,
    /// The name and the type of a function of the `compute` ABI that replaces the first import.
    first_import: Option<(&'static str, u32)>,
}

#[derive(Default)]
struct ModuleFunctions {
    types: Vec<FuncType>,
    imports: Vec<String>,
    /// The type and the body of each function that is no import.
    function_types: Vec<u32>,
    bodies: Vec<Vec<u8>>,
    /// Static functions can have the same name. Then this is the last one.
    indices: HashMap<String, u32>,
}

impl<'a> ModulePatch<'a> {
    pub fn of(wasm: &'a [u8]) -> anyhow::Result<Self> {
        Ok(Self {
            wasm,
            functions: ModuleFunctions::of(wasm)?,
            texts: Vec::new(),
            first_import: None,
        })
    }

    /// Returns the names of all functions, in no order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.functions.indices.keys().map(String::as_str)
    }

    /// Adds the functions of a module, whose imports name functions of this one.
    pub fn link(&mut self, text: &str) -> anyhow::Result<()> {
        let added = ModuleFunctions::of(&wat::parse_str(text)?)?;
        let imports = added.imports.iter().map(|name| self.functions.index(name));
        let mut indices = LinkedIndices(imports.collect::<anyhow::Result<_>>()?);
        let own = &mut self.functions;
        let first = own.imports.len() + own.bodies.len();
        indices.0.extend((first as u32..).take(added.bodies.len()));
        for (ty, body) in added.function_types.iter().zip(&added.bodies) {
            let body = body_of(body);
            let mut function = indices.new_function_with_parsed_locals(&body)?;
            for operator in body.get_operators_reader()? {
                function.instruction(&indices.instruction(operator?)?);
            }
            own.bodies.push(function.into_raw_body());
            own.function_types.push(own.types.len() as u32 + ty);
        }
        own.types.extend(added.types);
        own.indices
            .extend(added.indices.into_iter().map(|(name, at)| (name, indices.0[at as usize])));
        Ok(())
    }

    /// Replaces the first import, which nothing may call, by a function of the `compute` ABI. So
    /// no function's index changes.
    pub fn import_first(&mut self, name: &'static str, ty: FuncType) {
        self.first_import = Some((name, self.functions.types.len() as u32));
        self.functions.types.push(ty);
        self.functions.indices.insert(name.to_owned(), 0);
    }

    /// Replaces all code of a function.
    pub fn define(&mut self, name: &str, code: &str) -> anyhow::Result<()> {
        *self.functions.body(name)? = self.assemble(code)?;
        Ok(())
    }

    /// Lets a function run some code first.
    pub fn prepend(&mut self, name: &str, code: &str) -> anyhow::Result<()> {
        let code = self.assemble(code)?;
        let body = self.functions.body(name)?;
        let start = body_of(body).get_operators_reader()?.original_position();
        body.splice(start..start, instructions_of(&code).iter().copied());
        Ok(())
    }

    /// Replaces a sequence of instructions that a function has `count` times.
    pub fn replace(
        &mut self,
        name: &str,
        count: usize,
        old: &str,
        new: &str,
    ) -> anyhow::Result<()> {
        let found = self.replace_all(name, old, new)?;
        ensure!(found == count, "`{name}` has `{old}` {found} times, not {count}");
        Ok(())
    }

    /// Replaces a sequence of instructions, and returns how often the function has it.
    pub fn replace_all(&mut self, name: &str, old: &str, new: &str) -> anyhow::Result<usize> {
        let old = self.assemble(old)?;
        let new = self.assemble(new)?;
        let (mut old, _) = operators_of(&old)?;
        old.pop();
        let body = self.functions.body(name)?;
        let (operators, offsets) = operators_of(body)?;
        let starts = (0..operators.len()).filter(|at| operators[*at..].starts_with(&old));
        let found: Vec<_> = starts.map(|at| offsets[at]..offsets[at + old.len()]).collect();
        for part in found.iter().rev() {
            body.splice(part.clone(), instructions_of(&new).iter().copied());
        }
        Ok(found.len())
    }

    /// Gives a function another local of the type `i32`, and returns its index.
    pub fn add_local(&mut self, name: &str) -> anyhow::Result<u32> {
        let functions = &mut self.functions;
        let ty = functions.function_types[functions.position(name)?];
        let parameters = functions.types[ty as usize].params().len() as u32;
        let body = functions.body(name)?;
        let mut locals = Vec::new();
        for group in body_of(body).get_locals_reader()? {
            let (count, ty) = group?;
            locals.push((count, RoundtripReencoder.val_type(ty)?));
        }
        let index = parameters + locals.iter().map(|(count, _)| count).sum::<u32>();
        locals.push((1, ValType::I32));
        let start = body_of(body).get_operators_reader()?.original_position();
        body.splice(..start, Function::new(locals).into_raw_body());
        Ok(index)
    }

    /// Replaces a text among the data by a shorter one and spaces.
    pub fn replace_text(&mut self, old: &'static str, new: &str) {
        self.texts.push((old, format!("{new:0$}", old.len())));
    }

    /// Returns the changed module, without custom sections.
    pub fn finish(self) -> anyhow::Result<Vec<u8>> {
        let mut module = Module::new();
        for payload in Parser::new(0).parse_all(self.wasm) {
            let payload = payload?;
            let Some((id, range)) = payload.as_section() else { continue };
            let data = &self.wasm[range];
            match payload {
                Payload::CustomSection(_) => continue,
                Payload::TypeSection(_) => module.section(&self.functions.type_section()?),
                Payload::ImportSection(imports) => {
                    module.section(&known_imports(imports, self.first_import)?)
                }
                Payload::FunctionSection(_) => module.section(&self.functions.function_section()),
                Payload::CodeSectionStart { .. } => module.section(&self.functions.code_section()),
                Payload::DataSection(_) => {
                    module.section(&RawSection { id, data: &self.with_texts(data)? })
                }
                _ => module.section(&RawSection { id, data }),
            };
        }
        Ok(module.finish())
    }

    fn with_texts(&self, data: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut data = data.to_vec();
        for (old, new) in &self.texts {
            let start = data.windows(old.len()).position(|text| text == old.as_bytes());
            let start = start.with_context(|| format!("`{old}` is not found"))?;
            data[start..][..old.len()].copy_from_slice(new.as_bytes());
        }
        Ok(data)
    }

    /// Returns the body of a function that has this code, and no locals.
    fn assemble(&self, code: &str) -> anyhow::Result<Vec<u8>> {
        let resolve = |word: &str| match word.strip_prefix('$') {
            Some(name) => self.functions.index(name).map(|index| index.to_string()),
            None => Ok(word.to_owned()),
        };
        let words = code.split_whitespace().map(resolve).collect::<anyhow::Result<Vec<_>>>()?;
        let wasm = wat::parse_str(format!("(module (func {}))", words.join(" ")))?;
        ModuleFunctions::of(&wasm)?.bodies.pop().context("the code has no function")
    }
}

impl ModuleFunctions {
    fn of(wasm: &[u8]) -> anyhow::Result<Self> {
        let mut functions = Self::default();
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::TypeSection(types) => {
                    functions.types =
                        types.into_iter_err_on_gc_types().collect::<Result<_, _>>()?;
                }
                Payload::ImportSection(imports) => {
                    let names = imports.into_imports().map(|it| it.map(|it| it.name.to_owned()));
                    functions.imports = names.collect::<Result<_, _>>()?;
                }
                Payload::FunctionSection(types) => {
                    functions.function_types = types.into_iter().collect::<Result<_, _>>()?;
                }
                Payload::CodeSectionEntry(body) => functions.bodies.push(body.as_bytes().to_vec()),
                Payload::CustomSection(section) => {
                    let KnownCustom::Name(names) = section.as_known() else { continue };
                    for names in names {
                        let Name::Function(names) = names? else { continue };
                        for naming in names {
                            let naming = naming?;
                            functions.indices.insert(naming.name.to_owned(), naming.index);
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

    fn position(&self, name: &str) -> anyhow::Result<usize> {
        let position = (self.index(name)? as usize).checked_sub(self.imports.len());
        position.with_context(|| format!("`{name}` is an import"))
    }

    fn body(&mut self, name: &str) -> anyhow::Result<&mut Vec<u8>> {
        self.position(name).map(|position| &mut self.bodies[position])
    }

    fn type_section(&self) -> anyhow::Result<TypeSection> {
        let mut section = TypeSection::new();
        for ty in &self.types {
            section.ty().func_type(&RoundtripReencoder.func_type(ty.clone())?);
        }
        Ok(section)
    }

    fn function_section(&self) -> FunctionSection {
        let mut section = FunctionSection::new();
        for ty in &self.function_types {
            section.function(*ty);
        }
        section
    }

    fn code_section(&self) -> CodeSection {
        let mut section = CodeSection::new();
        for body in &self.bodies {
            section.raw(body);
        }
        section
    }
}

/// The new index of each function of an added module.
struct LinkedIndices(Vec<u32>);

impl Reencode for LinkedIndices {
    type Error = Infallible;

    fn function_index(&mut self, index: u32) -> Result<u32, reencode::Error> {
        Ok(self.0[index as usize])
    }
}

fn body_of(bytes: &[u8]) -> FunctionBody<'_> {
    FunctionBody::new(BinaryReader::new(bytes, 0))
}

/// Returns an assembled body without its number of locals and its `end`.
fn instructions_of(body: &[u8]) -> &[u8] {
    &body[1..body.len() - 1]
}

/// Returns the operators of a body, and the offset of each.
fn operators_of(body: &[u8]) -> wasmparser::Result<(Vec<Operator<'_>>, Vec<usize>)> {
    body_of(body).get_operators_reader()?.into_iter_with_offsets().collect()
}

/// Replaces the only foreign import by `first`, or else by a WASI function of the same type.
fn known_imports(
    imports: wasmparser::ImportSectionReader<'_>,
    first: Option<(&str, u32)>,
) -> anyhow::Result<ImportSection> {
    let mut section = ImportSection::new();
    if let Some((name, ty)) = first {
        section.import("compute", name, EntityType::Function(ty));
    }
    for import in imports.into_imports().skip(section.len() as usize) {
        let import = import?;
        let TypeRef::Func(ty) = import.ty else { bail!("an import is no function") };
        let name = if import.module == WASI { import.name } else { "fd_read" };
        section.import(WASI, name, EntityType::Function(ty));
    }
    Ok(section)
}
