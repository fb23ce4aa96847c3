//! Compiled code on disk: each token has its own part of the cache.

use std::fs;
use std::sync::Arc;

use compute_jobs::job::{Tenant, WorkloadGuest};
use compute_jobs::modules::{CompiledCode, Modules};
use compute_sandbox::digest::MacKey;
use compute_sandbox::{Admitted, Compiler, GateLimits, Sandbox};

use super::queue::distinct;
use super::{Workplace, settings, tries};
use crate::support::plain_node;

/// A flood of one token's modules causes no compilation of another's module, although the flood is
/// newer and the memory is empty.
#[test]
fn one_tokens_modules_do_not_evict_anothers_code() {
    let here = Workplace::new();
    fs::create_dir(here.path("cache")).unwrap();
    let script = format!("echo >> {}\nexec {} \"$@\"", here.path("tried").display(), plain_node());
    let compiler = here.script("compiler", &script);
    let (mallory, victim): (Tenant, Tenant) =
        ("mallory".parse().unwrap(), "victim".parse().unwrap());
    let start = |bytes_max: u64| {
        let sandbox = Arc::new(Sandbox::new(1).unwrap());
        let compiler = Compiler::child(&compiler, settings());
        let files = CompiledCode::new(here.path("cache"), MacKey::new([7; 32]), bytes_max);
        Modules::new(sandbox, compiler, GateLimits::DEFAULT).with_code(files)
    };
    let run = |modules: &Modules, module: &Admitted, tenant: &Tenant| {
        let before = tries(&here);
        modules.program_for(WorkloadGuest::Admitted(module), tenant).map(drop).unwrap();
        tries(&here) - before
    };
    let own = distinct(1_000);
    assert_eq!(run(&start(1 << 30), &own, &victim), 1);
    let code =
        fs::read_dir(here.path("cache")).unwrap().next().unwrap().unwrap().metadata().unwrap();
    // Space for six such modules, and two floods of twelve.
    let modules = start(6 * code.len());
    for number in 0..12 {
        assert_eq!(run(&modules, &distinct(number), &mallory), 1);
    }
    // After a start, the owner of the code is unknown: this may cause one compilation.
    run(&modules, &own, &victim);
    for number in 12..24 {
        assert_eq!(run(&modules, &distinct(number), &mallory), 1);
    }
    assert_eq!(run(&start(6 * code.len()), &own, &victim), 0, "compilations after the flood");
}
