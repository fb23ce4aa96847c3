use std::os::unix::fs::{MetadataExt as _, symlink};

use super::*;
use crate::Peer;
use crate::digest::Digest;
use crate::key::NodeKey;
use crate::wire::Acknowledgement;

pub fn carrier() -> NodeKey {
    NodeKey::from_secret([1; 32])
}

fn destination() -> NodeKey {
    NodeKey::from_secret([2; 32])
}

pub fn delivery(bundle: &[u8]) -> Delivery {
    Delivery {
        receipt: [7; 16].into(),
        bundle: Blob { blake3: Digest::of(bundle), bytes: bundle.len() as u64 },
        sender: "alice".parse().unwrap(),
        destination: destination().public(),
        carrier: carrier().public(),
        hops: 1,
        expires_ms: 2_000_000_000_000,
    }
}

fn outbound(bundle: &[u8], content: &[u8]) -> OutboundBundle {
    let delivery = delivery(bundle);
    let to = Peer { name: "bob".parse().unwrap(), address: None, public_key: delivery.destination };
    let signature = delivery.sign(&carrier());
    OutboundBundle {
        to,
        delivery,
        signature,
        version: None,
        repeated: None,
        content: BundleContent::Bytes(content.to_vec().into()),
    }
}

fn forward(directory: &Path, outbound: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(DirectoryForwarder::new(directory.to_owned(), |_| true).forward(outbound))
}

fn files(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut names: Vec<_> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn found(directory: &Path) -> Vec<Result<ExportedBundle, String>> {
    deliveries(directory)
        .unwrap()
        .map(|exported| exported.map_err(|error| error.to_string()))
        .collect()
}

#[test]
fn a_bundle_is_exported_and_its_acknowledgement_returns() {
    let medium = tempfile::tempdir().unwrap();
    assert_eq!(
        forward(medium.path(), outbound(b"bundle", b"bundle")),
        Ok(ForwardOutcome::Exported)
    );
    let name = ExportName::of(&delivery(b"bundle"));
    assert_eq!(files(medium.path()), [format!("{name}.bundle"), format!("{name}.delivery")]);

    let mut all = found(medium.path());
    let exported = all.pop().unwrap().unwrap();
    assert!(all.is_empty());
    assert_eq!((&exported.name, &exported.delivery), (&name, &delivery(b"bundle")));
    assert!(exported.delivery.is_signed(&exported.signature));
    assert_eq!(io::read_to_string(exported.open_bundle().unwrap()).unwrap(), "bundle");
    let acknowledgement = Acknowledgement::sign(exported.delivery, 5, &destination()).to_bytes();
    write_acknowledgement(medium.path(), &name, &acknowledgement.clone().into()).unwrap();

    let back: Vec<_> = acknowledgements(medium.path()).unwrap().map(Result::unwrap).collect();
    assert_eq!(back, [(name.clone(), acknowledgement.clone().into())]);
    let again = forward(medium.path(), outbound(b"bundle", b"bundle"));
    assert_eq!(again, Ok(ForwardOutcome::Acknowledged(acknowledgement.into())));
    for _ in 0..2 {
        clear(medium.path(), &name).unwrap();
        assert!(files(medium.path()).is_empty());
    }
}

#[test]
fn an_export_rewrites_only_damaged_files() {
    let medium = tempfile::tempdir().unwrap();
    forward(medium.path(), outbound(b"bundle", b"bundle")).unwrap();
    let name = ExportName::of(&delivery(b"bundle"));
    let paths = [BUNDLE, DELIVERY].map(|extension| name.path(medium.path(), extension));
    let inodes = || paths.each_ref().map(|path| std::fs::metadata(path).unwrap().ino());
    let before = inodes();
    forward(medium.path(), outbound(b"bundle", b"bundle")).unwrap();
    assert_eq!(inodes(), before);

    let whole = paths.each_ref().map(|path| std::fs::read(path).unwrap());
    for (at, path) in paths.iter().enumerate() {
        for damage in [&b""[..], b"bundl", b"bundlf", b"bundle and more"] {
            std::fs::write(path, damage).unwrap();
            assert_eq!(
                forward(medium.path(), outbound(b"bundle", b"bundle")),
                Ok(ForwardOutcome::Exported)
            );
            assert_eq!(std::fs::read(path).unwrap(), whole[at], "{damage:?}");
        }
    }
    assert_eq!(files(medium.path()).len(), 2, "no temporary file remains");
}

#[test]
fn an_interrupted_export_leaves_nothing_on_the_medium() {
    let medium = tempfile::tempdir().unwrap();
    let name = ExportName::of(&delivery(b"bundle"));
    let interrupt = || std::fs::write(medium.path().join(format!("{name}.bundle.part")), b"bun");
    interrupt().unwrap();
    forward(medium.path(), outbound(b"bundle", b"bundle")).unwrap();
    assert_eq!(files(medium.path()), [format!("{name}.bundle"), format!("{name}.delivery")]);
    interrupt().unwrap();
    clear(medium.path(), &name).unwrap();
    assert!(files(medium.path()).is_empty());
}

#[test]
fn a_damaged_bundle_is_not_exported() {
    let medium = tempfile::tempdir().unwrap();
    let error = forward(medium.path(), outbound(b"bundle", b"bundlf")).unwrap_err();
    assert!(matches!(error, ForwardError::Damaged { .. }), "{error}");
    assert!(error.to_string().contains("`bob`") && error.to_string().contains("fsck"), "{error}");
    assert!(files(medium.path()).is_empty());

    let mut file = tempfile::tempfile().unwrap();
    let bundle = vec![7; 1 << 20];
    file.write_all(&bundle[1..]).unwrap();
    file.write_all(b"x").unwrap();
    let outbound = OutboundBundle { content: BundleContent::File(file), ..outbound(&bundle, b"") };
    assert!(matches!(forward(medium.path(), outbound), Err(ForwardError::Damaged { .. })));
    assert!(files(medium.path()).is_empty());
}

#[test]
fn a_missing_directory_is_not_created() {
    let medium = tempfile::tempdir().unwrap();
    let missing = medium.path().join("missing");
    assert!(matches!(
        forward(&missing, outbound(b"bundle", b"bundle")),
        Err(ForwardError::Io { .. })
    ));
    assert!(!missing.exists());
    assert!(deliveries(&missing).is_err() && acknowledgements(&missing).is_err());
}

#[test]
fn symbolic_links_are_never_followed() {
    let (medium, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let name = ExportName::of(&delivery(b"bundle"));
    let at = |extension| name.path(medium.path(), extension);
    forward(elsewhere.path(), outbound(b"bundle", b"bundle")).unwrap();
    let target = elsewhere.path().join("target");
    std::fs::write(&target, "target").unwrap();

    symlink(&target, at(ACKNOWLEDGEMENT)).unwrap();
    assert!(
        acknowledgements(medium.path()).unwrap().all(|acknowledgement| acknowledgement.is_err())
    );
    assert_eq!(
        forward(medium.path(), outbound(b"bundle", b"bundle")),
        Ok(ForwardOutcome::Exported)
    );
    clear(medium.path(), &name).unwrap();
    assert_eq!(std::fs::read(&target).unwrap(), b"target");
    write_acknowledgement(medium.path(), &name, &b"acknowledged".to_vec().into()).unwrap();
    assert_eq!(std::fs::read(at(ACKNOWLEDGEMENT)).unwrap(), b"acknowledged");
    std::fs::remove_file(at(ACKNOWLEDGEMENT)).unwrap();

    for extension in [BUNDLE, DELIVERY] {
        symlink(name.path(elsewhere.path(), extension), at(extension)).unwrap();
    }
    let linked = found(medium.path());
    assert!(matches!(&linked[..], [Err(error)] if error.contains("symbolic link")), "{linked:?}");
    forward(medium.path(), outbound(b"bundle", b"bundle")).unwrap();
    for extension in [BUNDLE, DELIVERY] {
        assert!(!std::fs::symlink_metadata(at(extension)).unwrap().is_symlink(), "{extension}");
    }

    std::fs::remove_file(at(BUNDLE)).unwrap();
    symlink(name.path(elsewhere.path(), BUNDLE), at(BUNDLE)).unwrap();
    let exported = found(medium.path()).pop().unwrap().unwrap();
    assert!(matches!(exported.open_bundle(), Err(DirectoryError::NotAFile { .. })));
    symlink(&target, at(ACKNOWLEDGEMENT)).unwrap();
    clear(medium.path(), &name).unwrap();
    assert_eq!(
        (files(medium.path()).len(), files(elsewhere.path()).len()),
        (0, 3),
        "the links are removed, and their targets stay"
    );
    assert_eq!(std::fs::read(&target).unwrap(), b"target");
}

#[test]
fn a_damaged_delivery_does_not_affect_the_others() {
    let medium = tempfile::tempdir().unwrap();
    forward(medium.path(), outbound(b"bundle", b"bundle")).unwrap();
    let name = ExportName::of(&delivery(b"bundle")).to_string();
    let good = std::fs::read(medium.path().join(format!("{name}.delivery"))).unwrap();
    let other = |last: u8| format!("{}{last:02x}.delivery", &name[..name.len() - 2]);
    for (last, bytes) in
        [(1, &good[..]), (2, &good[..good.len() - 1]), (3, b""), (4, &[0; BYTES_TOO_MANY])]
    {
        std::fs::write(medium.path().join(other(last)), bytes).unwrap();
    }
    std::fs::create_dir(medium.path().join(other(5))).unwrap();
    rustix::fs::mknodat(
        rustix::fs::CWD,
        medium.path().join(other(6)),
        rustix::fs::FileType::Fifo,
        0o600.into(),
        0,
    )
    .unwrap();
    for ignored in [
        "a.delivery",
        ".delivery",
        "notes.txt",
        &format!("x{name}.delivery"),
        &format!("{name}.delivery~"),
    ] {
        std::fs::write(medium.path().join(ignored), &good).unwrap();
    }

    let (read, refused): (Vec<_>, Vec<_>) =
        found(medium.path()).into_iter().partition(Result::is_ok);
    assert_eq!(read.len(), 1);
    let mut refused: Vec<_> = refused.into_iter().map(Result::unwrap_err).collect();
    refused.sort();
    let reasons =
        ["does not match its content", "checksum", "begin with", "longer", "regular", "regular"];
    assert_eq!(refused.len(), reasons.len(), "{refused:?}");
    for ((error, reason), last) in refused.iter().zip(reasons).zip(1..) {
        assert!(error.contains(reason) && error.contains(&other(last)), "{error}");
    }
}

const BYTES_TOO_MANY: usize = label::BYTES_MAX + 1;

#[test]
fn a_bundle_of_the_wrong_length_is_not_opened() {
    let medium = tempfile::tempdir().unwrap();
    forward(medium.path(), outbound(b"bundle", b"bundle")).unwrap();
    let exported = found(medium.path()).pop().unwrap().unwrap();
    for damage in [&b"bundl"[..], b"bundles"] {
        std::fs::write(&exported.bundle, damage).unwrap();
        assert!(matches!(exported.open_bundle(), Err(DirectoryError::Damaged { .. })));
    }
    std::fs::remove_file(&exported.bundle).unwrap();
    assert!(matches!(exported.open_bundle(), Err(DirectoryError::Io { .. })));
}

#[test]
fn an_invalid_acknowledgement_is_ignored_and_replaced() {
    let medium = tempfile::tempdir().unwrap();
    let name = ExportName::of(&delivery(b"bundle"));
    let other =
        Acknowledgement::sign(Delivery { hops: 2, ..delivery(b"bundle") }, 5, &destination())
            .to_bytes();
    for invalid in
        [&[0; ACKNOWLEDGEMENT_BYTES_MAX + 1][..], &[0; ACKNOWLEDGEMENT_BYTES_MAX], b"", &other]
    {
        write_acknowledgement(medium.path(), &name, &invalid.to_vec().into()).unwrap();
        assert_eq!(
            forward(medium.path(), outbound(b"bundle", b"bundle")),
            Ok(ForwardOutcome::Exported)
        );
    }
    write_acknowledgement(medium.path(), &name, &vec![0; ACKNOWLEDGEMENT_BYTES_MAX + 1].into())
        .unwrap();
    assert!(
        acknowledgements(medium.path()).unwrap().all(|acknowledgement| acknowledgement.is_err())
    );
}
