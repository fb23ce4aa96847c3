//! The probes of `compare --search` change no run.

use std::os::fd::AsFd as _;

use compute_sandbox::examine::ProbeEngine;
use compute_sandbox::isolation::CodeFile;
use compute_sandbox::{
    Admitted, CodeTier, CompileEngine, EngineKind, Execution, Reference, with_guest_stack,
};
use compute_search::compile_with_probes;
use compute_test_support::size;

use super::agree::{GAS, work};
use super::{bytes, subject};

#[test]
fn probes_change_neither_gas_nor_results() {
    let compiler = CompileEngine::for_probes().unwrap();
    let facts = |it: Execution| (it.outcome, it.usage.gas, it.output, it.trace.unwrap().digest);
    let subjects = (0..size(60, 600)).flat_map(|seed| subject::subject(&bytes(seed)));
    let mut recorded = 0;
    for admitted in subjects.flat_map(|subject| Admitted::new(subject.wasm)) {
        let plain = Reference::new(EngineKind::Wasmi, &admitted.metered().unwrap()).unwrap();
        let expected = facts(plain.run(work(GAS)).unwrap());
        let (code, _) = compile_with_probes(&compiler, admitted.wasm()).unwrap();
        let code = CodeFile::new(&code[..], CodeTier::Optimised).unwrap();
        let code = code.as_fd().try_clone_to_owned().unwrap().into();
        // SAFETY: the sealed file has the compiler's output.
        let probed = unsafe { ProbeEngine::new().unwrap().load(code) }.unwrap();
        // The second run has the pool's slots of the first.
        let [first, second] = [(); 2].map(|()| {
            let mut probes = Vec::new();
            let end = with_guest_stack(|| probed.run(work(GAS), &mut |it| probes = it.to_vec()));
            assert_eq!(facts(end.unwrap().unwrap().into_execution()), expected);
            probes
        });
        assert!(first == second);
        recorded += u32::from(first.iter().any(|byte| *byte != 0));
    }
    assert!(recorded > 50, "{recorded}");
}
