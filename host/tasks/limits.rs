//! `CallerLimits`: the limits that a request gets, and those that it may set.

use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{Allowance, LimitsChoice, TokenLimits, Workload};

use crate::service::SliceService;

#[derive(Clone, Copy)]
pub struct CallerLimits {
    /// The limits of a run, unless its request sets others.
    pub max: Allowance,
    own: TokenLimits,
    /// Whether the caller may exceed the limits of the node. Those of its token hold in any case.
    may_exceed: bool,
    is_admin: bool,
}

/// A limit that a request can set, by its table and its key in the config.
#[derive(Clone, Copy)]
pub struct LimitKey {
    table: &'static str,
    key: &'static str,
    of: fn(&Allowance) -> u64,
}

impl LimitKey {
    pub const GAS: Self = Self { table: "limits", key: "gas", of: |it| it.limits.gas };
    pub const MEMORY: Self =
        Self { table: "limits", key: "memory_bytes", of: |it| it.limits.memory_bytes };
    pub const TIME: Self = Self { table: "compute", key: "timeout_ms", of: |it| it.timeout_ms };
}

impl CallerLimits {
    pub fn of(service: &SliceService, caller: &Caller, workload: &Workload) -> Self {
        let own = service.runner.modules().token_limits().of(&caller.tenant);
        Self {
            max: own.allowance(service.defaults.allowance(workload)),
            own,
            may_exceed: caller.may_exceed_limits(),
            is_admin: caller.holds(Permission::Admin),
        }
    }

    /// Returns the limits of a run, or refuses a choice that is too high.
    pub fn grant(&self, choice: &LimitsChoice) -> Result<Allowance, HttpProblem> {
        let chosen = choice.or(self.max);
        for limit in [LimitKey::GAS, LimitKey::MEMORY, LimitKey::TIME] {
            let (requested, max) = ((limit.of)(&chosen), (limit.of)(&self.max));
            if requested > max && (self.is_own(limit) || !self.may_exceed) {
                let (key, remedy) = (limit.key, self.owners_remedy(limit));
                let detail = format!(
                    "`{key}` is {requested}, and this node allows at most {max}; its owner {remedy}"
                );
                return Err(HttpProblem::new(422, "limit_too_high", detail));
            }
        }
        Ok(chosen)
    }

    /// Returns the way to raise a limit of a run that has had `used`.
    pub fn remedy(&self, limit: LimitKey, used: &Allowance) -> String {
        let (key, max) = (limit.key, (limit.of)(&self.max));
        if self.is_admin && !self.is_own(limit) {
            format!("`{key}` in the request raises it")
        } else if (limit.of)(used) < max {
            format!("`{key}` in the request raises it, to at most {max}")
        } else {
            format!("the node's owner {}", self.owners_remedy(limit))
        }
    }

    fn is_own(&self, limit: LimitKey) -> bool {
        self.own.entries().any(|(key, _)| key == limit.key)
    }

    fn owners_remedy(&self, limit: LimitKey) -> String {
        let LimitKey { table, key, .. } = limit;
        match self.is_own(limit) {
            true => format!("can raise `{key}` in the `limits` of this token, and reload the node"),
            false => {
                format!("can raise `{key}` below `[{table}]` in config.toml, and start it again")
            }
        }
    }
}
