//! Types and functions, described for the adapter. Its `table.rs` has the structures, whose fields
//! are words. Sizes and offsets are those of the canonical ABI.

use std::collections::HashMap;

use wasmparser::PrimitiveValType as Primitive;
use wasmparser::component_types::{ComponentDefinedType, ComponentDefinedTypeId, ComponentValType};
use wasmparser::types::Types;

use super::error::{AdapterVersion, LinkError, LinkResult, TABLE_BYTES_MAX};
use super::scope::{CallOptions, DefinedResource, LiftedFunction, PipeEndKind};
use super::signature::resolved;

/// The adapter's `Kind`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueKind {
    Bool,
    Signed,
    Unsigned,
    Float,
    Char,
    String,
    List,
    Record,
    Tuple,
    Variant,
    Option,
    Result,
    Flags,
    Own,
    Borrow,
    Map,
}

/// A type in the table. The validator limits the size of a type, so no number overflows.
#[derive(Clone, Copy, Default)]
struct DescribedType {
    address: u32,
    size: u32,
    align: u32,
    /// Number of flat values.
    flat: u32,
    has_handles: bool,
    /// Whether a handle is a stream or a future.
    has_streams: bool,
}

/// A function in the table.
pub struct DescribedFunction {
    pub address: u32,
    /// The numbers of its flat parameters and results.
    pub flat: [u32; 2],
    pub has_handles: bool,
    pub has_streams: bool,
}

#[derive(PartialEq, Eq, Hash)]
enum TypeKey {
    Primitive(u8),
    Defined(ComponentDefinedTypeId),
}

/// A field, a case or a flag.
type TypeMember<'a> = (&'a str, Option<ComponentValType>);

pub struct AdapterTable<'a> {
    types: &'a Types,
    version: AdapterVersion,
    /// The address of the first byte in the adapter's memory.
    pub start: u32,
    pub bytes: Vec<u8>,
    described: HashMap<TypeKey, DescribedType>,
}

impl<'a> AdapterTable<'a> {
    pub fn new(types: &'a Types, version: AdapterVersion, start: u32) -> Self {
        Self { types, version, start, bytes: Vec::new(), described: HashMap::new() }
    }

    /// Adds a structure, and returns its address.
    pub fn add(&mut self, words: &[u32]) -> LinkResult<u32> {
        self.add_bytes(&words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<_>>())
    }

    /// Returns the words of a `Name`.
    pub fn name(&mut self, name: &str) -> LinkResult<[u32; 2]> {
        Ok([self.add_bytes(name.as_bytes())?, name.len() as u32])
    }

    /// Adds a `Function`.
    pub fn function(&mut self, function: &LiftedFunction) -> LinkResult<DescribedFunction> {
        let (ty, options) = (&self.types[function.ty], function.options.clone()?);
        let parameters = ty.params.iter().map(|(name, ty)| (name.as_str(), Some(*ty)));
        let parameters = self.compound(ValueKind::Record, parameters)?;
        let result = self.result(ty.result)?;
        let mut words = guest(options).to_vec();
        let post_return = options.post_return.unwrap_or(0);
        words.extend([function.core, post_return, parameters.address, result.address]);
        if self.version >= AdapterVersion::Three {
            words.push(options.callback.unwrap_or(0));
        }
        Ok(DescribedFunction {
            address: self.add(&words)?,
            flat: [parameters.flat, result.flat],
            has_handles: parameters.has_handles || result.has_handles,
            has_streams: parameters.has_streams || result.has_streams,
        })
    }

    /// Adds an `Import`.
    pub fn import(&mut self, function: &DescribedFunction, caller: CallOptions) -> LinkResult<u32> {
        self.add_for(caller, &[function.address])
    }

    /// Adds a `Port`.
    pub fn port(
        &mut self,
        kind: PipeEndKind,
        item: Option<ComponentValType>,
        options: CallOptions,
    ) -> LinkResult<u32> {
        let item = item.map(|ty| self.value(ty)).transpose()?.unwrap_or_default();
        self.add_for(options, &[kind as u32, item.address])
    }

    /// Adds a `Return`.
    pub fn task_return(
        &mut self,
        result: Option<ComponentValType>,
        options: CallOptions,
    ) -> LinkResult<u32> {
        let result = self.result(result)?;
        self.add_for(options, &[result.address])
    }

    /// Returns the address of a `ResourceType`, which is also its identity.
    pub fn resource(&mut self, resource: &DefinedResource) -> LinkResult<u32> {
        if let Some(address) = resource.address.get() {
            return Ok(*address);
        }
        let address = self.add(&[resource.instance, resource.destructor.clone()?.unwrap_or(0)])?;
        Ok(*resource.address.get_or_init(|| address))
    }

    /// Adds a structure that begins with a `Guest`.
    fn add_for(&mut self, options: CallOptions, words: &[u32]) -> LinkResult<u32> {
        self.add(&[&guest(options), words].concat())
    }

    fn result(&mut self, ty: Option<ComponentValType>) -> LinkResult<DescribedType> {
        self.compound(ValueKind::Tuple, ty.map(|ty| ("", Some(ty))))
    }

    fn add_bytes(&mut self, bytes: &[u8]) -> LinkResult<u32> {
        let offset = self.bytes.len().next_multiple_of(size_of::<u32>());
        if offset + bytes.len() > TABLE_BYTES_MAX {
            return Err(LinkError::Table.into());
        }
        self.bytes.resize(offset, 0);
        self.bytes.extend_from_slice(bytes);
        Ok(self.start + offset as u32)
    }

    fn value(&mut self, ty: ComponentValType) -> LinkResult<DescribedType> {
        let key = match ty {
            ComponentValType::Primitive(primitive) => TypeKey::Primitive(primitive as u8),
            ComponentValType::Type(id) => TypeKey::Defined(id),
        };
        if let Some(known) = self.described.get(&key) {
            return Ok(*known);
        }
        let described = self.describe(&resolved(ty, self.types))?;
        self.described.insert(key, described);
        Ok(described)
    }

    fn describe(&mut self, ty: &ComponentDefinedType) -> LinkResult<DescribedType> {
        use ComponentDefinedType as Wit;
        use ValueKind as Kind;
        match ty {
            Wit::Primitive(Primitive::Bool) => self.scalar(Kind::Bool, 1),
            Wit::Primitive(Primitive::S8) => self.scalar(Kind::Signed, 1),
            Wit::Primitive(Primitive::S16) => self.scalar(Kind::Signed, 2),
            Wit::Primitive(Primitive::S32) => self.scalar(Kind::Signed, 4),
            Wit::Primitive(Primitive::S64) => self.scalar(Kind::Signed, 8),
            Wit::Primitive(Primitive::U8) => self.scalar(Kind::Unsigned, 1),
            Wit::Primitive(Primitive::U16) => self.scalar(Kind::Unsigned, 2),
            Wit::Primitive(Primitive::U32) => self.scalar(Kind::Unsigned, 4),
            Wit::Primitive(Primitive::U64) => self.scalar(Kind::Unsigned, 8),
            Wit::Primitive(Primitive::F32) => self.scalar(Kind::Float, 4),
            Wit::Primitive(Primitive::F64) => self.scalar(Kind::Float, 8),
            Wit::Primitive(Primitive::Char) => self.scalar(Kind::Char, 4),
            Wit::Own(_) => self.scalar(Kind::Own, 4),
            Wit::Borrow(_) => self.scalar(Kind::Borrow, 4),
            Wit::Primitive(Primitive::String) => self.compound(Kind::String, []),
            Wit::List { element, .. } => self.compound(Kind::List, [("", Some(*element))]),
            Wit::Option { ty, .. } => {
                self.compound(Kind::Option, [("none", None), ("some", Some(*ty))])
            }
            Wit::Result { ok, err, .. } => {
                self.compound(Kind::Result, [("ok", *ok), ("err", *err)])
            }
            Wit::Tuple(it) => self.compound(Kind::Tuple, it.types.iter().map(|ty| ("", Some(*ty)))),
            Wit::Record(it) => {
                let fields = it.fields.iter().map(|(name, ty)| (name.as_str(), Some(*ty)));
                self.compound(Kind::Record, fields)
            }
            Wit::Variant(it) => {
                let cases = it.cases.iter().map(|(name, case)| (name.as_str(), case.ty));
                self.compound(Kind::Variant, cases)
            }
            Wit::Enum(it) => self.compound(Kind::Variant, it.iter().map(|it| (it.as_str(), None))),
            Wit::Flags(it) => self.compound(Kind::Flags, it.iter().map(|it| (it.as_str(), None))),
            Wit::Stream { .. } | Wit::Future { .. } => {
                Ok(DescribedType { has_streams: true, ..self.scalar(Kind::Own, 4)? })
            }
            Wit::Map { key, value, .. } => {
                let entry = self.compound(Kind::Tuple, [("", Some(*key)), ("", Some(*value))])?;
                let [name, len] = self.name("")?;
                let (layout, _) = layout(Kind::Map, &[entry]);
                self.add_type(Kind::Map, layout, &[[name, len, entry.address, 0]])
            }
            _ => Err(LinkError::Unsupported("a type beyond those of WASI 0.3").into()),
        }
    }

    fn scalar(&mut self, kind: ValueKind, size: u32) -> LinkResult<DescribedType> {
        let has_handles = matches!(kind, ValueKind::Own | ValueKind::Borrow);
        let layout =
            DescribedType { size, align: size, flat: 1, has_handles, ..Default::default() };
        self.add_type(kind, layout, &[])
    }

    fn compound<'b>(
        &mut self,
        kind: ValueKind,
        members: impl IntoIterator<Item = TypeMember<'b>>,
    ) -> LinkResult<DescribedType> {
        let (mut names, mut types) = (Vec::new(), Vec::new());
        for (name, ty) in members {
            names.push(self.name(name)?);
            types.push(ty.map(|ty| self.value(ty)).transpose()?.unwrap_or_default());
        }
        let (layout, offsets) = layout(kind, &types);
        let members = names.into_iter().zip(types).zip(offsets);
        let members = members.map(|(([name, len], ty), offset)| [name, len, ty.address, offset]);
        self.add_type(kind, layout, &members.collect::<Vec<_>>())
    }

    fn add_type(
        &mut self,
        kind: ValueKind,
        ty: DescribedType,
        members: &[[u32; 4]],
    ) -> LinkResult<DescribedType> {
        let first = self.add(members.as_flattened())?;
        let words = [kind as u32, ty.size, ty.align, ty.flat, first, members.len() as u32];
        Ok(DescribedType { address: self.add(&words)?, ..ty })
    }
}

/// Returns the words of a `Guest`.
fn guest(options: CallOptions) -> [u32; 3] {
    [options.instance, options.memory.unwrap_or(0), options.realloc.unwrap_or(0)]
}

/// Returns the layout of a type with these members, and the offset of each.
fn layout(kind: ValueKind, members: &[DescribedType]) -> (DescribedType, Vec<u32>) {
    let max = |of: fn(&DescribedType) -> u32| members.iter().map(of).max().unwrap_or(0);
    let (mut align, mut offsets) = (max(|it| it.align).max(1), vec![0; members.len()]);
    let (end, flat) = match kind {
        ValueKind::String | ValueKind::List | ValueKind::Map => {
            align = 4;
            (8, 2)
        }
        ValueKind::Flags => {
            align = members.len().div_ceil(8).next_power_of_two() as u32;
            (align, 1)
        }
        ValueKind::Record | ValueKind::Tuple => {
            let mut end = 0_u32;
            for (field, offset) in members.iter().zip(&mut offsets) {
                *offset = end.next_multiple_of(field.align);
                end = *offset + field.size;
            }
            (end, members.iter().map(|field| field.flat).sum())
        }
        _ => {
            // The validator allows no more cases than two bytes can tell apart.
            align = align.max(if members.len() <= 256 { 1 } else { 2 });
            offsets.fill(align);
            (align + max(|it| it.size), 1 + max(|it| it.flat))
        }
    };
    let has_handles = members.iter().any(|member| member.has_handles);
    let has_streams = members.iter().any(|member| member.has_streams);
    let size = end.next_multiple_of(align);
    (DescribedType { address: 0, size, align, flat, has_handles, has_streams }, offsets)
}
