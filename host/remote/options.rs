use clap::Args;
use compute_interface::remote::RemoteName;
use compute_market::Money;

use crate::sample::SampleSize;

const HEADING: &str = "Options for another node";

/// The option of a command that runs no job.
#[derive(Args)]
pub struct OnRemote {
    /// Execute the command on this remote; `node remote add` names one
    #[arg(long, value_name = "REMOTE", global = true)]
    on: Option<RemoteName>,
}

/// The options of a command that runs jobs.
#[derive(Args, Default)]
pub struct RemoteOptions {
    /// Run the jobs on this remote, which `node remote add` has named; of several, separated by
    /// commas, on the cheapest
    #[arg(help_heading = HEADING, long, value_name = "REMOTE", value_delimiter = ',')]
    pub on: Vec<RemoteName>,
    /// The most that the whole command may cost, such as 0.50; required if the remote charges
    #[arg(help_heading = HEADING, long, value_name = "AMOUNT", requires = "on")]
    #[arg(value_parser = parse_cap)]
    pub cost_max: Option<Money>,
    /// Send nothing: run up to three files here, and print the estimated cost on each remote
    #[arg(help_heading = HEADING, long, requires = "on")]
    pub quote: bool,
    /// Run a random sample of the jobs again on this machine: a share such as 5%, or a number
    #[arg(help_heading = HEADING, long, value_name = "SHARE", requires = "on")]
    pub audit: Option<SampleSize>,
}

impl From<OnRemote> for RemoteOptions {
    fn from(OnRemote { on }: OnRemote) -> Self {
        Self { on: on.into_iter().collect(), ..Self::default() }
    }
}

pub fn parse_cap(text: &str) -> Result<Money, String> {
    match text.parse::<Money>() {
        Ok(cap) if cap < Money::ZERO => Err("a cap must not be negative".to_owned()),
        cap => cap.map_err(|error| error.to_string()),
    }
}
