//! `JobWording`: which program ran with which script and arguments, and how it ended.

use std::time::{Duration, SystemTime};

use crate::job_files::{MAIN_FILE, assets_of, base_name, short};
use crate::programs::{KnownInterpreter, program_name};
use crate::report::{CheckedPart, PartRole, PartStatus};
use compute_primitives::digest::Digest;
use compute_primitives::settings::{ROOT_TREE, SCRIPT_ASSET};
use compute_proof::shown::YEAR_10000_MS;
use compute_proof::{Job, SliceProof};

/// The reason for `not checked: program`.
pub const SENDERS_PROGRAM: &str = "it came with the proof, and could compute anything";

/// A job, with what a verifier knows beyond its digests.
pub struct JobWording<'a> {
    job: &'a Job,
    /// Empty if they are unknown.
    args: Vec<String>,
    pub program: Option<&'a str>,
    /// The runtime's own arguments, if the job has the module and the root tree of a known one.
    pub runtime_args: Option<Vec<String>>,
    pub environment: Vec<u8>,
    /// The names under which the reader has the assets.
    pub files: Vec<(String, Digest)>,
}

/// The reading of a job's arguments.
struct ScriptCall<'a> {
    /// The name of the asset that runs.
    script: Option<&'a str>,
    /// The arguments after those of the interpreter.
    args: &'a [String],
}

impl<'a> JobWording<'a> {
    /// `args` are joined by zero bytes.
    pub fn new(job: &'a Job, args: Option<&[u8]>) -> Self {
        let root = asset_named(job, ROOT_TREE).map(|root| root.to_string());
        let runtime = KnownInterpreter::of(&job.module)
            .filter(|known| root.is_some() && known.root == root.as_deref());
        Self {
            job,
            args: split_texts(args.unwrap_or_default()),
            program: program_name(&job.module),
            runtime_args: runtime.map(|known| known.args.iter().map(ToString::to_string).collect()),
            environment: Vec::new(),
            files: Vec::new(),
        }
    }

    /// Returns whether only the sender vouches for the module, or for the files of an interpreter.
    /// `is_senders` is false for a file that the reader has from another source.
    pub fn is_senders_program(&self, is_senders: impl Fn(&Digest) -> bool) -> bool {
        let root = asset_named(self.job, ROOT_TREE);
        self.program.is_none() && is_senders(&self.job.module)
            || self.runtime_args.is_none() && root.is_some_and(|root| is_senders(&root))
    }

    /// Returns the digest of the script that the arguments start.
    pub fn script(&self) -> Option<Digest> {
        asset_named(self.job, self.call().script?)
    }

    /// Returns the names of the environment variables. Their values may be secrets.
    pub fn variables(&self) -> Vec<String> {
        let name = |text: &String| text.split('=').next().unwrap_or_default().to_owned();
        split_texts(&self.environment).iter().map(name).collect()
    }

    /// Says which of the files was the script, and which only has the name of one.
    pub fn script_parts(&self) -> Vec<CheckedPart> {
        let script = self.script();
        let main = asset_named(self.job, SCRIPT_ASSET);
        let is_interpreted = main.is_some() || KnownInterpreter::of(&self.job.module).is_some();
        let mut parts = Vec::new();
        for (name, digest) in &self.files {
            let is_like_script = main == Some(*digest)
                || base_name(name).eq_ignore_ascii_case(MAIN_FILE)
                    && self.job.assets.contains(digest);
            let (status, detail) = if script == Some(*digest) {
                (PartStatus::Confirmed, format!("`{name}` is the script"))
            } else if is_interpreted && is_like_script {
                (PartStatus::Skipped, format!("`{name}` is only an asset, and need not have run"))
            } else {
                continue;
            };
            let part = CheckedPart::new(PartRole::Program, status, detail);
            parts.push(CheckedPart { file: Some(name.into()), ..part });
        }
        parts
    }

    /// Returns the line `claim`: the run, and all else that the job has read.
    pub fn claim(&self, proof: &SliceProof) -> String {
        let script = self.call().script;
        let is_said =
            |name: &str| script == Some(name) || name == ROOT_TREE && self.runtime_args.is_some();
        let assets = assets_of(self.job).map(|(name, _)| name).filter(|name| !is_said(name));
        let source = self.job.world.output.strip_prefix("file:");
        let mut line = self.run(proof);
        for (what, names) in [
            ("Assets", assets.map(str::to_owned).collect()),
            ("Variables", self.variables()),
            ("Output", Vec::from_iter(source.map(str::to_owned))),
        ] {
            if !names.is_empty() {
                line += &format!(" {what}: `{}`.", names.join("`, `"));
            }
        }
        line
    }

    /// Describes what the program read and wrote, in one sentence.
    pub fn run(&self, proof: &SliceProof) -> String {
        let subject = self.subject();
        let read = human_bytes(self.job.input.bytes);
        let end = match proof.outcome().is_done() {
            true => format!("wrote {}", human_bytes(proof.output().bytes)),
            false => format!("failed: {}", proof.outcome()),
        };
        let gas = human_count(proof.claim().gas());
        let started = match proof.observed().started_unix_ms {
            unix_ms @ ..YEAR_10000_MS => {
                let time = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms);
                humantime::format_rfc3339_millis(time).to_string()
            }
            unix_ms => format!("{unix_ms} ms after 1970"),
        };
        format!("{subject} read {read} and {end}, with {gas} gas, on {started}.")
    }

    fn subject(&self) -> String {
        let job = self.job;
        let program = match self.program {
            Some(name) => format!("The program `{name}`"),
            None if job.workload == "module" => format!("The module {}…", short(&job.module)),
            None => format!("The workload `{}`", job.workload),
        };
        let call = self.call();
        let mut given = Vec::new();
        if let Some((asset, digest)) = call.script.zip(self.script()) {
            given.push(match self.files.iter().find(|(_, own)| *own == digest) {
                Some((file, _)) => format!("the script `{file}`"),
                None if asset == SCRIPT_ASSET => format!("the script {}…", short(&digest)),
                None => format!("the script `{asset}`"),
            });
        }
        given.extend(call.args.iter().map(|arg| format!("`{arg}`")));
        if given.is_empty() {
            program
        } else {
            format!("{program}, given {},", given.join(" and "))
        }
    }

    fn call(&self) -> ScriptCall<'_> {
        let main = asset_named(self.job, SCRIPT_ASSET).map(|_| SCRIPT_ASSET);
        match self.runtime_args.as_deref().and_then(|own| self.args.strip_prefix(own)) {
            // `/runtime/main.py stdout ARG`
            Some([output, args @ ..]) if main.is_some() && *output == self.job.world.output => {
                return ScriptCall { script: main, args };
            }
            // A step of a session has its code in its input.
            Some([]) => return ScriptCall { script: None, args: &[] },
            _ => {}
        }
        if let Some(known) = KnownInterpreter::of(&self.job.module) {
            let has_options = known.root.is_none()
                && self.args.get(..known.args.len()).is_some_and(|first| first == known.args);
            // `--std /assets/count.js ARG`
            if let [path, args @ ..] = &self.args[if has_options { known.args.len() } else { 0 }..]
                && let Some(name) = path.strip_prefix("/assets/")
                && asset_named(self.job, name).is_some()
            {
                return ScriptCall { script: Some(name), args };
            }
        }
        // With `-c CODE`, Python ignores its script. An unknown module may do so in any case.
        let script = if self.program.is_none() { main } else { None };
        ScriptCall { script, args: &self.args }
    }
}

/// Splits arguments or variables at their zero bytes.
pub fn split_texts(joined: &[u8]) -> Vec<String> {
    let texts = joined.split(|byte| *byte == 0).filter(|_| !joined.is_empty());
    texts.map(|text| String::from_utf8_lossy(text).into_owned()).collect()
}

fn asset_named(job: &Job, name: &str) -> Option<Digest> {
    assets_of(job).find(|(own, _)| *own == name).map(|(_, digest)| digest)
}

/// Formats as `indicatif` does, which needs a terminal and is no part of `verify.wasm`.
fn human_bytes(bytes: u64) -> String {
    let power = bytes.max(1).ilog(1024);
    let unit = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power as usize];
    let decimals = if power == 0 { 0 } else { 2 };
    format!("{:.decimals$} {unit}", bytes as f64 / 1024_u64.pow(power) as f64)
}

fn human_count(count: u64) -> String {
    match count {
        ..1000 => count.to_string(),
        _ => format!("{},{:03}", human_count(count / 1000), count % 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job_files::tests::job;
    use crate::programs::INTERPRETERS;

    #[test]
    fn a_claim_names_only_the_script_that_ran() {
        let [python, quickjs, .., runtime] = &INTERPRETERS;
        for (known, args, given) in [
            (runtime, "/runtime/main.py stdout a", ", given the script `job/main.py` and `a`,"),
            (runtime, "/runtime/main.py", ""),
            (runtime, "-c print(9)", ", given `-c` and `print(9)`,"),
            (runtime, "/assets/draft", ", given the script `draft`,"),
            (python, "-c /assets/draft", ", given `-c` and `/assets/draft`,"),
            (quickjs, "--std /assets/draft", ", given the script `draft`,"),
        ] {
            let args = args.replace(' ', "\0");
            let mut job = job(&args, &["/", "draft", "__main__"]);
            job.module = known.module.parse().unwrap();
            job.assets[0] = runtime.root.unwrap().parse().unwrap();
            let mut wording = JobWording::new(&job, Some(args.as_bytes()));
            wording.files.push(("job/main.py".into(), job.assets[2]));
            assert_eq!(wording.subject(), format!("The program `{}`{given}", known.name));
            let is_confirmed = wording.script_parts()[0].status == PartStatus::Confirmed;
            assert_eq!(is_confirmed, given.contains("job/main.py"), "{args}");
            assert_eq!(wording.is_senders_program(|_| true), known.root.is_none());
        }
    }

    #[test]
    fn numbers_have_units_and_separators() {
        let sizes = [0, 1023, 1536, u64::MAX].map(human_bytes);
        assert_eq!(sizes, ["0 B", "1023 B", "1.50 KiB", "16.00 EiB"]);
        assert_eq!([999, 1_002_030].map(human_count), ["999", "1,002,030"]);
    }
}
