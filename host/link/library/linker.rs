//! `LibraryLinker`: binds the imports of a library and of its driver, and merges the two.

use std::collections::HashMap;

use wasm_encoder::ValType::{F32, F64, I32, I64};
use wasm_encoder::{ExportKind, ExportSection, FuncType};
use wasmparser::{Export, ExternalKind, Import, MemoryType, TypeRef};

use super::error::LibraryError;
use super::side::{ItemType, LinkSide};
use super::version::LinkerVersion;
use crate::error::quoted;
use crate::instance::{InstanceIndices, UNBOUND};
use crate::memory::MemoryLayout;
use crate::output::LinkedModule;
use crate::summary::ComponentSummary;

/// The modules from which a driver imports the library's exports. Of the second, a function that
/// the library lacks does nothing.
pub const LIBRARY: &str = "library";
const OPTIONAL: &str = "optional";
pub const INVOKE: &str = "invoke";

const INITIALIZE: &str = "_initialize";
const CONSTRUCTORS: &str = "__wasm_call_ctors";
/// The first of these that a library exports prepares it.
const INITIALIZERS: [&str; 2] = [INITIALIZE, CONSTRUCTORS];

/// The memory of a library that has none.
const ONE_PAGE: MemoryType =
    MemoryType { initial: 1, maximum: None, memory64: false, shared: false, page_size_log2: None };

/// Most bytes of a name in the message of a trap.
const NAME_BYTES_MAX: usize = 256;

type LibraryResult<T> = Result<T, LibraryError>;

pub struct LibraryLinker<'a, 'b> {
    version: LinkerVersion,
    library: &'b LinkSide<'a>,
    driver: &'b LinkSide<'a>,
    output: LinkedModule<'a>,
    memories: MemoryLayout,
    /// The imports from the host, by their module, name and type.
    of_host: HashMap<(&'a str, &'a str, FuncType), u32>,
    /// The functions that stand for unmatched imports, with their full names.
    missing: Vec<(u32, String)>,
}

impl<'a, 'b> LibraryLinker<'a, 'b> {
    pub fn link(
        version: LinkerVersion,
        library: &'b LinkSide<'a>,
        driver: &'b LinkSide<'a>,
        function: Option<&str>,
    ) -> LibraryResult<(Vec<u8>, ComponentSummary)> {
        let run = function_of(driver, "run", &[wasmparser::ValType::I32]);
        let run = run.ok_or(LibraryError::NoRun)?;
        let mut linker = Self {
            version,
            library,
            driver,
            output: LinkedModule::default(),
            memories: MemoryLayout::new(true),
            of_host: HashMap::new(),
            missing: Vec::new(),
        };
        let log = linker.import(("compute", "log", FuncType::new([I32; 2], [])));
        let is_replaced = |import: &Import<'_>| {
            version >= LinkerVersion::Two && driver.export(&full_name(import)).is_some()
        };
        let mut library_imports = linker.host_imports(library, is_replaced)?;
        let mut driver_imports = linker.host_imports(driver, |_| false)?;

        let mut of_driver = linker.declare(driver, &driver_imports)?;
        for (import, index) in unbound(library, &mut library_imports) {
            *index = linker.import_of_library(import, &of_driver)?;
        }
        let mut of_library = linker.declare(library, &library_imports)?;
        let memory = match library.memory() {
            Some(memory) => of_library.at(memory.kind, memory.index),
            None => {
                linker.memories.define(ONE_PAGE).map_err(LibraryError::of_stop(library.name))?
            }
        };
        for (import, index) in unbound(driver, &mut driver_imports) {
            *index = match import.ty {
                TypeRef::Memory(_) => linker.check_memory(import).map(|()| memory)?,
                _ => linker.import_of_driver(import, function, &of_library)?,
            };
        }
        of_driver.bind(&driver.module, &driver_imports);

        // A start function may call the other module, so all segments precede it.
        linker.define(library, &mut of_library)?;
        linker.define(driver, &mut of_driver)?;
        of_library.add_start(&mut linker.output, &library.module);
        of_driver.add_start(&mut linker.output, &driver.module);
        linker.define_missing(memory, log);

        let mut exports = ExportSection::new();
        exports.export("memory", ExportKind::Memory, memory);
        exports.export("run", ExportKind::Func, of_driver.at(run.kind, run.index));
        if let Some(initialize) = linker.initializer(&of_library, &of_driver) {
            exports.export(INITIALIZE, ExportKind::Func, initialize);
        }
        let missing_imports = linker.missing.into_iter().map(|(_, name)| name).collect();
        let summary = ComponentSummary { functions: Vec::new(), missing_imports };
        Ok((linker.output.finish(&linker.memories.section(), &exports), summary))
    }

    fn import(&mut self, key: (&'a str, &'a str, FuncType)) -> u32 {
        let add = |(module, name, ty): &(&str, &str, _)| self.output.import(module, name, ty);
        *self.of_host.entry(key).or_insert_with_key(add)
    }

    /// Imports the functions of the host. All other imports stay unbound.
    fn host_imports(
        &mut self,
        side: &LinkSide<'a>,
        is_replaced: impl Fn(&Import<'_>) -> bool,
    ) -> LibraryResult<Vec<u32>> {
        let mut indices = Vec::new();
        for import in &side.module.imports {
            let is_of_host = matches!(
                (import.module, import.name),
                ("compute" | "wasi_snapshot_preview1", _)
                    | ("env", "emscripten_notify_memory_growth")
            );
            indices.push(
                match signature_of(side, import)?.filter(|_| is_of_host && !is_replaced(import)) {
                    Some(ty) => self.import((import.module, import.name, ty)),
                    None => UNBOUND,
                },
            );
        }
        Ok(indices)
    }

    fn declare(&mut self, side: &LinkSide<'a>, imports: &[u32]) -> LibraryResult<InstanceIndices> {
        InstanceIndices::declare(&mut self.output, &mut self.memories, &side.module, imports)
            .map_err(LibraryError::of_stop(side.name))
    }

    fn define(&mut self, side: &LinkSide<'a>, indices: &mut InstanceIndices) -> LibraryResult<()> {
        let defined = indices.define(&mut self.output, &mut self.memories, &side.module);
        defined.map_err(LibraryError::of_stop(side.name))?;
        // The linked module has other exports, and a stripped function has no other name.
        for export in side.module.exports.iter().filter(|it| it.kind == ExternalKind::Func) {
            let function = indices.at(export.kind, export.index);
            self.output.function_names.entry(function).or_insert(export.name);
        }
        Ok(())
    }

    /// Returns the driver's export `MODULE#NAME` or `NAME`, or else a function that traps.
    fn import_of_library(
        &mut self,
        import: &Import<'a>,
        of_driver: &InstanceIndices,
    ) -> LibraryResult<u32> {
        let (name, wanted) = (full_name(import), self.library.type_of_import(import));
        let export = self.driver.export(&name).or_else(|| self.driver.export(import.name));
        if let Some(export) = export.filter(|it| of_driver.at(it.kind, it.index) != UNBOUND) {
            check_type(self.library, &name, &wanted, &self.driver.type_of_export(export))?;
            return Ok(of_driver.at(export.kind, export.index));
        }
        let Some(ty) = signature_of(self.library, import)? else {
            return Err(LibraryError::LibraryImport {
                name: quoted(&name),
                ty: wanted.to_string(),
            });
        };
        let function = self.output.declare(&ty);
        let name = name[..name.floor_char_boundary(NAME_BYTES_MAX)].escape_debug().to_string();
        self.missing.push((function, name));
        self.output.function_names.insert(function, import.name);
        Ok(function)
    }

    fn check_memory(&self, import: &Import<'a>) -> LibraryResult<()> {
        if import.module != LIBRARY {
            return Err(LibraryError::DriverImport(quoted(&full_name(import))));
        }
        let found = self.library.memory().map(|memory| self.library.type_of_export(memory));
        let found = found.unwrap_or(ItemType::Memory(ONE_PAGE));
        check_type(self.driver, import.name, &self.driver.type_of_import(import), &found)
    }

    fn import_of_driver(
        &mut self,
        import: &Import<'a>,
        function: Option<&str>,
        of_library: &InstanceIndices,
    ) -> LibraryResult<u32> {
        if !matches!(import.module, LIBRARY | OPTIONAL) {
            return Err(LibraryError::DriverImport(quoted(&full_name(import))));
        }
        let invoked = function.filter(|_| (import.module, import.name) == (LIBRARY, INVOKE));
        let (name, signature) =
            (invoked.unwrap_or(import.name), signature_of(self.driver, import)?);
        let Some(export) = self.library.export(name) else {
            if self.version >= LinkerVersion::Two
                && (import.module, import.name) == (LIBRARY, INITIALIZE)
            {
                return self.constructors(import, of_library);
            }
            let optional = signature.filter(|_| import.module == OPTIONAL);
            let no_export = || LibraryError::no_export(name, self.library.functions());
            return optional.map(|ty| self.returning_zeros(&ty, None)).ok_or_else(no_export);
        };
        let (wanted, found) =
            (self.driver.type_of_import(import), self.library.type_of_export(export));
        let index = of_library.at(export.kind, export.index);
        match signature.filter(|_| invoked.is_some() && wanted.can_invoke(&found)) {
            Some(ty) if wanted != found => Ok(self.returning_zeros(&ty, Some(index))),
            _ => check_type(self.driver, name, &wanted, &found).map(|()| index),
        }
    }

    /// Returns the function that stands for `_initialize` in a library without that export. The
    /// `_start` of a command calls the constructors too, but then also `main` and `exit`.
    fn constructors(
        &mut self,
        import: &Import<'a>,
        of_library: &InstanceIndices,
    ) -> LibraryResult<u32> {
        let plain = ItemType::Function(wasmparser::FuncType::new([], []));
        check_type(self.driver, INITIALIZE, &self.driver.type_of_import(import), &plain)?;
        let ty = FuncType::new([], []);
        let exported = function_of(self.library, CONSTRUCTORS, &[]).map(|export| export.index);
        let start = function_of(self.library, "_start", &[]);
        let start = start.filter(|start| !self.library.does_nothing(start.index));
        let found = match (exported, start) {
            (Some(exported), _) => Some(exported),
            (None, Some(_)) => self.library.function_named(CONSTRUCTORS),
            // Without `_start`, wasm-ld lets each export call the constructors.
            (None, None) => return Ok(self.returning_zeros(&ty, None)),
        };
        let found = found.map(|index| of_library.at(ExternalKind::Func, index));
        let found = found.filter(|function| *self.output.type_of(*function) == ty);
        found.ok_or(LibraryError::HiddenConstructors)
    }

    /// Adds a function that passes its parameters to `called`, which has no result.
    fn returning_zeros(&mut self, ty: &FuncType, called: Option<u32>) -> u32 {
        self.output.generate(ty, |code| {
            if let Some(called) = called {
                (0..ty.params().len() as u32).for_each(|parameter| _ = code.local_get(parameter));
                code.call(called);
            }
            for result in ty.results() {
                match *result {
                    I32 => code.i32_const(0),
                    I64 => code.i64_const(0),
                    F32 => code.f32_const(0.0.into()),
                    F64 => code.f64_const(0.0.into()),
                    _ => code.unreachable(),
                };
            }
        })
    }

    /// Lets each missing function log its name, over the first bytes of the memory, and trap.
    fn define_missing(&mut self, memory: u32, log: u32) {
        let (segment, mut texts) = (self.output.data.len(), String::new());
        for (function, name) in &self.missing {
            let text = format!("the guest called `{name}`, which the node does not provide\n");
            let (offset, bytes) = (texts.len() as i32, text.len() as i32);
            texts.push_str(&text);
            self.output.write(*function, |code| {
                code.i32_const(0).i32_const(offset).i32_const(bytes).memory_init(memory, segment);
                code.i32_const(0).i32_const(bytes).call(log).unreachable();
            });
        }
        if !texts.is_empty() {
            self.output.data.passive(texts.into_bytes());
        }
    }

    /// Adds a function that prepares the library, unless the driver does, and then the driver.
    fn initializer(
        &mut self,
        of_library: &InstanceIndices,
        of_driver: &InstanceIndices,
    ) -> Option<u32> {
        let is_imported =
            self.driver.module.imports.iter().any(|it| INITIALIZERS.contains(&it.name));
        let first = INITIALIZERS.iter().find_map(|name| function_of(self.library, name, &[]));
        let first = first.filter(|_| !is_imported).map(|it| of_library.at(it.kind, it.index));
        let second = function_of(self.driver, INITIALIZE, &[]);
        let functions = [first, second.map(|it| of_driver.at(it.kind, it.index))];
        (functions != [None; 2]).then(|| {
            self.output.generate(&FuncType::new([], []), |code| {
                functions.into_iter().flatten().for_each(|function| _ = code.call(function));
            })
        })
    }
}

fn unbound<'a, 'b>(
    side: &'b LinkSide<'a>,
    indices: &'b mut [u32],
) -> impl Iterator<Item = (&'b Import<'a>, &'b mut u32)> {
    side.module.imports.iter().zip(indices).filter(|(_, index)| **index == UNBOUND)
}

fn full_name(import: &Import<'_>) -> String {
    format!("{}#{}", import.module, import.name)
}

/// Returns the type of an import, if that is a function.
fn signature_of(side: &LinkSide<'_>, import: &Import<'_>) -> LibraryResult<Option<FuncType>> {
    let TypeRef::Func(ty) = import.ty else { return Ok(None) };
    side.module.import_type(ty).map(Some).map_err(LibraryError::of_stop(side.name))
}

/// Returns an exported function that has no parameters, and these results.
fn function_of<'a>(
    side: &LinkSide<'a>,
    name: &str,
    results: &[wasmparser::ValType],
) -> Option<Export<'a>> {
    let wanted = ItemType::Function(wasmparser::FuncType::new([], results.iter().copied()));
    side.export(name).filter(|export| side.type_of_export(*export) == wanted)
}

fn check_type(
    side: &LinkSide<'_>,
    name: &str,
    wanted: &ItemType,
    found: &ItemType,
) -> LibraryResult<()> {
    if wanted.admits(found) {
        return Ok(());
    }
    let [wanted, found] = [wanted, found].map(|ty| quoted(&ty.to_string()));
    Err(LibraryError::Type { side: side.name, name: quoted(name), wanted, found })
}
