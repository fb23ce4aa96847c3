//! The confined child that adds the probes to a guest, and compiles it.

use std::io;

use anyhow::Context as _;
use compute_rerun::{NamedGuest, PlainModule};
use compute_sandbox::isolation::CodeFile;
use compute_sandbox::worker::{self, Bounds, ProcessPurpose};
use compute_sandbox::{CodeTier, CompileEngine};

use crate::code_map::GuestMap;
use crate::messages::{SearchChild, own_socket, receive, send};
use crate::probes::instrument;

pub const COMMAND: &str = "compile-with-probes";

const BOUNDS: Bounds = Bounds { cpu_seconds: 1_800, memory_bytes: 12 << 30 };

type ProbedCode = (Vec<u8>, GuestMap);

pub fn compile(guest: &NamedGuest) -> anyhow::Result<(CodeFile, GuestMap)> {
    let compiled = SearchChild::start(COMMAND)?.exchange(|socket| {
        send(&socket, &guest.wasm())?;
        receive::<Result<ProbedCode, String>>(&socket)
    });
    let compiled = compiled.and_then(|result| result.map_err(anyhow::Error::msg));
    let (code, map) =
        compiled.with_context(|| format!("cannot compile {} for coverage", guest.name))?;
    Ok((CodeFile::new(&code[..], CodeTier::Optimised)?, map))
}

pub fn serve() -> io::Result<()> {
    worker::enter()?;
    let socket = own_socket()?;
    let engine = CompileEngine::for_probes().map_err(io::Error::other)?;
    worker::confine(BOUNDS, ProcessPurpose::Compile)?;
    let compiled = compile_with_probes(&engine, &receive::<Vec<u8>>(&socket)?);
    send(&socket, &compiled.map_err(|error| format!("{error:#}")))
}

/// Compiles a module that has passed the gate, in this process.
pub fn compile_with_probes(engine: &CompileEngine, wasm: &[u8]) -> anyhow::Result<ProbedCode> {
    let module = PlainModule::of(wasm)?;
    let (probed, blocks) = instrument(&module.plain)?;
    Ok((engine.compile(&probed)?, GuestMap::of(wasm, &module, blocks)?))
}
