//! The manual has each error code of the sources.

use super::{read, root, sources};

#[test]
fn each_outcome_and_error_code_is_documented() {
    let documents = ["docs/outcomes.md", "docs/limits.md", "docs/proofs.md"]
        .map(|name| read(root().join(name)))
        .concat();
    let mut found = 0;
    for source in [
        "primitives/outcome",
        "sandbox/error",
        "jobs/modules/stored/error",
        "runner/answer",
        "commands/run",
        "commands/proof",
        "proof/codec",
        "world/gate/refusal",
    ] {
        let text = read(root().join(format!("host/{source}.rs")));
        let codes = text
            .split("=> \"")
            .chain(text.split("code: \""))
            .skip(1)
            .filter_map(|rest| rest.split_once('"'));
        for (code, _) in codes.filter(|(code, _)| {
            code.contains('_') && code.chars().all(|c| c.is_ascii_lowercase() || c == '_')
        }) {
            found += 1;
            assert!(documents.contains(&format!("`{code}`")), "{source}.rs has the code {code}");
        }
    }
    assert!(found >= 40, "only {found} codes were found");
}

#[test]
fn each_refusal_of_a_delivery_is_documented() {
    let document = read(root().join("docs/reference/courier.md"));
    let is_name = |text: &&str| {
        text.contains('_') && text.chars().all(|c| c.is_ascii_lowercase() || c == '_')
    };
    let names_in = |source: &str, after: &str| {
        let text = read(root().join("host").join(source));
        let words: Vec<String> = text
            .split(after)
            .skip(1)
            .filter_map(|rest| Some(rest.split_once('"')?.0.to_owned()))
            .collect();
        words.into_iter().filter(|word| is_name(&word.as_str())).collect::<Vec<_>>()
    };
    let refusals = names_in("courier/receive.rs", "=> (\"");
    assert!(refusals.len() >= 8, "{refusals:?}");
    for name in refusals {
        assert!(
            document.contains(&format!("`{name}`")),
            "docs/reference/courier.md lacks `{name}`"
        );
    }
}

#[test]
fn each_http_error_code_is_documented() {
    let document = read(root().join("docs/service.md"));
    let mut codes = Vec::new();
    for source in sources(&root().join("host")) {
        let text = read(source);
        codes.extend(text.split("Problem::new(").skip(1).filter_map(|rest| {
            let (status, rest) = rest.split_once('"')?;
            let is_literal =
                status.chars().all(|c| c.is_ascii_digit() || c.is_whitespace() || c == ',');
            is_literal.then_some(rest.split_once('"')?.0.to_owned())
        }));
    }
    assert!(codes.len() >= 20, "{codes:?}");
    for code in codes {
        assert!(document.contains(&format!("`{code}`")), "docs/service.md lacks `{code}`");
    }
}
