//! The adapter, and the functions between it and the guest.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use wasm_encoder::{BlockType, FuncType, GlobalType, ValType};
use wasmparser::TypeRef;

use super::core_module::CoreModule;
use super::error::{LinkError, LinkResult};
use super::instance::instantiate;
use super::memory::MemoryLayout;
use super::output::{FoldedConstant, LinkedModule};

const ADAPTER: &[u8] = include_bytes!("../../guest-workloads/dist/wasi-adapter-v1.wasm");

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

/// A function of WASI that a component has lowered to a core function.
#[derive(Clone)]
pub enum LoweredFunction<'a> {
    /// `realloc` is the guest's function that allocates the results.
    Call { interface: &'a str, name: &'a str, realloc: Option<u32> },
    /// `resource.drop` of the resource with this name.
    Drop(Rc<str>),
}

/// Returns the name of an interface of version 0.2.x without its version.
pub fn without_version(interface: &str) -> Option<&str> {
    let (name, patch) = interface.split_once("@0.2.")?;
    patch.bytes().all(|byte| byte.is_ascii_digit()).then_some(name)
}

/// The adapter's instance.
pub struct WasiAdapter {
    exports: BTreeMap<&'static str, u32>,
    hooks: BTreeMap<&'static str, u32>,
    /// The global that selects one of `reallocs` for the current call.
    current_realloc: u32,
    reallocs: BTreeSet<u32>,
}

impl WasiAdapter {
    /// Instantiates the adapter in an empty module.
    pub fn new(output: &mut LinkedModule<'_>, memory: &mut MemoryLayout) -> LinkResult<Self> {
        let module = CoreModule::parse(ADAPTER)?;
        let (mut imports, mut hooks) = (vec![0; module.imports.len()], BTreeMap::new());
        let mut ordered: Vec<_> = module.imports.iter().zip(&mut imports).collect();
        ordered.sort_by_key(|(import, _)| import.module == HOOKS);
        for (import, index) in ordered {
            let TypeRef::Func(ty) = import.ty else { unreachable!("it imports only functions") };
            let ty = &module.types[ty as usize];
            *index = match import.module {
                HOOKS => *hooks.entry(import.name).or_insert_with(|| output.declare(ty)),
                _ => output.import(import.module, import.name, ty),
            };
        }
        let exports = instantiate(output, memory, &module, &imports)?;
        memory.begin_guest();
        let ty = GlobalType { val_type: ValType::I32, mutable: true, shared: false };
        let current_realloc = output.global(ty, FoldedConstant::I32(0));
        Ok(Self { exports, hooks, current_realloc, reallocs: BTreeSet::new() })
    }

    /// Returns the function for an import of type `ty`.
    pub fn function(
        &mut self,
        output: &mut LinkedModule<'_>,
        lowered: &LoweredFunction<'_>,
        ty: &FuncType,
    ) -> LinkResult<u32> {
        let (export, shown, resource, realloc) = match lowered {
            LoweredFunction::Drop(name) => {
                (format!("[resource-drop]{name}"), name.to_string(), Some(&**name), None)
            }
            LoweredFunction::Call { interface, name, realloc } => {
                let export = format!("{}#{name}", without_version(interface).unwrap_or_default());
                let method = name.strip_prefix("[method]").and_then(|name| name.split_once('.'));
                (export, format!("{interface}#{name}"), method.map(|(of, _)| of), *realloc)
            }
        };
        let Some(&target) = self.exports.get(&*export) else {
            if resource.is_some_and(|resource| ABSENT_RESOURCES.contains(&resource)) {
                return Ok(output.generate(ty, |code| _ = code.unreachable()));
            }
            return Err(LinkError::UnknownImport(shown));
        };
        if output.type_of(target) != ty {
            return Err(LinkError::Signature(shown));
        }
        let Some(realloc) = realloc else { return Ok(target) };
        self.reallocs.insert(realloc);
        Ok(output.generate(ty, |code| {
            code.i32_const(realloc.cast_signed()).global_set(self.current_realloc);
            (0..ty.params().len() as u32).for_each(|parameter| _ = code.local_get(parameter));
            code.call(target);
        }))
    }

    /// Writes the hooks for a component whose `entry` is the function `target`. Returns `_start`.
    pub fn connect(
        &self,
        output: &mut LinkedModule<'_>,
        entry: &WorldEntry,
        target: u32,
    ) -> LinkResult<u32> {
        let ty = output.type_of(self.hooks[entry.function]).clone();
        if *output.type_of(target) != ty {
            return Err(LinkError::Signature(format!("{}#{}", entry.interface, entry.function)));
        }
        for (name, hook) in &self.hooks {
            output.write(*hook, |code| match *name {
                "is_handler" => _ = code.i32_const((*entry == HANDLER).into()),
                "allocate" => {
                    for realloc in &self.reallocs {
                        code.global_get(self.current_realloc).i32_const(realloc.cast_signed());
                        code.i32_eq().if_(BlockType::Empty).i32_const(0).i32_const(0);
                        code.local_get(0).local_get(1).call(*realloc).return_().end();
                    }
                    code.unreachable();
                }
                name if name == entry.function => {
                    (0..ty.params().len() as u32).for_each(|index| _ = code.local_get(index));
                    code.call(target);
                }
                _ => _ = code.unreachable(),
            });
        }
        Ok(self.exports[entry.start])
    }
}
