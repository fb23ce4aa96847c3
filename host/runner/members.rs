//! Results that the members of a cluster have made. docs/quorum.md has the user's view.
//!
//! The node signs and stores such a result as its own, beside the member's proof. Its state is:
//!
//! | state | reached when | recorded in | a request for its job |
//! |---|---|---|---|
//! | unchecked | members have run it | its note, with their owner | gets it |
//! | audited | the node has run it too | its note | gets it |
//! | withdrawn | all its owners are expelled | its note, and `evidence` | runs the job again |
//! | confirmed | a later run has the withdrawn result too | `evidence` | gets that run's result |
//!
//! Only an expulsion leads from unchecked to withdrawn, unless a new run contradicts the result;
//! then `contradiction` decides. The expulsion of the owner who has confirmed a result leads back
//! to withdrawn. If a proof was evicted before the expulsion, only the ledger knows its result:
//! `ledger_search` finds it, and records it in `evicted` if it was sold, or else in `unsold`.

pub mod signed_proofs;
mod evicted;
mod unsold;
pub mod evidence;
mod ledger_search;
pub mod withdrawal;
pub mod cluster;
mod contradiction;
