//! Edits of a small library, and the check's reports about them.

use super::changes::{additions, breaks};
use super::surface::Surface;

/// Each file begins with `== PATH`.
const LIBRARY: &str = "
== lib.rs
pub use compute_shop::shapes;
#[doc(hidden)] pub use compute_shop::internal;
== shop/lib.rs
pub mod internal { pub fn tune() {} }
pub mod shapes { pub use crate::all::*; }
mod all;
== shop/all.rs
use std::io;
type Many<T> = Vec<T>;
#[derive(Clone, Debug)] pub struct Point { pub x: u32 }
pub struct Canvas { pub width: u32, dirty: bool }
pub enum Color { Red, Gray(u8) }
#[non_exhaustive] pub enum Format { Png }
pub trait Draw { fn draw(&self); fn erase(&self) {} }
pub const NAMES: [&str; 2] = [];
pub fn load<R: io::Read>(from: R) -> io::Result<Many<Point>> {}
impl Point { pub const fn moved(self, by: i8) -> Self {} }
impl From<Color> for u8 {}
impl Iterator for Canvas { type Item = char; }
macro_rules! sizes { ($($key:ident = $value:expr;)*) => { pub struct Sizes { $(pub $key: u64),* } }; }
sizes! { small = 1; large = 1 << 9; }
";

fn surface(library: &str) -> Surface {
    let files = library.split("\n== ").skip(1).map(|file| file.split_once('\n').unwrap());
    Surface::new(&files.map(|(path, text)| (path.into(), text.to_owned())).collect())
}

fn released() -> String {
    additions("", &surface(LIBRARY)).join("\n")
}

fn edited(from: &str, to: &str) -> Surface {
    assert!(LIBRARY.contains(from), "{from}");
    surface(&LIBRARY.replace(from, to))
}

#[test]
fn each_kind_of_break_is_reported() {
    let released = released();
    for (from, to, expected) in [
        ("pub fn load", "pub(crate) fn load", "lost: shapes::load"),
        ("pub fn load", "#[cfg(test)] pub fn load", "lost: shapes::load"),
        ("all::*", "all::Point", "lost: shapes::Color"),
        ("Clone, ", "", "lost: shapes::Point: impl Clone"),
        ("Red, ", "", "lost: shapes::Color::Red"),
        ("for u8", "for u16", "lost: shapes::Color: impl From<Color> for u8"),
        ("= char", "= u8", "lost: shapes::Canvas: impl Iterator, Item = char"),
        ("small = 1;", "", "lost: shapes::Sizes::small"),
        ("x: u32", "x: u64", "changed: shapes::Point::x: field u32\n    now: field u64"),
        ("Gray(u8)", "Gray(u16)", "changed: shapes::Color::Gray::0"),
        ("by: i8", "by: i16", "changed: shapes::Point::moved"),
        ("const fn", "fn", "changed: shapes::Point::moved: is const"),
        ("draw(&self)", "draw(&mut self)", "changed: shapes::Draw::draw"),
        ("trait Draw", "trait Draw: Send", "changed: shapes::Draw: trait"),
        ("pub fn load", "pub async fn load", "changed: shapes::load"),
        ("Vec<T>", "Box<[T]>", "changed: shapes::load"),
        ("io::Read", "io::Read + Send", "changed: shapes::load"),
        ("io::Result", "anyhow::Result", "changed: shapes::load"),
        ("[&str; 2]", "[u8; 2]", "changed: shapes::NAMES"),
        ("x: u32", "x: u32, pub y: u32", "added: shapes::Point::y; a new field breaks"),
        ("x: u32", "x: u32, y: u32", "no longer exhaustive: shapes::Point"),
        ("Red,", "Red, #[doc(hidden)] Blue,", "added: shapes::Color::Blue; a new variant breaks"),
        ("erase(&self) {}", "erase(&self);", "added: shapes::Draw::erase; a new item without"),
    ] {
        let report = breaks(&released, &edited(from, to)).join("\n");
        assert!(report.contains(expected), "`{from}` to `{to}`: {report}");
    }
}

#[test]
fn an_edit_that_no_program_notices_changes_no_line() {
    let released = released();
    for (from, to) in [
        ("crate::all::*; }\nmod all;\n== shop/all.rs", "compute_art::*; }\n== art/lib.rs"),
        ("use compute_shop::shapes;", "mod shapes { pub use compute_shop::shapes::*; }"),
        ("io::Result<Many<Point>>", "std::io::Result<Vec<crate::shapes::Point>>"),
        ("<R: io::Read>(from: R)", "<S: std::io::Read>(source: S)"),
        ("(self, by: i8) -> Self", "(mut self, step: i8) -> Point"),
        ("#[derive(Clone, Debug)]", "impl std::fmt::Debug for Point {} #[derive(Clone)]"),
        ("[&str; 2]", "[&'static str; 3]"),
        ("pub fn load", "#[doc(hidden)] #[deprecated] pub fn load"),
        ("use std::io;", "use std::io; #[doc(hidden)] pub fn save() {}"),
        ("dirty: bool", "dirty: bool, layers: u8"),
        ("pub fn tune() {}", ""),
    ] {
        let now = edited(from, to);
        assert_eq!(breaks(&released, &now), [""; 0], "{to}");
        assert_eq!(additions(&released, &now), [""; 0], "{to}");
    }
}

#[test]
fn a_compatible_addition_is_a_new_line() {
    let released = released();
    for (from, to, expected) in [
        ("use std::io;", "use std::io; pub fn save() {}", "shapes::save: fn()"),
        ("dirty", "pub height: u8, dirty", "shapes::Canvas::height: field u8"),
        ("Png", "Png, Gif", "shapes::Format::Gif: all fields {}"),
        ("fn erase", "fn fill() {} fn erase", "shapes::Draw::fill: fn()"),
        ("pub fn load", "pub const fn load", "shapes::load: is const"),
    ] {
        let now = edited(from, to);
        assert_eq!(breaks(&released, &now), [""; 0], "{to}");
        assert_eq!(additions(&released, &now), [expected]);
    }
}

#[test]
fn a_renamed_type_needs_an_alias() {
    let renamed = LIBRARY.replace("Point", "Pixel");
    assert!(!breaks(&released(), &surface(&renamed)).is_empty());
    for alias in ["pub use self::Pixel as Point;", "pub type Point = Pixel;"] {
        assert_eq!(breaks(&released(), &surface(&(renamed.clone() + alias))), [""; 0]);
    }
}
