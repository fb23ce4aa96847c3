//! Arguments of a job, which a proof names by their digest alone.

use super::Job;
use compute_primitives::digest::Digest;

/// Image and audio formats, as people give them to the converters.
const FORMATS: [&str; 8] = ["webp", "jpg", "jpeg", "png", "avif", "opus", "flac", "wav"];

/// Largest dimension that is tried, in pixels.
const DIMENSION_MAX: u32 = 10_000;

/// Returns the arguments of a job if they are usual ones: none, the path of an asset, as a script
/// has it, or a format and a size, such as `webp 400`. The digest decides, so that none is wrong.
/// Takes some milliseconds.
pub fn likely_args(job: &Job) -> Option<Vec<u8>> {
    let paths = job.world.asset_names.iter().map(|name| format!("/assets/{name}"));
    let formats = FORMATS.iter().map(|format| (*format).to_owned());
    let sizes = FORMATS.iter().flat_map(|format| {
        (1..=DIMENSION_MAX).map(move |dimension| format!("{format} {dimension}"))
    });
    let mut usual = std::iter::once(String::new()).chain(paths).chain(formats).chain(sizes);
    usual.find(|args| Digest::of(args.as_bytes()) == job.args).map(String::into_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Blob, JobLimits, JobWorld};

    #[test]
    fn usual_arguments_are_found_by_their_digest() {
        let found = |args: &str| {
            let limits = JobLimits { gas: 1, memory_bytes: 1, output_bytes: 1 };
            let digest = Digest::of(b"");
            let job = Job {
                workload: "module".to_owned(),
                module: digest,
                input: Blob { blake3: digest, bytes: 0 },
                args: Digest::of(args.as_bytes()),
                world: JobWorld { asset_names: vec!["count.py".into()], ..JobWorld::default() },
                limits,
                assets: vec![digest],
                profile: digest,
            };
            likely_args(&job).map(|args| String::from_utf8(args).unwrap())
        };
        for usual in ["", "/assets/count.py", "webp", "webp 400", "wav 10000"] {
            assert_eq!(found(usual).as_deref(), Some(usual));
        }
        assert_eq!(found("webp 400 quality=61"), None);
    }
}
