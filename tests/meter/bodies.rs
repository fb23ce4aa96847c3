//! Rewriting of the function bodies of a module.

use wasm_encoder::reencode::{Error, Reencode};
use wasm_encoder::{CodeSection, Function, Module};
use wasmparser::{FunctionBody, Parser};

/// Returns the module with code inserted in front of its operators. `insert` gets the position of
/// the operator in its body.
pub fn with_inserted_code(wasm: &[u8], insert: impl Fn(&mut Function, usize)) -> Vec<u8> {
    let mut module = Module::new();
    let parsed = Inserter(insert).parse_core_module(&mut module, Parser::new(0), wasm);
    parsed.expect("the module is valid");
    module.finish()
}

struct Inserter<F>(F);

impl<F: Fn(&mut Function, usize)> Reencode for Inserter<F> {
    type Error = std::convert::Infallible;

    fn parse_function_body(
        &mut self,
        code: &mut CodeSection,
        body: FunctionBody<'_>,
    ) -> Result<(), Error> {
        let mut function = self.new_function_with_parsed_locals(&body)?;
        for (position, operator) in body.get_operators_reader()?.into_iter().enumerate() {
            (self.0)(&mut function, position);
            function.instruction(&self.instruction(operator?)?);
        }
        code.function(&function);
        Ok(())
    }
}
