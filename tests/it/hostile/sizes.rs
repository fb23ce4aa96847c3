//! For each limit of the gate, a module just above it, in as few bytes as possible.

use compute_sandbox::{Admitted, GateLimits, GateReport, LIMITS, LimitName, Refusal, Rule};

use super::{MEMORY, RUN};

fn times(count: u64, text: &str) -> String {
    text.repeat(count as usize)
}

/// Returns the fields of a module that uses `n` of the limit `name`; `None` if no field can.
fn fields(name: LimitName, n: u64) -> Option<String> {
    let log = r#"(import "compute" "log" (func (param i32 i32)))"#;
    Some(match name {
        LimitName::Types => times(n - 1, "(type (func (param i64)))") + RUN,
        LimitName::Params => format!("{RUN} (type (func (param {})))", times(n, "i32 ")),
        LimitName::Results => format!("{RUN} (type (func (result {})))", times(n, "i32 ")),
        LimitName::Imports => times(n, log) + RUN,
        LimitName::Exports => {
            RUN.to_owned()
                + &(2..n).map(|i| format!("(export \"{i}\" (func 0))")).collect::<String>()
        }
        LimitName::NameBytes => format!("{RUN} (export \"{}\" (func 0))", times(n, "n")),
        LimitName::Functions => RUN.to_owned() + &times(n - 1, "(func)"),
        LimitName::Globals => RUN.to_owned() + &times(n, "(global i32 (i32.const 0))"),
        LimitName::Tables => RUN.to_owned() + &times(n, "(table 1 funcref)"),
        LimitName::TableElements => format!("{RUN} (table {n} funcref)"),
        LimitName::DataSegments => RUN.to_owned() + &times(n, "(data \"\")"),
        LimitName::ElementItems => {
            let half = times(n / 2, " 0");
            format!("{RUN} (elem func {half}) (elem declare func {half} {})", times(n % 2, " 0"))
        }
        LimitName::BodyBytes => {
            // A constant and a drop take 12 bytes; the rest is `nop`.
            let (wide, rest) = ((n - 2) / 12, (n - 2) % 12);
            let wides = times(wide, "(drop (i64.const -9223372036854775808))");
            format!("{RUN} (func {wides} {})", times(rest, "nop "))
        }
        LimitName::Locals => format!("{RUN} (func (local {}))", times(n, "i32 ")),
        LimitName::CustomSections => RUN.to_owned() + &times(n, "(@custom \"\" \"\")"),
        // The header and the name have six bytes.
        LimitName::CustomBytes => format!("{RUN} (@custom \"\" \"{}\")", times(n - 6, "-")),
        _ => return None,
    })
}

fn refusals(name: LimitName, n: u64) -> Option<Vec<Refusal>> {
    let text = format!("(module {} {MEMORY})", fields(name, n)?);
    let wasm = wat::parse_str(&text).unwrap_or_else(|error| panic!("{name:?}: {error}"));
    let refusals = GateReport::of(&wasm, &GateLimits::DEFAULT).refusals;
    assert_eq!(Admitted::new(wasm).is_err(), !refusals.is_empty(), "{name:?}");
    Some(refusals)
}

#[test]
fn one_more_than_each_limit_is_refused() {
    let mut tried = 0;
    for limit in LIMITS {
        let (name, max) = (limit.name, limit.default);
        let broken = |refusals: &[Refusal]| {
            let found = |refusal: &Refusal| match refusal.rule {
                Rule::Limit { name: broken, max: bound, found } if broken == name => {
                    Some((bound, found))
                }
                _ => None,
            };
            refusals.iter().find_map(found)
        };
        let Some(over) = refusals(name, max + 1) else { continue };
        tried += 1;
        assert_eq!(broken(&over), Some((max, max + 1)), "{}: {over:?}", limit.key);
        let up_to = refusals(name, max).unwrap_or_default();
        assert_eq!(broken(&up_to), None, "{}: {up_to:?}", limit.key);
    }
    assert!(tried >= 15, "only {tried} limits were tried");
}
