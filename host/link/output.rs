//! The linked module, as it grows.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use wasm_encoder::{
    CodeSection, CompositeInnerType, ConstExpr, DataCountSection, DataSection, ElementSection,
    Elements, EntityType, ExportSection, FuncType, Function, FunctionSection, GlobalSection,
    GlobalType, ImportSection, Instruction, InstructionSink, MemorySection, Module, NameMap,
    NameSection, StartSection, SubType, TableSection, TagSection, TypeSection,
};

/// The value of a constant expression. Expressions are folded, because one may read only imported
/// globals, and the linked module imports none.
#[derive(Clone)]
pub enum FoldedConstant {
    I32(i32),
    I64(i64),
    /// A float, a vector or a reference.
    Other(ConstExpr),
    /// An expression that allocates, and so must be evaluated only once.
    Object(ConstExpr),
}

impl FoldedConstant {
    pub fn expression(&self) -> ConstExpr {
        match self {
            Self::I32(value) => ConstExpr::i32_const(*value),
            Self::I64(value) => ConstExpr::i64_const(*value),
            Self::Other(expression) | Self::Object(expression) => expression.clone(),
        }
    }
}

#[derive(Default)]
pub struct LinkedModule<'a> {
    type_section: TypeSection,
    /// The signature of each type that is one of a function.
    types: Vec<Option<FuncType>>,
    type_indices: HashMap<FuncType, u32>,
    imports: ImportSection,
    /// The type and the body of each function. Imports come first, and have no body.
    functions: Vec<(u32, Option<Function>)>,
    globals: Vec<(GlobalType, FoldedConstant)>,
    /// The code that runs the instances' start functions, once there is one.
    start: Option<Function>,
    pub tables: TableSection,
    pub tags: TagSection,
    pub elements: ElementSection,
    pub data: DataSection,
    /// Functions in `ref.func`, which a module must declare.
    pub referenced: BTreeSet<u32>,
    pub function_names: BTreeMap<u32, &'a str>,
    /// Functions of one instruction, which takes the place of each call.
    pub inlined: BTreeMap<u32, Instruction<'static>>,
}

impl LinkedModule<'_> {
    pub fn type_index(&mut self, ty: &FuncType) -> u32 {
        *self.type_indices.entry(ty.clone()).or_insert_with(|| {
            self.type_section.ty().func_type(ty);
            self.types.push(Some(ty.clone()));
            self.types.len() as u32 - 1
        })
    }

    /// Returns the index that the next new type gets.
    pub const fn next_type(&self) -> u32 {
        self.types.len() as u32
    }

    /// Adds a recursion group.
    pub fn add_types(&mut self, group: Vec<SubType>) {
        self.types.extend(group.iter().map(|ty| match &ty.composite_type.inner {
            CompositeInnerType::Func(signature) => Some(signature.clone()),
            _ => None,
        }));
        self.type_section.ty().rec(group);
    }

    pub fn type_of(&self, function: u32) -> &FuncType {
        let ty = &self.types[self.functions[function as usize].0 as usize];
        ty.as_ref().expect("the validator has checked the kind")
    }

    /// Returns the index that the next new function gets.
    pub const fn next_function(&self) -> u32 {
        self.functions.len() as u32
    }

    /// Adds an import. All imports must precede all other functions.
    pub fn import(&mut self, module: &str, name: &str, ty: &FuncType) -> u32 {
        let index = self.type_index(ty);
        self.imports.import(module, name, EntityType::Function(index));
        self.declare(ty)
    }

    /// Adds a function whose body follows later.
    pub fn declare(&mut self, ty: &FuncType) -> u32 {
        let ty = self.type_index(ty);
        self.declare_by_index(ty)
    }

    pub fn declare_by_index(&mut self, ty: u32) -> u32 {
        self.functions.push((ty, None));
        self.functions.len() as u32 - 1
    }

    pub fn define(&mut self, function: u32, body: Function) {
        self.functions[function as usize].1 = Some(body);
    }

    /// Defines a function without locals.
    pub fn write(&mut self, function: u32, code: impl FnOnce(&mut InstructionSink<'_>)) {
        let mut body = Function::new([]);
        code(&mut body.instructions());
        body.instructions().end();
        self.define(function, body);
    }

    /// Adds a function without locals.
    pub fn generate(&mut self, ty: &FuncType, code: impl FnOnce(&mut InstructionSink<'_>)) -> u32 {
        let function = self.declare(ty);
        self.write(function, code);
        function
    }

    pub fn global(&mut self, ty: GlobalType, value: FoldedConstant) -> u32 {
        self.globals.push((ty, value));
        self.globals.len() as u32 - 1
    }

    pub fn initial_value(&self, global: u32) -> FoldedConstant {
        match &self.globals[global as usize].1 {
            FoldedConstant::Object(_) => FoldedConstant::Other(ConstExpr::global_get(global)),
            value => value.clone(),
        }
    }

    /// Returns whether an instance so far has a start function.
    pub const fn has_start(&self) -> bool {
        self.start.is_some()
    }

    /// Returns the end of the start function, to append code.
    pub fn start(&mut self) -> InstructionSink<'_> {
        self.start.get_or_insert_with(|| Function::new([])).instructions()
    }

    /// Encodes the module.
    pub fn finish(mut self, memories: &MemorySection, exports: &ExportSection) -> Vec<u8> {
        let start = self.start.take().map(|mut body| {
            body.instructions().end();
            let function_index = self.declare(&FuncType::new([], []));
            self.define(function_index, body);
            StartSection { function_index }
        });
        if !self.referenced.is_empty() {
            self.elements.declared(Elements::Functions(self.referenced.iter().copied().collect()));
        }
        let mut globals = GlobalSection::new();
        for (ty, value) in &self.globals {
            globals.global(*ty, &value.expression());
        }
        let (mut functions, mut code) = (FunctionSection::new(), CodeSection::new());
        for (ty, body) in self.functions {
            if let Some(body) = body {
                functions.function(ty);
                code.function(&body);
            }
        }
        let (mut names, mut function_names) = (NameSection::new(), NameMap::new());
        self.function_names.iter().for_each(|(index, name)| function_names.append(*index, name));
        names.functions(&function_names);

        let mut module = Module::new();
        module.section(&self.type_section).section(&self.imports).section(&functions);
        module.section(&self.tables).section(memories);
        // Even an empty tag section needs an engine with exceptions.
        if !self.tags.is_empty() {
            module.section(&self.tags);
        }
        module.section(&globals).section(exports);
        if let Some(start) = &start {
            module.section(start);
        }
        module.section(&self.elements).section(&DataCountSection { count: self.data.len() });
        module.section(&code).section(&self.data).section(&names);
        module.finish()
    }
}
