//! The node on the oldest supported kernel. `isolation/snapshots.rs` has the test of snapshots.

use compute_sandbox::{KernelFeature, deny_changes};

use crate::support::kernel::on_linux_5_15;
use crate::support::{TestNode, Workplace, root};

#[test]
fn doctor_names_what_linux_5_15_lacks() {
    let report = on_linux_5_15(|| Workplace::new().run("doctor --engines winch")).stdout;
    let has_line =
        |text: &str| report.lines().any(|line| line.split_whitespace().eq(text.split_whitespace()));
    let fingerprint = std::fs::read_to_string(root().join("tests/vectors/doctor.txt")).unwrap();
    assert!(has_line(&format!("fingerprint {fingerprint}")), "{report}");
    assert!(has_line("compiler confined"), "{report}");

    let missing = on_linux_5_15(KernelFeature::missing);
    assert_eq!(missing.len(), 6, "{missing:?}");
    let manual = std::fs::read_to_string(root().join("packaging/README.md")).unwrap();
    for KernelFeature { name, since, effect, .. } in missing {
        assert!(has_line(&format!("kernel without {name} (Linux {since}): {effect}")), "{report}");
        assert!(manual.contains(&format!("| {name} | {since} | {effect} |")), "{name}");
    }
}

#[test]
fn the_running_kernel_lacks_only_later_features() {
    let version = |text: &str| -> Vec<u32> {
        text.split(['.', '-']).take(2).map(|number| number.parse().unwrap()).collect()
    };
    let running = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    for feature in KernelFeature::missing() {
        assert!(version(feature.since) > version(&running), "{running}: {feature:?}");
    }
}

#[test]
fn each_run_begins_with_clean_memory_on_linux_5_15() {
    // One address is in the pages that wasmtime zeroes in place, and one is beyond them.
    let guest = r#"(module (memory (export "memory") 64)
        (func (export "run") (result i32)
            (i32.or (i32.load (i32.const 8)) (i32.load (i32.const 3000000)))
            (i32.store (i32.const 8) (i32.const 1))
            (i32.store (i32.const 3000000) (i32.const 2))))"#;
    on_linux_5_15(|| {
        let node = TestNode::start();
        node.add_module("dirty", guest);
        for slice in 0..3 {
            let response = node.post("/v1/slices?module=dirty", &[slice]);
            assert!(response.json()["proof"].is_string(), "{}", response.text());
        }
    });
}

#[test]
fn landlock_denies_writes_on_linux_5_15() {
    let here = Workplace::new();
    let written = on_linux_5_15(|| {
        deny_changes().unwrap();
        std::fs::write(here.path("file"), "")
    });
    assert_eq!(written.unwrap_err().kind(), std::io::ErrorKind::PermissionDenied);
}
