//! `FunctionArguments`: mutations of the JSON that `--invoke` passes to a component's function.
//! They keep its types, because any other text would be refused before the function runs.

use serde_json::{Map, Value, json};

use crate::mutation::InputMutator;

const STACKED_MAX: usize = 8;

const FLOATS: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// Fields or cases. The members of a tuple have no names.
type TypeMembers = Vec<(String, ArgumentType)>;

enum ArgumentType {
    /// The payload of a case that has none.
    Unit,
    Bool,
    Integer {
        bits: u32,
        is_signed: bool,
    },
    Float,
    Char,
    Text,
    List(Box<Self>),
    /// Its entry is a tuple of a key and a value.
    Map(Box<Self>),
    Optional(Box<Self>),
    Tuple(TypeMembers),
    Record(TypeMembers),
    /// Also an enum.
    Variant(TypeMembers),
    Result(TypeMembers),
    Flags(TypeMembers),
}

pub struct FunctionArguments(TypeMembers);

impl FunctionArguments {
    /// Finds the function that a job calls, among signatures such as `add: func(a: u32) -> u32`.
    /// Returns `None` if there is none, or if its signature is cut short.
    pub fn of(signatures: &[String], job_args: &[u8]) -> Option<Self> {
        let called = str::from_utf8(job_args).ok()?.split('\0').next()?;
        let functions = || signatures.iter().filter_map(|it| it.split_once(": func("));
        let is_meant = |name: &str| called.is_empty() || name.rsplit('#').next() == Some(called);
        let (_, mut text) = functions()
            .find(|(name, _)| *name == called)
            .or_else(|| functions().find(|(name, _)| is_meant(name)))?;
        members(&mut text, ")").map(Self).filter(|it| !it.0.is_empty())
    }

    /// Keeps the form of the parent: an array, an object, or a single argument.
    pub fn next_input(&self, bytes: &mut InputMutator<'_>) -> Vec<u8> {
        let mut value = serde_json::from_slice(bytes.parent).unwrap_or_else(|_| json!([]));
        for _ in 0..STACKED_MAX {
            match (&value, &self.0[..]) {
                (Value::Object(_), _) => mutate_record(&self.0, &mut value, bytes),
                (Value::Array(_), _) | (_, [] | [_, _, ..]) => {
                    mutate_tuple(&self.0, &mut value, bytes);
                }
                (_, [(_, only)]) => {
                    only.mutate(&mut value, bytes);
                    if value.is_array() || value.is_object() {
                        value = json!([value]);
                    }
                }
            }
            if bytes.rng.bool() {
                break;
            }
        }
        let mut input = value.to_string().into_bytes();
        input.truncate(bytes.bytes_max);
        input
    }
}

/// Parses members up to `close`, each of which is `name: type`, `name` or `type`.
fn members(text: &mut &str, close: &str) -> Option<TypeMembers> {
    let mut all = Vec::new();
    loop {
        if let Some(rest) = text.strip_prefix(close) {
            *text = rest;
            return Some(all);
        }
        *text = text.strip_prefix(if all.is_empty() { "" } else { ", " })?;
        let name = if close == ">" { "" } else { word(text)? };
        let typed = text.strip_prefix(if name.is_empty() { "" } else { ": " });
        let ty = match typed {
            Some(rest) => {
                *text = rest;
                ArgumentType::parse(text)?
            }
            None => ArgumentType::Unit,
        };
        all.push((name.to_owned(), ty));
    }
}

fn word<'a>(text: &mut &'a str) -> Option<&'a str> {
    let end = text.find(|it: char| !it.is_ascii_alphanumeric() && !"-_".contains(it))?;
    let word;
    (word, *text) = text.split_at(end);
    (end > 0).then_some(word)
}

impl ArgumentType {
    fn parse(text: &mut &str) -> Option<Self> {
        let name = word(text)?;
        let mut all = Vec::new();
        for (open, close) in [("<", ">"), (" { ", " }")] {
            if let Some(rest) = text.strip_prefix(open) {
                *text = rest;
                all = members(text, close).filter(|all| !all.is_empty())?;
            }
        }
        Some(match name {
            "_" => Self::Unit,
            "bool" => Self::Bool,
            "f32" | "f64" => Self::Float,
            "char" => Self::Char,
            "string" => Self::Text,
            "list" => Self::List(all.pop()?.1.into()),
            "map" => Self::Map(Self::Tuple(all).into()),
            "option" => Self::Optional(all.pop()?.1.into()),
            "tuple" => Self::Tuple(all),
            "record" => Self::Record(all),
            "variant" | "enum" => Self::Variant(all),
            "flags" => Self::Flags(all),
            "result" => {
                let names = ["ok", "err"].map(str::to_owned).into_iter();
                Self::Result(names.zip(all.into_iter().map(|(_, ty)| ty)).collect())
            }
            _ => {
                let bits = name[1..].parse().ok().filter(|bits| (8..=64).contains(bits))?;
                Self::Integer { bits, is_signed: name.starts_with('s') }
            }
        })
    }

    fn any_value(&self, bytes: &mut InputMutator<'_>) -> Value {
        let mut value = Value::Null;
        self.mutate(&mut value, bytes);
        value
    }

    /// Changes a part of `value`. Where that has another type, it is replaced.
    fn mutate(&self, value: &mut Value, bytes: &mut InputMutator<'_>) {
        match self {
            Self::Unit => *value = Value::Null,
            Self::Bool => *value = json!(value.as_bool().map_or(bytes.rng.bool(), |it| !it)),
            Self::Integer { bits, is_signed } => {
                let number = mutated_number(value, bytes).unwrap_or_else(|| bytes.number());
                let spare = i128::BITS - bits;
                *value = match is_signed {
                    true => json!((number << spare >> spare) as i64),
                    false => json!((number.cast_unsigned() << spare >> spare) as u64),
                };
            }
            Self::Float if bytes.rng.u8(..16) == 0 => *value = json!(bytes.rng.choice(FLOATS)),
            Self::Float => {
                let number = mutated_number(value, bytes).filter(|it: &f64| it.is_finite());
                let divisor = [1.0, 2.0, 10.0, 1e9][bytes.rng.usize(..4)];
                *value = json!(number.unwrap_or_else(|| bytes.number() as f64 / divisor));
            }
            Self::Char => {
                let text = mutated_text(value.as_str().unwrap_or_default(), bytes);
                *value = json!(text.chars().next().unwrap_or('a'));
            }
            Self::Text => *value = json!(mutated_text(value.as_str().unwrap_or_default(), bytes)),
            Self::List(item) => item.mutate_list(value, bytes),
            Self::Map(entry) => entry.mutate_map(value, bytes),
            Self::Optional(_) if bytes.rng.u8(..4) == 0 => *value = Value::Null,
            Self::Optional(inner) if matches!(**inner, Self::Optional(_)) => {
                mutate_payload("some", inner, value, bytes);
            }
            Self::Optional(inner) => inner.mutate(value, bytes),
            Self::Tuple(members) => mutate_tuple(members, value, bytes),
            Self::Record(members) => mutate_record(members, value, bytes),
            Self::Variant(cases) | Self::Result(cases) => {
                let same = cases.iter().find(|(name, _)| value.get(name).is_some());
                match same.filter(|_| bytes.rng.u8(..4) > 0).or_else(|| bytes.rng.choice(cases)) {
                    Some((name, Self::Unit)) if matches!(self, Self::Variant(_)) => {
                        *value = json!(name);
                    }
                    Some((name, payload)) => mutate_payload(name, payload, value, bytes),
                    None => {}
                }
            }
            Self::Flags(all) => {
                *value = all.iter().filter(|_| bytes.rng.bool()).map(|it| &*it.0).collect();
            }
        }
    }

    /// Changes an object whose entries have this type. A new key of another type is quoted.
    fn mutate_map(&self, value: &mut Value, bytes: &mut InputMutator<'_>) {
        let entries = value.as_object().into_iter().flatten();
        let mut list = entries.map(|(key, value)| json!([key, value])).collect();
        self.mutate_list(&mut list, bytes);
        let entry = |pair: &Value| {
            let key = pair[0].as_str().map_or_else(|| pair[0].to_string(), str::to_owned);
            (key, pair[1].clone())
        };
        *value = list.as_array().into_iter().flatten().map(entry).collect();
    }

    /// Changes a list of this type.
    fn mutate_list(&self, value: &mut Value, bytes: &mut InputMutator<'_>) {
        let mut items = value.as_array_mut().map(std::mem::take).unwrap_or_default();
        let at = bytes.rng.usize(..=items.len());
        let end = bytes.rng.usize(at..=items.len());
        match (bytes.rng.u8(..8), items.get_mut(at)) {
            (0, _) => drop(items.drain(at..end)),
            (1, _) => items.extend_from_within(at..end),
            (2, _) | (_, None) => items.insert(at, self.any_value(bytes)),
            (_, Some(item)) => self.mutate(item, bytes),
        }
        *value = items.into();
    }
}

fn mutate_tuple(members: &TypeMembers, value: &mut Value, bytes: &mut InputMutator<'_>) {
    let mut items = value.as_array_mut().map(std::mem::take).unwrap_or_default();
    items.truncate(members.len());
    items.extend(members[items.len()..].iter().map(|(_, ty)| ty.any_value(bytes)));
    if let Some(at) = bytes.rng.choice(0..members.len()) {
        members[at].1.mutate(&mut items[at], bytes);
    }
    *value = items.into();
}

fn mutate_record(members: &TypeMembers, value: &mut Value, bytes: &mut InputMutator<'_>) {
    let mut old = value.as_object_mut().map(std::mem::take).unwrap_or_default();
    let chosen = bytes.rng.choice(0..members.len());
    let mut fields = Map::new();
    for (at, (name, ty)) in members.iter().enumerate() {
        let mut field = old.remove(name).unwrap_or_else(|| ty.any_value(bytes));
        if chosen == Some(at) {
            ty.mutate(&mut field, bytes);
        }
        fields.insert(name.clone(), field);
    }
    *value = fields.into();
}

/// Makes `value` an object with only this key.
fn mutate_payload(key: &str, ty: &ArgumentType, value: &mut Value, bytes: &mut InputMutator<'_>) {
    let mut payload = value.get_mut(key).map(Value::take).unwrap_or_default();
    ty.mutate(&mut payload, bytes);
    *value = json!({ key: payload });
}

fn mutated_text(text: &str, bytes: &mut InputMutator<'_>) -> String {
    let mut text = text.as_bytes().to_vec();
    (0..STACKED_MAX).find_map(|_| bytes.mutate(&mut text));
    String::from_utf8_lossy(&text[..text.len().min(bytes.bytes_max)]).into_owned()
}

/// Returns `None` unless a mutation of the digits is another number.
fn mutated_number<T: std::str::FromStr>(value: &Value, bytes: &mut InputMutator<'_>) -> Option<T> {
    let digits = value.to_string();
    Some(mutated_text(&digits, bytes)).filter(|new| *new != digits)?.parse().ok()
}
