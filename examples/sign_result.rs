//! Runs an untrusted module on a file, signs the result, and checks that proof by a second run.
//! Needs only the crates of the sandbox and of proofs.

use std::error::Error;
use std::fs::{self, File};
use std::io::Read as _;
use std::time::SystemTime;

use compute_proof::key::NodeKey;
use compute_proof::{Blob, Claim, Job, Observed, SliceId, SliceProof};
use compute_sandbox::digest::Digest;
use compute_sandbox::limits::Limits;
use compute_sandbox::{Compiler, GateLimits, InputBytes, Invocation, Sandbox, WorldSettings};

fn main() -> Result<(), Box<dyn Error>> {
    let this_program = compute_sandbox::serve_if_child()?;
    let [_, module, input, name] = &Vec::from_iter(std::env::args())[..] else {
        return Err("name a module, an input, and the result".into());
    };
    let sandbox = Sandbox::new(1)?;
    // A proof names the binary module that text or a component becomes.
    let compiler = Compiler::child(this_program, sandbox.settings_digest());
    let module = compiler.to_binary(&GateLimits::DEFAULT, &fs::read(module)?)?;
    let guest = sandbox.compile_confined(this_program, &module)?;

    let input = fs::read(input)?;
    let blob = Blob { blake3: Digest::of(&input), bytes: input.len() as u64 };
    let job = Job::new(Digest::of(&module), blob, &WorldSettings::default(), Limits::DEFAULT);
    let run = || {
        let mut invocation = Invocation::new(Box::new(InputBytes(input.clone())), Limits::DEFAULT);
        // The guest's random bytes follow from the job.
        invocation.world.random_key = Some(job.digest());
        sandbox.run(&guest, invocation)
    };
    let claim_of = |execution| Claim::of(SliceId::derived(job.digest()), job.clone(), execution);

    let started = SystemTime::now();
    let first = run()?;
    let observed = Observed::new(started, started.elapsed()?, first.usage, guest.tier().engine());
    let mut secret = [0; NodeKey::BYTES];
    File::open("/dev/urandom")?.read_exact(&mut secret)?;
    let proof = SliceProof::sign(claim_of(&first), observed, &NodeKey::from_secret(secret))?;
    fs::write(format!("{name}.output"), &first.output)?;
    fs::write(format!("{name}.proof"), proof.to_bytes())?;

    // Reading checks the signature, and the second run checks the claim.
    let read = SliceProof::read(&fs::read(format!("{name}.proof"))?)?;
    if *read.claim() != claim_of(&run()?) {
        return Err("the second run contradicts the proof".into());
    }
    Ok(())
}
