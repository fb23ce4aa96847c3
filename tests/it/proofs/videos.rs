//! The proof of a video in the commands `node proof`.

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
        run("page --input lake.mp4").output();
        let page = std::fs::read_to_string(here.path(format!("{video}.html"))).unwrap();
        // The proof, both videos, and the modules `mux`, `video` and `audio`.
        assert_eq!(page.matches(" data-name=").count(), 6);
        for other in ["--output head", "--input head", "--arg mp4"] {
            assert_eq!(run(&format!("page {other}")).code, 2, "{format}: {other}");
        }
        here.file(&video, &bytes[..bytes.len() / 2]);
        let cut = here.run(&format!("compute verify {proof} lake.mp4"));
        assert!(cut.code == 1 && cut.stdout.starts_with("disagree"), "{cut:?}");
    }
}

#[test]
fn videos_give_a_frame_or_their_audio_without_more_options() {
    let here = Workplace::new();
    here.file("clips/lake.mp4", std::fs::read(root().join("examples/videos/lake.mp4")).unwrap());
    here.node(["compute", "convert", "clips/lake.mp4", "--to", "png 8", "--proof"]).output();
    let verify = "compute verify clips/lake.png.proof clips/lake.mp4";
    let verified = here.run(verify).output();
    assert_eq!(verified, "agree: ran split, concatenation and the only segment again\n");
    let limited = here.run("compute convert clips/lake.mp4 --to webm --gas 1000");
    assert!(limited.code == 1 && limited.stderr.contains("gas"), "{limited:?}");
    let audio = here.node(["compute", "convert", "clips", "--to", "wav to=0.1s", "--out", "audio"]);
    assert_eq!(audio.code, 0, "{audio:?}");
    assert!(std::fs::read(here.path("audio/lake.wav")).unwrap().starts_with(b"RIFF"));
    let mixed = here.run("compute convert clips/lake.png clips/lake.mp4 --to jpg");
    assert!(mixed.code == 1 && mixed.stderr.contains("at=3s"), "{mixed:?}");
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
        VideoProof { recipe: None, ..read(&here) },
        VideoProof { recipe: Some(Vec::new()), ..read(&here) },
    ] {
        assert_eq!(validate(changed, "")["code"], "damaged");
    }
    let mixed = || VideoProof { split: read(&other).split, ..read(&here) };
    assert_eq!(validate(mixed(), "")["other_signers"][0], other.public_key());
    assert_eq!(validate(mixed(), "--signer self")["code"], "other_signer");
}
