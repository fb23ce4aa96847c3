//! The workload as a process: arguments, standard input, panics and the exit code.

use crate::failure::Failure;
use std::io::Read;

pub fn arguments() -> Vec<String> {
    std::env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned()).collect()
}

/// Reads the whole slice from standard input.
pub fn read_slice() -> Result<Vec<u8>, Failure> {
    let mut slice = vec![];
    match std::io::stdin().read_to_end(&mut slice) {
        Ok(_) => Ok(slice),
        Err(error) => Err(Failure::Input(format!("cannot read the slice: {error}"))),
    }
}

/// Turns a panic into exit code 1 and a message that starts with `cause`, such as "the image is
/// corrupt". Libraries panic on input that they do not expect. The hook runs before the abort.
pub fn exit_on_panic(cause: &'static str) {
    std::panic::set_hook(Box::new(move |panic| {
        std::process::exit(report(Err(Failure::Input(format!("{cause}: {panic}")))).into())
    }));
}

/// Prints the failure, if there is one, and returns the exit code.
pub fn report(result: Result<(), Failure>) -> u8 {
    let Err(failure) = result else { return 0 };
    eprintln!("{failure}");
    failure.exit_code()
}
