//! The NATS server of a test, and nodes and members that use it.

use std::fs::Permissions;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use crate::support::node::SERVE;
use crate::support::{TestNode, Workplace, require, reserve_port, wait_until};

/// A running NATS server. It is killed on drop.
pub struct NatsServer {
    port: u16,
    arguments: Vec<String>,
    child: Child,
}

impl NatsServer {
    /// Starts a server that lets everybody in. Returns `None` if the program is not installed.
    pub fn start() -> Option<Self> {
        let port = reserve_port();
        let arguments = ["-a", "127.0.0.1", "-p", &port.to_string()].map(str::to_owned);
        Self::spawn(port, arguments.into())
    }

    /// Starts a server that listens at loopback only, and announces another address.
    pub fn announcing(host: &str) -> Option<Self> {
        let port = reserve_port();
        let announced = format!("{host}:{port}");
        let arguments =
            ["-a", "127.0.0.1", "-p", &port.to_string(), "--client_advertise", &announced];
        Self::spawn(port, arguments.map(str::to_owned).into())
    }

    /// Starts three servers that pass messages on to each other.
    pub fn start_three() -> Option<Vec<Self>> {
        let routes = [reserve_port(), reserve_port(), reserve_port()];
        let all = routes.map(|port| format!("nats://127.0.0.1:{port}")).join(",");
        let start = |route: u16| {
            let port = reserve_port();
            let route = format!("nats://127.0.0.1:{route}");
            let arguments =
                ["-a", "127.0.0.1", "-p", &port.to_string(), "--cluster", &route, "--routes", &all];
            Self::spawn(port, arguments.map(str::to_owned).into())
        };
        routes.into_iter().map(start).collect()
    }

    /// Starts a server with the configuration that `node cluster init` wrote for this port.
    pub fn with_config(port: u16, path: &std::path::Path) -> Option<Self> {
        Self::spawn(port, vec!["-c".to_owned(), path.display().to_string()])
    }

    fn spawn(port: u16, arguments: Vec<String>) -> Option<Self> {
        if !require("nats-server") {
            return None;
        }
        let mut command = Command::new("nats-server");
        let mut child = command.args(&arguments).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap());
        let mut log = String::new();
        while !log.contains("Server is ready") {
            assert_ne!(lines.read_line(&mut log).unwrap(), 0, "the server ended:\n{log}");
        }
        // If nobody read the pipe, the server would block.
        std::thread::spawn(move || lines.read_to_end(&mut Vec::new()));
        Some(Self { port, arguments, child })
    }

    pub fn url(&self) -> String {
        format!("nats://{}", self.address())
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Kills the server, and starts it again at the same port.
    pub fn kill_and_restart(self) -> Self {
        let (port, arguments) = (self.port, self.arguments.clone());
        drop(self);
        Self::spawn(port, arguments).unwrap()
    }
}

impl Drop for NatsServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A process that runs slices for others. It is killed on drop.
pub struct Member {
    here: Workplace,
    child: Child,
}

impl Member {
    /// Starts a member, with a data directory of its own.
    pub fn join(access: &str) -> Self {
        Self::start_in(Workplace::new(), access)
    }

    /// Starts a member of `owner`, on a server that lets everybody in.
    pub fn of(owner: &str, server: &NatsServer) -> Self {
        Self::at_price(owner, server, "0")
    }

    pub fn at_price(owner: &str, server: &NatsServer, price: &str) -> Self {
        let here = Workplace::new();
        let access = serde_json::json!({ "servers": server.url(), "owner": owner, "login": null });
        let file = here.file("access", access.to_string());
        std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        Self::spawn(here, &[&file.display().to_string(), "--price", price], &[])
    }

    fn start_in(here: Workplace, access: &str) -> Self {
        Self::start_with(here, access, &[])
    }

    /// Starts a member with these variables.
    pub fn start_with(here: Workplace, access: &str, variables: &[(&str, &str)]) -> Self {
        Self::spawn(here, &[access], variables)
    }

    fn spawn(here: Workplace, options: &[&str], variables: &[(&str, &str)]) -> Self {
        let mut command = here.command(["work", "--jobs", "2", "--join"].iter().chain(options));
        // Signals to the group also reach the processes of its guests.
        command.process_group(0).envs(variables.iter().copied());
        let log = std::fs::File::create(here.path("member.log")).unwrap();
        let child = command.stdout(Stdio::null()).stderr(log).spawn().unwrap();
        Self { here, child }
    }

    pub fn has_logged(&self, text: &str) -> bool {
        std::fs::read_to_string(self.here.path("member.log")).unwrap().contains(text)
    }

    /// Kills the member, and starts it again on the same files.
    pub fn kill_and_restart(self, access: &str) -> Self {
        let here = self.here.clone();
        drop(self);
        Self::start_in(here, access)
    }

    pub fn public_key(&self) -> String {
        self.here.public_key()
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.child), signal)
            .unwrap();
    }

    pub fn exit_code(&mut self) -> Option<i32> {
        self.child.wait().unwrap().code()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts a node that gives its slices to the cluster.
pub fn serve(here: &Workplace, access: &str) -> TestNode {
    TestNode::spawn(here, here.command(SERVE.into_iter().chain(["--cluster", access])))
}

/// Starts a node with this config and `N` members, and waits until the node knows them.
pub fn cluster<const N: usize>(server: &NatsServer, config: &str) -> (TestNode, [Member; N]) {
    let here = Workplace::new();
    here.config(config);
    let node = serve(&here, &server.url());
    let members = std::array::from_fn(|_| Member::join(&server.url()));
    wait_for_members(&node, N);
    (node, members)
}

/// Returns the state of the cluster, as the node sees it.
pub fn status(node: &TestNode) -> serde_json::Value {
    node.here.run("cluster status --json").json().remove(0)
}

/// Waits until the node knows so many members.
pub fn wait_for_members(node: &TestNode, count: usize) {
    wait_until("the members", || status(node)["members"].as_array().unwrap().len() == count);
}
