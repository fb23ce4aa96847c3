//! The web UI's section about the cluster: members, waiting slices, and earnings.

use compute_interface::figures::{count, counted, long};
use compute_interface::problem::HttpProblem;
use maud::{Markup, html};

use super::{ClusterService, Coordinator};
use crate::runner::{Earnings, WorkloadRunner};

impl ClusterService {
    /// Renders the section.
    pub fn page(&self) -> Result<Markup, HttpProblem> {
        render(self.cluster.as_deref(), &self.runner)
    }
}

fn render(cluster: Option<&Coordinator>, runner: &WorkloadRunner) -> Result<Markup, HttpProblem> {
    let Some(cluster) = cluster else {
        return Ok(html! { p { "This node is in no cluster." } });
    };
    let earnings = runner.market().map(|market| Earnings::of_owners(market));
    let status = cluster.status(earnings.unwrap_or_default());
    Ok(html! {
        dl .facts {
            div {
                dt { "Server" }
                dd .bad[status.server_version.is_none()] {
                    @match &status.server_version {
                        Some(version) => { "connected, version " (version) }
                        None => { "not connected; this node runs its slices itself" }
                    }
                }
            }
            @for waiting in &status.waiting {
                div {
                    dt { "Waiting for " (waiting.token.as_deref().unwrap_or("the node's owner")) }
                    dd {
                        (counted(waiting.slices, "slice")) "; "
                        (counted(waiting.members, "busy member")) " may run the next"
                    }
                }
            }
        }
        @if !status.members.is_empty() {
            table {
                thead {
                    tr {
                        th { "Owner" } th { "Key" } th .number { "Jobs" } th .number { "Price" }
                        th .number { "Slices" }
                    }
                }
                tbody {
                    @for member in &status.members {
                        tr {
                            td { (member.id.owner) }
                            td { (long(&member.key.to_string())) }
                            td .number { (count(member.jobs)) }
                            td .number { (count(member.price)) }
                            td .number { (count(member.slices)) }
                        }
                    }
                }
            }
        }
        dl .facts {
            @for (owner, earned) in &status.earnings {
                div {
                    dt { "Earned by " (owner) }
                    dd { (count(earned.amount)) " with " (counted(earned.slices, "slice")) }
                }
            }
            @for (owner, reason) in &status.expelled {
                div .wide { dt { "Expelled: " (owner) } dd .bad { (reason) } }
            }
        }
    })
}
