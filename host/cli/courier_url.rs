//! The address that `courier invite` gives to a peer.

use std::ffi::CStr;
use std::net::{IpAddr, SocketAddr};
use std::{fs, io, ptr};

use anyhow::Context as _;
use axum::http::Method;
use axum::routing::post;
use axum::{Json, Router};

use super::token::own_url;
use crate::interface::client::BlockingClient;
use crate::interface::log::Routes as _;
use crate::interface::operation::Operation;
use crate::interface::terminal::print_error;
use crate::node::DataDir;

/// Asks for the addresses of the courier's listener.
#[derive(serde::Serialize)]
struct ShowCourierListener {}

impl Operation for ShowCourierListener {
    type Answer = Vec<SocketAddr>;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/local/courier/listener";
}

pub fn route(bound: Vec<SocketAddr>) -> Router {
    Router::new().at(ShowCourierListener::PATH, post(Json(bound)))
}

/// Returns the address of the courier's listener, or else that of the main listener.
pub fn for_invitation(data_dir: &DataDir) -> anyhow::Result<String> {
    let node = BlockingClient::running(&data_dir.state())?.context(
        "the address of this node is not known; start `node serve --courier-listen 0.0.0.0:7701` \
        first, or name the address with --url, such as courier://node.example:7701",
    )?;
    // A node of an earlier release lacks the route. `own_url` reports any other failure.
    let bound = node.call(&ShowCourierListener {}).unwrap_or_default();
    let Some(mut address) = bound.into_iter().min_by_key(|bound| bound.ip().is_loopback()) else {
        return own_url(data_dir);
    };
    if address.ip().is_unspecified() {
        let option = format!("--url courier://HOST:{}", address.port());
        let unknown =
            || format!("cannot find this machine's network address; name it with {option}");
        let own = best_address(address.ip()).with_context(unknown)?.with_context(unknown)?;
        let note = format!(
            "the invitation names {}, this machine's address on {}; for another address or a \
            forwarded port, invite again with {option}",
            own.ip, own.interface
        );
        print_error("note", &note);
        address.set_ip(own.ip);
    }
    Ok(format!("courier://{address}"))
}

struct InterfaceAddress {
    interface: String,
    ip: IpAddr,
    has_link: bool,
}

/// Returns the address at which other machines most likely reach a listener on `wildcard`.
fn best_address(wildcard: IpAddr) -> io::Result<Option<InterfaceAddress>> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let has_ipv4 = wildcard.is_ipv4() || read("/proc/sys/net/ipv6/bindv6only").trim() != "1";
    let routes = read("/proc/net/route");
    let usable = interface_addresses()?.into_iter().filter(|own| match own.ip {
        IpAddr::V4(_) => has_ipv4,
        // A link-local address needs the name of an interface of the other machine.
        IpAddr::V6(ip) => wildcard.is_ipv6() && !ip.is_unicast_link_local(),
    });
    Ok(usable.min_by_key(|own| {
        // A bridge for containers has an address too, but no default route.
        let has_default_route = routes.contains(&format!("\n{}\t00000000\t", own.interface));
        (!has_default_route, !own.has_link, own.ip.is_ipv6())
    }))
}

/// Returns the addresses of the interfaces that are up, except loopback (`getifaddrs(3)`).
fn interface_addresses() -> io::Result<Vec<InterfaceAddress>> {
    let mut addresses = Vec::new();
    let mut list = ptr::null_mut();
    // SAFETY: the entries, their names and their addresses are valid until `freeifaddrs`. An
    // address is null, or has the type that its family names.
    unsafe {
        if libc::getifaddrs(&raw mut list) != 0 {
            return Err(io::Error::last_os_error());
        }
        for entry in std::iter::successors(list.as_ref(), |entry| entry.ifa_next.as_ref()) {
            let ip = match entry.ifa_addr.as_ref().map(|address| i32::from(address.sa_family)) {
                Some(libc::AF_INET) => {
                    let address = entry.ifa_addr.cast::<libc::sockaddr_in>().read_unaligned();
                    IpAddr::from(address.sin_addr.s_addr.to_ne_bytes())
                }
                Some(libc::AF_INET6) => {
                    let address = entry.ifa_addr.cast::<libc::sockaddr_in6>().read_unaligned();
                    IpAddr::from(address.sin6_addr.s6_addr)
                }
                _ => continue,
            };
            let is = |flag: i32| entry.ifa_flags & flag.cast_unsigned() != 0;
            if is(libc::IFF_UP) && !is(libc::IFF_LOOPBACK) {
                let interface = CStr::from_ptr(entry.ifa_name).to_string_lossy().into_owned();
                addresses.push(InterfaceAddress { interface, ip, has_link: is(libc::IFF_RUNNING) });
            }
        }
        libc::freeifaddrs(list);
    }
    Ok(addresses)
}
