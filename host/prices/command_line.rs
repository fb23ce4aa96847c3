//! `node price`: commands for the price board.

mod plot;
mod show;

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Subcommand;
use compute_interface::client::BlockingClient;
use compute_interface::table::is_table;
use compute_interface::terminal::{ExitStatus, print, print_error};
use serde::Serialize;

use super::list::{self, LIST_BYTES_MAX, OfferTable};
use super::operations::{
    ListOffers, NewOffer, OfferPrices, RecordedOffer, ShowBands, SuggestPrice,
};
use super::{Bands, Lane, Offer, Price, ProviderName, Suggestion};
use crate::base::node_files::read_up_to;
use crate::base::text::printable;

#[derive(Subcommand)]
#[command(after_help = PRICE_EXAMPLES)]
pub enum PriceCommand {
    /// Record an offer that is made now, or a file of them
    Offer {
        /// In whole units, from 1 on
        #[arg(required_unless_present = "file")]
        price: Option<Price>,
        /// A list of up to 10,000 offers as CSV or JSON, of which each is recorded or none; `-`
        /// means standard input
        #[arg(long, value_name = "FILE", conflicts_with = "price")]
        file: Option<PathBuf>,
        /// The lane of the offer: transcode, inference, a module's digest, or WORK@UNIT; use `all`
        /// for any other work
        #[arg(long, default_value = "all")]
        lane: Lane,
        /// The provider who makes the offer
        #[arg(long, value_name = "NAME", default_value = "local")]
        provider: ProviderName,
    },
    /// Print the quartiles of the last offers
    Bands(ShowBands),
    /// Suggest a price: the median, increased with the amount of waiting work
    Suggest(SuggestPrice),
    /// Print one line for each of the last offers, the oldest first
    History {
        #[command(flatten)]
        list: ListOffers,
        /// Plot the offers over time instead
        #[arg(long, conflicts_with = "json")]
        plot: bool,
    },
}

const PRICE_EXAMPLES: &str = "\
Examples:
  node price offer 120 --lane transcode --provider anna
  node price offer --file may.csv       # columns: price,lane,provider
  node price import may.statement       # the prices that a seller has charged
  node price bands --lane transcode --quantile p99.9
  node price suggest --lane transcode --backlog 40
  node price history --plot

An offer counts for up to 60 hours, and while it is among the last `prices.window` offers of its
lane. Unless that is a lane WORK@UNIT, it also counts in `all`.
Exit codes: 0 done, 1 too few data (fewer than 5 offers or 3 providers), 2 an error.";

/// Response of the price board, as programs read it. Recorded offers have one each, and so has a
/// history.
#[derive(Serialize)]
#[serde(rename_all = "snake_case", tag = "answer")]
pub enum PriceResponse {
    Recorded(RecordedOffer),
    Bands(Bands),
    Suggestion(Suggestion),
    Offer(Offer),
}

/// Executes a command. `open` returns the API of the node.
pub fn main(
    command: PriceCommand,
    json: bool,
    open: impl FnOnce() -> anyhow::Result<BlockingClient>,
) -> anyhow::Result<ExitStatus> {
    let responses = match command {
        PriceCommand::Offer { price, file, lane, provider } => {
            let offers = match price {
                Some(price) => vec![NewOffer { price, lane, provider }],
                None => read_offers(&file.unwrap_or_default(), lane, &provider)?,
            };
            return offer(offers, json, &open()?);
        }
        PriceCommand::Bands(bands) => vec![PriceResponse::Bands(open()?.call(&bands)?)],
        PriceCommand::Suggest(suggest) => vec![PriceResponse::Suggestion(open()?.call(&suggest)?)],
        PriceCommand::History { list, plot: true } => {
            return draw(&open()?.call(&list)?, list.lane);
        }
        PriceCommand::History { list, plot: false } => {
            open()?.call(&list)?.into_iter().map(PriceResponse::Offer).collect()
        }
    };
    respond(&responses, json)
}

/// Records offers, and prints them.
pub fn offer(
    offers: Vec<NewOffer>,
    json: bool,
    api: &BlockingClient,
) -> anyhow::Result<ExitStatus> {
    let recorded = api.call(&OfferPrices(offers))?.into_iter();
    respond(&recorded.map(PriceResponse::Recorded).collect::<Vec<_>>(), json)
}

fn respond(responses: &[PriceResponse], json: bool) -> anyhow::Result<ExitStatus> {
    if is_table(json) && matches!(responses, [PriceResponse::Offer(_), ..]) {
        return print(show::history(responses).as_bytes()).map(|()| ExitStatus::Done);
    }
    let shown: Result<Vec<String>, serde_json::Error> = if json {
        responses.iter().map(serde_json::to_string).collect()
    } else {
        Ok(responses.iter().map(show::text).collect())
    };
    print(shown?.into_iter().map(|text| text + "\n").collect::<String>().as_bytes())?;
    let is_insufficient = |response: &PriceResponse| match response {
        PriceResponse::Bands(bands) => bands.insufficient,
        PriceResponse::Suggestion(suggestion) => suggestion.bands.insufficient,
        PriceResponse::Recorded(_) | PriceResponse::Offer(_) => false,
    };
    Ok(if responses.iter().any(is_insufficient) { ExitStatus::No } else { ExitStatus::Done })
}

/// Reads a list of offers. `lane` and `provider` are those of an offer that names none.
fn read_offers(file: &Path, lane: Lane, provider: &ProviderName) -> anyhow::Result<Vec<NewOffer>> {
    let bytes = read_up_to(file, LIST_BYTES_MAX)
        .with_context(|| format!("cannot read `{}`", file.display()))?;
    let OfferTable { offers, unused_columns } = list::parse(&bytes)
        .with_context(|| format!("no offer of `{}` is recorded", file.display()))?;
    if !unused_columns.is_empty() {
        let columns = printable(&unused_columns.join("`, `"));
        print_error("note", &format_args!("columns that are not used: `{columns}`"));
    }
    Ok(offers.into_iter().map(|offer| offer.or(lane, provider)).collect())
}

fn draw(offers: &[Offer], lane: Lane) -> anyhow::Result<ExitStatus> {
    let offers: Vec<(u64, u64)> =
        offers.iter().map(|offer| (offer.time_ms, offer.price.units())).collect();
    match plot::plot(&offers, columns()) {
        Some(plot) => print(plot.as_bytes())?,
        None => print_error(
            "note",
            &format_args!("no offers count in the lane `{lane}`; there is nothing to plot"),
        ),
    }
    Ok(ExitStatus::Done)
}

/// Returns the width of the terminal; for other outputs, a width that most displays can show.
fn columns() -> usize {
    let stdout = io::stdout();
    let size = stdout.is_terminal().then(|| rustix::termios::tcgetwinsize(&stdout).ok()).flatten();
    size.map_or(plot::COLUMNS, |size| usize::from(size.ws_col))
}
