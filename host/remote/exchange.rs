use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use axum::body::{Body, Bytes};
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, Request, Response};
use compute_interface::client::{ApiError, NodeClient};
use compute_interface::negotiate::{BYTES, CERTIFICATE, JSON, PROOF};
use compute_jobs::job::built_in;
use compute_jobs::modules::StoredModules;
use compute_market::{COST_MAX, Money, SLICE_COST, ShowAccount};
use compute_proof::{CERTIFICATE_BYTES_MAX, PROOF_BYTES_MAX, SliceProof};
use compute_runner::CacheSource;
use compute_runner::policy_warning::PolicyWarning;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;

use crate::check;
use crate::payer::{OpenOrder, OrderGuard, Payer, Purchase};
use crate::request::RemoteJob;
use crate::retries::{Retries, code_of, is_interruption, retried};
use crate::seller::Seller;
use crate::uploads::RemoteContents;

/// Longest response with a proof and a log.
const RUN_BYTES_MAX: usize = 16 << 20;

/// Duration of an attempt from which its end is a proxy's timeout, and not a failure of the remote.
const LONG_ATTEMPT: Duration = Duration::from_secs(1);

/// Time for which an order is repeated while the remote claims to work on it. After a day, its key
/// expires, and a repeat would be charged again.
const REPEAT_WITHIN: Duration = Duration::from_hours(23);

/// The requests of one command to its seller.
pub struct SellerSession {
    pub seller: Seller,
    /// `None` if the token pays nothing.
    pub payer: Option<Payer>,
    pub contents: RemoteContents,
}

/// The fields of the response to a run, beside the proof.
#[derive(Deserialize)]
pub struct RunRemarks {
    pub source: CacheSource,
    #[serde(default)]
    pub log: String,
    #[serde(skip)]
    pub purchase: Option<Purchase>,
}

/// The error of a response that has failed a check.
#[derive(Debug)]
pub struct FalseResponse(pub String);

impl fmt::Display for FalseResponse {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// A request that runs a job.
#[derive(Clone, Copy)]
struct JobPost<'a> {
    job: &'a RemoteJob,
    stored: &'a StoredModules,
    accept: &'static str,
    bytes_max: usize,
}

impl SellerSession {
    /// Runs a job, and returns its checked proof.
    pub async fn run(
        &self,
        job: &RemoteJob,
        stored: &StoredModules,
    ) -> anyhow::Result<(SliceProof, RunRemarks)> {
        let post = JobPost { job, stored, accept: JSON, bytes_max: RUN_BYTES_MAX };
        let (body, order) = self.order(post, None).await?;
        let read = || {
            let mut body: Value = serde_json::from_slice(&body)?;
            let remarks = RunRemarks::deserialize(&body)?;
            body.as_object_mut().and_then(|body| body.remove("log"));
            let proof = SliceProof::from_json(body.to_string().as_bytes())?;
            check::proof(&proof, job, &self.seller.node.key)?;
            anyhow::Ok((proof, remarks))
        };
        let read = read();
        let purchase = self.close(order, read.as_ref().ok().map(|(proof, _)| proof))?;
        let (proof, remarks) = read.with_context(|| self.rejection())?;
        Ok((proof, RunRemarks { purchase, ..remarks }))
    }

    /// Returns the checked output of a run. Sends the job again if the remote has evicted it.
    pub async fn output(
        &self,
        job: &RemoteJob,
        proof: &SliceProof,
        purchase: Option<&Purchase>,
        stored: &StoredModules,
    ) -> anyhow::Result<Vec<u8>> {
        let path = format!("/v1/runs/{}/output", encoded_id(proof));
        let bytes_max = usize::try_from(proof.output().bytes)?;
        let job = &RemoteJob { no_cache: false, stream: None, ..job.clone() };
        let (output, order) = match self.get(&path, BYTES, bytes_max).await {
            Err(error) if matches!(code_of(&error), Some("output_gone" | "no_such_task")) => {
                self.order(JobPost { job, stored, accept: BYTES, bytes_max }, purchase).await?
            }
            output => (output?, None),
        };
        self.close(order, Some(proof))?;
        check::output(&output, proof).with_context(|| self.rejection())?;
        Ok(output.into())
    }

    pub async fn certificate(&self, proof: &SliceProof, quorum: u8) -> anyhow::Result<Vec<u8>> {
        let path = format!("/v1/proofs/{}", encoded_id(proof));
        let bytes = self.get(&path, CERTIFICATE, CERTIFICATE_BYTES_MAX).await?;
        check::certificate(&bytes, proof, quorum).with_context(|| self.rejection())?;
        Ok(bytes.into())
    }

    async fn get(&self, path: &str, accept: &str, bytes_max: usize) -> anyhow::Result<Bytes> {
        let api = &self.seller.api;
        retried(|| async {
            let request = Request::get(path).header(ACCEPT, accept).body(Body::empty())?;
            Ok(api.bytes(api.send(request).await?, bytes_max).await?)
        })
        .await
    }

    /// Sends a job until its response arrives. `earlier` is the order that has paid for its result.
    /// The caller closes the returned order.
    async fn order(
        &self,
        post: JobPost<'_>,
        earlier: Option<&Purchase>,
    ) -> anyhow::Result<(Bytes, Option<OpenOrder<'_>>)> {
        let Some(payer) = &self.payer else {
            // The remote may begin to charge during the command.
            let free = || HeaderMap::from_iter([(COST_MAX, 0.into())]);
            return Ok((retried(|| async { self.send(post, free()).await.0 }).await?, None));
        };
        let job = &post.job.expected;
        let mut needs_all = false;
        loop {
            let mut order =
                retried(|| payer.open(&self.seller.api, post.job, needs_all, earlier)).await?;
            let was_all = order.cap.is_all();
            let cancel = OrderGuard::new(&self.seller.api, &order);
            let (sent, cost) = self.repeat(payer, post, || payer.headers(&order, job)).await;
            cancel.disarm();
            order.stated = cost;
            let error = match sent {
                Ok(body) => return Ok((body, Some(order))),
                Err(error) => error,
            };
            self.close(Some(order), None)?;
            match code_of(&error) {
                Some("no_funds") => *payer.budget.no_funds.lock() = Some(error.to_string()),
                Some("cost_max") if was_all => bail!(payer.cap_is_spent()),
                Some("cost_max" | "order_stopped") if !was_all => {
                    needs_all = true;
                    continue;
                }
                _ => {}
            }
            return Err(error);
        }
    }

    /// Repeats the request of one order. Returns its end, and the order's stated cost.
    async fn repeat(
        &self,
        payer: &Payer,
        post: JobPost<'_>,
        headers: impl Fn() -> anyhow::Result<HeaderMap>,
    ) -> (anyhow::Result<Bytes>, Option<Money>) {
        let mut retries = Retries::default();
        let mut cost = Some(Money::ZERO);
        let ordered = Instant::now();
        loop {
            let began = Instant::now();
            let (sent, stated) = match headers() {
                Ok(headers) => self.send(post, headers).await,
                Err(error) => (Err(error), None),
            };
            let is_interrupted = sent.as_ref().is_err_and(is_interruption);
            cost = stated.or(cost.filter(|_| sent.is_err() && !is_interrupted));
            let mut error = match sent {
                Err(error) => error,
                sent => return (sent, cost),
            };
            let may_go_on = began.elapsed() >= LONG_ATTEMPT && ordered.elapsed() < REPEAT_WITHIN;
            if is_interrupted && may_go_on && self.is_working().await {
                retries = Retries::default();
            }
            if code_of(&error) == Some("price_list_changed") {
                error = payer.renew_prices(&self.seller).await.err().unwrap_or(error);
            }
            if let Err(error) = retries.after(error).await {
                return (Err(error), cost);
            }
        }
    }

    /// Returns whether a run of the account goes on.
    async fn is_working(&self) -> bool {
        let account = self.seller.api.call(&ShowAccount { account: None }).await;
        account.is_ok_and(|account| account.held > Money::ZERO)
    }

    /// Sends a job, and handles what the remote lacks. Returns the body and the stated cost.
    async fn send(
        &self,
        post: JobPost<'_>,
        headers: HeaderMap,
    ) -> (anyhow::Result<Bytes>, Option<Money>) {
        let (mut sent, mut cost) = self.send_once(post, headers.clone()).await;
        if sent.as_ref().err().and_then(code_of) == Some("no_such_module")
            && let Some(workload) = built_in(&post.job.expected.module)
        {
            (sent, cost) = match self.contents.add_workload(&self.seller, workload).await {
                Ok(()) => self.send_once(post, headers).await,
                Err(error) => (Err(error), cost),
            };
        }
        if sent.as_ref().err().and_then(code_of) == Some("no_such_asset") {
            self.contents.forget().await;
        }
        (sent, cost)
    }

    /// Sends a job once, after its module and its assets.
    async fn send_once(
        &self,
        JobPost { job, stored, accept, bytes_max }: JobPost<'_>,
        headers: HeaderMap,
    ) -> (anyhow::Result<Bytes>, Option<Money>) {
        let Seller { api, node, .. } = &self.seller;
        let mut cost = None;
        let send = async {
            self.contents.complete(api, &job.spec, stored).await?;
            let mut request = job.request(accept).await?;
            request.headers_mut().extend(headers);
            let response = node.send(request).await.map_err(ApiError::from)?;
            cost = cost_of(&response);
            PolicyWarning::from_headers(response.headers()).iter().for_each(PolicyWarning::print);
            anyhow::Ok(api.bytes(api.accepted(response).await?, bytes_max).await?)
        };
        (send.await, cost)
    }

    /// Ends a paid order, with its checked proof if it has got one.
    fn close(
        &self,
        order: Option<OpenOrder<'_>>,
        proof: Option<&SliceProof>,
    ) -> anyhow::Result<Option<Purchase>> {
        let Some((payer, order)) = self.payer.as_ref().zip(order) else { return Ok(None) };
        let purchase = match proof {
            Some(proof) => payer.record(order, proof).map(Some),
            None => payer.close(order).map(|()| None),
        };
        purchase.with_context(|| self.rejection())
    }

    fn rejection(&self) -> FalseResponse {
        FalseResponse(format!("the response of the remote `{}` is rejected", self.seller.node.name))
    }
}

fn cost_of(response: &Response<Body>) -> Option<Money> {
    response.headers().get(SLICE_COST)?.to_str().ok()?.parse().ok()
}

fn encoded_id(proof: &SliceProof) -> String {
    utf8_percent_encode(proof.slice_id().as_str(), NON_ALPHANUMERIC).to_string()
}

/// Fetches the proof of the member that ran the job of `proof`; `None` if the node ran it.
pub async fn member_proof(
    api: &NodeClient,
    proof: &SliceProof,
) -> anyhow::Result<Option<SliceProof>> {
    let request = |query: &str| {
        let path = format!("/v1/proofs/{}{query}", encoded_id(proof));
        Request::get(path).header(ACCEPT, PROOF).body(Body::empty())
    };
    let response = match api.send(request("?member=true")?).await {
        Err(ApiError::Refused(problem)) if problem.code == "no_member_proof" => return Ok(None),
        response => response?,
    };
    let found = SliceProof::from_bytes(&api.bytes(response, PROOF_BYTES_MAX).await?)?;
    ensure!(found.claim() == proof.claim(), "the node has another result under this slice id");
    // The node may have rotated its key since it signed `proof`.
    let response = api.send(request("")?).await?;
    let current = SliceProof::from_bytes(&api.bytes(response, PROOF_BYTES_MAX).await?)?;
    ensure!(
        ![proof.signer(), current.signer()].contains(&found.signer()),
        "the answer has the same signer as the result; upgrade the node, or let its proxy pass on \
        `member=true`"
    );
    Ok(Some(found))
}
