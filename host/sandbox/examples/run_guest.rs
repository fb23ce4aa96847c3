//! Runs an untrusted guest on some bytes, and prints its outcome, its output and its usage.

use std::error::Error;

use compute_sandbox::limits::Limits;
use compute_sandbox::{InputBytes, Invocation, Sandbox};

/// Outputs the number of bytes of its input, as eight bytes.
const GUEST: &str = r#"(module
  (import "compute" "input_len" (func $input_len (result i64)))
  (import "compute" "output_write" (func $output_write (param i32 i32)))
  (memory (export "memory") 1)
  (func (export "run") (result i32)
    (i64.store (i32.const 0) (call $input_len))
    (call $output_write (i32.const 0) (i32.const 8))
    (i32.const 0)))"#;

fn main() -> Result<(), Box<dyn Error>> {
    let this_program = compute_sandbox::serve_if_child()?;
    // Address space and a thread for one guest at a time.
    let sandbox = Sandbox::new(1)?;
    // The gate checks the module, and names the rule that a module breaks.
    let guest = sandbox.compile_confined(this_program, GUEST.as_bytes())?;

    let input = Box::new(InputBytes(b"an untrusted slice".to_vec()));
    let execution = sandbox.run(&guest, Invocation::new(input, Limits::DEFAULT))?;
    println!("{}: {:?}", execution.outcome, execution.output);
    println!("{} gas, {} bytes of memory", execution.usage.gas, execution.usage.memory_bytes);
    Ok(())
}
