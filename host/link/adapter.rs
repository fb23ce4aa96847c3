//! The adapter's instance, and the functions that it needs from the linker.

// The functions that the guest imports.
mod imports;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use compute_lower::{AdapterFunctions, lower_linked};
use wasm_encoder::{
    BlockType, ConstExpr, ExportKind, ExportSection, FuncType, GlobalType, ValType,
};
use wasmparser::TypeRef;
use wasmparser::component_types::ResourceId;
use wasmparser::types::Types;

use super::core_module::CoreModule;
use super::error::{AdapterVersion, LinkError, LinkResult, LinkStop};
use super::flat::FlatValues;
use super::instance::instantiate;
use super::memory::{MemoryLayout, PAGE_BYTES};
use super::output::{FoldedConstant, LinkedModule};
use super::scope::{CallOptions, LiftedFunction};
use super::signature::signature;
use super::summary::ComponentSummary;
use super::table::{AdapterTable, DescribedFunction};
use super::wasi_names::WasiVersion;

const ADAPTER_1: &[u8] = include_bytes!("wasi-adapter-v1.wasm");
const ADAPTER_2: &[u8] = include_bytes!("wasi-adapter-v2.wasm");
const ADAPTER_3: &[u8] = include_bytes!("../../guest-workloads/dist/wasi-adapter-v3.wasm");
/// In the order of [`AdapterVersion`].
const ADAPTERS: [&[u8]; 3] = [ADAPTER_1, ADAPTER_2, ADAPTER_3];

/// The module name of the adapter's imports that the linker generates.
const HOOKS: &str = "linker";

/// An export of a component that a run can call.
pub struct WorldEntry {
    interface: &'static str,
    version: WasiVersion,
    /// The name in the interface. For WASI 0.2, it is also that of the hook that calls it.
    pub function: &'static str,
    /// The adapter's export that begins the run.
    start: &'static str,
}

/// A handler comes first: one that is built as a program also exports an unused `run`. A program
/// for 0.3 may export one of 0.2.
pub const ENTRIES: [WorldEntry; 4] = [
    WorldEntry::new("wasi:http/handler", WasiVersion::V0_3, "handle", "handler@0.3"),
    WorldEntry::new("wasi:http/incoming-handler", WasiVersion::V0_2, "handle", "handler"),
    WorldEntry::new("wasi:cli/run", WasiVersion::V0_3, "run", "command@0.3"),
    WorldEntry::new("wasi:cli/run", WasiVersion::V0_2, "run", "command"),
];

impl WorldEntry {
    const fn new(
        interface: &'static str,
        version: WasiVersion,
        function: &'static str,
        start: &'static str,
    ) -> Self {
        Self { interface, version, function, start }
    }

    pub fn is_named(&self, interface: &str) -> bool {
        WasiVersion::of(interface) == Some((self.interface, self.version))
    }

    fn is_handler(&self) -> bool {
        self.function == "handle"
    }

    fn has_other_type(&self) -> LinkStop {
        LinkError::Signature(format!("{}#{}", self.interface, self.function)).into()
    }
}

/// The linked module with the adapter's instance, to which the guest's instances are added.
pub struct WasiAdapter<'a> {
    pub output: LinkedModule<'a>,
    pub memory: MemoryLayout,
    /// The name of each imported resource, in the interface that defines it.
    pub resources: HashMap<ResourceId, &'a str>,
    version: AdapterVersion,
    types: &'a Types,
    exports: BTreeMap<&'static str, u32>,
    hooks: BTreeMap<&'static str, u32>,
    /// The index behind the adapter's last function.
    functions_end: u32,
    /// The global that selects one of `reallocs` for the current call.
    current_realloc: u32,
    reallocs: BTreeSet<u32>,
    /// The global that selects the memory for the current call, if there are several.
    current_memory: Option<u32>,
    /// The global behind `context.get`, from version 3 on.
    context: Option<u32>,
    /// The functions that the hook `call` can reach.
    callable: BTreeSet<u32>,
    table: AdapterTable<'a>,
    summary: ComponentSummary,
}

impl<'a> WasiAdapter<'a> {
    /// Instantiates the adapter in an empty module. `types` are those of the component.
    pub fn new(version: AdapterVersion, has_memories: bool, types: &'a Types) -> LinkResult<Self> {
        let (mut output, mut memory) = (LinkedModule::default(), MemoryLayout::new(has_memories));
        let module = CoreModule::parse(ADAPTERS[version as usize])?;
        let (mut imports, mut hooks) = (vec![0; module.imports.len()], BTreeMap::new());
        let mut ordered: Vec<_> = module.imports.iter().zip(&mut imports).collect();
        ordered.sort_by_key(|(import, _)| import.module == HOOKS);
        for (import, index) in ordered {
            let TypeRef::Func(ty) = import.ty else { unreachable!("it imports only functions") };
            let ty = &module.import_type(ty)?;
            *index = match import.module {
                HOOKS => *hooks.entry(import.name).or_insert_with(|| output.declare(ty)),
                _ => output.import(import.module, import.name, ty),
            };
        }
        let exports = instantiate(&mut output, &mut memory, &module, &imports)?;
        memory.begin_guest();
        let ty = GlobalType { val_type: ValType::I32, mutable: true, shared: false };
        let table = exports.get("table").map_or(0, |global| address_in(&output, *global));
        let functions_end = output.next_function();
        let mut global = || output.global(ty, FoldedConstant::I32(0));
        Ok(Self {
            functions_end,
            current_realloc: global(),
            current_memory: has_memories.then(&mut global),
            context: (version >= AdapterVersion::Three).then(global),
            table: AdapterTable::new(types, version, table),
            resources: HashMap::new(),
            reallocs: BTreeSet::new(),
            callable: BTreeSet::new(),
            summary: ComponentSummary::default(),
            output,
            memory,
            version,
            types,
            exports,
            hooks,
        })
    }

    /// Returns an export that version 1 may lack.
    fn export(&self, name: &str) -> LinkResult<u32> {
        let export = self.exports.get(name).copied();
        assert!(self.version == AdapterVersion::One || export.is_some(), "no `{name}`");
        export.ok_or(LinkStop::NeedsVersion2)
    }

    fn make_callable(&mut self, function: &LiftedFunction) -> LinkResult<()> {
        let CallOptions { realloc, post_return, callback, .. } = function.options.clone()?;
        self.callable.insert(function.core);
        self.callable.extend([realloc, post_return, callback].into_iter().flatten());
        Ok(())
    }

    fn flat_values(&self) -> LinkResult<FlatValues> {
        Ok(FlatValues(address_in(&self.output, self.export("flat_values")?)))
    }

    /// Returns the linked module of a component whose `entry` is `function`.
    pub fn finish_world(
        mut self,
        entry: &WorldEntry,
        function: &LiftedFunction,
    ) -> LinkResult<Vec<u8>> {
        if entry.version == WasiVersion::V0_3 {
            let described = self.table.function(function)?;
            if described.flat != if entry.is_handler() { [1, 8] } else { [0, 1] } {
                return Err(entry.has_other_type());
            }
            self.make_callable(function)?;
            self.write_hooks(Some(entry));
            let start = self.exports[entry.start];
            return self.finish_with(start, described.address);
        }
        let (hook, target) = (self.hooks[entry.function], function.core);
        let ty = self.output.type_of(hook).clone();
        let is_async = function.options.as_ref().is_ok_and(|options| options.is_async);
        if *self.output.type_of(target) != ty || is_async {
            return Err(entry.has_other_type());
        }
        self.write_hooks(Some(entry));
        self.output.write(hook, |code| {
            imports::push_parameters(code, &ty);
            code.call(target);
        });
        let start = self.exports[entry.start];
        self.finish(start)
    }

    /// Returns the linked module of a component that exports these functions.
    pub fn finish_library(
        mut self,
        functions: &[(String, &LiftedFunction)],
    ) -> LinkResult<Vec<u8>> {
        let (invoke, mut exports) = (self.export("invoke")?, Vec::new());
        for (name, function) in functions {
            let DescribedFunction { address, has_handles, .. } = self.table.function(function)?;
            if has_handles && self.version < AdapterVersion::Three {
                continue;
            }
            let [text, len] = self.table.name(name)?;
            // The adapter refuses a function with handles by its name.
            exports.push([text, len, if has_handles { 0 } else { address }]);
            if !has_handles {
                self.make_callable(function)?;
                self.summary.functions.push(signature(name, &self.types[function.ty], self.types));
            }
        }
        if self.summary.functions.is_empty() {
            return Err(LinkError::NoEntry.into());
        }
        let list = [self.table.add(exports.as_flattened())?, exports.len() as u32];
        let list = self.table.add(&list)?;
        self.write_hooks(None);
        self.finish_with(invoke, list)
    }

    /// Finishes a module whose run passes an address in the table to `export`.
    fn finish_with(mut self, export: u32, address: u32) -> LinkResult<Vec<u8>> {
        let start = self.output.generate(&FuncType::new([], []), |code| {
            code.i32_const(address.cast_signed()).call(export);
        });
        self.finish(start)
    }

    fn write_hooks(&mut self, entry: Option<&WorldEntry>) {
        let (flat, is_handler) = (self.flat_values().ok(), entry.map(WorldEntry::is_handler));
        let typed = |function: &u32| (*function, self.output.type_of(*function).clone());
        let callable: Vec<_> = self.callable.iter().map(typed).collect();
        for (name, hook) in &self.hooks {
            self.output.write(*hook, |code| match (*name, self.current_memory, flat) {
                ("is_handler", ..) => _ = code.i32_const((is_handler == Some(true)).into()),
                ("is_command", ..) => _ = code.i32_const((is_handler == Some(false)).into()),
                ("replace_context", ..) if let Some(context) = self.context => {
                    code.global_get(context).local_get(0).global_set(context);
                }
                ("allocate", ..) => {
                    for realloc in &self.reallocs {
                        code.global_get(self.current_realloc).i32_const(realloc.cast_signed());
                        code.i32_eq().if_(BlockType::Empty).i32_const(0).i32_const(0);
                        code.local_get(0).local_get(1).call(*realloc).return_().end();
                    }
                    code.unreachable();
                }
                ("current_memory", Some(global), _) => _ = code.global_get(global),
                ("current_memory", None, _) => _ = code.i32_const(0),
                ("memory_base", ..) => _ = code.i32_const(self.memory.shift(0).cast_signed()),
                ("memory_pages", ..) => self.memory.pages(code),
                ("call", _, Some(flat)) => flat.dispatch(code, &callable),
                _ => _ = code.unreachable(),
            });
        }
    }

    fn finish(mut self, start: u32) -> LinkResult<Vec<u8>> {
        if !self.table.bytes.is_empty() {
            let address = ConstExpr::i32_const(self.table.start.cast_signed());
            self.output.data.active(0, &address, self.table.bytes);
        }
        let mut exports = ExportSection::new();
        exports.export("memory", ExportKind::Memory, 0).export("_start", ExportKind::Func, start);
        let mut module = self.output.finish(&self.memory.section(), &exports);
        if self.current_memory.is_some() {
            let memory_base = self.hooks["memory_base"];
            module =
                lower_linked(&module, AdapterFunctions { end: self.functions_end, memory_base })?;
        }
        self.summary.insert_into(&mut module);
        Ok(module)
    }
}

/// Returns the adapter of a linked component. The adapter's constants identify such a module.
fn adapter_of(module: &[u8]) -> Option<CoreModule<'static>> {
    let constants = CoreModule::parse(module).ok()?.data.first()?.data;
    let mut adapters = ADAPTERS.into_iter().flat_map(CoreModule::parse);
    adapters.find(|adapter| adapter.data.first().is_some_and(|first| first.data == constants))
}

/// Returns the index behind the adapter's last function, if `module` is a linked component.
pub fn adapter_end(module: &[u8]) -> Option<u32> {
    adapter_of(module).map(|adapter| (adapter.imports.len() + adapter.functions.len()) as u32)
}

/// Returns the address behind the adapter's memory, if `module` is a linked component. The guest's
/// addresses count from there.
pub fn adapter_memory_end(module: &[u8]) -> Option<u32> {
    Some(adapter_of(module)?.memories.first()?.initial as u32 * PAGE_BYTES)
}

/// Returns the address of a static that the adapter exports as a global.
fn address_in(output: &LinkedModule<'_>, global: u32) -> u32 {
    let FoldedConstant::I32(address) = output.initial_value(global) else {
        unreachable!("an address has 32 bits")
    };
    address.cast_unsigned()
}
