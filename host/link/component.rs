//! The component's instantiation, carried out ahead of time. The validator has checked all indices
//! and types before, so only the values of items are tracked.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use wasmparser::component_types::{ComponentAnyTypeId, ComponentEntityType, ResourceId};
use wasmparser::types::Types;
use wasmparser::{
    CanonicalFunction, CanonicalOption, Chunk, ComponentAlias, ComponentExternalKind as Kind,
    ComponentImport, ComponentInstance, ComponentOuterAliasKind as OuterKind, ExternalKind,
    Instance, Parser, Payload, TypeRef, Validator, WasmFeatures,
};

use super::adapter::{ENTRIES, LoweredFunction, WasiAdapter, without_version};
use super::core_module::{CoreModule, items};
use super::error::{INSTANCES_MAX, LinkError, LinkResult, NESTING_MAX, REPEATED_BYTES_MAX};
use super::instance::{IndexSpaces, instantiate};
use super::memory::MemoryLayout;
use super::output::LinkedModule;

/// The features that the linker can copy. The gate decides which of them may run.
const FEATURES: WasmFeatures = WasmFeatures::WASM2
    .union(WasmFeatures::COMPONENT_MODEL)
    .union(WasmFeatures::EXTENDED_CONST)
    .union(WasmFeatures::TAIL_CALL)
    .union(WasmFeatures::RELAXED_SIMD)
    .union(WasmFeatures::THREADS)
    .union(WasmFeatures::EXCEPTIONS)
    .union(WasmFeatures::LEGACY_EXCEPTIONS);

/// Links a command or an HTTP handler, in binary format. The output is a valid command for WASI
/// preview 1, and is the same each time. Time and memory are linear in the input.
///
/// # Errors
///
/// [`LinkError`] names what the component needs and the node lacks.
pub fn link(component: &[u8]) -> Result<Vec<u8>, LinkError> {
    check_kind(component)?;
    let types = Validator::new_with_features(FEATURES).validate_all(component)?;
    let (mut output, mut memory) = Default::default();
    let adapter = WasiAdapter::new(&mut output, &mut memory)?;
    let mut linker = ComponentLinker {
        output,
        memory,
        adapter,
        types,
        resources: HashMap::new(),
        instances_left: INSTANCES_MAX,
        bytes_left: component.len() + REPEATED_BYTES_MAX,
    };
    let exports = linker.evaluate(component, None, 0)?;
    let ComponentLinker { mut output, memory, adapter, .. } = linker;
    for entry in &ENTRIES {
        let is_entry = |(name, _): &(&&str, _)| without_version(name) == Some(entry.interface);
        if let Some((_, ComponentValue::Instance(functions))) = exports.iter().find(is_entry)
            && let Some(ComponentValue::Lifted(target)) = functions.get(entry.function)
        {
            let start = adapter.connect(&mut output, entry, *target)?;
            return Ok(output.finish(memory.linked_type(), start));
        }
    }
    Err(LinkError::NoEntry)
}

/// Refuses WASI 0.3 and composed components by name, before the validator finds another reason.
fn check_kind(component: &[u8]) -> LinkResult<()> {
    let check = |name: &str| match name.starts_with("wasi:") && name.contains("@0.3.") {
        true => Err(LinkError::Wasi03(name.to_owned())),
        false => Ok(()),
    };
    let mut depth = 0_usize;
    for payload in Parser::new(0).parse_all(component).map_while(Result::ok) {
        match payload {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::ModuleSection { .. } if depth > 1 => return Err(LinkError::Composed),
            Payload::ComponentSection { .. } if depth > NESTING_MAX => {
                return Err(LinkError::Nesting);
            }
            Payload::ComponentImportSection(imports) => {
                imports.into_iter().flatten().try_for_each(|import| check(import.name.name))?;
            }
            Payload::ComponentExportSection(exports) => {
                exports.into_iter().flatten().try_for_each(|export| check(export.name.name))?;
            }
            _ => {}
        }
    }
    Ok(())
}

#[derive(Clone)]
enum ComponentValue<'a> {
    Module(&'a [u8]),
    Component(&'a [u8]),
    /// An interface that the host provides.
    Interface(&'a str),
    Instance(Rc<NamedValues<'a>>),
    /// A function of an [`Interface`](Self::Interface).
    Imported(&'a str, &'a str),
    /// A function of the linked module.
    Lifted(u32),
    Type,
}

type NamedValues<'a> = BTreeMap<&'a str, ComponentValue<'a>>;

#[derive(Clone)]
enum CoreValue<'a> {
    /// An index of the linked module.
    Linked(u32),
    /// A function of WASI. Its core type is known only once a module imports it.
    Lowered(LoweredFunction<'a>),
}

type CoreExports<'a> = BTreeMap<&'a str, CoreValue<'a>>;

/// The index spaces of one component.
#[derive(Default)]
struct ComponentScope<'a> {
    values: [Vec<ComponentValue<'a>>; 6],
    core_values: IndexSpaces<CoreValue<'a>>,
    core_instances: Vec<CoreExports<'a>>,
}

impl<'a> ComponentScope<'a> {
    fn at(&self, kind: Kind, index: u32) -> ComponentValue<'a> {
        match kind {
            Kind::Type => ComponentValue::Type,
            _ => self.values[kind as usize][index as usize].clone(),
        }
    }

    fn push(&mut self, kind: Kind, value: ComponentValue<'a>) {
        self.values[kind as usize].push(value);
    }

    fn guest_function(&self, index: u32) -> LinkResult<u32> {
        match self.core_values.at(ExternalKind::Func, index) {
            CoreValue::Linked(function) => Ok(function),
            CoreValue::Lowered(_) => Err(LinkError::Unsupported("an import as its own function")),
        }
    }

    fn alias(&mut self, alias: ComponentAlias<'a>) -> LinkResult<()> {
        match alias {
            ComponentAlias::CoreInstanceExport { kind, instance_index, name } => {
                let value = self.core_instances[instance_index as usize][name].clone();
                self.core_values.push(kind, value);
            }
            ComponentAlias::InstanceExport { kind: Kind::Type, .. }
            | ComponentAlias::Outer { kind: OuterKind::Type | OuterKind::CoreType, .. } => {}
            ComponentAlias::InstanceExport { kind, instance_index, name } => {
                let value = match self.at(Kind::Instance, instance_index) {
                    ComponentValue::Instance(values) => values[name].clone(),
                    ComponentValue::Interface(interface) if kind == Kind::Func => {
                        ComponentValue::Imported(interface, name)
                    }
                    _ => return Err(LinkError::UnknownImport(name.to_owned())),
                };
                self.push(kind, value);
            }
            ComponentAlias::Outer { .. } => return Err(LinkError::Composed),
        }
        Ok(())
    }
}

struct ComponentLinker<'a> {
    output: LinkedModule<'a>,
    memory: MemoryLayout,
    adapter: WasiAdapter,
    /// The types of the outermost component.
    types: Types,
    /// The name of each imported resource, in the interface that defines it.
    resources: HashMap<ResourceId, Rc<str>>,
    instances_left: usize,
    bytes_left: usize,
}

impl<'a> ComponentLinker<'a> {
    /// Instantiates a component, and returns its exports. Only the outermost has no `arguments`.
    fn evaluate(
        &mut self,
        mut bytes: &'a [u8],
        arguments: Option<&NamedValues<'a>>,
        depth: usize,
    ) -> LinkResult<NamedValues<'a>> {
        let (mut parser, mut scope) = (Parser::new(0), ComponentScope::default());
        let mut exports = NamedValues::new();
        while let Chunk::Parsed { consumed, payload } = parser.parse(bytes, true)? {
            bytes = &bytes[consumed..];
            let mut nested = |len| bytes.split_off(..len).unwrap_or_default();
            match payload {
                Payload::ModuleSection { unchecked_range: range, .. } => {
                    scope.push(Kind::Module, ComponentValue::Module(nested(range.len())));
                }
                Payload::ComponentSection { unchecked_range: range, .. } => {
                    scope.push(Kind::Component, ComponentValue::Component(nested(range.len())));
                }
                Payload::ComponentImportSection(imports) => {
                    for import in items(imports)? {
                        let value = match arguments {
                            Some(arguments) => arguments[import.name.name].clone(),
                            None => self.import(&import)?,
                        };
                        scope.push(import.ty.kind(), value);
                    }
                }
                Payload::ComponentAliasSection(aliases) => {
                    items(aliases)?.into_iter().try_for_each(|alias| scope.alias(alias))?;
                }
                Payload::InstanceSection(_) | Payload::ComponentCanonicalSection(_)
                    if depth > 0 =>
                {
                    return Err(LinkError::Composed);
                }
                Payload::InstanceSection(instances) => {
                    for instance in items(instances)? {
                        scope.core_instances.push(self.core_instance(&scope, instance)?);
                    }
                }
                Payload::ComponentCanonicalSection(functions) => {
                    for function in items(functions)? {
                        self.canonical(&mut scope, function)?;
                    }
                }
                Payload::ComponentInstanceSection(instances) => {
                    for instance in items(instances)? {
                        let values = self.instance(&scope, instance, depth)?;
                        scope.push(Kind::Instance, ComponentValue::Instance(values.into()));
                    }
                }
                Payload::ComponentExportSection(section) => {
                    for export in items(section)? {
                        let value = scope.at(export.kind, export.index);
                        exports.insert(export.name.name, value.clone());
                        scope.push(export.kind, value);
                    }
                }
                Payload::End(_) => break,
                _ => {}
            }
        }
        Ok(exports)
    }

    /// Returns the host's value for an import. An unknown interface is refused only when one of its
    /// functions is used, because it may consist of types.
    fn import(&mut self, import: &ComponentImport<'a>) -> LinkResult<ComponentValue<'a>> {
        let name = import.name.name;
        match self.types.component_item_for_import(name).map(|item| item.ty) {
            Some(ComponentEntityType::Type { .. }) => Ok(ComponentValue::Type),
            Some(ComponentEntityType::Instance(instance)) => {
                for (name, export) in &self.types[instance].exports {
                    if let ComponentEntityType::Type { created, .. } = export.ty
                        && let ComponentAnyTypeId::Resource(id) = created
                    {
                        self.resources.entry(id.resource()).or_insert_with(|| name[..].into());
                    }
                }
                Ok(ComponentValue::Interface(name))
            }
            _ => Err(LinkError::UnknownImport(name.to_owned())),
        }
    }

    /// Counts an instance against the limits.
    fn count(&mut self, bytes: &[u8]) -> LinkResult<()> {
        self.instances_left = self.instances_left.checked_sub(1).ok_or(LinkError::Instances)?;
        self.bytes_left = self.bytes_left.checked_sub(bytes.len()).ok_or(LinkError::Repeated)?;
        Ok(())
    }

    fn instance(
        &mut self,
        scope: &ComponentScope<'a>,
        instance: ComponentInstance<'a>,
        depth: usize,
    ) -> LinkResult<NamedValues<'a>> {
        match instance {
            ComponentInstance::FromExports(exports) => {
                Ok(exports.iter().map(|it| (it.name.name, scope.at(it.kind, it.index))).collect())
            }
            // A component that is passed as an argument runs deeper than it is defined.
            ComponentInstance::Instantiate { .. } if depth == NESTING_MAX => {
                Err(LinkError::Nesting)
            }
            ComponentInstance::Instantiate { component_index, args } => {
                let ComponentValue::Component(bytes) = scope.at(Kind::Component, component_index)
                else {
                    return Err(LinkError::Composed);
                };
                self.count(bytes)?;
                let arguments = args.iter().map(|it| (it.name, scope.at(it.kind, it.index)));
                self.evaluate(bytes, Some(&arguments.collect()), depth + 1)
            }
        }
    }

    fn core_instance(
        &mut self,
        scope: &ComponentScope<'a>,
        instance: Instance<'a>,
    ) -> LinkResult<CoreExports<'a>> {
        let (index, arguments) = match instance {
            Instance::Instantiate { module_index, args } => (module_index, args),
            Instance::FromExports(exports) => {
                let value = |kind, index| scope.core_values.at(kind, index);
                return Ok(exports.iter().map(|it| (it.name, value(it.kind, it.index))).collect());
            }
        };
        let ComponentValue::Module(bytes) = scope.at(Kind::Module, index) else {
            return Err(LinkError::Composed);
        };
        self.count(bytes)?;
        let module = CoreModule::parse(bytes)?;
        let arguments: BTreeMap<&str, &CoreExports<'a>> = arguments
            .iter()
            .map(|it| (it.name, &scope.core_instances[it.index as usize]))
            .collect();
        let mut imports = Vec::new();
        for import in &module.imports {
            imports.push(match (&arguments[import.module][import.name], import.ty) {
                (CoreValue::Linked(index), _) => *index,
                (CoreValue::Lowered(function), TypeRef::Func(ty)) => {
                    self.adapter.function(&mut self.output, function, &module.types[ty as usize])?
                }
                (CoreValue::Lowered(_), _) => unreachable!("the validator has compared the types"),
            });
        }
        let exports = instantiate(&mut self.output, &mut self.memory, &module, &imports)?;
        Ok(exports.into_iter().map(|(name, index)| (name, CoreValue::Linked(index))).collect())
    }

    fn canonical(
        &self,
        scope: &mut ComponentScope<'a>,
        function: CanonicalFunction,
    ) -> LinkResult<()> {
        let own_resources = LinkError::Unsupported("resources of its own");
        let lowered = match function {
            // Neither entry has a string or a list, so the options do not matter.
            CanonicalFunction::Lift { core_func_index, .. } => {
                let lifted = ComponentValue::Lifted(scope.guest_function(core_func_index)?);
                scope.push(Kind::Func, lifted);
                return Ok(());
            }
            CanonicalFunction::Lower { func_index, options } => {
                let ComponentValue::Imported(interface, name) = scope.at(Kind::Func, func_index)
                else {
                    return Err(LinkError::Composed);
                };
                let mut realloc = None;
                for option in options {
                    match option {
                        CanonicalOption::UTF8 | CanonicalOption::Memory(_) => {}
                        CanonicalOption::Realloc(index) => {
                            realloc = Some(scope.guest_function(index)?);
                        }
                        _ => return Err(LinkError::Unsupported("strings that are not UTF-8")),
                    }
                }
                LoweredFunction::Call { interface, name, realloc }
            }
            CanonicalFunction::ResourceDrop { resource } => {
                let id = self.types.component_any_type_at(resource).unwrap_resource();
                LoweredFunction::Drop(
                    self.resources.get(&id.resource()).ok_or(own_resources)?.clone(),
                )
            }
            _ => return Err(own_resources),
        };
        scope.core_values.push(ExternalKind::Func, CoreValue::Lowered(lowered));
        Ok(())
    }
}
