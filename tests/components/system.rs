//! Prints what the standard library observes of WASI 0.2. The output is the same in wasmtime.

use std::collections::HashSet;
use std::fmt::Debug;
use std::fs::{self, File, FileTimes, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::{TcpListener, UdpSocket};
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{env, process, thread};

fn show(step: &str, result: io::Result<impl Debug>) {
    println!("{step}: {:?}", result.map_err(|error| error.kind()));
}

fn names(directory: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        names.push(format!("{:?} {}", entry.file_name(), entry.file_type()?.is_dir()));
    }
    names.sort();
    Ok(names)
}

fn files() -> io::Result<()> {
    let long: Vec<u8> = (0..300_000_u32).map(|index| (index % 251) as u8).collect();
    show("create", fs::create_dir_all("/tmp/a/ü"));
    show("write", fs::write("/tmp/a/long", &long));
    show("read", fs::read("/tmp/a/long").map(|bytes| bytes == long));
    show("append", OpenOptions::new().append(true).open("/tmp/a/long")?.write_all(b"end"));
    let mut file = OpenOptions::new().read(true).write(true).open("/tmp/a/long")?;
    show("seek", file.seek(SeekFrom::End(-3)));
    show("tail", io::read_to_string(&file));
    show("truncate", file.set_len(5));
    show("sync", file.sync_all());
    let time = UNIX_EPOCH + Duration::new(1_234_567_890, 5_000);
    show("touch", file.set_times(FileTimes::new().set_modified(time)));
    show("stat", fs::metadata("/tmp/a/long").map(|it| (it.len(), it.modified().ok())));
    show("link", fs::hard_link("/tmp/a/long", "/tmp/a/second"));
    #[allow(deprecated)]
    show("symlink", fs::soft_link("long", "/tmp/a/soft"));
    show("readlink", fs::read_link("/tmp/a/soft"));
    show("lstat", fs::symlink_metadata("/tmp/a/soft").map(|it| it.is_symlink()));
    show("rename", fs::rename("/tmp/a/second", "/tmp/a/third"));
    show("copy", fs::copy("/tmp/a/soft", "/tmp/a/ü/copy"));
    show("list", names("/tmp/a"));
    show("missing", File::open("/tmp/none").map(drop));
    show("exclusive", File::create_new("/tmp/a/long").map(drop));
    show("not empty", fs::remove_dir("/tmp/a"));
    show("not a directory", names("/tmp/a/long"));
    show("read only", Ok(File::open("/tmp/a/long")?.write_all(b"x").is_err()));
    show("write only", Ok(File::create("/tmp/a/new")?.read(&mut [0]).is_err()));
    // More than the world's descriptors and the adapter's handles, unless each is freed.
    show("reopen", (0..10_000).try_for_each(|_| fs::read("/tmp/a/long").map(drop)));
    show("remove", fs::remove_dir_all("/tmp/a"));
    show("empty", names("/tmp"));
    Ok(())
}

fn main() -> io::Result<()> {
    println!("{:?} {:?}", env::args().skip(1).collect::<Vec<_>>(), env::var("NAME"));
    show("input", io::read_to_string(io::stdin()).map(|text| text.len()));
    files()?;
    let started = Instant::now();
    thread::sleep(Duration::from_millis(20));
    println!("slept: {}", started.elapsed() >= Duration::from_millis(20));
    println!("random: {}", (0..100).collect::<HashSet<_>>().into_iter().ne(0..100));
    show("tcp", TcpListener::bind("127.0.0.1:0").map(drop));
    show("udp", UdpSocket::bind("127.0.0.1:0").map(drop));
    process::exit(1)
}
