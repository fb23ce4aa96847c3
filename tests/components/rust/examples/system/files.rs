//! Each function of `wasi:filesystem`, in a directory with the file `a` and the directory `d`.

use wasip3::clocks::system_clock::Instant;
use wasip3::filesystem::preopens::get_directories;
use wasip3::filesystem::types::{
    Advice, Descriptor, DescriptorFlags as Mode, DescriptorStat, ErrorCode, NewTimestamp,
    OpenFlags, PathFlags,
};
use wasip3::wit_bindgen::{FutureReader, StreamReader};
use wasip3::wit_stream;

type Outcome<T> = Result<T, ErrorCode>;

const PLAIN: PathFlags = PathFlags::empty();
const FOLLOW: PathFlags = PathFlags::SYMLINK_FOLLOW;
const EXISTING: OpenFlags = OpenFlags::empty();

fn top() -> Descriptor {
    get_directories().remove(0).0
}

async fn open(path: &str, how: OpenFlags, mode: Mode) -> Outcome<Descriptor> {
    top().open_at(PLAIN, path.into(), how, mode).await
}

async fn read(file: &Descriptor, at: u64) -> (String, Outcome<()>) {
    let (bytes, outcome) = file.read_via_stream(at);
    (bytes.collect().await.escape_ascii().to_string(), outcome.await)
}

/// Returns how many bytes were left over.
async fn write(
    bytes: &[u8],
    connect: impl FnOnce(StreamReader<u8>) -> FutureReader<Outcome<()>>,
) -> (usize, Outcome<()>) {
    let (mut writer, reader) = wit_stream::new();
    let outcome = connect(reader);
    let rest = writer.write_all(bytes.to_vec()).await;
    drop(writer);
    (rest.len(), outcome.await)
}

async fn list(directory: &Descriptor) -> (Vec<String>, Outcome<()>) {
    let (entries, outcome) = directory.read_directory();
    let mut names = Vec::from_iter(entries.collect().await.iter().map(|it| format!("{it:?}")));
    names.sort();
    (names, outcome.await)
}

fn summary(status: Outcome<DescriptorStat>) -> Outcome<String> {
    status.map(|it| format!("{:?}, {} links, {} bytes", it.type_, it.link_count, it.size))
}

pub async fn contents() {
    let a = open("a", EXISTING, Mode::READ).await.unwrap();
    let new = open("new", OpenFlags::CREATE, Mode::READ | Mode::WRITE).await.unwrap();
    let only_write = open("new", EXISTING, Mode::WRITE).await.unwrap();
    for (name, file) in [("a", &a), ("new", &new), ("write", &only_write), ("top", &top())] {
        show!(name, file.get_type().await, file.sync().await, file.sync_data().await);
        show!(write(b"at 3", |bytes| file.write_via_stream(bytes, 3)).await);
        show!(write(b" end", |bytes| file.append_via_stream(bytes)).await);
        show!(read(file, 0).await, read(file, 2).await, read(file, 99).await);
        show!(file.advise(0, 9, Advice::WillNeed).await, file.set_size(5).await);
        show!(file.is_same_object(&new).await);
    }
    show!(read(&a, u64::MAX).await, new.set_size(u64::MAX).await.is_err());
    show!(top().read_via_stream(0).1.await, a.read_directory().1.await, list(&a).await);

    let (mut bytes, outcome) = a.read_via_stream(0);
    show!(bytes.read(Vec::new()).await, bytes.read(Vec::with_capacity(2)).await);
    drop(bytes);
    show!(outcome.await);

    let large = open("large", OpenFlags::CREATE, Mode::READ | Mode::WRITE).await.unwrap();
    show!(write(&b"0123456789".repeat(30_000), |bytes| large.write_via_stream(bytes, 0)).await);
    let copy = open("d/copy", OpenFlags::CREATE, Mode::WRITE).await.unwrap();
    let (bytes, outcome) = large.read_via_stream(7);
    show!(copy.write_via_stream(bytes, 1).await, outcome.await, summary(copy.stat().await));

    let time = |seconds| NewTimestamp::Timestamp(Instant { seconds, nanoseconds: 7 });
    let times = |it: DescriptorStat| (it.data_access_timestamp, it.data_modification_timestamp);
    show!(new.set_times(time(42), time(69)).await, new.stat().await.map(times));
    show!(top().set_times_at(FOLLOW, "new".into(), NewTimestamp::NoChange, time(5)).await);
    show!(top().stat_at(FOLLOW, "new".into()).await.map(times));
    show!(new.set_times(NewTimestamp::Now, NewTimestamp::Now).await);

    let hash = async |path: &str| top().metadata_hash_at(PLAIN, path.into()).await.unwrap().lower;
    let own = a.metadata_hash().await.unwrap().lower;
    show!(own == hash("a").await, own == hash("new").await);
}

pub async fn flags() {
    show!(get_directories().len(), top().get_flags().await);
    for (how, mode) in (0..16).flat_map(|how| [0, 1, 2, 3, 5, 32].map(|mode| (how, mode))) {
        let (how, mode) = (OpenFlags::from_bits_retain(how), Mode::from_bits_retain(mode));
        for path in ["a", "d", "missing"] {
            let flags = async { open(path, how, mode).await?.get_flags().await };
            println!("{path} {how:?} {mode:?}: {:?}", flags.await);
        }
        let _ = top().unlink_file_at("missing".into()).await;
    }
}

pub async fn paths() {
    let (top, a) = (top(), open("a", EXISTING, Mode::READ).await.unwrap());
    let d = open("d", OpenFlags::DIRECTORY, Mode::MUTATE_DIRECTORY).await.unwrap();
    for (target, link) in [("..", "up"), ("a", "link"), ("loop", "loop"), ("", "x"), ("/a", "x")] {
        show!((target, link), top.symlink_at(target.into(), link.into()).await);
    }
    let paths = ["", ".", "..", "/", "/a", "a", "a/b", "d/../a", "link", "loop", "up", "up/x"];
    for path in paths.into_iter().chain(["missing", "d", "d/."]).map(String::from) {
        let path = || path.clone();
        let kind = |status: Outcome<DescriptorStat>| status.map(|it| it.type_);
        show!(path(), kind(top.stat_at(PLAIN, path()).await));
        show!(kind(top.stat_at(FOLLOW, path()).await), kind(d.stat_at(FOLLOW, path()).await));
        show!(top.open_at(PLAIN, path(), EXISTING, Mode::READ).await.map(drop));
        show!(top.open_at(FOLLOW, path(), EXISTING, Mode::READ).await.map(drop));
        show!(top.readlink_at(path()).await, top.metadata_hash_at(PLAIN, path()).await.map(drop));
        show!(top.link_at(PLAIN, path(), &d, "hard".into()).await);
        show!(
            d.unlink_file_at("hard".into()).await,
            top.link_at(PLAIN, "a".into(), &d, path()).await
        );
        show!(top.create_directory_at(path()).await, kind(a.stat_at(PLAIN, path()).await));
    }
    show!(list(&top).await, list(&d).await, summary(a.stat().await));
    for (from, to) in [("a", "a"), ("a", "../b"), ("a", "/b"), ("x", "y"), ("d", "a"), ("a", "d")] {
        show!((from, to), top.rename_at(from.into(), &top, to.into()).await);
    }
    show!(top.rename_at(".".into(), &top, "x".into()).await.is_err());
    show!(top.rename_at("link".into(), &d, "moved".into()).await);
    for path in ["", "..", "/", "a", "d", "missing", "missing", "up/x", "up", "loop"] {
        show!(path, top.remove_directory_at(path.into()).await);
        show!(top.unlink_file_at(path.into()).await);
    }
    show!(top.remove_directory_at(".".into()).await, top.unlink_file_at(".".into()).await);
    show!(d.unlink_file_at("moved".into()).await, list(&top).await, list(&d).await);
}
