//! `wasi:sockets`. There is no network, so no socket can be created. The linker knows that, and
//! lets the methods of sockets trap.

use crate::abi::{self, Out};
use crate::handles::Handle;
use crate::preview1::sock_shutdown;

/// The case `access-denied` of `error-code`.
const ACCESS_DENIED: u8 = 1;

struct Network;

/// Lets the world write its remark about the network to the log, which it does once.
pub fn note_denial() {
    sock_shutdown(0, 0);
}

fn deny(out: Out<Result<u32, u8>>) {
    note_denial();
    out.set(Err(ACCESS_DENIED));
}

#[unsafe(export_name = "wasi:sockets/instance-network#instance-network")]
extern "C" fn instance_network() -> Handle<Network> {
    Handle::new(Network)
}

#[unsafe(export_name = "wasi:sockets/tcp-create-socket#create-tcp-socket")]
extern "C" fn create_tcp_socket(family: u32, out: Out<Result<u32, u8>>) {
    abi::case(family, 2);
    deny(out);
}

#[unsafe(export_name = "wasi:sockets/udp-create-socket#create-udp-socket")]
extern "C" fn create_udp_socket(family: u32, out: Out<Result<u32, u8>>) {
    create_tcp_socket(family, out);
}

#[unsafe(export_name = "wasi:sockets/ip-name-lookup#resolve-addresses")]
extern "C" fn resolve(network: Handle<Network>, name: u32, len: u32, out: Out<Result<u32, u8>>) {
    network.get();
    abi::string(name, len);
    deny(out);
}
