//! Values in the guest's memory as JSON.

use alloc::vec::Vec;
use core::fmt::{self, Debug, Write};

use crate::log::trap;
use crate::preview1::STDOUT;
use crate::table::{Kind, Type};
use crate::value::Location;

const BUFFER_BYTES: usize = 32 << 10;

/// Writes a function's result to the output, as one line.
pub fn print_result(result: &Type, from: Location) {
    let mut printer = Printer(Vec::with_capacity(BUFFER_BYTES));
    let printed = printer.payload(result.members.first().and_then(|only| only.ty), from);
    if printed.and_then(|()| printer.write_char('\n')).and_then(|()| printer.flush()).is_err() {
        trap("cannot write the result");
    }
}

struct Printer(Vec<u8>);

impl Write for Printer {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for piece in text.as_bytes().chunks(BUFFER_BYTES) {
            if self.0.len() + piece.len() > BUFFER_BYTES {
                self.flush()?;
            }
            self.0.extend_from_slice(piece);
        }
        Ok(())
    }
}

impl Printer {
    fn flush(&mut self) -> fmt::Result {
        STDOUT.write(None, &self.0).map(|()| self.0.clear()).map_err(|_| fmt::Error)
    }

    fn value(&mut self, ty: &Type, from: Location) -> fmt::Result {
        match ty.kind {
            Kind::Bool => write!(self, "{}", from.load(1) != 0),
            Kind::Signed => write!(self, "{}", from.signed(ty.size)),
            Kind::Unsigned => write!(self, "{}", from.load(ty.size)),
            Kind::Float if ty.size == 4 => self.float(f32::from_bits(from.load(4) as u32)),
            Kind::Float => self.float(f64::from_bits(from.load(8))),
            Kind::Char => self.string(from.char().encode_utf8(&mut [0; 4])),
            Kind::String => self.string(from.string()),
            Kind::List => {
                let item = ty.item();
                let (items, count) = from.items(item.size, item.align);
                self.sequence("[]", 0..count, |this, index| this.value(item, items.at(index * item.size)))
            }
            Kind::Map => {
                let entry = ty.item();
                let (entries, count) = from.items(entry.size, entry.align);
                self.sequence("{}", 0..count, |this, index| this.entry(entry, entries.at(index * entry.size)))
            }
            Kind::Tuple => self.sequence("[]", ty.fields(), |this, (field, at)| this.value(field, from.at(at))),
            Kind::Record => self.sequence("{}", ty.members.iter(), |this, field| {
                write!(this, "\"{}\":", field.name.as_str())?;
                this.payload(field.ty, from.at(field.offset))
            }),
            Kind::Variant | Kind::Option | Kind::Result => self.variant(ty, from),
            Kind::Flags => {
                let bits = from.load(ty.size);
                let set = ty.members.iter().enumerate().filter(|(index, _)| bits >> index & 1 == 1);
                self.sequence("[]", set, |this, (_, flag)| this.string(flag.name.as_str()))
            }
            Kind::Own | Kind::Borrow => unreachable!("the linker offers no function with handles"),
        }
    }

    fn entry(&mut self, entry: &Type, from: Location) -> fmt::Result {
        let ((key, _), (item, offset)) = (entry.field(0), entry.field(1));
        let quote = if key.is_text() { "" } else { "\"" };
        self.write_str(quote)?;
        self.value(key, from)?;
        write!(self, "{quote}:")?;
        self.value(item, from.at(offset))
    }

    fn payload(&mut self, ty: Option<&Type>, from: Location) -> fmt::Result {
        match ty {
            Some(ty) => self.value(ty, from),
            None => self.write_str("null"),
        }
    }

    fn variant(&mut self, ty: &Type, from: Location) -> fmt::Result {
        let case = from.case(ty);
        let (name, payload) = (case.name.as_str(), from.at(case.offset));
        match (ty.kind, case.ty) {
            (Kind::Variant, None) => self.string(name),
            (Kind::Option, inner) if inner.is_none_or(|inner| inner.kind != Kind::Option) => {
                self.payload(inner, payload)
            }
            _ => {
                write!(self, "{{\"{name}\":")?;
                self.payload(case.ty, payload)?;
                self.write_char('}')
            }
        }
    }

    fn sequence<T>(
        &mut self,
        brackets: &str,
        items: impl Iterator<Item = T>,
        mut print: impl FnMut(&mut Self, T) -> fmt::Result,
    ) -> fmt::Result {
        self.write_str(&brackets[..1])?;
        for (index, item) in items.enumerate() {
            if index > 0 {
                self.write_char(',')?;
            }
            print(self, item)?;
        }
        self.write_str(&brackets[1..])
    }

    fn float(&mut self, number: impl Copy + Debug + Into<f64>) -> fmt::Result {
        match number.into() {
            f64::INFINITY => self.string("Infinity"),
            f64::NEG_INFINITY => self.string("-Infinity"),
            wide if wide.is_nan() => self.string("NaN"),
            _ => write!(self, "{number:?}"),
        }
    }

    fn string(&mut self, mut text: &str) -> fmt::Result {
        self.write_char('"')?;
        while let Some(at) = text.bytes().position(|byte| matches!(byte, b'"' | b'\\' | ..b' ')) {
            self.write_str(&text[..at])?;
            match text.as_bytes()[at] {
                b'\n' => self.write_str("\\n"),
                b'\r' => self.write_str("\\r"),
                b'\t' => self.write_str("\\t"),
                byte @ ..b' ' => write!(self, "\\u{byte:04x}"),
                byte => write!(self, "\\{}", byte as char),
            }?;
            text = &text[at + 1..];
        }
        self.write_str(text)?;
        self.write_char('"')
    }
}
