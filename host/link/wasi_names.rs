//! The names of WASI's interfaces, and of the adapter's exports for their functions.

/// Packages that the adapter implements in each version, because none of them is stable.
const DRAFTS: [&str; 2] = ["wasi:config", "wasi:logging"];

/// Functions that WASI 0.3 has only renamed: the beginning of the new name, and of the former one.
const RENAMED: [(&str, &str); 11] = [
    ("wasi:clocks/monotonic-clock#get-", "wasi:clocks/monotonic-clock#"),
    ("wasi:clocks/system-clock#now", "wasi:clocks/wall-clock#now"),
    ("wasi:random/insecure-seed#get-", "wasi:random/insecure-seed#"),
    (
        "wasi:sockets/types#[static]tcp-socket.create",
        "wasi:sockets/tcp-create-socket#create-tcp-socket",
    ),
    (
        "wasi:sockets/types#[static]udp-socket.create",
        "wasi:sockets/udp-create-socket#create-udp-socket",
    ),
    ("wasi:http/types#[method]fields.copy-all", "wasi:http/types#[method]fields.entries"),
    ("wasi:http/types#[method]request-options.get-", "wasi:http/types#[method]request-options."),
    ("wasi:http/types#[method]request.get-", "wasi:http/types#[method]outgoing-request."),
    ("wasi:http/types#[method]request.set-", "wasi:http/types#[method]outgoing-request.set-"),
    ("wasi:http/types#[method]response.get-", "wasi:http/types#[method]outgoing-response."),
    ("wasi:http/types#[method]response.set-", "wasi:http/types#[method]outgoing-response.set-"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WasiVersion {
    V0_2,
    V0_3,
}

impl WasiVersion {
    /// Splits the name of an interface of version 0.2.x or 0.3.x. A release candidate has neither.
    pub fn of(interface: &str) -> Option<(&str, Self)> {
        [("@0.2.", Self::V0_2), ("@0.3.", Self::V0_3)].into_iter().find_map(|(mark, version)| {
            let (name, patch) = interface.split_once(mark)?;
            patch.bytes().all(|byte| byte.is_ascii_digit()).then_some((name, version))
        })
    }
}

/// Returns the exports that may implement a function, of which the first existing one does, and the
/// version whose layouts the function has.
pub fn export_names(interface: &str, function: &str) -> Option<(Vec<String>, WasiVersion)> {
    if let Some(package) = interface.split('/').next().filter(|it| DRAFTS.contains(it)) {
        return Some((vec![format!("{package}#{function}")], WasiVersion::V0_2));
    }
    let (interface, version) = WasiVersion::of(interface)?;
    let shared = format!("{interface}#{function}");
    if version == WasiVersion::V0_2 {
        return Some((vec![shared], version));
    }
    let former = |(new, old): &(&str, &str)| Some(format!("{old}{}", shared.strip_prefix(new)?));
    let former = RENAMED.iter().find_map(former);
    Some((vec![format!("{interface}@0.3#{function}"), former.unwrap_or(shared)], version))
}
