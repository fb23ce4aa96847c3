//! A core module, parsed.

use wasm_encoder::FuncType;
use wasm_encoder::reencode::{Reencode as _, RoundtripReencoder};
use wasmparser::{
    CompositeInnerType, Data, Element, Export, FromReader, FunctionBody, Global, Import,
    KnownCustom, MemoryType, Name, NameSectionReader, Naming, Parser, Payload, RecGroup,
    SectionLimited, Table, TagType,
};

use super::error::LinkResult;

/// The sections of a valid module.
#[derive(Default)]
pub struct CoreModule<'a> {
    pub type_groups: Vec<RecGroup>,
    /// The types of all groups.
    types: Vec<CompositeInnerType>,
    pub imports: Vec<Import<'a>>,
    /// The type of each function that has a body.
    pub functions: Vec<u32>,
    pub tables: Vec<Table<'a>>,
    pub memories: Vec<MemoryType>,
    pub tags: Vec<TagType>,
    pub globals: Vec<Global<'a>>,
    pub exports: Vec<Export<'a>>,
    pub start: Option<u32>,
    pub elements: Vec<Element<'a>>,
    pub bodies: Vec<FunctionBody<'a>>,
    pub data: Vec<Data<'a>>,
    pub function_names: Vec<Naming<'a>>,
}

impl<'a> CoreModule<'a> {
    pub fn parse(wasm: &'a [u8]) -> LinkResult<Self> {
        let mut module = Self::default();
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::TypeSection(types) => {
                    module.type_groups = items(types)?;
                    let types = module.type_groups.iter().flat_map(RecGroup::types);
                    module.types = types.map(|ty| ty.composite_type.inner.clone()).collect();
                }
                Payload::ImportSection(imports) => {
                    module.imports = imports.into_imports().collect::<Result<_, _>>()?;
                }
                Payload::FunctionSection(section) => module.functions = items(section)?,
                Payload::TableSection(section) => module.tables = items(section)?,
                Payload::MemorySection(section) => module.memories = items(section)?,
                Payload::TagSection(section) => module.tags = items(section)?,
                Payload::GlobalSection(section) => module.globals = items(section)?,
                Payload::ExportSection(section) => module.exports = items(section)?,
                Payload::StartSection { func, .. } => module.start = Some(func),
                Payload::ElementSection(section) => module.elements = items(section)?,
                Payload::CodeSectionEntry(body) => module.bodies.push(body),
                Payload::DataSection(section) => module.data = items(section)?,
                Payload::CustomSection(section) => {
                    if let KnownCustom::Name(names) = section.as_known() {
                        module.function_names = function_names(names);
                    }
                }
                _ => {}
            }
        }
        Ok(module)
    }

    /// Returns the type of an imported function, which has only numbers.
    pub fn import_type(&self, index: u32) -> LinkResult<FuncType> {
        let CompositeInnerType::Func(ty) = &self.types[index as usize] else {
            unreachable!("the validator has checked the kind")
        };
        Ok(RoundtripReencoder.func_type(ty.clone())?)
    }
}

pub fn items<'a, T: FromReader<'a>>(section: SectionLimited<'a, T>) -> LinkResult<Vec<T>> {
    Ok(section.into_iter().collect::<Result<_, _>>()?)
}

/// Returns the names up to the first damaged one: a custom section cannot make a module invalid.
fn function_names(section: NameSectionReader<'_>) -> Vec<Naming<'_>> {
    let names = section.map_while(Result::ok).find_map(|subsection| match subsection {
        Name::Function(names) => Some(names),
        _ => None,
    });
    names.into_iter().flatten().map_while(Result::ok).collect()
}
