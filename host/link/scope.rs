//! The index spaces of a component. The validator has checked all indices and types before, so only
//! the values of items are tracked.

// The built-ins of async functions.
mod builtin;

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use wasmparser::component_types::{ComponentFuncTypeId, ResourceId};
use wasmparser::types::Types;
use wasmparser::{
    CanonicalFunction, CanonicalOption, ComponentAlias, ComponentExternalKind as Kind,
    ComponentOuterAliasKind as OuterKind, ComponentType, ExternalKind,
};

pub use self::builtin::{PipeEndKind, TaskBuiltin};
use super::error::{LinkError, LinkResult};
use super::instance::IndexSpaces;

#[derive(Clone)]
pub enum ComponentValue<'a> {
    Module(&'a [u8]),
    Component(&'a [u8]),
    /// An interface that the host provides.
    Interface(&'a str),
    Instance(Rc<NamedValues<'a>>),
    /// A function of an [`Interface`](Self::Interface), or of none.
    Imported(Option<&'a str>, &'a str),
    Lifted(Rc<LiftedFunction>),
    Type,
}

pub type NamedValues<'a> = BTreeMap<&'a str, ComponentValue<'a>>;

/// A function of the linked module that a component offers.
pub struct LiftedFunction {
    pub core: u32,
    pub ty: ComponentFuncTypeId,
    /// An error matters only if the function is called with values.
    pub options: LinkResult<CallOptions>,
}

/// One side of a call. Memories and functions are indices of the linked module.
#[derive(Clone, Copy, Default)]
pub struct CallOptions {
    /// The number of the component instance.
    pub instance: u32,
    pub memory: Option<u32>,
    pub realloc: Option<u32>,
    pub post_return: Option<u32>,
    pub is_async: bool,
    pub callback: Option<u32>,
}

/// A resource type that a component instance defines.
pub struct DefinedResource {
    pub instance: u32,
    pub destructor: LinkResult<Option<u32>>,
    /// Its place in the adapter's table, once it is there.
    pub address: OnceCell<u32>,
}

#[derive(Clone)]
pub enum CoreValue<'a> {
    /// An index of the linked module.
    Linked(u32),
    /// A function whose core type is known only once a module imports it.
    Lowered(LoweredFunction<'a>),
}

/// A core function that the component model provides.
#[derive(Clone)]
pub enum LoweredFunction<'a> {
    Host(ImportedCall<'a>),
    /// A call of another component.
    Guest(Rc<LiftedFunction>, CallOptions),
    Drop {
        resource: ResourceId,
        /// Whether the dropping component defines the type.
        is_own: bool,
    },
    New(Rc<DefinedResource>),
    Representation(Rc<DefinedResource>),
    Task(TaskBuiltin),
}

/// A call of the host.
#[derive(Clone, Copy)]
pub struct ImportedCall<'a> {
    pub interface: Option<&'a str>,
    pub name: &'a str,
    pub ty: ComponentFuncTypeId,
    pub options: CallOptions,
}

pub type CoreExports<'a> = BTreeMap<&'a str, CoreValue<'a>>;

/// The index spaces of one component instance.
pub struct ComponentScope<'a> {
    instance: u32,
    types: &'a Types,
    values: [Vec<ComponentValue<'a>>; 6],
    resources: HashMap<ResourceId, Rc<DefinedResource>>,
    pub core_values: IndexSpaces<CoreValue<'a>>,
    pub core_instances: Vec<CoreExports<'a>>,
}

impl<'a> ComponentScope<'a> {
    pub fn new(instance: u32, types: &'a Types) -> Self {
        let (values, resources, core_values, core_instances) = Default::default();
        Self { instance, types, values, resources, core_values, core_instances }
    }

    pub fn at(&self, kind: Kind, index: u32) -> ComponentValue<'a> {
        self.values[kind as usize][index as usize].clone()
    }

    pub fn push(&mut self, kind: Kind, value: ComponentValue<'a>) {
        self.values[kind as usize].push(value);
    }

    pub fn define_type(&mut self, ty: &ComponentType<'_>) {
        if let ComponentType::Resource { dtor, .. } = ty {
            let resource = DefinedResource {
                instance: self.instance,
                destructor: dtor.map(|index| self.linked(ExternalKind::Func, index)).transpose(),
                address: OnceCell::new(),
            };
            let index = self.values[Kind::Type as usize].len() as u32;
            self.resources.insert(self.resource_id(index), resource.into());
        }
        self.push(Kind::Type, ComponentValue::Type);
    }

    pub fn alias(&mut self, alias: ComponentAlias<'a>) -> LinkResult<()> {
        match alias {
            ComponentAlias::CoreInstanceExport { kind, instance_index, name } => {
                let value = self.core_instances[instance_index as usize][name].clone();
                self.core_values.push(kind, value);
            }
            ComponentAlias::Outer { kind: OuterKind::CoreType, .. } => {}
            ComponentAlias::InstanceExport { kind: Kind::Type, .. }
            | ComponentAlias::Outer { kind: OuterKind::Type, .. } => {
                self.push(Kind::Type, ComponentValue::Type);
            }
            ComponentAlias::InstanceExport { kind, instance_index, name } => {
                let value = match self.at(Kind::Instance, instance_index) {
                    ComponentValue::Instance(values) => values[name].clone(),
                    ComponentValue::Interface(interface) if kind == Kind::Func => {
                        ComponentValue::Imported(Some(interface), name)
                    }
                    _ => return Err(LinkError::UnknownImport(name.to_owned()).into()),
                };
                self.push(kind, value);
            }
            ComponentAlias::Outer { .. } => {
                return Err(LinkError::Unsupported("an outer alias of code").into());
            }
        }
        Ok(())
    }

    pub fn canonical(&mut self, function: CanonicalFunction) -> LinkResult<()> {
        let defined = |index| self.resources[&self.resource_id(index)].clone();
        let lowered = match function {
            CanonicalFunction::Lift { core_func_index, type_index, options } => {
                let lifted = LiftedFunction {
                    core: self.linked(ExternalKind::Func, core_func_index)?,
                    ty: self.types.component_any_type_at(type_index).unwrap_func(),
                    options: self.options(&options),
                };
                self.push(Kind::Func, ComponentValue::Lifted(lifted.into()));
                return Ok(());
            }
            CanonicalFunction::Lower { func_index, options } => {
                let options = self.options(&options)?;
                match self.at(Kind::Func, func_index) {
                    ComponentValue::Lifted(function) => LoweredFunction::Guest(function, options),
                    ComponentValue::Imported(interface, name) => {
                        let ty = self.types.component_function_at(func_index);
                        LoweredFunction::Host(ImportedCall { interface, name, ty, options })
                    }
                    _ => unreachable!("the validator has checked the kind"),
                }
            }
            CanonicalFunction::ResourceDrop { resource } => {
                let resource = self.resource_id(resource);
                LoweredFunction::Drop { resource, is_own: self.resources.contains_key(&resource) }
            }
            CanonicalFunction::ResourceNew { resource } => LoweredFunction::New(defined(resource)),
            CanonicalFunction::ResourceRep { resource } => {
                LoweredFunction::Representation(defined(resource))
            }
            other => LoweredFunction::Task(TaskBuiltin::of(other, self)?),
        };
        self.core_values.push(ExternalKind::Func, CoreValue::Lowered(lowered));
        Ok(())
    }

    fn options(&self, given: &[CanonicalOption]) -> LinkResult<CallOptions> {
        let mut options = CallOptions { instance: self.instance, ..CallOptions::default() };
        let function = |index| self.linked(ExternalKind::Func, index).map(Some);
        for option in given {
            match *option {
                CanonicalOption::UTF8 => {}
                CanonicalOption::Memory(index) => {
                    options.memory = Some(self.linked(ExternalKind::Memory, index)?);
                }
                CanonicalOption::Realloc(index) => options.realloc = function(index)?,
                CanonicalOption::PostReturn(index) => options.post_return = function(index)?,
                CanonicalOption::Async => options.is_async = true,
                CanonicalOption::Callback(index) => options.callback = function(index)?,
                _ => return Err(LinkError::Unsupported("strings that are not UTF-8").into()),
            }
        }
        Ok(options)
    }

    fn linked(&self, kind: ExternalKind, index: u32) -> LinkResult<u32> {
        match self.core_values.at(kind, index) {
            CoreValue::Linked(index) => Ok(index),
            CoreValue::Lowered(_) => {
                Err(LinkError::Unsupported("an import as its own function").into())
            }
        }
    }

    fn resource_id(&self, index: u32) -> ResourceId {
        self.types.component_any_type_at(index).unwrap_resource().resource()
    }
}
