//! `node token forget`.

use super::customers::files_with;
use crate::support::fixtures::{COPY, ENDLESS};
use crate::support::seller::{Seller, new_bearer};
use crate::support::{TestNode, wait_until};

const PERMISSIONS: &str = "--permission run --permission upload";

/// Stores `secret` in each way that a token can. Returns the paths that lead to it.
fn store(node: &TestNode, bearer: &str, secret: &str) -> Vec<String> {
    let headers = [("authorization", bearer)];
    let send = |line: &str, body: &str| {
        let response = node.request(line, &headers, body.as_bytes());
        assert!(response.status() < 300, "{line}: {}", response.text());
        response
    };
    send("POST /v1/modules?name=shared", COPY);
    let own = format!("{} (data (i32.const 9) \"{secret}\"))", &ENDLESS[..ENDLESS.len() - 1]);
    send("POST /v1/modules?name=own", &own);
    let token = secret.trim_start_matches("of-the-");
    node.here.file("public/key", secret);
    let configure = format!("module configure shared@{token} --root public --env KEY={secret}");
    assert_eq!(node.here.run(&configure).code, 0);
    send("PUT /v1/sessions/work/files/a.txt", secret);
    let job = format!("module=shared&arg={secret}&env=KEY={secret}");
    send(&format!("POST /v1/slices?{job}&id=first&file_name={secret}"), secret);
    let mut paths = vec![
        node.submit(&headers, &job, secret.as_bytes()),
        node.submit(&headers, &job, secret.repeat(50_000).as_bytes()),
        node.submit(&headers, "module=own&gas=1e6", secret.as_bytes()),
        send("POST /v1/videos?to=webm", secret).task_path(),
    ];
    for task in &paths {
        let state = || send(&format!("GET {task}"), "").json()["state"].clone();
        wait_until("the end of a task", || ["done", "failed"].map(Into::into).contains(&state()));
    }
    paths.extend(["/v1/runs/first", "/v1/modules/own", "/v1/modules/shared"].map(str::to_owned));
    paths
}

#[test]
fn a_forgotten_token_leaves_no_byte() {
    for is_killed in [false, true] {
        let mut node = TestNode::with_config("");
        let here = node.here.clone();
        let [former, other] =
            ["shop", "cafe"].map(|it| new_bearer(&here, &format!("{it} {PERMISSIONS}")));
        let gone = store(&node, &former, "of-the-shop");
        let kept = store(&node, &other, "of-the-cafe");
        node.submit(&[("authorization", &former)], "module=own", b"of-the-shop");
        assert!(files_with(&here, "of-the-shop").lines().count() >= 9);
        if is_killed {
            node.child.kill().unwrap();
            node.child.wait().unwrap();
        }
        here.run("token revoke shop").output();
        let create = |options| here.run(&format!("token new shop {PERMISSIONS} {options}"));
        for options in ["", "--save"] {
            let refused = create(options);
            refused.is_error("5 tasks, ");
            assert!(refused.stderr.contains("2 modules") && refused.stdout.is_empty());
        }
        assert!(!here.run("token list").output().contains("shop"));
        let heir = create("--save --renew");
        assert_eq!(heir.code, 0);
        let counted = here.run("token forget shop --dry-run --json").json();
        assert_eq!(here.run("token forget shop --json").json(), counted);
        assert_eq!(files_with(&here, "of-the-shop"), "");

        let new = create("--save");
        assert!(new.code == 0 && !new.stderr.contains("warning"), "{new:?}");
        node = if is_killed { TestNode::start_in(&here) } else { node };
        let bearer = |secret: &str| format!("Bearer {}", secret.trim());
        for (bearer, paths, status) in [
            (bearer(&new.stdout), &gone, 404),
            (bearer(&heir.stdout), &gone, 401),
            (other, &kept, 200),
        ] {
            for path in paths {
                let got = node.request(&format!("GET {path}"), &[("authorization", &bearer)], b"");
                assert_eq!(got.status(), status, "{path}");
            }
        }
        assert_eq!(node.stop(), 0);
        assert_eq!(here.run("fsck").code, 0);
    }
}

#[test]
fn the_ledger_outlasts_a_forgotten_customer() {
    let seller = Seller::new();
    seller.deposit("5", "first");
    seller.proof_for(&seller.bearer, "module=copy", "data");
    let (before, here) = (seller.balances(), &seller.node.here);
    assert_eq!(here.run("token forget till").output(), "removed 1 proof of till\n");
    assert_eq!(seller.balances(), before);
    here.run("token invite shop").is_error("a balance of 4.9");
    let invited = seller.send_as_staff("POST /page/invitation?name=shop&url=http://localhost", "");
    assert!(invited.status() == 422 && invited.text().contains("--renew"), "{invited:?}");
    assert_eq!(here.run("token invite shop --renew").code, 0);
}
