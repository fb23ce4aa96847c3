//! Engines that the command line names.

use compute_sandbox::EngineKind;
use compute_verifier::{ProofEngines, V8};

#[derive(Clone)]
pub struct Engines(pub Vec<EngineKind>);

pub fn parse_engines(text: &str) -> Result<Engines, String> {
    if text == "all" {
        return Ok(Engines(EngineKind::ALL.to_vec()));
    }
    let mut engines: Vec<EngineKind> = Vec::new();
    for name in text.split(',') {
        let engine = name.parse()?;
        if !engines.contains(&engine) {
            engines.push(engine);
        }
    }
    Ok(Engines(engines))
}

/// Parses names of engines. `all` leaves V8 out: it would mean other engines on other machines.
pub fn parse_proof_engines(text: &str) -> Result<ProofEngines, String> {
    let (v8, own): (Vec<&str>, Vec<&str>) = text.split(',').partition(|name| *name == V8);
    let own = match own.is_empty() {
        true => Vec::new(),
        false => {
            let parsed = parse_engines(&own.join(","));
            parsed.map_err(|error| format!("{error}, and for a proof {V8}"))?.0
        }
    };
    Ok(ProofEngines { own, v8: !v8.is_empty() })
}
