use super::*;
use compute_files::MadeFiles;

/// Returns the paths of the new images of `files`, relative to their common directory.
fn targets(files: &[&str], out: Option<&str>, to: &str) -> Vec<String> {
    let top = tempfile::tempdir().unwrap();
    for file in files {
        let path = top.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }
    let out = out.map(|out| top.path().join(out));
    let paths = [top.path().to_owned()];
    let sources =
        Sources::find(&paths, &InputFilter::default(), out.as_deref(), &[to.to_owned()]).unwrap();
    let below = |source: &Source| {
        let (_, target) = sources.targets(source).next().unwrap();
        target.strip_prefix(top.path()).unwrap().to_str().unwrap().to_owned()
    };
    sources.iter().map(below).collect()
}

#[test]
fn new_images_have_the_names_and_directories_of_the_old_ones() {
    for (to, expected) in [
        ("webp", "a.webp"),
        ("WEBP 800", "a.webp"),
        ("small.webp 480", "a-small.webp"),
        ("picture.jpg", "a.jpg"),
    ] {
        assert_eq!(targets(&["a.png", "notes.txt"], None, to), [expected], "{to}");
    }
    assert_eq!(targets(&["b/a.PNG", "c.gif"], Some("web"), "jpg"), ["web/b/a.jpg", "web/c.jpg"]);
    assert_eq!(targets(&["a.jpg", "a.png"], None, "webp"), ["a.jpg.webp", "a.png.webp"]);
}

#[test]
fn the_results_of_a_conversion_are_no_sources() {
    let files = ["a.jpg", "a.webp", "b.jpg", "b.png", "b.jpg.webp", "b.png.webp", "c.webp"];
    let expected = ["a.webp", "b.jpg.webp", "b.png.webp", "c.webp"];
    assert_eq!(targets(&files, None, "webp 400"), expected);
    assert_eq!(targets(&["a.jpg", "a-small.webp"], None, "small.webp 9"), ["a-small.webp"]);
}

#[test]
fn two_sources_have_no_common_result() {
    let top = tempfile::tempdir().unwrap();
    for name in ["a.jpg", "a-small.jpg"] {
        std::fs::write(top.path().join(name), name).unwrap();
    }
    let find = |to: &[&str], more: &str| {
        let to: Vec<String> = to.iter().map(ToString::to_string).collect();
        let paths = [top.path().to_owned(), more.into()];
        Sources::find(&paths, &InputFilter::default(), None, &to).err().unwrap().to_string()
    };
    let error = find(&["small.webp 200", "webp 800"], "-");
    assert!(error.contains("would both become"), "{error}");
    let error = find(&["webp 8", "webp 9", "8.webp"], "-");
    assert!(error.contains("both become `NAME-8.webp`"), "{error}");
    let error = find(&["webp"], "400");
    assert!(error.contains("write --to 'webp 400'"), "{error}");
}

#[test]
fn only_audio_files_are_converted_to_audio() {
    let files = ["cover.jpg", "one.mp3", "two.FLAC", "notes.txt"];
    assert_eq!(targets(&files, None, "opus 24k"), ["one.opus", "two.opus"]);
    assert_eq!(targets(&files, None, "short.wav"), ["one-short.wav", "two-short.wav"]);
    assert_eq!(targets(&files, None, "webp"), ["cover.webp"]);
}

#[test]
fn no_new_image_replaces_one_that_is_to_be_converted() {
    let top = tempfile::tempdir().unwrap();
    let [one, other] = ["a.png", "b.jpg"].map(|name| top.path().join(name));
    std::fs::write(&one, "one").unwrap();
    std::fs::write(&other, "other").unwrap();
    let files = [one, other.clone()];
    let sources =
        Sources::find(&files, &InputFilter::default(), None, &["jpg".to_owned()]).unwrap();
    let made = MadeFiles::in_state(top.path());
    let new_files = NewFiles::new(made, files.iter().map(|file| &**file), "");
    assert!(sources.check_places(&new_files).is_ok());
    let write = |source| sources.write(source, Digest::of(b""), b"new", &new_files);
    assert_eq!(write(&sources[0]).unwrap().len(), 1);
    let error = write(&sources[1]).err().unwrap().to_string();
    assert!(error.contains("choose another directory"), "{error}");
    assert_eq!(std::fs::read(other).unwrap(), b"other");
}
