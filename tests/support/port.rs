//! Ports for servers that cannot choose their own: those that restart, or that a config names.

use std::net::Ipv4Addr;

use tokio::net::TcpSocket;

/// Returns a loopback port that the kernel assigns to no other socket while this process lives.
/// The port refuses connections, unless a server with `SO_REUSEADDR` listens on it.
pub fn reserve_port() -> u16 {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let port = socket.local_addr().unwrap().port();
    std::mem::forget(socket);
    port
}
