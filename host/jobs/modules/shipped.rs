//! Native code of the [built-in modules](crate::job::built_in) in the program's own file, so that
//! the first run after an installation compiles nothing. `packaging/add_code.sh` adds it, as a
//! section for each module. Without these sections, the program compiles a module when it needs it.

use std::fs::{self, File};
use std::io::{self, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use compute_sandbox::{
    Admitted, CODE_BYTES_MAX, Compiler, GateLimits, SandboxError, THIS_PROGRAM, portable_settings,
};
use object::read::elf::ElfFile64;
use object::{Object as _, ObjectSection as _, ReadCache};

use super::code_name;
use crate::job::{BUILT_IN, BuiltInModule};

/// Each section begins with the name of the code: see [`code_name`].
const NAME_BYTES: usize = 32;

fn section_of(module: &BuiltInModule) -> String {
    format!(".code.{}", module.name)
}

/// Lets `load` read the code of a module that was admitted by `gate`, and returns its result.
/// Returns `None` if the program's file has no code for it, or if this CPU lacks some of its
/// instructions.
pub fn read_by<T, E>(
    module: &BuiltInModule,
    gate: &GateLimits,
    load: impl FnOnce(&mut dyn Read, usize) -> Result<T, E>,
) -> Option<T> {
    read_from(Path::new(THIS_PROGRAM), module, gate, load)
}

fn read_from<T, E>(
    program: &Path,
    module: &BuiltInModule,
    gate: &GateLimits,
    load: impl FnOnce(&mut dyn Read, usize) -> Result<T, E>,
) -> Option<T> {
    let expected = code_name(&module.digest(), &portable_settings()?, gate);
    let mut file = File::open(program).ok()?;
    let (offset, bytes) = {
        let cache = ReadCache::new(&file);
        let program = ElfFile64::<object::Endianness, _>::parse(&cache).ok()?;
        program.section_by_name(&section_of(module))?.file_range()?
    };
    let mut name = [0; NAME_BYTES];
    file.read_exact_at(&mut name, offset).ok()?;
    let len = bytes.checked_sub(NAME_BYTES as u64).filter(|len| *len <= CODE_BYTES_MAX)?;
    if name != *expected.as_bytes() {
        return None;
    }
    file.seek(SeekFrom::Start(offset + NAME_BYTES as u64)).ok()?;
    load(&mut file.take(len), len as usize).ok()
}

/// The reason why the sections cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum ShipError {
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error("cannot write the native code: {0}")]
    Io(#[from] io::Error),
}

/// Compiles the built-in modules, and writes each section to a file in `directory` with its name.
/// Keeps a file that already has the right code.
pub fn write_sections(directory: &Path) -> Result<(), ShipError> {
    fs::create_dir_all(directory)?;
    let compiler = Compiler::portable()?;
    for module in BUILT_IN {
        let name = code_name(&module.digest(), &compiler.settings_digest(), &GateLimits::DEFAULT);
        let path = directory.join(section_of(module));
        if fs::read(&path).is_ok_and(|section| section.starts_with(name.as_bytes())) {
            continue;
        }
        let admitted = Admitted::new(module.wasm()).expect("the tests run each built-in module");
        let code = compiler.compile(&admitted)?;
        let mut section = tempfile::NamedTempFile::new_in(directory)?;
        section.write_all(name.as_bytes())?;
        section.write_all(&code)?;
        section.persist(path).map_err(io::Error::from)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::job::{AUDIO, IMAGE};

    #[test]
    fn a_section_has_the_code_of_one_module_and_gate() {
        let gate = GateLimits::DEFAULT;
        let Some(settings) = portable_settings() else {
            let read = read_by(&IMAGE, &gate, |_, len| io::Result::Ok(len));
            assert!(read.is_none(), "this CPU lacks instructions");
            return;
        };
        let scratch = tempfile::tempdir().unwrap();
        let name = code_name(&IMAGE.digest(), &settings, &gate);
        let section = scratch.path().join("section");
        fs::write(&section, [name.as_bytes(), &b"native code"[..]].concat()).unwrap();
        let program = scratch.path().join("program");
        // Another module has the same section, which is not its own.
        let mut add = Command::new("objcopy");
        for module in [&IMAGE, &AUDIO] {
            let added = format!("{}={}", section_of(module), section.display());
            add.arg("--add-section").arg(added);
        }
        assert!(add.arg("/bin/true").arg(&program).status().unwrap().success());

        let read = |program, module, gate| {
            read_from(program, module, gate, |code, _| {
                let mut bytes = Vec::new();
                code.read_to_end(&mut bytes).map(|_| bytes)
            })
        };
        assert_eq!(read(&program, &IMAGE, &gate).as_deref(), Some(&b"native code"[..]));
        assert_eq!(read(&program, &AUDIO, &gate), None);
        let tighter = GateLimits { functions: gate.functions - 1, ..gate };
        assert_eq!(read(&program, &IMAGE, &tighter), None);
        assert_eq!(read(Path::new("/bin/true"), &IMAGE, &gate), None);
    }
}
