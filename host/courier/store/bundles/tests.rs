use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use super::*;

fn bundle_files() -> (tempfile::TempDir, BundleFiles) {
    let directory = tempfile::tempdir().unwrap();
    let files = BundleFiles::new(directory.path().join("courier/bundles"));
    (directory, files)
}

fn staged(files: &BundleFiles, bytes: &[u8]) -> StagedFile {
    let mut staged = files.stage().unwrap();
    bytes.chunks(3).for_each(|part| staged.write(part).unwrap());
    staged
}

/// Sidecar record of a bundle when it is stored.
const FIRST: &[u8] = b"first";

fn stored(files: &BundleFiles, bytes: &[u8]) -> Digest {
    files.store(vec![(staged(files, bytes).finish().unwrap(), FIRST.to_vec())]).unwrap();
    Digest::of(bytes)
}

fn records(files: &BundleFiles, digest: &Digest) -> Vec<Vec<u8>> {
    let mut all = files.records(digest).unwrap();
    let records = all.by_ref().map(Result::unwrap).collect();
    assert_eq!(all.damaged_bytes(), 0);
    records
}

fn staged_count(files: &BundleFiles) -> usize {
    entries(&files.directory.join("staged")).unwrap().count()
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn a_bundle_file_is_named_by_its_digest_and_private() {
    let (_directory, files) = bundle_files();
    assert!(!files.directory.exists(), "the directory is created on first use");
    let staged = staged(&files, b"bundle");
    assert_eq!(staged.bytes(), 6);
    let finished = staged.finish().unwrap();
    let blob = blob_of(&finished);
    assert_eq!(blob, Blob { blake3: Digest::of(b"bundle"), bytes: 6 });
    assert!(files.open(&blob.blake3).unwrap().is_none(), "a staged bundle has no name");
    files.store(vec![(finished, FIRST.to_vec())]).unwrap();
    assert_eq!(records(&files, &blob.blake3), [FIRST]);

    let hex = blob.blake3.to_string();
    let path = files.directory.join(&hex[..2]).join(format!("{hex}.bundle"));
    assert_eq!(
        (files.path(&blob.blake3), std::fs::read(&path).unwrap()),
        (path.clone(), b"bundle".to_vec())
    );
    assert_eq!((mode(&path), mode(&path.with_extension("receipts"))), (0o600, 0o600));
    let parents = [path.parent().unwrap(), &files.directory, files.directory.parent().unwrap()];
    assert_eq!(parents.map(mode), [0o700; 3]);
    assert_eq!(staged_count(&files), 0);
}

#[test]
fn an_error_names_the_bundle_and_takes_back_its_group() {
    let (_directory, files) = bundle_files();
    let (digest, earlier) = (Digest::of(b"bundle"), stored(&files, b"earlier"));
    std::fs::create_dir_all(files.path(&digest).join("occupied")).unwrap();
    let group = ["earlier", "new", "new", "earlier", "new", "bundle", "later"]
        .map(|bytes| (staged(&files, bytes.as_bytes()).finish().unwrap(), b"second".to_vec()));
    let error = files.store(group.into()).unwrap_err();
    assert!(error.to_string().contains(files.path(&digest).to_str().unwrap()), "{error}");
    assert_eq!(records(&files, &earlier), [FIRST]);
    assert!(!files.sidecar_path(&Digest::of(b"new")).exists());
    assert_eq!(staged_count(&files), 0);
    assert!(files.open(&digest).is_err(), "a directory is not a bundle");
}

/// Runs this test again in a child process with a file size limit of 2,048 bytes, which acts as a
/// full disk.
#[test]
fn a_full_disk_changes_no_bundle_and_no_sidecar() {
    const DIRECTORY: &str = "COMPUTE_HOST_TEST_FULL_DISK";
    let Some(directory) = std::env::var_os(DIRECTORY) else {
        let directory = tempfile::tempdir().unwrap();
        let (_package, module) = module_path!().split_once("::").unwrap();
        let name = format!("{module}::a_full_disk_changes_no_bundle_and_no_sidecar");
        let shell = "trap '' XFSZ; ulimit -f 4; exec \"$0\" --exact \"$1\" --nocapture";
        let mut again = Command::new("sh");
        again
            .args(["-c", shell])
            .arg(std::env::current_exe().unwrap())
            .arg(name)
            .env(DIRECTORY, directory.path());
        let output = again.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(std::fs::read(directory.path().join("done")).unwrap(), b"done");
        return;
    };
    let directory = PathBuf::from(directory);
    let files = BundleFiles::new(directory.join("bundles"));
    let digest = stored(&files, b"bundle");
    files.append_record(&digest, &[1; 1_000]).unwrap();
    let error = files.append_record(&digest, &[2; 3_000]).unwrap_err();
    assert!(error.to_string().contains(files.sidecar_path(&digest).to_str().unwrap()), "{error}");
    assert_eq!(std::fs::metadata(files.sidecar_path(&digest)).unwrap().len(), 1_045);
    files.append_record(&digest, &[3; 900]).unwrap();
    assert_eq!(records(&files, &digest), [FIRST.to_vec(), vec![1; 1_000], vec![3; 900]]);
    let other = Digest::of(b"other");
    assert!(files.append_record(&other, &[2; 3_000]).is_err());
    assert!(!files.sidecar_path(&other).exists());

    let mut staged = files.stage().unwrap();
    assert!(staged.write(&[7; 3_000]).is_err());
    assert!(staged.finish().is_err());
    assert_eq!(staged_count(&files), 0);
    assert_eq!(files.all().map(Result::unwrap).collect::<Vec<_>>(), [digest]);
    std::fs::write(directory.join("done"), b"done").unwrap();
}

#[test]
fn concurrent_appends_to_a_sidecar_lose_no_record() {
    let (_directory, files) = bundle_files();
    let digests = [Digest::of(b"first"), Digest::of(b"second")];
    std::thread::scope(|scope| {
        for thread in 0..100_usize {
            let (files, digest) = (&files, digests[thread % 2]);
            scope.spawn(move || {
                files.append_record(&digest, &vec![thread as u8; 1 + 10 * thread]).unwrap()
            });
        }
    });
    let mut appended: Vec<Vec<u8>> =
        digests.iter().flat_map(|digest| records(&files, digest)).collect();
    appended.sort();
    assert_eq!(
        appended,
        (0..100_usize).map(|thread| vec![thread as u8; 1 + 10 * thread]).collect::<Vec<_>>()
    );
}

#[test]
fn a_damaged_bundle_is_detected_and_replaced() {
    const READ_BYTES: usize = 128 << 10;
    let (_directory, files) = bundle_files();
    let bytes: Vec<u8> =
        (0..3 * READ_BYTES as u32).map(|i| i.wrapping_mul(0x9e37_79b9).to_be_bytes()[0]).collect();
    let digest = stored(&files, &bytes);
    let health = || files.verify(&digest, bytes.len() as u64).unwrap();
    assert_eq!(health(), Health::Intact);
    for at in [0, READ_BYTES, bytes.len() - 1] {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        std::fs::write(files.path(&digest), &flipped).unwrap();
        assert_eq!(health(), Health::Damaged, "byte {at}");
    }
    std::fs::write(files.path(&digest), &bytes[1..]).unwrap();
    assert_eq!(health(), Health::Damaged);
    assert_eq!(stored(&files, &bytes), digest);
    assert_eq!(health(), Health::Intact);
    assert_eq!(
        files.verify(&digest, 1).unwrap(),
        Health::Damaged,
        "a wrong length counts as damage"
    );
    files.remove(&digest).unwrap();
    assert_eq!(health(), Health::Missing);
}

#[test]
fn a_quarantined_bundle_keeps_its_bytes_and_is_not_opened() {
    let (_directory, files) = bundle_files();
    let digest = stored(&files, b"bundle");
    std::fs::write(files.path(&digest), b"bundlf").unwrap();
    let aside = files.quarantine(&digest).unwrap();
    assert_eq!(aside, files.path(&digest).with_extension("damaged"));
    assert_eq!(std::fs::read(&aside).unwrap(), b"bundlf");
    assert!(files.open(&digest).unwrap().is_none());
    assert_eq!(records(&files, &digest), [FIRST]);
    assert!(files.quarantine(&digest).is_err(), "the bundle was moved already");
    stored(&files, b"bundle");
    assert_eq!((files.verify(&digest, 6).unwrap(), aside.exists()), (Health::Intact, true));
}

#[test]
fn all_lists_each_bundle_and_sidecar_once_in_order() {
    let (_directory, files) = bundle_files();
    assert_eq!(files.all().count(), 0);
    let mut digests: Vec<Digest> = (0..600_u32).map(|i| stored(&files, &i.to_le_bytes())).collect();
    std::fs::remove_file(files.sidecar_path(&digests[7])).unwrap();
    let only_sidecar = Digest::of(b"only a sidecar");
    files.append_record(&only_sidecar, b"record").unwrap();
    let quarantined = digests.swap_remove(9);
    files.quarantine(&quarantined).unwrap();
    std::fs::remove_file(files.sidecar_path(&quarantined)).unwrap();
    let removed = digests.swap_remove(8);
    files.append_record(&removed, b"record").unwrap();
    files.remove(&removed).unwrap();
    files.remove(&removed).unwrap();
    digests.push(only_sidecar);
    digests.sort();
    let first = files.path(&digests[0]);
    for stray in
        ["note.txt", "ff.bundle", &format!("{}.bundle", digests[0].to_string().to_uppercase())]
    {
        std::fs::write(first.with_file_name(stray), b"").unwrap();
    }
    let elsewhere = first.with_file_name(files.path(digests.last().unwrap()).file_name().unwrap());
    std::fs::write(elsewhere, b"").unwrap();
    let _staged = staged(&files, b"staged");
    assert_eq!(files.all().collect::<Result<Vec<_>, _>>().unwrap(), digests);
}

#[test]
fn a_symbolic_link_is_not_opened_as_a_bundle() {
    let (directory, files) = bundle_files();
    let secret = directory.path().join("secret");
    std::fs::write(&secret, b"secret").unwrap();
    let digest = stored(&files, b"bundle");
    files.remove(&digest).unwrap();
    for path in [files.path(&digest), files.sidecar_path(&digest)] {
        std::os::unix::fs::symlink(&secret, path).unwrap();
    }
    assert!(files.open(&digest).is_err());
    assert!(files.append_record(&digest, b"record").is_err());
    assert_eq!(std::fs::read(&secret).unwrap(), b"secret");
    std::fs::remove_file(files.sidecar_path(&digest)).unwrap();
    assert_eq!(stored(&files, b"bundle"), digest);
    assert_eq!(
        (files.verify(&digest, 6).unwrap(), std::fs::read(&secret).unwrap()),
        (Health::Intact, b"secret".to_vec())
    );
}
