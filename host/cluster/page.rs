//! The web UI's page about the cluster: members, waiting slices, and earnings.

use compute_interface::figures::{count, counted, long};
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::table;
use compute_interface::problem::HttpProblem;
use maud::{Html, html};

use super::{ClusterService, Coordinator};

impl ClusterService {
    /// Renders the section.
    pub fn page(&self) -> Result<Html, HttpProblem> {
        render(self.cluster.as_deref())
    }
}

fn render(cluster: Option<&Coordinator>) -> Result<Html, HttpProblem> {
    let Some(cluster) = cluster else {
        return Ok(html! { p { "This node is in no cluster." } });
    };
    let status = cluster.status();
    let columns = [Text("Owner"), Text("Key"), Number("Jobs"), Number("Price"), Number("Slices")];
    let members = status.members.iter().map(|member| {
        let numbers = [member.jobs, member.price, member.slices];
        let [jobs, price, slices] = numbers.map(|number| html! { (count(number)) });
        [html! { (member.id.owner) }, long(&member.key.to_string()), jobs, price, slices]
    });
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
        @for warning in &status.warnings { p .bad { "Warning: " (warning) "." } }
        @if !status.members.is_empty() { (table("Members", columns, members)) }
        dl .facts {
            @for (owner, earned) in &status.earnings {
                div {
                    dt { "Earned by " (owner) }
                    dd {
                        (status.earned_by(owner)) " with " (counted(earned.slices, "slice"))
                    }
                }
            }
            @for (owner, reason) in &status.expelled {
                div .wide { dt { "Expelled: " (owner) } dd .bad { (reason) } }
            }
        }
    })
}
