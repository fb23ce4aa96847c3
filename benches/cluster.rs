//! A node that gives its slices to other machines: how many a second, how long one takes, and how
//! the number grows with the machines. All processes run on this machine, with a real NATS server
//! (`nats-server`).
//!
//! Aims: 8,000 slices a second at one machine and 4,000 with a quorum of two owners, on two cores;
//! one slice alone within 8 ms, and 15 ms with a quorum; with 8 slow machines at least 0.9 of 8
//! times the slices of one, and with 16 at least 0.8; while another tenant has thousands of slices
//! waiting, a slice takes at most 3 times as long; 1,000 idle members cost at most a twentieth of a
//! core and 200 MiB; a member behind a link of 100 Mbit/s runs all of its slices of a mebibyte, at
//! 0.8 of the link's bandwidth.

#[path = "../tests/cluster/fake.rs"]
#[allow(dead_code, reason = "the tests use the rest")]
mod fake;
#[path = "../tests/cluster/line.rs"]
#[allow(dead_code, reason = "the tests use the rest")]
mod line;
#[path = "../tests/cluster/server.rs"]
#[allow(dead_code, reason = "the tests use the rest")]
mod server;

use std::num::NonZeroU8;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use compute_base::key::{Signer, random_key};
use compute_benches::Options;
use compute_cluster::{ClusterAccess, Coordinator, CoordinatorParts, MemberWages, Referee};
use compute_jobs::job::{Placement, Policy, RunOptions, RunRequest, Slice, Workload};
use compute_jobs::modules::{Modules, Quota, StoredModules};
use compute_rerun::{GuestReader, Verifier};
use compute_runner::{Capacity, ProofStore, WorkloadRunner};
use compute_sandbox::{GateLimits, Sandbox};
use compute_test_support as support;
use futures_util::{Stream, StreamExt as _, stream};
use tokio::task::JoinSet;

use self::line::Line;
use self::server::{Member, NatsServer};
use self::support::{Workplace, noise, plain_node};

/// Slices in progress at once.
const AT_ONCE: usize = 2_000;

/// A guest of some milliseconds.
const SPIN: &str = r#"(module (memory (export "memory") 1)
    (func (export "run") (result i32) (local $left i32)
        (local.set $left (i32.const 4000000))
        (loop $more
            (local.set $left (i32.sub (local.get $left) (i32.const 1)))
            (br_if $more (local.get $left)))
        (i32.const 0)))"#;

fn main() {
    let options = Options::parse();
    let is_test = options.is_test;
    let Some(server) = NatsServer::start() else { return };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    if options.selects("throughput") {
        runtime.block_on(throughput(&server, is_test));
    }
    if options.selects("scale") {
        runtime.block_on(scale(&server, is_test));
    }
    if options.selects("servers") {
        runtime.block_on(three_servers(is_test));
    }
    if options.selects("flood") {
        runtime.block_on(flood(&server, is_test));
    }
    if options.selects("line") {
        runtime.block_on(slow_line(&server, is_test));
    }
    if options.selects("idle") {
        runtime.block_on(idle(&server, is_test));
    }
}

/// A node in this process, which gives its slices to the members.
struct Front {
    runner: WorkloadRunner,
    coordinator: Arc<Coordinator>,
}

impl Front {
    async fn start(server: &NatsServer) -> Self {
        let here = Workplace::new();
        let capacity = Capacity::of_this_machine();
        let sandbox = Arc::new(Sandbox::new(capacity.guests() + 1).unwrap());
        let stored = || {
            let quota = Quota { modules_max: 10, bytes_max: 1 << 20 };
            StoredModules::new(here.path("modules"), quota)
        };
        let modules = Modules::in_process(sandbox.clone()).unwrap().with_store(stored());
        let signer = Arc::new(Signer::new(random_key().unwrap()));
        let proofs = ProofStore::open(&here.path("proofs"), 1_000_000).unwrap().store;
        let runner =
            WorkloadRunner::new(sandbox, modules, signer.clone(), Some(proofs), capacity).unwrap();
        let reader =
            GuestReader::new(Path::new(plain_node()), stored(), GateLimits::DEFAULT).unwrap();
        let verifier = Verifier::new(plain_node(), None);
        let parts = CoordinatorParts {
            modules: runner.modules().clone(),
            store: None,
            signer,
            referee: Referee::new(runner.auditor().unwrap(), reader, verifier),
            audit_one_in: 0,
            expelled: here.path("expelled"),
            results: runner.stored_results(),
            price_max: None,
            on_ask: Box::new(|_, _| {}),
            wages: MemberWages::default(),
        };
        let access = ClusterAccess::read(&server.url()).unwrap();
        let coordinator = Coordinator::connect(&access, parts).await.unwrap();
        runner.set_cluster(coordinator.clone());
        let work = coordinator.clone().work(std::future::pending());
        // Abandoned slices still store their proofs, so the directory outlives the front.
        tokio::spawn(async move {
            let _here = here;
            work.await
        });
        Self { runner, coordinator }
    }

    async fn wait_for(&self, members: usize) {
        while self.coordinator.status().members.len() != members {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Runs slices, so many at once, and returns the seconds that each took.
    async fn run(
        &self,
        workload: &Workload,
        slices: std::ops::Range<u64>,
        at_once: usize,
        placement: Placement,
    ) -> Vec<f64> {
        let options = RunOptions::default();
        let options = RunOptions { policy: Policy { placement, ..Policy::default() }, ..options };
        self.run_with(options, workload, slices, at_once).collect().await
    }

    /// Runs slices, and returns the seconds that each took when it has ended.
    fn run_with(
        &self,
        options: RunOptions,
        workload: &Workload,
        slices: std::ops::Range<u64>,
        at_once: usize,
    ) -> impl Stream<Item = f64> {
        let run = move |number: u64| {
            let slice = Slice::from_bytes(format!("{number:064}").into_bytes());
            let request = RunRequest::new(workload.clone(), slice);
            let request = RunRequest { options: options.clone(), ..request };
            let runner = self.runner.clone();
            // Each request of a client has a task of its own, which ends with the stream.
            let mut run = JoinSet::new();
            run.spawn(async move {
                let began = Instant::now();
                runner.run(request).await.unwrap();
                began.elapsed().as_secs_f64()
            });
            async move { run.join_next().await.unwrap().unwrap() }
        };
        stream::iter(slices).map(run).buffer_unordered(at_once)
    }
}

async fn throughput(server: &NatsServer, is_test: bool) {
    let count = if is_test { 500 } else { 60_000 };
    let alone = if is_test { 10 } else { 1_000 };
    println!("| slices of 64 bytes | a second, {AT_ONCE} at once | one alone, median |");
    println!("|---|---|---|");
    let quorum = Placement::Quorum(NonZeroU8::new(2).unwrap());
    let mut from = 0;
    for (name, placement, owners) in [
        ("on the node itself", Placement::Here, 0),
        ("at one machine", Placement::Anywhere, 1),
        ("at machines of two owners", quorum, 2),
    ] {
        let front = Front::start(server).await;
        let members: Vec<Member> =
            (0..owners).map(|owner| Member::of(&format!("owner-{owner}"), server)).collect();
        front.wait_for(members.len()).await;
        let workload = Workload::Transcode;
        front.run(&workload, from..from + count / 10, AT_ONCE, placement).await;
        from += count / 10;
        let began = Instant::now();
        front.run(&workload, from..from + count, AT_ONCE, placement).await;
        let rate = count as f64 / began.elapsed().as_secs_f64();
        from += count;
        let mut each = front.run(&workload, from..from + alone, 1, placement).await;
        from += alone;
        each.sort_by(f64::total_cmp);
        println!("| {name} | {rate:.0} | {:.2} ms |", each[each.len() / 2] * 1e3);
    }
}

/// Runs slices one by one. The node and the members use different ones of three servers.
async fn three_servers(is_test: bool) {
    let Some(servers) = NatsServer::start_three() else { return };
    let count = if is_test { 10 } else { 2_000 };
    println!("| three servers | one slice alone, median |");
    println!("|---|---|");
    for owners in 1..=2_u8 {
        let placement = NonZeroU8::new(owners).filter(|owners| owners.get() > 1);
        let placement = placement.map_or(Placement::Anywhere, Placement::Quorum);
        let front = Front::start(&servers[0]).await;
        let members: Vec<Member> = (1..=owners)
            .map(|owner| Member::of(&format!("owner-{owner}"), &servers[usize::from(owner)]))
            .collect();
        front.wait_for(members.len()).await;
        let mut each = front.run(&Workload::Transcode, 0..count, 1, placement).await;
        each.sort_by(f64::total_cmp);
        println!("| a quorum of {owners} | {:.2} ms |", each[each.len() / 2] * 1e3);
    }
}

/// Runs the slices of one tenant one by one, alone and while another has many.
async fn flood(server: &NatsServer, is_test: bool) {
    let count = if is_test { 10 } else { 1_000 };
    let first = count / 10;
    let front = Front::start(server).await;
    let _member = Member::join(&server.url());
    front.wait_for(1).await;
    let tenant = |name: &str| RunOptions { tenant: name.parse().unwrap(), ..RunOptions::default() };
    println!("| slices of one tenant | median | p99 |");
    println!("|---|---|---|");
    let mut from = 10_000_000;
    for name in ["alone", "with 2,000 of another tenant"] {
        let others = front.run_with(tenant("flood"), &Workload::Transcode, 0..u64::MAX, AT_ONCE);
        let own = async {
            // The first slices start the member's processes, or the flood.
            front
                .run_with(tenant("other"), &Workload::Transcode, from..from + first, 1)
                .count()
                .await;
            let own = front.run_with(
                tenant("other"),
                &Workload::Transcode,
                from + first..from + count,
                1,
            );
            own.collect::<Vec<f64>>().await
        };
        let mut each = if name == "alone" {
            own.await
        } else {
            tokio::select! { each = own => each, _ = others.count() => unreachable!() }
        };
        from += count;
        each.sort_by(f64::total_cmp);
        let at = |part: usize| each[each.len() * part / 100] * 1e3;
        println!("| {name} | {:.2} ms | {:.2} ms |", at(50), at(99));
    }
}

/// Runs slices of a mebibyte at a member behind a link of 100 Mbit/s.
async fn slow_line(server: &NatsServer, is_test: bool) {
    const BYTES_PER_SECOND: u64 = 12_500_000;
    let count = if is_test { 8 } else { 300 };
    let front = Front::start(server).await;
    let member = Member::join(&Line::slow(server.address(), BYTES_PER_SECOND).url());
    front.wait_for(1).await;
    // The node learns that the guest is quick, and makes large batches.
    let first = 20_000_000..20_000_100;
    front.run(&Workload::Transcode, first, 10, Placement::Anywhere).await;
    let (began, key) = (Instant::now(), member.public_key());
    let run = |number: u64| {
        let slice = Slice::from_bytes(noise(number, 1 << 20));
        let (runner, key) = (front.runner.clone(), key.clone());
        let request = RunRequest::new(Workload::Transcode, slice);
        let run = async move { runner.run(request).await.unwrap().result.member_proof.clone() };
        async move {
            let proof = tokio::spawn(run).await.unwrap();
            proof.is_some_and(|proof| proof.signer().to_string() == key)
        }
    };
    let there = stream::iter(0..count).map(run).buffer_unordered(256);
    let there = there.filter(|is_there| std::future::ready(*is_there)).count().await;
    let pace = (there << 20) as f64 / began.elapsed().as_secs_f64() / BYTES_PER_SECOND as f64;
    println!("| slices of 1 MiB over 100 Mbit/s | at the member | part of the link's bandwidth |");
    println!("|---|---|---|");
    println!("| {count} | {there} | {pace:.2} |");
}

/// Measures what a node and the server need for members without work. Each has a connection.
async fn idle(server: &NatsServer, is_test: bool) {
    let (count, seconds) = if is_test { (20, 1) } else { (1_000, 20) };
    let node = server::serve(&Workplace::new(), &server.url());
    let beat = fake::beat(random_key().unwrap().public());
    let mut members = Vec::new();
    for number in 0..count {
        let member = async_nats::connect(server.url()).await.unwrap();
        let (beat, subject) =
            (beat.clone(), format!("cluster.beat.owner-{}.{number}", number % 50));
        members.push(tokio::spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_secs(6));
            loop {
                ticks.tick().await;
                member.publish(subject.clone(), beat.clone().into()).await.unwrap();
            }
        }));
    }
    tokio::task::block_in_place(|| server::wait_for_members(&node, count));
    println!("| {count} idle members | CPU time | memory |");
    println!("|---|---|---|");
    let processes = [("node", node.child.id()), ("server", server.id())];
    let before = processes.map(|(_, id)| ticks_of(id));
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    for ((name, id), before) in processes.into_iter().zip(before) {
        let part = (ticks_of(id) - before) as f64 / seconds as f64;
        println!("| {name} | {part:.1} % of a core | {} MiB |", memory_of(id) >> 20);
    }
    members.iter().for_each(tokio::task::JoinHandle::abort);
}

/// Returns the CPU time of a process in hundredths of a second, by the fields 14 and 15 of
/// `stat` in proc(5).
fn ticks_of(process: u32) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    let behind_name = stat.rsplit(") ").next().unwrap();
    behind_name.split(' ').skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum()
}

/// Returns the resident memory of a process in bytes.
fn memory_of(process: u32) -> u64 {
    let pages = std::fs::read_to_string(format!("/proc/{process}/statm")).unwrap();
    pages.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * rustix::param::page_size() as u64
}

/// Runs members that have a twentieth of a core each.
async fn scale(server: &NatsServer, is_test: bool) {
    let seconds = if is_test { 0.5 } else { 10.0 };
    println!("| slow machines | slices a second | part of the ideal |");
    println!("|---|---|---|");
    let workload = Workload::from_module(SPIN.as_bytes()).unwrap();
    let (mut one, mut from) = (0.0, 0);
    for count in if is_test { vec![1, 2] } else { vec![1, 2, 4, 8, 16] } {
        let front = Front::start(server).await;
        let members: Vec<Member> = (0..count).map(|_| Member::join(&server.url())).collect();
        front.wait_for(count).await;
        // Each member gets and compiles the module before it is slowed down.
        front.run(&workload, from..from + 20 * count as u64, 4 * count, Placement::Anywhere).await;
        from += 20 * count as u64;
        let slow: Option<Vec<SlowGroup>> =
            members.iter().map(|member| SlowGroup::of(member.id())).collect();
        if slow.is_none() {
            println!("not measured: this user cannot limit the CPU time of a group");
            return;
        }
        let (began, mut ended) = (Instant::now(), 0);
        let mut runs = std::pin::pin!(
            stream::iter(from..)
                .map(|number| front.run(&workload, number..number + 1, 1, Placement::Anywhere))
                .buffer_unordered(8 * count)
        );
        while began.elapsed().as_secs_f64() < seconds {
            runs.next().await;
            ended += 1;
        }
        let rate = f64::from(ended) / began.elapsed().as_secs_f64();
        from += 1_000_000;
        drop(members);
        one = if count == 1 { rate } else { one };
        println!("| {count} | {rate:.1} | {:.2} |", rate / one / count as f64);
    }
}

/// A control group that has a twentieth of one core. It is removed on drop, when its processes have
/// ended.
struct SlowGroup(PathBuf);

impl SlowGroup {
    /// Moves a process and its children into a new group. Those that start later belong to it too.
    fn of(process: u32) -> Option<Self> {
        let name = format!("slow-{process}");
        let (first, second) = ("/sys/fs/cgroup/cpu", "/sys/fs/cgroup");
        let (group, limits) = if Path::new(first).join("cpu.cfs_quota_us").exists() {
            let limits = vec![("cpu.cfs_period_us", "100000"), ("cpu.cfs_quota_us", "5000")];
            (Self(Path::new(first).join(name)), limits)
        } else {
            (Self(Path::new(second).join(name)), vec![("cpu.max", "5000 100000")])
        };
        std::fs::create_dir(&group.0).ok()?;
        for (file, value) in limits {
            std::fs::write(group.0.join(file), value).ok()?;
        }
        for process in processes_of(process) {
            // The process may have ended.
            let _ = std::fs::write(group.0.join("cgroup.procs"), process);
        }
        Some(group)
    }
}

/// Returns the ids of a process and of all that it has started, by the fourth field of `stat` in
/// proc(5).
fn processes_of(first: u32) -> Vec<String> {
    let parent = |id: &str| {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
        let behind_name = stat.rsplit(") ").next().unwrap_or_default();
        behind_name.split(' ').nth(1).unwrap_or_default().to_owned()
    };
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let all: Vec<String> =
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    let mut found = vec![first.to_string()];
    let mut next = 0;
    while next < found.len() {
        let children = all.iter().filter(|id| parent(id) == found[next]).cloned();
        let children: Vec<String> = children.collect();
        found.extend(children);
        next += 1;
    }
    found
}

impl Drop for SlowGroup {
    fn drop(&mut self) {
        let began = Instant::now();
        while std::fs::remove_dir(&self.0).is_err() && began.elapsed() < Duration::from_secs(2) {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
