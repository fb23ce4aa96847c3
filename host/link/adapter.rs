//! The adapter, and the functions between it and the guest.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use compute_lower::{AdapterFunctions, lower_linked};
use wasm_encoder::{
    BlockType, ConstExpr, ExportKind, ExportSection, FuncType, GlobalType, ValType,
};
use wasmparser::TypeRef;
use wasmparser::component_types::ResourceId;
use wasmparser::types::Types;

use super::core_module::CoreModule;
use super::error::{LinkError, LinkResult, LinkStop, Linkage};
use super::flat::FlatValues;
use super::instance::instantiate;
use super::memory::{MemoryLayout, PAGE_BYTES};
use super::output::{FoldedConstant, LinkedModule};
use super::scope::{CallOptions, LiftedFunction, LoweredFunction};
use super::signature::signature;
use super::summary::ComponentSummary;
use super::table::AdapterTable;

const ADAPTER_1: &[u8] = include_bytes!("wasi-adapter-v1.wasm");
const ADAPTER_2: &[u8] = include_bytes!("../../guest-workloads/dist/wasi-adapter-v2.wasm");

/// Packages that the adapter implements in each version, because none of them is stable.
const DRAFTS: [&str; 2] = ["wasi:config", "wasi:logging"];

/// The module name of the adapter's imports that the linker generates.
const HOOKS: &str = "linker";

/// Resources that the adapter never creates, because there is no network and no terminal. A guest
/// has no valid handle for their functions, so these trap.
const ABSENT_RESOURCES: [&str; 9] = [
    "future-incoming-response",
    "incoming-datagram-stream",
    "incoming-response",
    "outgoing-datagram-stream",
    "resolve-address-stream",
    "tcp-socket",
    "terminal-input",
    "terminal-output",
    "udp-socket",
];

/// An export of a component that a run can call.
#[derive(PartialEq, Eq)]
pub struct WorldEntry {
    pub interface: &'static str,
    /// The name in the interface, and of the hook that calls it.
    pub function: &'static str,
    /// The adapter's export that becomes `_start`.
    start: &'static str,
}

const HANDLER: WorldEntry =
    WorldEntry { interface: "wasi:http/incoming-handler", function: "handle", start: "handler" };
const COMMAND: WorldEntry =
    WorldEntry { interface: "wasi:cli/run", function: "run", start: "command" };

/// The handler comes first: one that is built as a program also exports an unused `run`.
pub const ENTRIES: [WorldEntry; 2] = [HANDLER, COMMAND];

/// Returns the name of an interface of version 0.2.x without its version.
pub fn without_version(interface: &str) -> Option<&str> {
    let (name, patch) = interface.split_once("@0.2.")?;
    patch.bytes().all(|byte| byte.is_ascii_digit()).then_some(name)
}

/// The linked module with the adapter's instance, to which the guest's instances are added.
pub struct WasiAdapter<'a> {
    pub output: LinkedModule<'a>,
    pub memory: MemoryLayout,
    /// The name of each imported resource, in the interface that defines it.
    pub resources: HashMap<ResourceId, &'a str>,
    linkage: Linkage,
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
    /// The functions that the hook `call` can reach.
    callable: BTreeSet<u32>,
    table: AdapterTable<'a>,
    summary: ComponentSummary,
}

impl<'a> WasiAdapter<'a> {
    /// Instantiates the adapter in an empty module. `types` are those of the component.
    pub fn new(linkage: Linkage, types: &'a Types) -> LinkResult<Self> {
        let (mut output, mut memory) = (LinkedModule::default(), MemoryLayout::new(linkage));
        let module =
            CoreModule::parse(if linkage == Linkage::Wasi { ADAPTER_1 } else { ADAPTER_2 })?;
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
        Ok(Self {
            functions_end: output.next_function(),
            current_realloc: output.global(ty, FoldedConstant::I32(0)),
            current_memory: (linkage == Linkage::Memories)
                .then(|| output.global(ty, FoldedConstant::I32(0))),
            table: AdapterTable::new(types, table),
            resources: HashMap::new(),
            reallocs: BTreeSet::new(),
            callable: BTreeSet::new(),
            summary: ComponentSummary::default(),
            output,
            memory,
            linkage,
            types,
            exports,
            hooks,
        })
    }

    /// Returns an export that version 1 may lack.
    fn export(&self, name: &str) -> LinkResult<u32> {
        assert!(self.linkage == Linkage::Wasi || self.exports.contains_key(name), "no `{name}`");
        self.exports.get(name).copied().ok_or(LinkStop::Needs(Linkage::OneMemory))
    }

    /// Returns the function for an import of type `ty`.
    pub fn function(&mut self, lowered: &LoweredFunction<'_>, ty: &FuncType) -> LinkResult<u32> {
        match lowered {
            LoweredFunction::Host { interface, name, options } => {
                self.host_function(*interface, name, *options, ty)
            }
            LoweredFunction::Guest(function, caller) => self.guest_function(function, *caller, ty),
            LoweredFunction::Drop(resource) => {
                let name = self.resources.get(resource).copied().unwrap_or_default();
                match self.exports.get(&*format!("[resource-drop]{name}")) {
                    Some(drop) => Ok(*drop),
                    None if ABSENT_RESOURCES.contains(&name) => Ok(self.unreachable(ty)),
                    None => self.export("drop_resource"),
                }
            }
            LoweredFunction::New(resource) | LoweredFunction::Representation(resource) => {
                let is_new = matches!(lowered, LoweredFunction::New(_));
                let target = if is_new { "new_resource" } else { "resource_representation" };
                let (target, address) = (self.export(target)?, self.table.resource(resource)?);
                self.callable.extend(resource.destructor.clone()?);
                Ok(self.output.generate(ty, |code| {
                    code.local_get(0).i32_const(address.cast_signed()).call(target);
                }))
            }
        }
    }

    fn host_function(
        &mut self,
        interface: Option<&str>,
        name: &str,
        options: CallOptions,
        ty: &FuncType,
    ) -> LinkResult<u32> {
        let shown = interface.map_or_else(|| name.to_owned(), |it| format!("{it}#{name}"));
        let known = interface.and_then(|interface| {
            let package = interface.split('/').next().filter(|it| DRAFTS.contains(it));
            self.exports.get(&*format!("{}#{name}", package.or(without_version(interface))?))
        });
        let Some(&target) = known else {
            let method = name.strip_prefix("[method]").and_then(|name| name.split_once('.'));
            if method.is_some_and(|(resource, _)| ABSENT_RESOURCES.contains(&resource)) {
                return Ok(self.unreachable(ty));
            }
            let (target, name) = (self.export("missing_import")?, self.table.name(&shown)?);
            let name = self.table.add(&name)?.cast_signed();
            self.summary.missing_imports.push(shown);
            return Ok(self.output.generate(ty, |code| {
                code.i32_const(name).call(target).unreachable();
            }));
        };
        if self.output.type_of(target) != ty {
            return Err(LinkError::Signature(shown).into());
        }
        self.reallocs.extend(options.realloc);
        let selected = [
            options.realloc.map(|realloc| (realloc, self.current_realloc)),
            options.memory.zip(self.current_memory),
        ];
        if selected == [None, None] {
            return Ok(target);
        }
        Ok(self.output.generate(ty, |code| {
            for (value, global) in selected.into_iter().flatten() {
                code.i32_const(value.cast_signed()).global_set(global);
            }
            (0..ty.params().len() as u32).for_each(|parameter| _ = code.local_get(parameter));
            code.call(target);
        }))
    }

    fn unreachable(&mut self, ty: &FuncType) -> u32 {
        self.output.generate(ty, |code| _ = code.unreachable())
    }

    /// Returns a function that lets the adapter call `function` of another component.
    fn guest_function(
        &mut self,
        function: &LiftedFunction,
        caller: CallOptions,
        ty: &FuncType,
    ) -> LinkResult<u32> {
        let (target, flat) = (self.export("call_import")?, self.flat_values()?);
        let import = self.table.import(function, caller)?;
        self.make_callable(function)?;
        self.callable.extend(caller.realloc);
        Ok(self.output.generate(ty, |code| {
            for (index, parameter) in (0..).zip(ty.params()) {
                flat.store(code, index, *parameter, |code| _ = code.local_get(index));
            }
            code.i32_const(import.cast_signed()).call(target);
            ty.results().iter().for_each(|result| flat.load(code, 0, *result));
        }))
    }

    fn make_callable(&mut self, function: &LiftedFunction) -> LinkResult<()> {
        let CallOptions { realloc, post_return, .. } = function.options.clone()?;
        self.callable.extend([Some(function.core), realloc, post_return].into_iter().flatten());
        Ok(())
    }

    fn flat_values(&self) -> LinkResult<FlatValues> {
        Ok(FlatValues(address_in(&self.output, self.export("flat_values")?)))
    }

    /// Returns the linked module of a component whose `entry` is the function `target`.
    pub fn finish_world(mut self, entry: &WorldEntry, target: u32) -> LinkResult<Vec<u8>> {
        let hook = self.hooks[entry.function];
        let ty = self.output.type_of(hook).clone();
        if *self.output.type_of(target) != ty {
            let name = format!("{}#{}", entry.interface, entry.function);
            return Err(LinkError::Signature(name).into());
        }
        self.write_hooks(Some(entry));
        self.output.write(hook, |code| {
            (0..ty.params().len() as u32).for_each(|index| _ = code.local_get(index));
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
            if let (address, false) = self.table.function(function)? {
                let [text, len] = self.table.name(name)?;
                exports.push([text, len, address]);
                self.make_callable(function)?;
                self.summary.functions.push(signature(name, &self.types[function.ty], self.types));
            }
        }
        if exports.is_empty() {
            return Err(LinkError::NoEntry.into());
        }
        let list = [self.table.add(exports.as_flattened())?, exports.len() as u32];
        let list = self.table.add(&list)?.cast_signed();
        self.write_hooks(None);
        let ty = FuncType::new([], []);
        let start = self.output.generate(&ty, |code| _ = code.i32_const(list).call(invoke));
        self.finish(start)
    }

    fn write_hooks(&mut self, entry: Option<&WorldEntry>) {
        let flat = self.flat_values().ok();
        let typed = |function: &u32| (*function, self.output.type_of(*function).clone());
        let callable: Vec<_> = self.callable.iter().map(typed).collect();
        for (name, hook) in &self.hooks {
            self.output.write(*hook, |code| match (*name, self.current_memory, flat) {
                ("is_handler", ..) => _ = code.i32_const((entry == Some(&HANDLER)).into()),
                ("is_command", ..) => _ = code.i32_const((entry == Some(&COMMAND)).into()),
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
        if self.linkage == Linkage::Memories {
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
    let mut adapters = [ADAPTER_1, ADAPTER_2].into_iter().flat_map(CoreModule::parse);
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
