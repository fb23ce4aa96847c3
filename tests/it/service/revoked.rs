//! The tasks and the videos of a token end when it is revoked.

use rustix::process::Signal;

use super::access::{bearer, token};
use crate::support::fixtures::ENDLESS;
use crate::support::{TestNode, root, wait_until};

#[test]
fn the_work_of_a_revoked_token_is_cancelled() {
    let ((alice, of_alice), (bob, of_bob)) = (token("alice", "admin"), token("bob", "admin"));
    let (alice, bob) = (bearer(&alice), bearer(&bob));
    let (alice, bob) = ([("authorization", &*alice)], [("authorization", &*bob)]);
    let without_bob = format!("[compute]\njobs = 1\n{of_alice}");
    let with_bob = format!("{without_bob}\n{of_bob}");
    let video = std::fs::read(root().join("examples/videos/lake.mp4")).unwrap();
    for is_restart in [false, true] {
        let mut node = TestNode::with_config(&with_bob);
        node.request("POST /v1/modules?name=endless", &bob, ENDLESS.as_bytes());
        let endless = "module=endless&gas=9e18&timeout_ms=1h";
        let tasks = [b"1", b"2", b"3", b"4"].map(|slice| node.submit(&bob, endless, slice));
        // The video waits, because an endless task occupies the only job.
        let video = node.request("POST /v1/videos?to=webm", &bob, &video).task_path();
        let kept = node.submit(&alice, endless, b"5");

        node.here.config(&without_bob);
        match is_restart {
            true => node = node.kill_and_restart(),
            false => node.signal(Signal::HUP),
        }
        wait_until("the cancellation", || node.has_logged("cancelled the videos"));

        node.here.config(&with_bob);
        node.signal(Signal::HUP);
        let get =
            |path: &str, token: &[(&str, &str)]| node.request(&format!("GET {path}"), token, b"");
        wait_until("the token", || get(&video, &bob).status() != 401);
        assert_eq!(get(&video, &bob).status(), 404);
        for task in tasks {
            assert_eq!(get(&task, &bob).json()["error"]["code"], "cancelled");
        }
        assert_ne!(get(&kept, &alice).json()["state"], "failed");
    }
}
