//! The user at the other end of a TCP connection within this machine. `SO_PEERCRED` works only for
//! Unix sockets, so the client's socket is looked up in the kernel's table.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};

/// The request of `sock_diag(7)`, and offsets in its response.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const REQUEST_BYTES: u32 = 72;
const REMOTE_PORT_AT: usize = 22;
const USER_AT: usize = 80;
const INODE_AT: usize = 84;

#[derive(Clone, Copy)]
pub struct TcpEnds {
    pub client: SocketAddr,
    pub server: SocketAddr,
}

struct SocketEntry {
    user: u32,
    inode: u32,
}

impl TcpEnds {
    /// Returns the client's user id; `None` if no process here has its socket.
    pub fn client_user(self) -> Option<u32> {
        // Some kernels and service managers offer only `/proc`, which takes time for each socket.
        let entry = self.ask_netlink().ok().flatten().or_else(|| self.search_proc())?;
        // The kernel reports a closed socket as root's.
        (entry.inode != 0).then_some(entry.user)
    }

    fn ask_netlink(self) -> io::Result<Option<SocketEntry>> {
        let protocol = Protocol::from(libc::NETLINK_SOCK_DIAG);
        let mut socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM, Some(protocol))?;
        socket.set_nonblocking(true)?;
        socket.send(&self.netlink_request())?;
        let mut reply = [0; 512];
        let bytes = socket.read(&mut reply)?;
        let word = |at| reply[..bytes].get(at..)?.first_chunk().copied().map(u32::from_ne_bytes);
        // Without such a connection, the kernel describes a listener at the client's port.
        let is_found = reply[4..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes())
            && reply[REMOTE_PORT_AT..].starts_with(&self.server.port().to_be_bytes());
        let fields = word(USER_AT).zip(word(INODE_AT)).filter(|_| is_found);
        Ok(fields.map(|(user, inode)| SocketEntry { user, inode }))
    }

    /// Returns an `nlmsghdr` and an `inet_diag_req_v2`.
    fn netlink_request(self) -> Vec<u8> {
        let (sequence_and_sender, all_states) = ([0; 8], [0xff; 4]);
        let (any_interface, no_cookie) = ([0; 4], [0xff; 8]);
        [
            &REQUEST_BYTES.to_ne_bytes()[..],
            &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
            &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
            &sequence_and_sender,
            &[libc::AF_INET6 as u8, libc::IPPROTO_TCP as u8, 0, 0],
            &all_states,
            &self.client.port().to_be_bytes(),
            &self.server.port().to_be_bytes(),
            &as_ipv6(self.client),
            &as_ipv6(self.server),
            &any_interface,
            &no_cookie,
        ]
        .concat()
    }

    fn search_proc(self) -> Option<SocketEntry> {
        let of_ipv4 = || self.client.is_ipv4().then(|| self.search_table("/proc/net/tcp", 4))?;
        of_ipv4().or_else(|| self.search_table("/proc/net/tcp6", 16))
    }

    /// `proc_net_tcp(5)` has the columns.
    fn search_table(self, path: &str, address_bytes: usize) -> Option<SocketEntry> {
        let [client, server] = [self.client, self.server].map(|end| {
            let address = as_ipv6(end);
            let (words, _) = address[address.len() - address_bytes..].as_chunks();
            let digits = words.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
            format!("{}:{:04X}", digits.collect::<String>(), end.port())
        });
        let wanted = format!(": {client} {server} ");
        let mut lines = BufReader::new(File::open(path).ok()?).lines().map_while(Result::ok);
        let line = lines.find(|line| line.contains(&wanted))?;
        let column = |index| line.split_whitespace().nth(index)?.parse().ok();
        Some(SocketEntry { user: column(7)?, inode: column(9)? })
    }
}

const fn as_ipv6(end: SocketAddr) -> [u8; 16] {
    match end.ip() {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_an_open_connection_has_a_user() {
        let listeners = ["127.0.0.1:0", "[::1]:0"].map(TcpListener::bind);
        assert!(listeners[0].is_ok());
        for listener in listeners.into_iter().flatten() {
            let server = listener.local_addr().unwrap();
            let stream = TcpStream::connect(server).unwrap();
            let ends = TcpEnds { client: stream.local_addr().unwrap(), server };
            let socket = rustix::fs::fstat(&stream).unwrap();
            for entry in [ends.ask_netlink().unwrap().unwrap(), ends.search_proc().unwrap()] {
                assert_eq!((entry.user, entry.inode.into()), (socket.st_uid, socket.st_ino));
            }
            assert_eq!(ends.client_user(), Some(socket.st_uid));
            drop(stream);
            assert_eq!(ends.client_user(), None);
            assert_eq!(TcpEnds { client: server, server }.client_user(), None);
        }
    }
}
