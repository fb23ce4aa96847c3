//! Inputs that the user may have meant as guests.

use std::collections::HashSet;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use super::CompareArgs;
use super::paths::real_path;
use crate::print_error;
use crate::program::ProgramLanguage;
use compute_compare::ComparedInput;

/// The first bytes of ELF, of Mach-O with one and with several CPUs, of PE, of scripts, and of a
/// module, which a pipe can bring.
const PROGRAM_STARTS: [&[u8]; 7] =
    [b"\x7fELF", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe", b"MZ\x90\0", b"#!/", b"#! /", b"\0asm"];

/// Enough for the comments before a module in text format.
const HEAD_BYTES: u64 = 4 << 10;

/// Extensions of guests, also before another one, as in `new.wasm.gz`.
const GUEST_EXTENSIONS: &str = "wasm wat wast cwasm py js mjs cjs";

/// Extensions of other programs, which are also the usual inputs of a compiler or a formatter.
const SOURCE_EXTENSIONS: &str = "awk bash bat c cc class cpp cs cts dart exe go hs jar java jl jsx \
    kt lua ml mts php pl ps1 pyc pyw pyz r rb rs sh swift tcl ts tsx zig zsh";

impl CompareArgs {
    /// Returns the inputs that prevent an agreement. A user who has `named` guests by their option
    /// has said which paths are inputs.
    pub(super) fn unmeant_programs(&self, named: usize, inputs: &[ComparedInput]) -> Vec<PathBuf> {
        let programs = self.programs_among(inputs);
        if let (1, Some(first)) = (named, programs.first()) {
            let first = first.display();
            print_error("note", &format_args!("`{first}` is an input; a guest needs --guest"));
        }
        if named == 0 { programs } else { Vec::new() }
    }

    /// Returns the named inputs that are programs, and the first one if it only looks like one.
    fn programs_among(&self, inputs: &[ComparedInput]) -> Vec<PathBuf> {
        let named: HashSet<_> = self.paths.iter().collect();
        let is_program = |input: &&ComparedInput| {
            let (path, head) = (&input.file.source, head_of(input));
            ProgramLanguage::of(path).is_some()
                || PROGRAM_STARTS.iter().any(|start| head.starts_with(start))
                || self.paths.first() == Some(path)
                    && (self.has_name_of_program(path) || is_module_text(&head))
        };
        let named = inputs.iter().filter(|input| named.contains(&input.file.source));
        named.filter(is_program).map(|input| input.file.source.clone()).collect()
    }

    fn has_name_of_program(&self, first: &Path) -> bool {
        let name = first.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        // `new.wat~`, `new.wasm-old` and `new.py.orig`.
        let extensions = name.split_once('.').map_or("", |(_, extensions)| extensions);
        let has_one_of = |all: &str| {
            let mut words = extensions.split(|it: char| !it.is_alphanumeric());
            words.any(|word| all.split(' ').any(|it| it == word))
        };
        // `format.wasm a.c b.c` has only inputs, unlike `port.wasm original.c inputs/`.
        let is_like_last = self.paths.last().is_some_and(|it| it.extension() == first.extension());
        has_one_of(GUEST_EXTENSIONS)
            || has_one_of(SOURCE_EXTENSIONS) && (!is_like_last || self.lists.is_given())
    }
}

/// An input that cannot be read gets its error from its run.
fn head_of(input: &ComparedInput) -> Vec<u8> {
    let mut head = Vec::new();
    if let Some(Ok(file)) = real_path(input).filter(|path| path.is_file()).map(File::open) {
        let _ = file.take(HEAD_BYTES).read_to_end(&mut head);
    }
    head
}

fn is_module_text(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(head);
    let code = text.lines().map(str::trim).find(|it| !it.is_empty() && !it.starts_with(";;"));
    code.is_some_and(|line| line.starts_with("(module") || line.starts_with("(component"))
}
