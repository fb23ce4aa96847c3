//! Comparison of a proof with files and with another run, with messages.

use super::{Blob, Claim, Job, JobWorld, world_of};
use compute_primitives::digest::Digest;
use compute_primitives::outcome::Outcome;

/// The part of a run's result that a claim states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundResult {
    pub outcome: Outcome,
    /// The digest that the guest committed, or else the digest of its output.
    pub proof: Option<Digest>,
    pub output: Blob,
    pub gas: u64,
}

impl Job {
    /// Returns whether `other` differs at most in the version of the world, and this program knows
    /// both versions.
    pub fn is_same_in_another_world(&self, other: &Self) -> bool {
        let is_known = |job: &Self| world_of(&job.profile).is_some();
        is_known(self)
            && is_known(other)
            && *self == Self { profile: self.profile, ..other.clone() }
    }

    /// Returns the first difference between the job of a proof and the job that `has` describes,
    /// except for the limits.
    pub fn difference(&self, has: &Self) -> Option<String> {
        let other = |what: &str, named: Digest, has: Digest| {
            format!("the proof names {what} {named}, and this is {has}")
        };
        if self.module != has.module {
            return Some(other("the module", self.module, has.module));
        }
        if self.input != has.input {
            let (named, has) = (self.input, has.input);
            return Some(format!(
                "the proof is of the slice {} ({} bytes), and this is {} ({} bytes)",
                named.blake3, named.bytes, has.blake3, has.bytes
            ));
        }
        if self.args != has.args && has.args == Digest::of(b"") {
            let named = self.args;
            return Some(format!(
                "the proof names the arguments {named}, and none are given; ask its sender for them"
            ));
        }
        if self.args != has.args {
            return Some(other("the arguments", self.args, has.args));
        }
        if self.assets.len() != has.assets.len() {
            let (named, has) = (self.assets.len(), has.assets.len());
            return Some(format!("the proof names {named} assets, and these are {has}"));
        }
        let unlike = self.assets.iter().zip(&has.assets).position(|(named, has)| named != has);
        if let Some(index) = unlike {
            return Some(other(
                &format!("as asset {index}"),
                self.assets[index],
                has.assets[index],
            ));
        }
        self.world.difference(&has.world)
    }
}

impl JobWorld {
    fn difference(&self, has: &Self) -> Option<String> {
        let (named, given) = (self.environment, has.environment);
        if named != given && given == Digest::of(b"") {
            return Some(format!("the proof names the environment {named}, and none is given"));
        }
        let fields = [
            ("environment", named.to_string(), given.to_string()),
            ("time", self.time_unix_ms.to_string(), has.time_unix_ms.to_string()),
            ("seed", seed(self.seed), seed(has.seed)),
            ("output", self.output.clone(), has.output.clone()),
            ("name of the input", self.input_name.clone(), has.input_name.clone()),
            ("names of the assets", quoted(&self.asset_names), quoted(&has.asset_names)),
        ];
        let (what, named, given) = fields.into_iter().find(|(_, named, given)| named != given)?;
        Some(format!("the proof has the {what} `{named}`, and this is `{given}`"))
    }
}

/// Returns a text that no other names have.
fn quoted(names: &[String]) -> String {
    format!("{names:?}")
}

fn seed(seed: Option<u64>) -> String {
    seed.map_or_else(|| "none".to_owned(), |seed| seed.to_string())
}

impl Claim {
    /// Returns the first difference between the claim and the result of another run.
    pub fn difference(&self, found: &FoundResult) -> Option<String> {
        let said = |proof: Option<Digest>| {
            proof.map_or_else(|| "none".to_owned(), |proof| proof.to_string())
        };
        if found.outcome != self.outcome {
            let (found, claimed) = (found.outcome.code().0, self.outcome.code().0);
            return Some(format!("the outcome `{found}` (claimed: `{claimed}`)"));
        }
        if found.proof != self.proof {
            return Some(format!(
                "the proof {} (claimed: {})",
                said(found.proof),
                said(self.proof)
            ));
        }
        if found.output != self.output {
            let (found, claimed) = (found.output.blake3, self.output.blake3);
            return Some(format!("the output {found} (claimed: {claimed})"));
        }
        (found.gas != self.gas).then(|| format!("{} gas (claimed: {})", found.gas, self.gas))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_of_the_world_is_compared() {
        let world = JobWorld::default();
        let named = |names: [&str; 2]| JobWorld {
            asset_names: names.map(str::to_owned).into(),
            ..world.clone()
        };
        assert_eq!(world.difference(&world), None);
        for (one, other, what) in [
            (named(["a, b", "c"]), named(["a", "b, c"]), "the names of the assets"),
            (world.clone(), JobWorld { time_unix_ms: 1, ..world.clone() }, "the time"),
            (world.clone(), JobWorld { seed: Some(0), ..world.clone() }, "the seed"),
            (world.clone(), JobWorld { output: "tree".into(), ..world.clone() }, "the output"),
            (world.clone(), JobWorld { input_name: "x".into(), ..world.clone() }, "of the input"),
            (
                JobWorld { environment: Digest::of(b"A=B"), ..world.clone() },
                world.clone(),
                "none is given",
            ),
        ] {
            let difference = one.difference(&other).unwrap_or_default();
            assert!(difference.contains(what), "{what}: {difference}");
        }
    }
}
