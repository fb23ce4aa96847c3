//! WIT types as text. A component's types have no names of their own, so each is written out.

use wasmparser::PrimitiveValType;
use wasmparser::component_types::{ComponentDefinedType, ComponentFuncType, ComponentValType};
use wasmparser::types::Types;

/// Length from which a signature omits its further types.
const BYTES_MAX: usize = 1_000;

/// Returns a function as `add: func(a: u32, b: u32) -> u32`.
pub fn signature(name: &str, function: &ComponentFuncType, types: &Types) -> String {
    let mut writer = TypeWriter { text: format!("{name}: func"), types };
    writer.members("(", function.params.iter().map(|(name, ty)| (name.as_str(), Some(*ty))), ")");
    if let Some(result) = function.result {
        writer.text += " -> ";
        writer.value(result);
    }
    writer.text
}

/// Returns the type that `ty` stands for.
pub fn resolved(ty: ComponentValType, types: &Types) -> ComponentDefinedType {
    match ty {
        ComponentValType::Primitive(primitive) => ComponentDefinedType::Primitive(primitive),
        ComponentValType::Type(id) => types[id].clone(),
    }
}

struct TypeWriter<'a> {
    text: String,
    types: &'a Types,
}

impl TypeWriter<'_> {
    fn value(&mut self, ty: ComponentValType) {
        use ComponentDefinedType as Wit;
        match &resolved(ty, self.types) {
            Wit::Primitive(PrimitiveValType::F32) => self.text += "f32",
            Wit::Primitive(PrimitiveValType::F64) => self.text += "f64",
            Wit::Primitive(primitive) => self.text += &primitive.to_string(),
            Wit::List { element, .. } => self.members("list<", [("", Some(*element))], ">"),
            Wit::Map { key, value, .. } => {
                self.members("map<", [("", Some(*key)), ("", Some(*value))], ">");
            }
            Wit::Option { ty, .. } => self.members("option<", [("", Some(*ty))], ">"),
            Wit::Result { ok, err, .. } => self.members("result<", [("", *ok), ("", *err)], ">"),
            Wit::Tuple(it) => {
                self.members("tuple<", it.types.iter().map(|ty| ("", Some(*ty))), ">")
            }
            Wit::Record(it) => {
                let fields = it.fields.iter().map(|(name, ty)| (name.as_str(), Some(*ty)));
                self.members("record { ", fields, " }");
            }
            Wit::Variant(it) => {
                let cases = it.cases.iter().map(|(name, case)| (name.as_str(), case.ty));
                self.members("variant { ", cases, " }");
            }
            Wit::Enum(it) => self.members("enum { ", it.iter().map(|it| (it.as_str(), None)), " }"),
            Wit::Flags(it) => {
                self.members("flags { ", it.iter().map(|it| (it.as_str(), None)), " }")
            }
            _ => self.text += "resource",
        }
    }

    fn members<'b>(
        &mut self,
        open: &str,
        members: impl IntoIterator<Item = (&'b str, Option<ComponentValType>)>,
        close: &str,
    ) {
        self.text += open;
        for (index, (name, ty)) in members.into_iter().enumerate() {
            self.text += if index > 0 { ", " } else { "" };
            if self.text.len() > BYTES_MAX {
                self.text += "...";
                break;
            }
            self.text += match (name, ty) {
                ("", None) => "_",
                _ => name,
            };
            if let Some(ty) = ty {
                self.text += if name.is_empty() { "" } else { ": " };
                self.value(ty);
            }
        }
        self.text += close;
    }
}
