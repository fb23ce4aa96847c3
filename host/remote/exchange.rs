use std::time::Duration;

use anyhow::{Context as _, bail};
use axum::body::{Body, Bytes};
use axum::http::header::ACCEPT;
use axum::http::{Request, Response, StatusCode};
use compute_interface::client::ApiError;
use compute_interface::negotiate::{BYTES, CERTIFICATE, JSON};
use compute_interface::terminal::print_error;
use compute_market::{COST_MAX, Money, PRICE_LIST, SLICE_COST};
use compute_proof::{CERTIFICATE_BYTES_MAX, SliceProof};
use compute_slices::job::built_in;
use compute_slices::modules::StoredModules;
use compute_slices::runner::CacheSource;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;

use crate::budget::CostBudget;
use crate::check;
use crate::request::RemoteJob;
use crate::seller::Seller;
use crate::uploads::RemoteContents;

/// Retries of a request. Their delays double up to the longest, and add up to about a minute: time
/// for a restart of the remote.
const RETRIES_MAX: u32 = 10;
const FIRST_DELAY: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(10);

/// The retry from which the user is told.
const FIRST_NOTED_RETRY: u32 = 3;

/// Codes of refusals that end by themselves, or by an upload.
const TRANSIENT: [&str; 4] = ["busy", "too_many_requests", "stopping", "no_such_asset"];

/// The requests of one command to its seller.
pub struct SellerSession {
    pub seller: Seller,
    /// `None` if the token pays nothing.
    pub budget: Option<CostBudget>,
    pub contents: RemoteContents,
}

/// The fields of the response to a run, beside the proof.
#[derive(Deserialize)]
pub struct RunRemarks {
    pub source: CacheSource,
    #[serde(default)]
    pub log: String,
}

impl SellerSession {
    /// Runs a job, and returns its checked proof.
    pub async fn run(
        &self,
        job: &RemoteJob,
        stored: &StoredModules,
    ) -> anyhow::Result<(SliceProof, RunRemarks)> {
        let (mut body, cost) = self
            .retried(|| async {
                let (response, cost) = self.post(job, JSON, stored).await?;
                Ok((self.seller.api.json::<Value>(response).await?, cost))
            })
            .await?;
        let mut read = || {
            let remarks = RunRemarks::deserialize(&body)?;
            body.as_object_mut().and_then(|body| body.remove("log"));
            let proof = SliceProof::from_json(body.to_string().as_bytes())?;
            check::proof(&proof, job, &self.seller.node.key)?;
            self.check_cost(&proof, cost)?;
            anyhow::Ok((proof, remarks))
        };
        read().with_context(|| self.rejection())
    }

    /// Returns the checked output of a run. Sends the job again if the remote has evicted it.
    pub async fn output(
        &self,
        job: &RemoteJob,
        proof: &SliceProof,
        stored: &StoredModules,
    ) -> anyhow::Result<Vec<u8>> {
        let path = format!("/v1/slices/{}/output", encoded_id(proof));
        let bytes_max = usize::try_from(proof.output().bytes)?;
        let job = &RemoteJob { no_cache: false, ..job.clone() };
        let (output, cost) = match self.get(&path, BYTES, bytes_max).await {
            Err(error) if matches!(code_of(&error), Some("output_gone" | "no_such_task")) => {
                let again = || async {
                    let (response, cost) = self.post(job, BYTES, stored).await?;
                    Ok((self.seller.api.bytes(response, bytes_max).await?, cost))
                };
                self.retried(again).await?
            }
            output => (output?, None),
        };
        let checked = check::output(&output, proof).and_then(|()| self.check_cost(proof, cost));
        checked.with_context(|| self.rejection())?;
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
        self.retried(|| async {
            let request = Request::get(path).header(ACCEPT, accept).body(Body::empty())?;
            Ok(api.bytes(api.send(request).await?, bytes_max).await?)
        })
        .await
    }

    /// Sends a job, after its module and its assets. Returns the response and its stated cost.
    async fn post(
        &self,
        job: &RemoteJob,
        accept: &'static str,
        stored: &StoredModules,
    ) -> anyhow::Result<(Response<Body>, Option<Money>)> {
        let Seller { api, node, .. } = &self.seller;
        self.contents.complete(api, &job.spec, stored).await?;
        let posted = match &self.budget {
            Some(budget) => self.post_within(budget, job, accept).await,
            None => {
                let mut request = job.request(accept).await?;
                // The remote may begin to charge during the command.
                request.headers_mut().insert(COST_MAX, 0.into());
                api.send(request).await.map(|response| (response, None)).map_err(Into::into)
            }
        };
        match (posted.as_ref().err().and_then(code_of), built_in(&job.expected.module)) {
            (Some("no_such_asset"), _) => self.contents.forget().await,
            (Some("no_such_module"), Some(workload)) => bail!(
                "the remote `{}` has another version of the workload `{}`; use the same release",
                node.name,
                workload.name
            ),
            _ => {}
        }
        posted
    }

    async fn post_within(
        &self,
        budget: &CostBudget,
        job: &RemoteJob,
        accept: &'static str,
    ) -> anyhow::Result<(Response<Body>, Option<Money>)> {
        let Seller { api, node, .. } = &self.seller;
        let mut cap = budget.reserve(api, &job.expected).await?;
        loop {
            if let Some(refusal) = budget.no_funds.get() {
                budget.settle(cap, Money::ZERO)?;
                bail!("{refusal}");
            }
            let mut request = job.request(accept).await?;
            let headers = request.headers_mut();
            headers.insert(COST_MAX, cap.amount.to_string().try_into()?);
            headers.insert(PRICE_LIST, budget.prices().digest().to_string().try_into()?);
            let response = node.send(request).await.map_err(ApiError::from)?;
            let (cost, was_all) = (cost_of(&response), cap.is_all());
            let response = api.accepted(response).await;
            if let Err(ApiError::Refused(problem)) = &response
                && problem.code == "no_funds"
            {
                budget.no_funds.get_or_init(|| problem.detail.clone());
            }
            match cost {
                Some(cost) => budget.settle(cap, cost).with_context(|| self.rejection())?,
                None => drop(cap),
            }
            match response {
                Err(ApiError::Refused(problem)) if problem.code == "cost_max" && was_all => {
                    let (cap, unit) = (budget.cost_max, &budget.prices().unit);
                    bail!(
                        "--cost-max {cap} {unit} is not enough; repeat the command with a higher \
                        cap, and finished jobs are not computed again"
                    );
                }
                Err(ApiError::Refused(problem)) if problem.code == "cost_max" => {}
                response => return Ok((response?, cost)),
            }
            cap = budget.reserve_all(api).await?;
        }
    }

    /// Repeats a request while it fails for a reason that passes.
    async fn retried<T, F>(&self, attempt: impl Fn() -> F) -> anyhow::Result<T>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        for retry in 0..RETRIES_MAX {
            match attempt().await {
                Err(error) if is_transient(&error) => {
                    if retry == FIRST_NOTED_RETRY {
                        print_error("note", &format_args!("{error}; retrying for a minute"));
                    }
                }
                end => return end,
            }
            tokio::time::sleep(DELAY_MAX.min(FIRST_DELAY * (1 << retry))).await;
        }
        attempt().await
    }

    fn check_cost(&self, proof: &SliceProof, cost: Option<Money>) -> anyhow::Result<()> {
        self.budget.as_ref().map_or(Ok(()), |budget| budget.check(proof.claim(), cost))
    }

    fn rejection(&self) -> String {
        format!("the response of the remote `{}` is rejected", self.seller.node.name)
    }
}

/// Returns the code of the remote's refusal, if that is the error.
pub fn code_of(error: &anyhow::Error) -> Option<&str> {
    match error.downcast_ref() {
        Some(ApiError::Refused(problem)) => Some(&problem.code),
        _ => None,
    }
}

fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(ApiError::Unreachable(_)) => true,
        // A proxy responds for a node that is down.
        Some(ApiError::NotANode(_, status)) => {
            [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE].contains(status)
        }
        _ => code_of(error).is_some_and(|code| TRANSIENT.contains(&code)),
    }
}

/// Returns the cost of a request, if its response shows it. A request that is refused before its
/// run is free.
fn cost_of(response: &Response<Body>) -> Option<Money> {
    let status = response.status();
    let is_free = status.is_client_error() && status != StatusCode::PAYMENT_REQUIRED;
    match response.headers().get(SLICE_COST) {
        Some(cost) => cost.to_str().ok()?.parse().ok(),
        None => is_free.then_some(Money::ZERO),
    }
}

fn encoded_id(proof: &SliceProof) -> String {
    utf8_percent_encode(proof.slice_id().as_str(), NON_ALPHANUMERIC).to_string()
}
