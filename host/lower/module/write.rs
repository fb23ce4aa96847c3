//! Writer of a module whose memories and tables have 32-bit addresses.

use wasm_encoder::reencode::{Reencode as _, RoundtripReencoder};
use wasm_encoder::{
    CodeSection, ConstExpr, CustomSection, DataCountSection, DataSection, ElementSection, Elements,
    EntityType, ExportSection, FunctionSection, GlobalSection, ImportSection, MemorySection,
    Module, NameMap, NameSection, StartSection, TableSection, TagKind, TagSection, TagType,
    TypeSection,
};
use wasmparser::Operator;

use super::{EditedModule, ElementList, SegmentMode};
use crate::code::zero;
use crate::error::LowerError;

impl EditedModule<'_> {
    /// Returns the module in binary format.
    pub fn write(&self) -> Result<Vec<u8>, LowerError> {
        let mut module = Module::new();
        self.write_declarations(&mut module)?;
        let mut exports = ExportSection::new();
        self.exports.iter().for_each(|&(name, kind, index)| _ = exports.export(name, kind, index));
        module.section(&exports);
        if let Some(function_index) = self.start {
            module.section(&StartSection { function_index });
        }
        let mut elements = ElementSection::new();
        self.elements.iter().try_for_each(|list| write_elements(list, &mut elements))?;
        let mut code = CodeSection::new();
        self.bodies.iter().for_each(|body| _ = code.raw(body));
        let mut data = DataSection::new();
        for (mode, bytes) in &self.data {
            match *mode {
                SegmentMode::Active { target, offset } => {
                    data.active(target, &ConstExpr::i32_const(offset as i32), bytes.iter().copied())
                }
                SegmentMode::Passive | SegmentMode::Declared => data.passive(bytes.iter().copied()),
            };
        }
        let data_count = DataCountSection { count: data.len() };
        module.section(&elements).section(&data_count).section(&code).section(&data);
        for &(name, data) in &self.customs {
            module.section(&CustomSection { name: name.into(), data: data.into() });
        }
        let (mut names, mut section) = (NameMap::new(), NameSection::new());
        self.added_names.iter().for_each(|(function, name)| names.append(*function, name));
        section.functions(&names);
        module.section(&section);
        Ok(module.finish())
    }

    /// Writes the sections before the exports.
    fn write_declarations(&self, module: &mut Module) -> Result<(), LowerError> {
        let (mut types, mut rest) = (TypeSection::new(), self.types.all.iter().cloned());
        for &count in &self.types.groups {
            match &rest.by_ref().take(count).collect::<Vec<_>>()[..] {
                [one] => types.ty().subtype(one),
                group => types.ty().rec(group.iter().cloned()),
            }
        }
        let (mut imports, mut functions) = (ImportSection::new(), FunctionSection::new());
        for (index, &ty) in self.functions.iter().enumerate() {
            match self.imports.get(index) {
                Some((from, name)) => _ = imports.import(from, name, EntityType::Function(ty)),
                None => _ = functions.function(ty),
            }
        }
        let mut tables = TableSection::new();
        for (ty, initial) in &self.tables {
            match &initial[..] {
                [] => tables.table(*ty),
                initial => tables.table_with_init(*ty, &expression(initial)?),
            };
        }
        let mut memories = MemorySection::new();
        self.memories.iter().for_each(|ty| _ = memories.memory(*ty));
        module.section(&types).section(&imports).section(&functions);
        module.section(&tables).section(&memories);
        if !self.tags.is_empty() {
            let mut tags = TagSection::new();
            for &func_type_idx in &self.tags {
                tags.tag(TagType { kind: TagKind::Exception, func_type_idx });
            }
            module.section(&tags);
        }
        let mut globals = GlobalSection::new();
        for (ty, initial) in &self.globals {
            match &initial[..] {
                [] => globals.global(*ty, &ConstExpr::extended([zero(ty.val_type)])),
                initial => globals.global(*ty, &expression(initial)?),
            };
        }
        module.section(&globals);
        Ok(())
    }
}

fn write_elements(list: &ElementList<'_>, section: &mut ElementSection) -> Result<(), LowerError> {
    let items = match list.ty {
        Some(ty) => {
            let items = list.items.iter().map(|item| expression(item));
            Elements::Expressions(ty, items.collect::<Result<_, _>>()?)
        }
        None => {
            let function = |item: &Operator<'_>| match item {
                Operator::RefFunc { function_index } => Some(*function_index),
                _ => None,
            };
            Elements::Functions(list.items.iter().flatten().filter_map(function).collect())
        }
    };
    match list.mode {
        SegmentMode::Active { target, offset } => {
            section.active(Some(target), &ConstExpr::i32_const(offset as i32), items)
        }
        SegmentMode::Passive => section.passive(items),
        SegmentMode::Declared => section.declared(items),
    };
    Ok(())
}

fn expression(operators: &[Operator<'_>]) -> Result<ConstExpr, LowerError> {
    let instructions = operators.iter().map(|it| RoundtripReencoder.instruction(it.clone()));
    Ok(ConstExpr::extended(instructions.collect::<Result<Vec<_>, _>>()?))
}
