//! `node serve`.

pub mod log;
pub mod signals;

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use compute_base::key::Signer;
use compute_base::process;
use compute_base::time::system_clock;
use compute_cluster::{
    ClusterAccess, Coordinator, CoordinatorParts, MemberWages, Referee, StoreAddress,
};
use compute_commands::guest::{caching_reader, verifier};
use compute_commands::mcp::users_lock;
use compute_courier::tls::server_config;
use compute_interface::access::Exposure;
use compute_interface::addresses::Addresses;
use compute_interface::auth::Authenticator;
use compute_interface::client::bind_socket;
use compute_interface::serve::{ListenerConfig, listen};
use compute_interface::settings::ListenAddress;
use compute_interface::tls::Tls;
use compute_jobs::modules::Recompile;
use compute_runner::Capacity;
use compute_sandbox::prioritise_server;
use sd_notify::NotifyState;
use tokio::net::TcpListener;
use tokio::sync::watch;

use self::log::{Log, LogFormat};
use self::signals::{SignalEffect, Signals};
use super::reload::{AccessSettings, Reload, StartSettings};
use super::{ExitStatus, courier_url};
use crate::config::GuestPriority;
use crate::http::AppState;
use crate::metrics::Metrics;
use crate::node::DataDir;
use crate::service::{self, CourierListener, Listeners};

/// Longest wait for threads that are still busy when everything else has ended.
const LAST_THREADS: Duration = Duration::from_secs(1);

/// Guests that a cluster of any size gets at once, so that short ones fill batches. The queue has
/// twice as many tasks in progress, and more for each core, each with up to a mebibyte in memory.
const REMOTE_JOBS: usize = 256;

/// Connections of the courier's listener: enough for 32 peers at their default concurrency.
const COURIER_CONNECTIONS_MAX: u64 = 1_024;

/// Limits on open connections. They are separate, so that the clients of one listener cannot use up
/// the file descriptors of the other.
#[derive(Clone, Copy)]
struct ConnectionLimits {
    main: u64,
    courier: u64,
}

#[derive(clap::Args)]
pub struct ServeArgs {
    /// Address to listen on; a name means all its addresses [default: `serve.listen` in the config]
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<ListenAddress>,
    /// Also listen here, only for the courier's peers; needs no token and no certificate [default:
    /// `courier.listen` in the config]
    #[arg(long, value_name = "ADDRESS:PORT")]
    courier_listen: Option<ListenAddress>,
    /// Without tokens, refuse the other accounts of this machine even if the config sets
    /// `serve.private` to false
    #[arg(long)]
    private: bool,
    /// Accept clients from the network through a proxy that does TLS
    #[arg(long)]
    behind_proxy: bool,
    /// Write the files that peers send to DIR/PEER/NAME [default: `courier.inbox` in the config]
    #[arg(long, value_name = "DIR")]
    inbox: Option<PathBuf>,
    /// Give slices to the members of a cluster (`node work`): a file of `node cluster init`, or the
    /// address of a NATS server on this machine
    #[arg(long, value_name = "FILE|ADDRESS")]
    cluster: Option<String>,
    /// Format of the log [default: `human` on a terminal, or else `json`]
    #[arg(long, value_name = "FORMAT", value_enum)]
    log_format: Option<LogFormat>,
    /// Serve only the owner's socket, as long as it has users; only for `node mcp` and `Node.local`
    #[arg(long, hide = true)]
    for_command: bool,
}

pub const SERVE_EXAMPLES: &str = "\
Examples:
  node serve
  node serve --listen 127.0.0.1:0     # listen at any free port; the log names it
  node serve --listen localhost:7700  # listen at all addresses of a name
  node serve 2>> node.log             # log one line of JSON for each event

The node accepts modules, slices and bundles over HTTP, forwards pending bundles, and serves its
metrics at /metrics. To listen beyond this machine, it needs tokens (`node token new`), and TLS or
a proxy that does TLS. To receive files from peers, --courier-listen 0.0.0.0:7701 is enough.
SIGTERM or Ctrl-C starts a graceful shutdown; a second one ends the node at once. SIGHUP reloads the
tokens, the prices and the certificate.";

pub fn serve(args: &ServeArgs, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    // Checked before the first thread starts, because code that fails to start a thread later
    // cannot report it clearly.
    let files_max = process::raise_limit_of_files();
    let config = data_dir.config()?;
    // The user of a command waits for all that its node does.
    if config.compute.priority == GuestPriority::Low && !args.for_command {
        prioritise_server();
    }
    process::check_threads(workers() + config.capacity(None).jobs + process::THREADS_RESERVED)?;
    let log = log::start(args.log_format).context("cannot start the thread that writes the log")?;
    if args.for_command {
        stop_without_users(data_dir).context("cannot wait for the users of the node")?;
    }
    let courier = args.courier_listen.as_ref().or(config.courier.listen.as_ref());
    let courier = if args.for_command { None } else { courier };
    let wanted = ConnectionLimits {
        main: config.serve.connections_max,
        courier: if courier.is_some() { COURIER_CONNECTIONS_MAX } else { 0 },
    };
    let end = connection_limits(wanted, files_max)
        .and_then(|limits| serve_and_log(args, data_dir, courier, limits, &log));
    log.finish();
    end
}

/// Stops the node when its last user has ended, in whatever way.
fn stop_without_users(data_dir: &DataDir) -> std::io::Result<()> {
    let users = users_lock(&data_dir.state())?;
    let wait = move || {
        let _ = users.lock();
        // A new user waits until this process has ended.
        std::mem::forget(users);
        // SAFETY: the call has no preconditions.
        unsafe { libc::kill(libc::getpid(), libc::SIGTERM) }
    };
    std::thread::Builder::new().spawn(wait).map(drop)
}

/// Returns the number of threads of the runtime.
fn workers() -> usize {
    Capacity::of_this_machine().jobs
}

fn coordinator_parts(
    state: &AppState,
    signer: Arc<Signer>,
    data_dir: &DataDir,
) -> anyhow::Result<CoordinatorParts> {
    let (runner, config) = (&state.slices.runner, data_dir.config()?);
    let session = super::connect::session(data_dir);
    let (reader, verifier) = (caching_reader(&session)?, verifier(&session));
    let prices = state.prices.board.clone();
    Ok(CoordinatorParts {
        modules: runner.modules().clone(),
        store: config.cluster.store.as_ref().map(StoreAddress::open).transpose()?,
        signer,
        referee: Referee::new(runner.auditor()?, reader, verifier),
        audit_one_in: config.cluster.audit_one_in,
        expelled: data_dir.state().join("expelled"),
        results: runner.stored_results(),
        price_max: config.cluster.price_max,
        wages: MemberWages {
            price_unit: config.cluster.price_unit,
            quorum: config.cluster.quorum.map_or(1, u8::from).into(),
            market: runner.market().cloned(),
        },
        on_ask: Box::new(move |owner, price| {
            prices.record_ask(&owner.to_string(), price, system_clock());
        }),
    })
}

fn serve_and_log(
    args: &ServeArgs,
    data_dir: &DataDir,
    courier: Option<&ListenAddress>,
    limits: ConnectionLimits,
    log: &Log,
) -> anyhow::Result<ExitStatus> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(workers()).enable_all().build();
    let runtime = runtime.context("cannot start the threads that serve")?;
    {
        let _in_runtime = runtime.enter();
        signals::disregard().context("cannot handle signals")?;
    }
    let cluster = args.cluster.as_deref().map(ClusterAccess::read).transpose()?;
    let cluster_jobs = if args.cluster.is_some() { REMOTE_JOBS } else { 0 };
    let locked = data_dir.lock(&log::notice)?;
    let recompile =
        if args.for_command { locked.recompile_for_later() } else { Recompile::WhenIdle };
    let mut services = locked.open_services(cluster_jobs, recompile, log::notice)?;
    if let Some(inbox) = args.inbox.clone() {
        let reserve_bytes = services.node.config.store.reserve_bytes;
        services.courier.set_inbox(inbox, data_dir.state(), reserve_bytes);
    }
    if !args.for_command {
        services.courier.create_inbox()?;
    }
    let mut settings = services.node.config.serve.clone();
    settings.private |= args.private;
    let listen = args.listen.as_ref().unwrap_or(&settings.listen);
    let addresses = if args.for_command { Ok(Vec::new()) } else { listen.resolve() };
    let addresses = addresses.with_context(|| format!("cannot resolve the address `{listen}`"))?;
    let access = AccessSettings::read(&services.node.config, data_dir)?;
    let exposure =
        Exposure::of(&addresses, &access.tokens, access.certificate.is_some(), args.behind_proxy)?;
    let authenticator = Arc::new(Authenticator::new(access.tokens, exposure, &settings));
    authenticator.set_shop(services.node.config.market.shop.is_some());
    let tls = access.certificate.map(Tls::new).transpose()?;
    let (stop, stopping) = watch::channel(false);
    let signer = services.node.signer.clone();
    let metrics = Metrics::new(system_clock(), log.dropped(), tls.clone());
    let mut state = AppState::new(services, metrics, stopping);
    if let Some(access) = &cluster {
        let parts = coordinator_parts(&state, signer.clone(), data_dir)?;
        let cluster = runtime.block_on(Coordinator::connect(access, parts))?;
        state.slices.runner.set_cluster(cluster.clone());
        state.cluster = Some(cluster);
    }
    let end = runtime.block_on(async {
        let network = listen_at(&addresses)?;
        let courier = courier.map(|at| listen_for_courier(at, &state, signer, limits.courier));
        let courier = courier.transpose().context("cannot open the courier's listener")?;
        let socket = bind_socket(&data_dir.state()).context("cannot create the node's socket")?;
        // Handlers first: a process that reads the line `listening` may send a signal at once.
        let signals = Signals::listen()?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let bound = network.iter().map(TcpListener::local_addr).collect::<Result<Vec<_>, _>>()?;
        bound.iter().for_each(|address| tracing::info!("listening on {scheme}://{address}"));
        let for_peers = courier.iter().flat_map(|courier| &courier.network);
        let for_peers = for_peers.map(TcpListener::local_addr).collect::<Result<Vec<_>, _>>()?;
        for address in &for_peers {
            tracing::info!("receiving bundles on courier://{address}");
        }
        let modules = state.slices.runner.modules().clone();
        tokio::task::spawn_blocking(move || log::confinement(&modules));
        let reload = Arc::new(Reload {
            data_dir: data_dir.clone(),
            at_start: StartSettings::read(data_dir),
            addresses: bound,
            is_behind_proxy: args.behind_proxy,
            exposure,
            authenticator: authenticator.clone(),
            tls: tls.clone(),
            market: state.market.market.clone(),
            token_limits: state.slices.runner.modules().token_limits().clone(),
        });
        #[cfg(feature = "jemalloc")]
        crate::allocator::free_in_background();
        tokio::spawn(handle_signals(signals, stop, reload.clone()));
        let connections_max = limits.main;
        let addresses = exposure
            .identifies_by_address()
            .then(|| Addresses::new(connections_max, state.metrics.http.clone()));
        let config =
            ListenerConfig { tls: tls.map(|tls| tls.acceptor), connections_max, addresses };
        tell_manager(&[NotifyState::Ready]);
        state.tokens = Some(reload.clone());
        let reload = reload.route().merge(courier_url::route(for_peers));
        let listeners = Listeners { network, config, authenticator, courier, socket, reload };
        service::serve(state, listeners).await?;
        tracing::info!("stopped");
        Ok(ExitStatus::Done)
    });
    runtime.shutdown_timeout(LAST_THREADS);
    end
}

/// Tells the service manager a new state, if one started this process with `Type=notify`
/// (`sd_notify(3)`).
fn tell_manager(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!("cannot tell the service manager the node's state: {error}");
    }
}

fn listen_for_courier(
    at: &ListenAddress,
    state: &AppState,
    signer: Arc<Signer>,
    connections_max: u64,
) -> anyhow::Result<CourierListener> {
    let addresses = at.resolve().with_context(|| format!("cannot resolve the address `{at}`"))?;
    let config = ListenerConfig {
        tls: Some(Arc::new(server_config(signer, state.keys.keyring.clone())?).into()),
        connections_max,
        addresses: Some(Addresses::new(connections_max, state.metrics.http.clone())),
    };
    Ok(CourierListener { network: listen_at(&addresses)?, config })
}

/// Listens at each address of a family that this machine supports. With port 0, all listeners get
/// the same free port.
pub(super) fn listen_at(addresses: &[SocketAddr]) -> anyhow::Result<Vec<TcpListener>> {
    let mut listeners: Vec<TcpListener> = Vec::new();
    let mut without = None;
    for address in addresses {
        let mut address = *address;
        if let (0, Some(first)) = (address.port(), listeners.first()) {
            address.set_port(first.local_addr()?.port());
        }
        match listen(address) {
            Ok(listener) => listeners.push(listener),
            Err(error)
                if matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::Unsupported) =>
            {
                without = Some((address, error));
            }
            Err(error) => return Err(error).with_context(|| format!("cannot listen on {address}")),
        }
    }
    match without {
        Some((address, error)) if listeners.is_empty() => {
            Err(error).with_context(|| format!("cannot listen on {address}"))
        }
        _ => Ok(listeners),
    }
}

/// Returns the wanted limits on connections, reduced to what the limit of open files allows.
fn connection_limits(wanted: ConnectionLimits, files_max: u64) -> anyhow::Result<ConnectionLimits> {
    let total = process::connections_max(files_max)?;
    let courier = wanted.courier.min(total / 2);
    let there = total - courier;
    let wanted = wanted.main;
    if there < wanted {
        tracing::warn!(
            "connections are limited to {there}, not `serve.connections_max` ({wanted}): this \
            process may have {files_max} files open; raise the limit (`ulimit -Hn`)"
        );
    }
    Ok(ConnectionLimits { main: wanted.min(there), courier })
}

/// Handles signals, until the second one that ends the node.
async fn handle_signals(mut signals: Signals, stop: watch::Sender<bool>, reload: Arc<Reload>) {
    while let Some(effect) = signals.next().await {
        match effect {
            SignalEffect::End if *stop.borrow() => {
                std::process::exit(ExitStatus::Interrupted as i32)
            }
            SignalEffect::End => {
                tell_manager(&[NotifyState::Stopping]);
                stop.send_replace(true);
            }
            SignalEffect::Reload => drop(reload.clone().execute_and_log().await),
            SignalEffect::Nothing => {}
        }
    }
}
