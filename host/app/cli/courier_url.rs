//! The address that `courier invite` gives to a peer.

use std::net::{IpAddr, SocketAddr};
use std::{fs, io};

use anyhow::Context as _;
use axum::http::Method;
use axum::routing::post;
use axum::{Json, Router};
use compute_interface::client::BlockingClient;
use compute_interface::log::Routes as _;
use compute_interface::operation::Operation;
use compute_interface::terminal::print_error;
use if_addrs::{Interface, get_if_addrs};

use super::token::own_url;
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
    let bound = node.call(&ShowCourierListener {})?;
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
            own.ip(),
            own.name
        );
        print_error("note", &note);
        address.set_ip(own.ip());
    }
    Ok(format!("courier://{address}"))
}

/// Returns the address at which other machines most likely reach a listener on `wildcard`.
fn best_address(wildcard: IpAddr) -> io::Result<Option<Interface>> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let has_ipv4 = wildcard.is_ipv4() || read("/proc/sys/net/ipv6/bindv6only").trim() != "1";
    let routes = read("/proc/net/route");
    // A bridge for containers has an address too, but no default route.
    let has_default_route =
        |own: &Interface| routes.contains(&format!("\n{}\t00000000\t", own.name));
    let usable = get_if_addrs()?.into_iter().filter(|own| match own.ip() {
        _ if own.name == "lo" || !own.is_oper_up() && !has_default_route(own) => false,
        IpAddr::V4(_) => has_ipv4,
        // A link-local address needs the name of an interface of the other machine.
        IpAddr::V6(ip) => wildcard.is_ipv6() && !ip.is_unicast_link_local(),
    });
    Ok(usable.min_by_key(|own| (!has_default_route(own), !own.is_oper_up(), own.ip().is_ipv6())))
}
