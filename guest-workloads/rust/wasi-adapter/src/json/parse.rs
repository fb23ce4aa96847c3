//! JSON as values in the guest's memory.

use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use super::reader::Reader;
use crate::table::{Kind, Type};
use crate::value::Location;

const ARRAY: [u8; 2] = *b"[]";
const OBJECT: [u8; 2] = *b"{}";

/// Parses the slice: an array of the arguments, an object with their names, or the only one.
pub fn parse_arguments(parameters: &Type, to: Location) {
    let reader = &mut Reader::default();
    reader.begin();
    match (reader.peek(), &*parameters.members) {
        (Some(b'['), _) => tuple(reader, parameters, to),
        (Some(b'{'), _) => record(reader, parameters, to),
        (None, []) => {}
        (Some(_), [_]) => value(reader, parameters.item(), to),
        _ => reader.expected(&format!("an array or an object with ({})", names(parameters))),
    }
    if reader.peek().is_some() {
        reader.expected("their end");
    }
}

fn value(reader: &mut Reader, ty: &Type, to: Location) {
    match ty.kind {
        Kind::Bool => to.store(1, reader.word(|| "true or false".into(), |it| it.parse::<bool>().ok()).into()),
        Kind::Signed | Kind::Unsigned => to.store(ty.size, integer(reader, ty)),
        Kind::Float => to.store(ty.size, float(reader, ty.size)),
        Kind::Char => to.store(4, reader.name().parse::<char>().unwrap_or_else(|_| reader.expected("one char")).into()),
        Kind::String => string(reader, to),
        Kind::List => {
            let (item, start) = (ty.item(), reader.position);
            let count = reader.sequence(ARRAY, |reader, _| reader.skip_value());
            let items = to.new_items(item.size, item.align, count);
            reader.position = start;
            reader.sequence(ARRAY, |reader, index| value(reader, item, items.at(index * item.size)));
        }
        Kind::Map => map(reader, ty.item(), to),
        Kind::Record => record(reader, ty, to),
        Kind::Tuple => tuple(reader, ty, to),
        Kind::Option if reader.peek() == Some(b'n') => {
            null(reader);
            to.store(1, 0);
        }
        Kind::Option if ty.item().kind != Kind::Option => {
            to.store(1, 1);
            value(reader, ty.item(), to.at(ty.members[1].offset));
        }
        Kind::Variant | Kind::Option | Kind::Result => variant(reader, ty, to),
        Kind::Flags => {
            let mut bits = 0;
            reader.sequence(ARRAY, |reader, _| bits |= 1 << member(reader, ty));
            to.store(ty.size, bits);
        }
        Kind::Own | Kind::Borrow => unreachable!("the linker offers no function with handles"),
    }
}

fn null(reader: &mut Reader) {
    reader.word(|| "null".into(), |word| (word == "null").then_some(()));
}

fn integer(reader: &mut Reader, ty: &Type) -> u64 {
    let values = 1_i128 << (8 * ty.size);
    let range = if ty.kind == Kind::Signed { -values / 2..values / 2 } else { 0..values };
    let what = || format!("an integer from {} to {}", range.start, range.end - 1);
    reader.word(what, |word| word.parse().ok().filter(|number| range.contains(number))) as u64
}

/// Returns the bits of a number, or of one of the strings that stand for the other floats.
fn float(reader: &mut Reader, size: u32) -> u64 {
    let parse = |text: &str| match size {
        4 => text.parse::<f32>().ok().map(|number| (number.to_bits().into(), number.is_finite())),
        _ => text.parse::<f64>().ok().map(|number| (number.to_bits(), number.is_finite())),
    };
    if reader.peek() != Some(b'"') {
        let what = || format!("a number that fits f{}", 8 * size);
        return reader.word(what, |word| parse(word).filter(|(_, is_finite)| *is_finite)).0;
    }
    let name = reader.name();
    let special = parse(&name).filter(|_| matches!(&*name, "NaN" | "Infinity" | "-Infinity"));
    special.unwrap_or_else(|| reader.expected("a number, \"NaN\", \"Infinity\" or \"-Infinity\"")).0
}

fn string(reader: &mut Reader, to: Location) {
    let (start, mut len) = (reader.position, 0_u32);
    reader.string(|bytes| len = len.saturating_add(bytes.len() as u32));
    let (text, mut filled) = (to.new_items(1, 1, len).bytes(len), 0);
    reader.position = start;
    reader.string(|bytes| {
        text[filled..][..bytes.len()].copy_from_slice(bytes);
        filled += bytes.len();
    });
    if str::from_utf8(text).is_err() {
        reader.position = start;
        reader.expected("a string in UTF-8");
    }
}

/// Parses an object. A key that is neither a string nor a char is in quotes too.
fn map(reader: &mut Reader, entry: &Type, to: Location) {
    let start = reader.position;
    let count = reader.sequence(OBJECT, |reader, _| reader.skip_value());
    let entries = to.new_items(entry.size, entry.align, count);
    let ((key, _), (item, offset)) = (entry.field(0), entry.field(1));
    reader.position = start;
    reader.sequence(OBJECT, |reader, index| {
        let to = entries.at(index * entry.size);
        if key.is_text() {
            value(reader, key, to);
        } else {
            reader.expect(b'"');
            value(reader, key, to);
            reader.expect(b'"');
        }
        reader.expect(b':');
        value(reader, item, to.at(offset));
    });
}

fn tuple(reader: &mut Reader, ty: &Type, to: Location) {
    let miscounted = |reader: &Reader| reader.expected(&format!("an array of length {}", ty.members.len()));
    let mut fields = ty.fields();
    reader.sequence(ARRAY, |reader, _| match fields.next() {
        Some((field, offset)) => value(reader, field, to.at(offset)),
        None => miscounted(reader),
    });
    if fields.next().is_some() {
        miscounted(reader);
    }
}

/// Parses an object. A field of an option type may be missing.
fn record(reader: &mut Reader, ty: &Type, to: Location) {
    let mut is_given = vec![false; ty.members.len()];
    reader.sequence(OBJECT, |reader, _| {
        let index = member(reader, ty);
        let field = &ty.members[index];
        if core::mem::replace(&mut is_given[index], true) {
            reader.expected(&format!("`{}` only once", field.name.as_str()));
        }
        reader.expect(b':');
        field.ty.inspect(|ty| value(reader, ty, to.at(field.offset)));
    });
    for (field, _) in ty.members.iter().zip(is_given).filter(|(_, is_given)| !is_given) {
        match field.ty {
            Some(ty) if ty.kind == Kind::Option => to.at(field.offset).store(1, 0),
            _ => reader.expected(&format!("the field `{}`", field.name.as_str())),
        }
    }
}

/// Parses `"case"` or `{"case": payload}`.
fn variant(reader: &mut Reader, ty: &Type, to: Location) {
    let is_object = reader.skip(b'{');
    let index = member(reader, ty);
    let case = &ty.members[index];
    to.store(ty.case_bytes(), index as u64);
    if !is_object {
        case.ty.inspect(|_| reader.expected(&format!("{{\"{}\": VALUE}}", case.name.as_str())));
        return;
    }
    reader.expect(b':');
    match case.ty {
        Some(payload) => value(reader, payload, to.at(case.offset)),
        None => null(reader),
    }
    reader.expect(b'}');
}

/// Reads the name of a member, and returns its index.
fn member(reader: &mut Reader, ty: &Type) -> usize {
    let name = reader.name();
    let index = ty.members.iter().position(|member| member.name.as_str() == name);
    index.unwrap_or_else(|| reader.expected(&format!("one of ({}) instead of {name:?}", names(ty))))
}

fn names(ty: &Type) -> String {
    ty.members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ")
}
