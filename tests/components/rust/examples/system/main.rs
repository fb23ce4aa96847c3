//! Prints what a command observes of WASI 0.3. Its argument names a part, whose output is the same
//! in wasmtime. The standard library prints through WASI 0.2.

/// Prints an expression with its value.
macro_rules! show {
    ($($value:expr),+ $(,)?) => {{ $(println!("{} = {:?}", stringify!($value), $value);)+ }};
}

mod files;
mod messages;
mod transfers;

use futures::future::{self, Either};
use futures::stream::{FuturesUnordered, StreamExt as _};
use wasip3::cli::{environment, exit, stderr, stdin, stdout};
use wasip3::cli::{terminal_stderr, terminal_stdin, terminal_stdout};
use wasip3::clocks::{monotonic_clock as clock, system_clock};
use wasip3::random::{insecure, insecure_seed, random};
use wasip3::sockets::ip_name_lookup::resolve_addresses;
use wasip3::sockets::types::{IpAddressFamily, TcpSocket, UdpSocket};
use wasip3::{wit_bindgen, wit_stream};

const MS: u64 = 1_000_000;
const HOUR: u64 = 3_600_000 * MS;

struct System;
wasip3::cli::command::export!(System);

impl wasip3::exports::cli::run::Guest for System {
    async fn run() -> Result<(), ()> {
        match &*environment::get_arguments()[1] {
            "cli" => cli().await,
            "cat" => {
                return stdout::write_via_stream(stdin::read_via_stream().0).await.map_err(drop);
            }
            "clocks" => clocks().await,
            "random" => random(),
            "contents" => files::contents().await,
            "flags" => files::flags().await,
            "paths" => files::paths().await,
            "messages" => messages::all().await,
            "transfers" => transfers::all().await,
            "fail" => return Err(()),
            "exit" => exit::exit(Err(())),
            "exit-with-code" => exit::exit_with_code(42),
            "background" => background(),
            "deadlock" => deadlock().await,
            "network" => network().await,
            part => panic!("no part `{part}`"),
        }
        Ok(())
    }
}

async fn cli() {
    show!(&environment::get_arguments()[1..], environment::get_environment());
    show!(environment::get_initial_cwd(), terminal_stdin::get_terminal_stdin());
    show!(terminal_stdout::get_terminal_stdout(), terminal_stderr::get_terminal_stderr());
    let (mut input, read) = stdin::read_via_stream();
    show!(input.read(Vec::new()).await, input.read(Vec::with_capacity(3)).await);
    let text = input.collect().await;
    show!(text.len(), read.await);
    for write_via_stream in [stdout::write_via_stream, stderr::write_via_stream] {
        let (mut writer, reader) = wit_stream::new();
        let written = write_via_stream(reader);
        let empty = writer.write(Vec::new()).await.0;
        let rest = writer.write_all([&text[1..], b"\n"].concat()).await;
        drop(writer);
        show!(empty, rest, written.await);
    }
}

async fn clocks() {
    show!(clock::get_resolution() > 0, system_clock::get_resolution() > 0);
    show!(system_clock::now().seconds > 900_000_000);
    let began = clock::now();
    let timer = async |ms| {
        clock::wait_until(began + ms * MS).await;
        assert!(clock::now() >= began + ms * MS);
        ms
    };
    let timers = FuturesUnordered::from_iter([900, 300, 0, 600].map(timer));
    show!(timers.collect::<Vec<_>>().await);

    // The longer timer is cancelled.
    let [long, short] = [HOUR, MS].map(|ns| Box::pin(clock::wait_for(ns)));
    show!(matches!(future::select(long, short).await, Either::Right(_)));
    wit_bindgen::block_on(clock::wait_for(MS));
    let spinning = Box::pin(async {
        loop {
            wit_bindgen::yield_async().await;
        }
    });
    let (timeout, began) = (Box::pin(clock::wait_for(2 * MS)), clock::now());
    future::select(timeout, spinning).await;
    show!((2 * MS..HOUR).contains(&(clock::now() - began)));
    wit_bindgen::backpressure_inc();
    show!(wit_bindgen::yield_blocking());
    wit_bindgen::backpressure_dec();
}

fn random() {
    show!(random::get_random_bytes(0), random::get_random_bytes(70_000).len());
    show!(random::get_random_u64() == random::get_random_u64());
    show!(insecure::get_insecure_random_bytes(9) == insecure::get_insecure_random_bytes(9));
    show!(insecure::get_insecure_random_u64() == insecure::get_insecure_random_u64());
    show!(insecure_seed::get_insecure_seed() == insecure_seed::get_insecure_seed());
}

/// A command ends with its result.
fn background() {
    wit_bindgen::spawn_local(async {
        println!("before");
        clock::wait_for(HOUR).await;
        println!("after");
    });
}

async fn deadlock() {
    let (_writer, mut reader) = wit_stream::new::<u8>();
    reader.next().await;
}

async fn network() {
    show!(TcpSocket::create(IpAddressFamily::Ipv4), UdpSocket::create(IpAddressFamily::Ipv6));
    show!(resolve_addresses("localhost".into()).await);
    messages::send().await;
}
