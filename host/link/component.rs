//! The component's instantiation, carried out ahead of time.

use std::collections::{BTreeMap, HashMap};

use wasmparser::component_types::{ComponentAnyTypeId, ComponentEntityType};
use wasmparser::types::Types;
use wasmparser::{
    Chunk, ComponentExternalKind as Kind, ComponentImport, ComponentInstance, Instance, Parser,
    Payload, TypeRef, ValidPayload, Validator, WasmFeatures,
};

use super::adapter::{ENTRIES, WasiAdapter};
use super::core_module::{CoreModule, items};
use super::error::{
    AdapterVersion, INSTANCES_MAX, LinkError, LinkResult, LinkStop, NESTING_MAX, REPEATED_BYTES_MAX,
};
use super::instance::instantiate;
use super::scope::{
    ComponentScope, ComponentValue, CoreExports, CoreValue, LiftedFunction, NamedValues,
};

/// The features that the linker can copy. The gate decides which of them may run.
const FEATURES: WasmFeatures = compute_lower::features().union(WasmFeatures::COMPONENT_MODEL);
/// The further ones of version 3.
const FEATURES_OF_0_3: WasmFeatures =
    WasmFeatures::CM_ASYNC.union(WasmFeatures::CM_MAP).union(WasmFeatures::CM_IMPLEMENTS);

/// Links a component in binary format: a command, an HTTP handler, or one that exports functions.
/// The output is a valid command for WASI preview 1, and is the same each time. Time and memory are
/// linear in the input.
///
/// # Errors
///
/// [`LinkError`] names what the component needs and the node lacks.
pub fn link(component: &[u8]) -> Result<Vec<u8>, LinkError> {
    if !names_wasi_0_3(component)?
        && let Ok(module) = link_from(AdapterVersion::One, FEATURES, component)
    {
        return Ok(module);
    }
    link_from(AdapterVersion::Three, FEATURES | FEATURES_OF_0_3, component)
}

fn link_from(
    mut version: AdapterVersion,
    features: WasmFeatures,
    component: &[u8],
) -> Result<Vec<u8>, LinkError> {
    let (types, mut has_memories) = (validate(component, features)?, false);
    loop {
        let adapter = WasiAdapter::new(version, has_memories, &types[&component.as_ptr()]);
        match adapter.and_then(|adapter| link_with(adapter, component, &types)) {
            Ok(module) => return Ok(module),
            Err(LinkStop::Refused(error)) => return Err(error),
            Err(LinkStop::NeedsVersion2) => {}
            Err(LinkStop::NeedsMemories) => has_memories = true,
        }
        version = version.max(AdapterVersion::Two);
    }
}

/// The types of a component and of each one in it, by the address of its bytes.
type ComponentTypes = HashMap<*const u8, Types>;

fn validate(component: &[u8], features: WasmFeatures) -> Result<ComponentTypes, LinkError> {
    let (mut validator, mut parser) = (Validator::new_with_features(features), Parser::new(0));
    parser.set_features(features);
    let (mut types, mut open, mut functions) = (ComponentTypes::new(), Vec::new(), Vec::new());
    for payload in parser.parse_all(component) {
        let payload = payload?;
        if let Payload::Version { range, .. } = &payload {
            open.push(component[range.start..].as_ptr());
        }
        match validator.payload(&payload)? {
            ValidPayload::Func(function, body) => functions.push((function, body)),
            ValidPayload::End(ended) => types.extend(open.pop().map(|start| (start, ended))),
            ValidPayload::Ok | ValidPayload::Parser(_) => {}
        }
    }
    functions.into_iter().try_fold(Default::default(), |allocations, (function, body)| {
        let mut validator = function.into_validator(allocations);
        validator.validate(&body).map(|()| validator.into_allocations())
    })?;
    Ok(types)
}

fn link_with<'a>(
    adapter: WasiAdapter<'a>,
    component: &'a [u8],
    types: &'a ComponentTypes,
) -> LinkResult<Vec<u8>> {
    let mut linker = ComponentLinker {
        adapter,
        types,
        instances_left: INSTANCES_MAX,
        bytes_left: component.len() + REPEATED_BYTES_MAX,
    };
    let exports = linker.evaluate(component, None, 0)?;
    for entry in &ENTRIES {
        let is_entry = |(name, _): &(&&str, _)| entry.is_named(name);
        if let Some((_, ComponentValue::Instance(functions))) = exports.iter().find(is_entry)
            && let Some(ComponentValue::Lifted(target)) = functions.get(entry.function)
        {
            return linker.adapter.finish_world(entry, target);
        }
    }
    linker.adapter.finish_library(&exported_functions(&exports))
}

/// Returns the functions of a world and of its interfaces, by their full names.
fn exported_functions<'a>(exports: &'a NamedValues<'_>) -> Vec<(String, &'a LiftedFunction)> {
    let mut found = Vec::new();
    for (name, value) in exports {
        match value {
            ComponentValue::Lifted(function) => found.push(((*name).to_owned(), &**function)),
            ComponentValue::Instance(values) => {
                for (inner, value) in values.iter() {
                    if let ComponentValue::Lifted(function) = value {
                        found.push((format!("{name}#{inner}"), &**function));
                    }
                }
            }
            _ => {}
        }
    }
    found
}

/// Returns whether an import or an export is of WASI 0.3. Refuses deep nesting by name, before the
/// validator finds another reason.
fn names_wasi_0_3(component: &[u8]) -> Result<bool, LinkError> {
    let is_of_0_3 = |name: &str| name.starts_with("wasi:") && name.contains("@0.3.");
    let (mut depth, mut is_found) = (0_usize, false);
    for payload in Parser::new(0).parse_all(component).map_while(Result::ok) {
        match payload {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::ComponentSection { .. } if depth > NESTING_MAX => {
                return Err(LinkError::Nesting);
            }
            Payload::ComponentImportSection(imports) => {
                is_found |= imports.into_iter().flatten().any(|it| is_of_0_3(it.name.name));
            }
            Payload::ComponentExportSection(exports) => {
                is_found |= exports.into_iter().flatten().any(|it| is_of_0_3(it.name.name));
            }
            _ => {}
        }
    }
    Ok(is_found)
}

struct ComponentLinker<'a> {
    adapter: WasiAdapter<'a>,
    types: &'a ComponentTypes,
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
        let types = &self.types[&bytes.as_ptr()];
        let mut scope = ComponentScope::new(self.instances_left as u32, types);
        let mut parser = Parser::new(0);
        let mut exports = NamedValues::new();
        while let Chunk::Parsed { consumed, payload } = parser.parse(bytes, true)? {
            bytes = &bytes[consumed..];
            self.count_bytes(if depth > 0 { consumed } else { 0 })?;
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
                            None => self.import(&import, types)?,
                        };
                        scope.push(import.ty.kind(), value);
                    }
                }
                Payload::ComponentAliasSection(aliases) => {
                    items(aliases)?.into_iter().try_for_each(|alias| scope.alias(alias))?;
                }
                Payload::ComponentTypeSection(section) => {
                    items(section)?.iter().for_each(|ty| scope.define_type(ty));
                }
                Payload::InstanceSection(instances) => {
                    for instance in items(instances)? {
                        scope.core_instances.push(self.core_instance(&scope, instance)?);
                    }
                }
                Payload::ComponentCanonicalSection(functions) => {
                    items(functions)?.into_iter().try_for_each(|it| scope.canonical(it))?;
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

    /// Returns the host's value for an import.
    fn import(
        &mut self,
        import: &ComponentImport<'a>,
        types: &'a Types,
    ) -> LinkResult<ComponentValue<'a>> {
        let name = import.name.name;
        match types.component_item_for_import(name).map(|item| item.ty) {
            Some(ComponentEntityType::Type { .. }) => Ok(ComponentValue::Type),
            Some(ComponentEntityType::Func(_)) => Ok(ComponentValue::Imported(None, name)),
            Some(ComponentEntityType::Instance(instance)) => {
                for (name, export) in &types[instance].exports {
                    if let ComponentEntityType::Type { created, .. } = export.ty
                        && let ComponentAnyTypeId::Resource(id) = created
                    {
                        self.adapter.resources.entry(id.resource()).or_insert(name);
                    }
                }
                Ok(ComponentValue::Interface(import.name.implements.unwrap_or(name)))
            }
            _ => Err(LinkError::UnknownImport(name.to_owned()).into()),
        }
    }

    /// Counts an instance against the limits.
    fn count(&mut self, bytes: &[u8]) -> LinkResult<()> {
        self.instances_left = self.instances_left.checked_sub(1).ok_or(LinkError::Instances)?;
        self.count_bytes(bytes.len())
    }

    fn count_bytes(&mut self, bytes: usize) -> LinkResult<()> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(LinkError::Repeated)?;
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
                Err(LinkError::Nesting.into())
            }
            ComponentInstance::Instantiate { component_index, args } => {
                let ComponentValue::Component(bytes) = scope.at(Kind::Component, component_index)
                else {
                    unreachable!("the host provides no code")
                };
                // Its modules count when they are instantiated, and its other bytes as they are
                // read.
                self.count(&[])?;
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
            unreachable!("the host provides no code")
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
                    self.adapter.function(function, &module.import_type(ty)?)?
                }
                (CoreValue::Lowered(_), _) => unreachable!("the validator has compared the types"),
            });
        }
        let WasiAdapter { output, memory, .. } = &mut self.adapter;
        let exports = instantiate(output, memory, &module, &imports)?;
        Ok(exports.into_iter().map(|(name, index)| (name, CoreValue::Linked(index))).collect())
    }
}
