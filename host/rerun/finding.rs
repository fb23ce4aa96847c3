//! `Finding`: a verdict on a proof that is certain enough to blame its signer.

use super::JobInputs;
use super::guest::NamedGuest;
use super::recheck::recheck;
use super::verifier::Verifier;
use crate::Verdict;
use crate::proof::SliceProof;
use crate::sandbox::EngineKind;

/// The finding about one proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    True,
    /// Each engine has another result. The text names one.
    False(String),
    /// The engines do not agree with each other, or the job cannot be run here.
    Unknown(String),
}

/// The engines that must confirm a proof before it counts as true.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scrutiny {
    Both,
    /// The compiler alone, so that a true proof costs one ordinary run.
    First,
}

/// Runs the job of a proof again on a compiler and an interpreter. Both must contradict it before
/// it counts as false. If only one of them does, the fault is in an engine.
pub fn judge(
    verifier: &Verifier,
    proof: &SliceProof,
    guest: &NamedGuest,
    inputs: &JobInputs,
    scrutiny: Scrutiny,
) -> Finding {
    let run = |engine| recheck(verifier, proof, guest, inputs, &[engine]);
    let verdicts = match run(verifier.engine_for(guest)) {
        Verdict::Agree if scrutiny == Scrutiny::First => return Finding::True,
        Verdict::NotComparable(why) | Verdict::Unverifiable(why) => return Finding::Unknown(why),
        first => [first, run(EngineKind::Wasmi)],
    };
    match verdicts {
        [Verdict::Agree, Verdict::Agree] => Finding::True,
        [Verdict::Disagree(why), Verdict::Disagree(_)] => Finding::False(why),
        verdicts => {
            let why = verdicts.iter().filter_map(Verdict::why).collect::<Vec<_>>();
            Finding::Unknown(why.join("; "))
        }
    }
}
