//! `KeptBuilds`: the guests of a job, as a file of its corpus.
//!
//! The file has the line `MAGIC`, the BLAKE3 digest of the rest in hexadecimal, and the postcard
//! encoding of [`KeptBuilds`].

use anyhow::{Context as _, ensure};
use compute_compare::ComparedGuest;
use compute_sandbox::digest::Digest;
use serde::{Deserialize, Serialize};

const MAGIC: &[u8] = b"compare builds 1\n";
const DIGEST_DIGITS: usize = 64;

#[derive(Serialize, Deserialize)]
pub struct KeptBuilds {
    /// One for each guest.
    pub builds: Vec<KeptBuild>,
    /// The findings of a failed job, each as the content digits and the marks of its name.
    pub findings: Vec<(String, String)>,
}

#[derive(Serialize, Deserialize)]
pub struct KeptBuild {
    /// The module with its driver.
    pub wasm: Vec<u8>,
    pub args: Vec<u8>,
}

impl KeptBuild {
    pub fn is_of(&self, guest: &ComparedGuest) -> bool {
        self.wasm == guest.guest.wasm() && *self.args == *guest.settings.args
    }
}

impl KeptBuilds {
    pub fn of(guests: &[ComparedGuest], findings: Vec<(String, String)>) -> Self {
        let build = |guest: &ComparedGuest| KeptBuild {
            wasm: guest.guest.wasm().to_vec(),
            args: guest.settings.args.to_vec(),
        };
        Self { builds: guests.iter().map(build).collect(), findings }
    }

    /// The findings do not count.
    pub fn digest(&self) -> Digest {
        let parts = self.builds.iter().flat_map(|it| [&it.wasm, &it.args]);
        Digest::of(String::from_iter(parts.map(|it| Digest::of(it).to_string())).as_bytes())
    }

    pub fn encode(&self) -> anyhow::Result<Vec<u8>> {
        let body = postcard::to_vec(self)?;
        Ok([MAGIC, Digest::of(&body).to_string().as_bytes(), &body].concat())
    }

    pub fn decode(file: &[u8]) -> anyhow::Result<Self> {
        let parts = file.strip_prefix(MAGIC).and_then(|it| it.split_at_checked(DIGEST_DIGITS));
        let (digest, body) = parts.context("it is damaged, or of a later release")?;
        ensure!(digest == Digest::of(body).to_string().as_bytes(), "it is damaged");
        Ok(postcard::from_bytes(body)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_keeps_its_bytes_and_shows_any_damage() {
        let body = b"\x01\x04\0asm\x02-x\x01\x02ab\x03c-d";
        let file = [b"compare builds 1\n", Digest::of(body).to_string().as_bytes(), body].concat();
        let kept = KeptBuilds::decode(&file).unwrap();
        assert_eq!((&*kept.builds[0].wasm, &*kept.builds[0].args), (&b"\0asm"[..], &b"-x"[..]));
        assert_eq!(kept.findings, [("ab".to_owned(), "c-d".to_owned())]);
        assert_eq!(kept.encode().unwrap(), file);
        for at in 0..file.len() {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            assert!(KeptBuilds::decode(&damaged).is_err(), "{at}");
            assert!(KeptBuilds::decode(&file[..at]).is_err(), "{at}");
        }
    }
}
