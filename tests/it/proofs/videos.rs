//! The proof of a video in the commands `compute proof`.

use compute_media::VideoProof;

use crate::support::{Workplace, root};

/// Converts a video, whose proof is then `out/lake.webm.proof` and so on.
fn convert(here: &Workplace, to: &str) {
    here.file("lake.mp4", std::fs::read(root().join("examples/videos/lake.mp4")).unwrap());
    let converted =
        here.node(["compute", "convert", "lake.mp4", "--to", to, "--out", "out", "--proof"]);
    assert_eq!(converted.code, 0, "{converted:?}");
}

#[test]
fn each_proof_command_reads_the_proof_of_a_video() {
    let here = Workplace::new();
    for format in ["webm", "mp4"] {
        let to = format!("{format} 64 to=1s");
        convert(&here, &to);
        let (video, proof) = (format!("out/lake.{format}"), format!("out/lake.{format}.proof"));
        let run = |command: &str| here.run(&format!("compute proof {command} {proof}"));
        assert_eq!(run("validate --json --signer self").json()[0]["signer"], here.public_key());
        assert!(run("show").output().starts_with(&format!("video     {to}\n")));
        assert!(run("show --json").output().contains(&format!("\"to\": \"{to}\"")));
        let checked = run(&format!("check --input lake.mp4 --output {video}")).output();
        assert!(checked.contains(&format!("to `{to}`")), "{checked}");

        let bytes = std::fs::read(here.path(&video)).unwrap();
        here.file("short", &bytes[..bytes.len() / 2]);
        for (name, at) in [("head", 20), ("middle", bytes.len() / 2)] {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            here.file(name, changed);
        }
        for other in ["--output short", "--output head", "--output middle", "--input head"] {
            assert_eq!(run(&format!("check {other}")).code, 1, "{format}: {other}");
        }
        let page = run("page");
        assert!(page.code == 2 && page.stderr.contains("is the proof of a video"), "{page:?}");
    }
}

#[test]
fn a_changed_proof_of_a_video_is_not_valid() {
    let (here, other) = (Workplace::new(), Workplace::new());
    for place in [&here, &other] {
        convert(place, "webm 64 to=1s");
    }
    let read = |place: &Workplace| VideoProof::read(&place.path("out/lake.webm.proof")).unwrap();
    let validate = |proof: VideoProof, options: &str| {
        here.file("changed.proof", proof.to_bytes().unwrap());
        here.run(&format!("compute proof validate --json {options} changed.proof")).json().remove(0)
    };
    for changed in [
        VideoProof { to: "webm 1080".to_owned(), ..read(&here) },
        VideoProof { jobs: Vec::new(), ..read(&here) },
        VideoProof { plan: Vec::new(), ..read(&here) },
        VideoProof { recipe: Some(Vec::new()), ..read(&here) },
    ] {
        assert_eq!(validate(changed, "")["code"], "damaged");
    }
    let mixed = || VideoProof { split: read(&other).split, ..read(&here) };
    assert_eq!(validate(mixed(), "")["other_signers"][0], other.public_key());
    assert_eq!(validate(mixed(), "--signer self")["code"], "other_signer");
}
