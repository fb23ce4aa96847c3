//! `wasi:cli`. Only a command has the slice and the output as its standard streams. For any other
//! component, standard input is empty, and standard output goes to the log.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;

use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::linker::{self, is_command};
use crate::log::fail;
use crate::preview1::{self as p1, Errno, STDERR, STDIN, STDOUT, proc_exit};
use crate::streams::{InputStream, OutputStream, Sink, Source};
use crate::table::Function;
use crate::task::{self, ExitCode, Future, Stream};

/// Exit code of a run whose arguments or slice the guest cannot receive.
pub const BAD_INPUT: u32 = 2;

/// The entry point of a command.
#[unsafe(export_name = "command")]
extern "C" fn command() {
    exit(linker::run());
}

#[unsafe(export_name = "command@0.3")]
extern "C" fn async_command(run: &'static Function) {
    task::run(run, drop, |_, status| Box::new(ExitCode(abi::case(status.load(1) as u32, 2))));
}

struct Empty;

impl Source for Empty {
    fn read(&self, _: u64) -> Result<Vec<u8>, Errno> {
        Ok(Vec::new())
    }
}

/// Returns the arguments or the environment, with a zero byte after each item.
fn texts(
    sizes: unsafe extern "C" fn(&mut usize, &mut usize) -> Errno,
    read: unsafe extern "C" fn(*mut usize, *mut u8) -> Errno,
) -> String {
    let (mut count, mut len) = (0, 0);
    // SAFETY: both buffers have the sizes that the host has reported, and the host fills them.
    let bytes = unsafe {
        sizes(&mut count, &mut len);
        let (mut pointers, mut bytes) = (Vec::with_capacity(count), Vec::with_capacity(len));
        read(pointers.as_mut_ptr(), bytes.as_mut_ptr());
        bytes.set_len(len);
        bytes
    };
    String::from_utf8(bytes)
        .unwrap_or_else(|_| fail(BAD_INPUT, "the arguments and the environment of a component must be UTF-8"))
}

pub fn arguments() -> Vec<String> {
    texts(p1::args_sizes_get, p1::args_get).split_terminator('\0').map(String::from).collect()
}

pub fn environment() -> Vec<(String, String)> {
    let texts = texts(p1::environ_sizes_get, p1::environ_get);
    let pairs = texts.split_terminator('\0').map(|text| text.split_once('=').unwrap_or((text, "")));
    pairs.map(|(name, value)| (name.into(), value.into())).collect()
}

#[unsafe(export_name = "wasi:cli/environment#get-arguments")]
extern "C" fn get_arguments(out: Out<Vec<String>>) {
    out.set(arguments());
}

#[unsafe(export_name = "wasi:cli/environment#get-environment")]
extern "C" fn get_environment(out: Out<Vec<(String, String)>>) {
    out.set(environment());
}

#[unsafe(export_name = "wasi:cli/environment#initial-cwd")]
extern "C" fn initial_cwd(out: Out<Option<&'static str>>) {
    out.set(Some("/"));
}

/// As in wasmtime. A C library then begins in `/`.
#[unsafe(export_name = "wasi:cli/environment@0.3#get-initial-cwd")]
extern "C" fn no_initial_cwd(out: Out<Option<&'static str>>) {
    out.set(None);
}

#[unsafe(export_name = "wasi:cli/exit#exit")]
extern "C" fn exit(status: u32) {
    exit_with_code(abi::case(status, 2));
}

#[unsafe(export_name = "wasi:cli/exit#exit-with-code")]
extern "C" fn exit_with_code(code: u32) {
    match code & 0xff {
        // Only a command can succeed without a result.
        0 if !is_command() => task::exit(),
        code => proc_exit(code),
    }
}

fn input() -> Rc<dyn Source> {
    if is_command() { Rc::new(STDIN) } else { Rc::new(Empty) }
}

fn output() -> Rc<dyn Sink> {
    Rc::new(if is_command() { STDOUT } else { STDERR })
}

/// Returns the case `io` of `error-code`.
const fn error_code(_: Errno) -> u8 {
    0
}

fn drain(stream: u32, sink: Rc<dyn Sink>) -> u32 {
    let (ending, future) = Future::of_ending(error_code);
    Stream::take(stream).drain(sink, ending);
    future.into_handle()
}

#[unsafe(export_name = "wasi:cli/stdin@0.3#read-via-stream")]
extern "C" fn read_stdin(out: Out<(Stream, Future)>) {
    let (ending, future) = Future::of_ending(error_code);
    out.set((Stream::of_bytes(input(), ending), future));
}

#[unsafe(export_name = "wasi:cli/stdout@0.3#write-via-stream")]
extern "C" fn write_stdout(stream: u32) -> u32 {
    drain(stream, output())
}

#[unsafe(export_name = "wasi:cli/stderr@0.3#write-via-stream")]
extern "C" fn write_stderr(stream: u32) -> u32 {
    drain(stream, Rc::new(STDERR))
}

#[unsafe(export_name = "wasi:cli/stdin#get-stdin")]
extern "C" fn stdin() -> Handle<InputStream> {
    Handle::new(InputStream(input()))
}

#[unsafe(export_name = "wasi:cli/stdout#get-stdout")]
extern "C" fn stdout() -> Handle<OutputStream> {
    Handle::new(OutputStream(output()))
}

#[unsafe(export_name = "wasi:cli/stderr#get-stderr")]
extern "C" fn stderr() -> Handle<OutputStream> {
    Handle::new(OutputStream(Rc::new(STDERR)))
}

#[unsafe(export_name = "wasi:cli/terminal-stdin#get-terminal-stdin")]
extern "C" fn terminal_stdin(out: Out<Option<u32>>) {
    out.set(None);
}

#[unsafe(export_name = "wasi:cli/terminal-stdout#get-terminal-stdout")]
extern "C" fn terminal_stdout(out: Out<Option<u32>>) {
    out.set(None);
}

#[unsafe(export_name = "wasi:cli/terminal-stderr#get-terminal-stderr")]
extern "C" fn terminal_stderr(out: Out<Option<u32>>) {
    out.set(None);
}
