//! `node work`.

use anyhow::Context as _;
use compute_base::process;
use compute_base::quantity::{count, counts};
use compute_cluster::{ClusterAccess, Member, MemberOffer};
use compute_interface::serve::{ListenerConfig, serve_network};
use compute_interface::settings::ListenAddress;
use compute_jobs::modules::ContentFiles;
use compute_runner::defaults::JOBS_MAX;
use compute_sandbox::prioritise_server;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::ExitStatus;
use super::serve::listen_at;
use super::serve::log::{self, LogFormat};
use super::serve::signals::{self, SignalEffect, Signals};
use crate::config::GuestPriority;
use crate::node::{DataDir, DirAccess};

/// Threads that carry messages. The guests have threads of their own.
const RUNTIME_THREADS: usize = 2;

/// Connections of probes and scrapers. The guests need the other file descriptors.
const CONNECTIONS_MAX: u64 = 64;

#[derive(clap::Args)]
pub struct WorkArgs {
    /// The cluster: a file of `node cluster invite`, or the address of a NATS server on this
    /// machine
    #[arg(long, value_name = "FILE|ADDRESS")]
    join: String,
    /// Number of slices that run at once [default: `compute.jobs` in the config, or else the number
    /// of cores]
    #[arg(long, value_name = "N", env = "NODE_JOBS")]
    #[arg(value_parser = counts::<u64>(1..=JOBS_MAX as u64))]
    jobs: Option<u64>,
    /// Price for 10^9 gas, in units that you have agreed on with the node's owner
    #[arg(long, value_name = "N", default_value = "0", value_parser = count)]
    price: u64,
    /// Serve /healthz, /readyz and /metrics here, without a token and without TLS
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<ListenAddress>,
    /// Format of the log [default: `human` on a terminal, or else `json`]
    #[arg(long, value_name = "FORMAT", value_enum)]
    log_format: Option<LogFormat>,
}

pub const WORK_EXAMPLES: &str = "\
Examples:
  nats-server -a 127.0.0.1  # a server for the cluster
  node serve --cluster nats://127.0.0.1:4222                # accept slices, give them away
  node --data-dir member work --join nats://127.0.0.1:4222  # run them
  node work --join anna.access                              # join a cluster of machines

The command needs a data directory of its own. It accepts no slices over HTTP.
SIGTERM or Ctrl-C ends it when its slices have ended; a second one ends it at once.";

pub fn work(args: &WorkArgs, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    process::raise_limit_of_files();
    let config = data_dir.config()?;
    if config.compute.priority == GuestPriority::Low {
        prioritise_server();
    }
    let jobs = args.jobs.map(|jobs| jobs as usize);
    let capacity = config.capacity(jobs);
    process::check_threads(RUNTIME_THREADS + capacity.jobs + process::THREADS_RESERVED)?;
    let log = log::start(args.log_format).context("cannot start the thread that writes the log")?;
    #[cfg(feature = "jemalloc")]
    crate::allocator::free_in_background();
    let end = work_and_log(args, data_dir, capacity.jobs);
    log.finish();
    end
}

fn work_and_log(args: &WorkArgs, data_dir: &DataDir, jobs: usize) -> anyhow::Result<ExitStatus> {
    let access = ClusterAccess::read(&args.join)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(RUNTIME_THREADS)
        .enable_all()
        .build()
        .context("cannot start the threads that carry messages")?;
    data_dir.make_private(&log::notice)?;
    let locked = data_dir.try_lock(DirAccess::Exclusive)?.with_context(|| {
        format!(
            "another process uses `{}`; give this one a directory of its own with --data-dir",
            data_dir.path().display()
        )
    })?;
    let node = locked.open_member(Some(jobs))?;
    runtime.block_on(async {
        signals::disregard().context("cannot handle signals")?;
        let mut signals = Signals::listen()?;
        let (stop, mut stopping) = watch::channel(false);
        tokio::spawn(async move {
            while let Some(effect) = signals.next().await {
                match effect {
                    SignalEffect::End if *stop.borrow() => {
                        std::process::exit(ExitStatus::Interrupted as i32)
                    }
                    SignalEffect::End => drop(stop.send_replace(true)),
                    SignalEffect::Reload | SignalEffect::Nothing => {}
                }
            }
        });
        let offer = MemberOffer { jobs, price: args.price };
        let directory = data_dir.cache().join("fetched");
        let bytes_max = node.config.modules.code_bytes_max;
        let files = ContentFiles::open(data_dir.cache(), bytes_max, node.reserve.clone());
        let listeners = args.listen.as_ref().map(listen).transpose()?.unwrap_or_default();
        let member = Member::join(&access, node.runner.clone(), offer, directory, files).await?;
        let routes = member.clone().routes();
        let config =
            ListenerConfig { tls: None, connections_max: CONNECTIONS_MAX, addresses: None };
        tracing::info!("running slices for the nodes at {}", access.servers);
        let stop = async move { drop(stopping.wait_for(|stopping| *stopping).await) };
        tokio::select! {
            ended = member.work(stop) => ended?,
            // The probes respond until the last slice has ended.
            () = serve_network(listeners, config, routes, std::future::pending()) => {}
        }
        tracing::info!("stopped");
        Ok(ExitStatus::Done)
    })
}

fn listen(at: &ListenAddress) -> anyhow::Result<Vec<TcpListener>> {
    let addresses = at.resolve().with_context(|| format!("cannot resolve the address `{at}`"))?;
    let listeners = listen_at(&addresses)?;
    for listener in &listeners {
        let address = listener.local_addr()?;
        tracing::info!("listening on http://{address}");
    }
    Ok(listeners)
}
