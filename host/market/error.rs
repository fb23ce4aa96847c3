//! Errors of the market, and their responses.

use compute_base::storage::StorageError;
use compute_interface::disk::of_storage;
use compute_interface::problem::HttpProblem;

use super::account::Account;
use super::money::Money;

/// The reason why work is not paid for.
#[derive(Debug, thiserror::Error)]
pub enum PaymentError {
    #[error(
        "the account `{account}` has {available} {unit} available, and this work needs at least \
        {needed}; pay the node's operator, who records it with `node account deposit`"
    )]
    NoFunds { account: Account, available: Money, needed: Money, unit: String },
    #[error("this work costs at least {needed} {unit}, and its cap is {cost_max}; raise the cap")]
    CostMax { cost_max: Money, needed: Money, unit: String },
    #[error(
        "the run of this `Idempotency-Key` was stopped, and has cost {cost} {unit}; use a new key \
        to run it again"
    )]
    Stopped { cost: Money, unit: String },
    #[error(
        "this `Idempotency-Key` has paid for a result whose proof is no longer stored; repeat it \
        without a quorum, or buy a new quorum with a new key"
    )]
    ProofGone,
    #[error(transparent)]
    Ledger(#[from] StorageError),
}

impl PaymentError {
    /// Returns a stable name for programs.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::NoFunds { .. } => "no_funds",
            Self::CostMax { .. } => "cost_max",
            Self::Stopped { .. } => "order_stopped",
            Self::ProofGone => "proof_gone",
            Self::Ledger(_) => "store",
        }
    }

    /// Returns whether accepted work should wait, and try again.
    pub const fn is_transient(&self) -> bool {
        matches!(self, Self::NoFunds { .. } | Self::Ledger(_))
    }
}

impl From<&PaymentError> for HttpProblem {
    fn from(error: &PaymentError) -> Self {
        match error {
            PaymentError::Ledger(cause) => of_storage(error.code(), cause),
            PaymentError::Stopped { .. } => Self::new(409, error.code(), error.to_string()),
            PaymentError::ProofGone => Self::new(410, error.code(), error.to_string()),
            _ => Self::new(402, error.code(), error.to_string()),
        }
    }
}

/// The reason why a dispute is not accepted.
#[derive(Debug, thiserror::Error)]
pub enum DisputeError {
    #[error(
        "the caller's account has not been charged for this proof; check the remote and the token"
    )]
    NotCharged,
    #[error("this node cannot run the job of this proof again: {0}; ask its operator for a refund")]
    Undecided(String),
    #[error(transparent)]
    Payment(#[from] PaymentError),
}

impl From<DisputeError> for HttpProblem {
    fn from(error: DisputeError) -> Self {
        match &error {
            DisputeError::NotCharged => Self::new(404, "no_such_charge", error.to_string()),
            DisputeError::Undecided(_) => Self::new(409, "undecided", error.to_string()),
            DisputeError::Payment(error) => error.into(),
        }
    }
}

/// The reason why a deposit, a payout, a refund or a reversal is not recorded.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    #[error("{0}")]
    Invalid(String),
    #[error("no token has the account `{0}`; create one with `node token new --account`")]
    NoSuchAccount(Account),
    #[error("this reference is already recorded with the amount {0}; use another reference")]
    ReferenceConflict(Money),
    #[error("this reference and amount were recorded and reversed; use another reference")]
    Reversed,
    #[error(
        "the account `{account}` has charges of only {refundable} that are not refunded; to give \
        it more, record a deposit"
    )]
    AboveCharges { account: Account, refundable: Money },
    #[error("the account `{0}` has no such entry; `node account statement --csv` lists references")]
    NoSuchEntry(Account),
    #[error("the account `{account}` has only {available} available")]
    Overdrawn { account: Account, available: Money },
    #[error(transparent)]
    Ledger(#[from] StorageError),
}

impl From<TransferError> for HttpProblem {
    fn from(error: TransferError) -> Self {
        let detail = error.to_string();
        match error {
            TransferError::Invalid(_) => Self::malformed(detail),
            TransferError::NoSuchAccount(_) => Self::new(404, "no_such_account", detail),
            TransferError::NoSuchEntry(_) => Self::new(404, "no_such_entry", detail),
            TransferError::ReferenceConflict(_) | TransferError::Reversed => {
                Self::new(409, "reference_conflict", detail)
            }
            TransferError::AboveCharges { .. } => Self::new(409, "above_charges", detail),
            TransferError::Overdrawn { .. } => Self::new(409, "overdrawn", detail),
            TransferError::Ledger(cause) => of_storage("store", &cause),
        }
    }
}
