//! `RemoteOrder`: all that one command buys, from the choice of the seller to the last line.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, bail, ensure};
use axum::http::HeaderMap;
use compute_interface::client::{BlockingClient, NodeClient, runtime};
use compute_interface::remote::RemoteNode;
use compute_interface::terminal::{print_error, print_one};
use compute_market::Money;
use compute_prices::PriceBoard;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::json;

use crate::board::above_the_band;
use crate::budget::CostTotals;
use crate::estimate::WorkSample;
use crate::exchange::SellerSession;
use crate::local::LocalParts;
use crate::local_names::LocalName;
use crate::options::RemoteOptions;
use crate::payer::Payer;
use crate::runner::SellerRunner;
use crate::sample::SampleSize;
use crate::seller::Seller;

/// Requests in parallel without `--jobs`: enough for the transfers to overlap the runs of a small
/// server.
const PARALLEL: usize = 8;

pub struct RemoteOrder {
    options: RemoteOptions,
    /// The remotes of `--on`: at least one.
    nodes: Vec<Arc<RemoteNode>>,
    local: Arc<LocalParts>,
    board: Mutex<Option<PriceBoard>>,
    local_names: Mutex<Vec<LocalName>>,
    runner: OnceLock<Arc<SellerRunner>>,
}

impl RemoteOrder {
    /// Reads the records of the remotes. Sends nothing yet. `board` reads the price board.
    pub fn new(
        options: RemoteOptions,
        local: LocalParts,
        board: impl FnOnce() -> Option<PriceBoard>,
    ) -> anyhow::Result<Self> {
        ensure!(!options.on.is_empty(), "--on needs the name of a remote");
        let open = |name: &_| {
            let record = local.remotes().record(name)?;
            anyhow::Ok(Arc::new(RemoteNode::new(name.clone(), &record)?))
        };
        let nodes = options.on.iter().map(open).collect::<Result<_, _>>()?;
        let (unread, local_names, runner) = Default::default();
        let order =
            Self { options, nodes, local: Arc::new(local), board: unread, local_names, runner };
        *order.board.lock() = order.needs_sample().then(board).flatten();
        Ok(order)
    }

    /// Returns the API of the first remote.
    pub fn api(&self) -> anyhow::Result<BlockingClient> {
        let client = NodeClient::Remote(self.nodes[0].clone());
        Ok(BlockingClient { runtime: runtime()?, client })
    }

    /// Makes the order fail before its first job if a remote has something else under this name.
    pub fn require_same(&self, name: LocalName) {
        self.local_names.lock().push(name);
    }

    pub const fn is_quote(&self) -> bool {
        self.options.quote
    }

    /// Returns whether costs must be estimated: for a quote, or to compare sellers.
    pub fn needs_sample(&self) -> bool {
        self.options.quote || self.nodes.len() > 1
    }

    /// Prints the estimated cost on each seller, the lowest first.
    pub async fn quote(&self, sample: &WorkSample, json: bool) -> anyhow::Result<()> {
        for seller in self.sellers(Some(sample)).await? {
            let (name, cost, files) = (&seller.node.name, seller.estimate(sample), sample.files);
            let unit = seller.terms.as_ref().map(|terms| terms.unit());
            let object = json!({ "remote": name, "cost": cost, "unit": unit, "files": files });
            print_one(json, &object, &format!("{name}: {}", seller.quote(sample)))?;
            self.compare_with_board(&seller, sample);
        }
        Ok(())
    }

    /// Opens the runner for steps, whose number is not known beforehand.
    pub async fn open_for_steps(
        &self,
        sample: Option<&WorkSample>,
        jobs: Option<usize>,
    ) -> anyhow::Result<Arc<SellerRunner>> {
        ensure!(
            !matches!(self.options.audit, Some(SampleSize::Count(_))),
            "the number of jobs is not known, so the audit needs a share of them, such as --audit 5%"
        );
        self.open(sample, jobs).await
    }

    /// Opens the runner on the seller that is cheapest for `sample`.
    pub async fn open(
        &self,
        sample: Option<&WorkSample>,
        jobs: Option<usize>,
    ) -> anyhow::Result<Arc<SellerRunner>> {
        let mut others = self.sellers(sample).await?;
        let funded = others.iter().position(|it| sample.is_none_or(|work| !it.lacks_funds(work)));
        for poor in others.drain(..funded.unwrap_or(0)) {
            let name = &poor.node.name;
            print_error("skipped", &format_args!("your balance on `{name}` is below the estimate"));
        }
        let seller = others.remove(0);
        let (name, parallel) = (&seller.node.name, jobs.unwrap_or(PARALLEL));
        if let Some(sample) = sample {
            let rank = if others.is_empty() { "the only one left" } else { "the cheapest" };
            let mut choice = format!("running on `{name}`, {rank}: {}", seller.quote(sample));
            for other in &others {
                choice += &format!("; `{}`: {}", other.node.name, other.quote(sample));
            }
            print_error("note", &choice);
            self.compare_with_board(&seller, sample);
        }
        let payer = match (seller.terms.clone(), self.options.cost_max) {
            (Some(terms), Some(cost_max)) => {
                Some(Payer::new(&seller, terms, cost_max, parallel, &self.local.state)?)
            }
            (Some(terms), None) => bail!(
                "the remote `{name}` charges in {}; limit the cost of this command with \
                --cost-max, which --quote helps to choose",
                terms.unit()
            ),
            (None, _) => None,
        };
        let session = SellerSession { seller, payer, contents: Default::default() };
        let runner = SellerRunner::new(session, self.local.clone(), self.options.audit, parallel);
        sample.iter().for_each(|sample| runner.expect(sample));
        Ok(self.runner.get_or_init(|| Arc::new(runner)).clone())
    }

    /// Sends one request that makes the remote run jobs of its own choice. `send` gets the headers
    /// that cap their cost, if it charges.
    pub async fn order_series<T>(
        &self,
        cost_max: Option<Money>,
        send: impl AsyncFnOnce(HeaderMap) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let seller = self.sellers(None).await?.remove(0);
        let Some(terms) = seller.terms.clone() else { return send(HeaderMap::new()).await };
        let (name, unit) = (&seller.node.name, terms.unit());
        let cost_max = cost_max.with_context(|| {
            format!("the remote `{name}` charges in {unit}; limit the cost with --cost-max")
        })?;
        let payer = Payer::new(&seller, terms, cost_max, 1, &self.local.state)?;
        let sent = payer.order_series(&seller.api, send).await;
        let ended = payer.end(&seller.api).await;
        print_cost(&payer, &seller);
        ended.and(sent)
    }

    /// Cancels what still runs, and prints the audits and the cost, however the command has ended.
    pub fn end(&self) -> anyhow::Result<()> {
        let Some(runner) = self.runner.get() else { return Ok(()) };
        if self.options.audit.is_some() {
            let count = runner.audited.load(Ordering::Relaxed);
            print_error("audit", &format_args!("{count} of the jobs ran again here, and agree"));
        }
        let SellerSession { seller, payer: Some(payer), .. } = &runner.session else {
            return Ok(());
        };
        let ended = runtime()?.block_on(payer.end(&seller.api));
        print_cost(payer, seller);
        ended
    }

    /// Returns at least one seller, the cheapest first.
    async fn sellers(&self, sample: Option<&WorkSample>) -> anyhow::Result<Vec<Seller>> {
        let sellers = self.connect(sample).await?;
        let names = self.local_names.lock().clone();
        for seller in &sellers {
            for name in &names {
                name.check(seller).await?;
            }
        }
        Ok(sellers)
    }

    /// Of several sellers, skips those that fail.
    async fn connect(&self, sample: Option<&WorkSample>) -> anyhow::Result<Vec<Seller>> {
        if let [only] = self.nodes.as_slice() {
            self.check_record(only)?;
            return Ok(vec![Seller::connect(only.clone()).await?]);
        }
        let connect = async |node: &Arc<RemoteNode>| {
            self.check_record(node)?;
            Seller::connect(node.clone()).await
        };
        let skip = |error: anyhow::Error| print_error("skipped", &format_args!("{error:#}"));
        let sellers = join_all(self.nodes.iter().map(connect)).await.into_iter();
        let mut sellers: Vec<Seller> = sellers.filter_map(|it| it.map_err(skip).ok()).collect();
        sellers.first().context("none of the remotes can be used")?;
        let mut units = sellers.iter().filter_map(|it| Some(it.terms.as_ref()?.unit()));
        if let Some(one) = units.next()
            && let Some(other) = units.find(|other| *other != one)
        {
            bail!("prices in {one} and in {other} cannot be compared; name remotes of one unit");
        }
        sellers.sort_by_key(|seller| sample.map(|sample| seller.estimate(sample)));
        Ok(sellers)
    }

    fn compare_with_board(&self, seller: &Seller, sample: &WorkSample) {
        let mut board = self.board.lock();
        if let Some(warning) = board.as_mut().and_then(|it| above_the_band(it, seller, sample)) {
            print_error("warning", &warning);
        }
    }

    fn check_record(&self, node: &RemoteNode) -> anyhow::Result<()> {
        let evidence = self.local.remotes().evidence_against(&node.key);
        let (name, path) = (&node.name, evidence.display());
        ensure!(
            !evidence.exists(),
            "an audit has refuted the remote `{name}`; to use it all the same, move the evidence \
            `{path}` to another directory"
        );
        Ok(())
    }
}

fn print_cost(payer: &Payer, seller: &Seller) {
    let CostTotals { spent, open, unconfirmed, .. } = payer.budget.totals();
    let mut line = format!("{spent} {} on `{}`", payer.terms.unit(), seller.node.name);
    if open > Money::ZERO {
        line += &format!(", and at most {open} for interrupted runs");
    }
    if unconfirmed > Money::ZERO {
        line += &format!(", and at most {unconfirmed} that only a statement can rule out");
    }
    print_error("cost", &line);
}
