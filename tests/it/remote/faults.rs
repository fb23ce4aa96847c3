//! A seeded proxy that drops, delays, duplicates and cuts requests and responses. The model: each
//! result is paid exactly once.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use compute_market::Money;
use rustix::process::{Pid, Signal, kill_process};

use super::relay::read_request;
use super::{RUN, Trade, charging};
use crate::support::fixtures::ENDLESS;
use crate::support::{noise, wait_until};

const TIMEOUT: &[u8] = b"HTTP/1.1 504 Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
const BUSY: &str = "HTTP/1.1 429 Busy\r\nconnection: close\r\ncontent-length: 0\r\nretry-after:";

/// Starts a proxy, and returns its address. Of 20 requests, 9 meet a fault.
fn faulty_proxy(node: SocketAddr, seed: u64) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (client, fault) in listener.incoming().flatten().zip(noise(seed, 10_000)) {
            std::thread::spawn(move || forward(client, node, fault % 20));
        }
    });
    url
}

fn forward(mut client: TcpStream, node: SocketAddr, fault: u8) -> Option<()> {
    let (line, head, body) = read_request(&client)?;
    let request = [format!("{line}connection: close\r\n{head}").as_bytes(), &body].concat();
    let send = |bytes: &[u8]| {
        let mut node = TcpStream::connect(node).ok()?;
        node.write_all(bytes).ok().map(|()| node)
    };
    let receive = |mut node: TcpStream| {
        let mut response = Vec::new();
        node.read_to_end(&mut response).ok().map(|_| response)
    };
    let later = || {
        std::thread::sleep(Duration::from_millis(300));
        receive(send(&request)?)
    };
    let response = match fault {
        0 => return None,
        1 => return send(&request[..request.len() - 1]).map(drop),
        2 => return send(&request).map(drop),
        3 => return receive(send(&request)?).map(drop),
        4 => receive(send(&request)?).map(|whole| whole[..whole.len() - 1].to_vec())?,
        5 => later()?,
        6 => [send(&request)?, send(&request)?].map(receive)[1].clone()?,
        7 => {
            client.write_all(TIMEOUT).ok()?;
            return later().map(drop);
        }
        8 => format!("{BUSY} 0\r\n\r\n").into_bytes(),
        _ => receive(send(&request)?)?,
    };
    client.write_all(&response).ok()
}

#[test]
fn each_result_is_paid_once_through_a_faulty_proxy() {
    let trade = Trade::new(&charging("1").replace(" }", ", bytes = '1000' }"));
    trade.deposit();
    let key = trade.node.here.public_key();
    for seed in 1..=4 {
        trade.add("studio", &faulty_proxy(trade.node.address, seed), &key);
        let before = trade.used();
        let line = RUN.replace("out out", &format!("out out{seed}"));
        // Each attempt that is charged would cost a whole run.
        let ran = trade.buyer.run(&format!("{line} --cost-max 50 --no-cache"));
        let cost = trade.used() - before;
        assert_eq!(cost.in_cents(), Money::from_units(6), "seed {seed}: {ran:?}");
        assert!(
            ran.code == 0 && ran.stderr.ends_with(&format!("{cost} EUR on `studio`\n")),
            "{ran:?}"
        );
        assert_eq!(trade.read(&format!("out{seed}/5.output")), b"text 5");
    }
    trade.add("studio", &trade.node.url(), &key);
    let checked = trade.buyer.run("account check --on studio --json");
    let audit = &checked.json()[0];
    assert_eq!((checked.code, audit["unchecked"].as_object().unwrap().len()), (0, 1), "{audit}");
    assert_eq!([&audit["totals"]["charge"][0], &audit["totals"]["rerun"][0]], [6, 18]);
}

#[test]
fn a_request_waits_as_long_as_a_proxy_asks() {
    let trade = Trade::new("");
    let refused = std::sync::OnceLock::new();
    trade.relay(move |_, response| match refused.get() {
        None => (refused.set(Instant::now()), format!("{BUSY} 2\r\n\r\n")).1,
        Some(time) if time.elapsed() < Duration::from_secs(2) => {
            "HTTP/1.1 400 Early\r\n\r\n".into()
        }
        Some(_) => response,
    });
    assert_eq!(trade.buyer.run(RUN).code, 0);
}

#[test]
fn an_interrupted_command_cancels_its_run() {
    let trade = Trade::new(&format!("{}[limits]\ngas = '9e18'", charging("1")));
    trade.deposit();
    trade.buyer.file("endless.wat", ENDLESS);
    let line = "run --module endless.wat in/0 --on studio --cost-max 9";
    let mut command = trade.buyer.command(line.split(' ')).spawn().unwrap();
    wait_until("the run", || trade.held() == "1.00");
    kill_process(Pid::from_child(&command), Signal::INT).unwrap();
    assert_eq!(command.wait().unwrap().code(), Some(130));
    trade.wait_for_cancellation();
}
