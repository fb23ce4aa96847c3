//! `wasi:sockets`. There is no network, so no socket can be created. The linker knows that, and
//! lets the methods of sockets trap.

use crate::abi::{self, OpenCase, Out};
use crate::handles::Handle;
use crate::linker::is_0_3;
use crate::preview1::sock_shutdown;

type SocketOut = Out<Result<u32, OpenCase>>;

struct Network;

/// Lets the world write its remark about the network to the log, which it does once.
pub fn note_denial() {
    sock_shutdown(0, 0);
}

fn deny(out: SocketOut) {
    note_denial();
    let access_denied = if is_0_3() { 0 } else { 1 };
    out.set(Err(OpenCase(access_denied)));
}

#[unsafe(export_name = "wasi:sockets/instance-network#instance-network")]
extern "C" fn instance_network() -> Handle<Network> {
    Handle::new(Network)
}

#[unsafe(export_name = "wasi:sockets/tcp-create-socket#create-tcp-socket")]
extern "C" fn create_tcp_socket(family: u32, out: SocketOut) {
    abi::case(family, 2);
    deny(out);
}

#[unsafe(export_name = "wasi:sockets/udp-create-socket#create-udp-socket")]
extern "C" fn create_udp_socket(family: u32, out: SocketOut) {
    create_tcp_socket(family, out);
}

#[unsafe(export_name = "wasi:sockets/ip-name-lookup#resolve-addresses")]
extern "C" fn resolve(network: Handle<Network>, name: u32, len: u32, out: SocketOut) {
    network.get();
    resolve_name(name, len, out);
}

#[unsafe(export_name = "wasi:sockets/ip-name-lookup@0.3#resolve-addresses")]
extern "C" fn resolve_name(name: u32, len: u32, out: SocketOut) {
    abi::string(name, len);
    deny(out);
}
