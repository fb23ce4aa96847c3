//! `node compare`.

mod corpus_file;
mod reviewed;
mod paths;
mod programs;
mod guests;
mod corpus;
mod search;
mod accepted;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use self::search::SearchArgs;
use crate::driver::DriverArgs;
use crate::engines::{Engines, parse_engines};
use crate::verdict::{colored, exit_status};
use crate::verify::print_verdict_text;
use crate::{ExitStatus, guest, print_error};
use compute_base::process::cores;
use compute_base::quantity::{counts, duration};
use compute_compare::{
    Aspect, ComparedInput, Comparison, ComparisonReport, ComparisonRules, ExpectedResults,
    JUNIT_START, ReportOptions, Tolerance,
};
use compute_files::inputs::InputFilter;
use compute_files::job_inputs::JobInputArgs;
use compute_files::{FileLists, NewFiles, Spool};
use compute_interface::terminal::progress_bar;
use compute_jobs::modules::ModuleName;
use compute_remote::Session;
use compute_runner::defaults::JOBS_MAX;
use compute_sandbox::examine::Choice;
use compute_search::SearchEnd;

const BAR: &str = "{bar:30} {pos}/{len} {msg}, {elapsed}";
const BAR_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Args)]
#[command(after_help = COMPARE_EXAMPLES)]
pub struct CompareArgs {
    /// The guests (.wasm, .wat, .py, .js, stored modules or built-in workloads), and then the
    /// inputs: files, directories, or `-` for standard input
    #[arg(value_name = "GUEST|INPUT", required_unless_present = "guests")]
    paths: Vec<PathBuf>,
    /// A guest; may be repeated. All paths are then inputs, also if they look like programs
    #[arg(long = "guest", value_name = "GUEST")]
    #[arg(aliases = ["module", "workload", "python", "javascript"])]
    guests: Vec<PathBuf>,
    /// An argument for only the Nth guest, from 1, behind those of --arg; may be repeated
    #[arg(long = "guest-arg", value_name = "N=TEXT", value_parser = parse_guest_arg)]
    guest_args: Vec<(usize, String)>,
    #[command(flatten)]
    lists: FileLists,
    #[command(flatten)]
    filter: InputFilter,
    /// Also compare with the results in this directory, such as those of `run --out`; for one
    /// input, also a file
    #[arg(long, value_name = "DIR|FILE")]
    expected: Option<PathBuf>,
    /// Compare only these, separated by commas [default: all]
    #[arg(long, value_name = "ASPECTS", value_delimiter = ',')]
    only: Vec<Aspect>,
    /// Exit codes that are answers as 0 is, separated by commas
    #[arg(long, value_name = "CODES", value_delimiter = ',')]
    answer_codes: Vec<i32>,
    /// Let decimal numbers in text differ by so much. 1e-9,0 is always relative; 1e-9 is absolute
    /// for numbers below 1
    #[arg(long, value_name = "RELATIVE[,ABSOLUTE]")]
    tolerance: Option<Tolerance>,
    /// Count runs as equal if all guests reject the input, whatever their outputs and exit codes
    #[arg(long)]
    equal_rejections: bool,
    /// Compare nothing for an input that the first guest, or its expected result, rejects
    #[arg(long)]
    ignore_rejected: bool,
    /// The number of differences, and of dependences, that are explained and shrunk, besides the
    /// findings of a search
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = counts::<usize>(1..=10_000))]
    explain: usize,
    /// Write a small input for each explained difference or dependence, to DIR or else to `shrunk`
    #[arg(long, value_name = "DIR", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "shrunk")]
    shrink: Option<PathBuf>,
    /// The time for shrinking one input
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    #[arg(requires = "shrink")]
    shrink_budget: Duration,
    #[command(flatten)]
    search: SearchArgs,
    /// Fail if a guest needs so much more gas than the first one, such as 5%
    #[arg(long, value_name = "PERCENT", value_parser = parse_percent)]
    gas_increase_max: Option<f64>,
    /// Fail for each dependence on an open choice, also with several guests or --expected
    #[arg(long)]
    strict: bool,
    /// Let results depend on these open choices, separated by commas; they are not varied
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = choice_parser())]
    allow: Vec<Choice>,
    /// Also fail if a search has stopped mutations, or if only one guest has run, on one engine
    #[arg(long)]
    require_all: bool,
    /// The engines: all, or some of cranelift, winch, pulley and wasmi. The first runs all inputs,
    /// and the others a sample [default: all that are quick enough]
    #[arg(long, value_name = "ENGINES", value_parser = parse_engines)]
    engines: Option<Engines>,
    /// The number of inputs that each guest runs again [default: all with other choices, 3 on
    /// other engines]
    #[arg(long, value_name = "N", value_parser = counts::<usize>(1..=1_000_000))]
    sample: Option<usize>,
    /// The number of runs in parallel [default: the number of cores]
    #[arg(long, value_name = "N", env = "NODE_JOBS")]
    #[arg(value_parser = counts::<usize>(1..=JOBS_MAX as u64))]
    jobs: Option<usize>,
    /// Also write the report to FILE as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
    /// The runtime of Python scripts [default: as for `run`]
    #[arg(long, value_name = "NAME", conflicts_with = "root")]
    runtime: Option<ModuleName>,
    #[command(flatten)]
    call: DriverArgs,
    #[command(flatten)]
    job: JobInputArgs,
}

const COMPARE_EXAMPLES: &str = "\
Examples:
  node compare guest.wasm data.txt
  node compare old.wasm new.wasm inputs/ --shrink
  node compare old.wasm new.wasm seeds/ --search --corpus found/
  node compare old.wasm new.wasm seeds/ --search --corpus found/ --accept known/
  node compare tool.wasm tool.wasm inputs/ --guest-arg 2=--fast
  node compare parser.wasm seeds/ --search=1000000
  node compare target.wasm --driver libfuzzer seeds/ --search
  node compare reference.py port.wasm inputs/*.csv --junit report.xml
  node compare new.wasm inputs/ --expected results/ --gas-increase-max 5%
  node compare --guest old.wasm --guest new.wasm scripts/*.js

Each input runs again with other open choices, such as the seed or the order of listings. A single
guest fails if its result depends on one, and the report names the line.

All guests get the same time and seed, which is 0 by default. A run that a limit has stopped decides
nothing. Nor does an input that no guest reads or on which all trap, or a comparison in which no
guest succeeds.

Exit codes: 0 agree, 1 disagree, 2 not comparable, unverifiable, or an error.";

fn parse_percent(text: &str) -> Result<f64, &'static str> {
    // Without the sign, 0.05 could mean 5%.
    let number = if text == "0" { Some(text) } else { text.strip_suffix('%') };
    match number.map(|number| number.trim().parse::<f64>()) {
        Some(Ok(percent)) if percent.is_finite() && percent >= 0.0 => Ok(percent),
        _ => Err("a percentage is expected, such as 5% or 0.5%"),
    }
}

fn choice_parser() -> impl TypedValueParser<Value = Choice> {
    PossibleValuesParser::new(Choice::ALL.map(Choice::name))
        .try_map(|name| Choice::ALL.into_iter().find(|it| it.name() == name).ok_or("no such kind"))
}

fn parse_guest_arg(text: &str) -> Result<(usize, String), &'static str> {
    let parsed = text.split_once('=').and_then(|(guest, arg)| Some((guest.parse().ok()?, arg)));
    let (guest, arg) =
        parsed.ok_or("a guest's number and a text are expected, such as 2=--fast")?;
    Ok((guest, arg.to_owned()))
}

pub fn compare(mut args: CompareArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let named_guests = args.guests.len();
    args.take_guests(session)?;
    let mut spool = Spool::default();
    let (inputs, left_out) = args.inputs(session, &mut spool)?;
    let programs = args.unmeant_programs(named_guests, &inputs);
    let expected = args.expected_results(&inputs, &mut spool)?;
    let verifier = &guest::verifier(session).on_all_cores();
    let mut comparison = Comparison {
        verifier,
        expected,
        guests: args.compared_guests(verifier, session, &mut spool)?,
        inputs,
        rules: args.rules(),
        threads: args.jobs.unwrap_or_else(cores),
        bar: progress_bar(0, BAR),
    };
    let earlier = args.search.open_corpus(&mut comparison.inputs)?;
    let accepted = args.search.add_accepted(&mut comparison.inputs)?;
    comparison.bar.enable_steady_tick(BAR_INTERVAL);
    let mut options = ReportOptions {
        engines: args.engines.clone().map(|engines| engines.0),
        sample: args.sample,
        explained: args.explain,
        shrink_budget: args.shrink.is_some().then_some(args.shrink_budget),
        gas_increase_percent_max: args.gas_increase_max,
        is_strict: args.strict,
        tests_determinism: args.guests.len() == 1 && args.expected.is_none(),
        requires_all: args.require_all,
        programs,
        left_out,
        accepted,
        accepts: !args.search.accept.is_empty(),
        reviewed: None,
        excused_inputs: Vec::new(),
        search: None,
    };
    let searched = args.search.run(&mut comparison, &earlier, &mut options, session);
    let searched = searched.inspect_err(|_| comparison.bar.finish_and_clear())?;
    let mut report = comparison.report(&options);
    comparison.bar.finish_and_clear();
    searched.add_to(&mut report);
    // A file that cannot be written must not cost the report.
    let written = [
        args.search.save_records(&searched, &comparison, &report),
        args.write_shrunk(&mut report, &comparison, session),
        args.write_junit(&report, &comparison, session),
    ];
    let text =
        if args.json { format!("{}\n", searched.json(&report)?) } else { colored_text(&report) };
    print_verdict_text(&text)?;
    let mut status = exit_status(&report.verdict);
    if status == ExitStatus::Done
        && searched.search.is_some_and(|it| it.end == SearchEnd::Interrupt)
    {
        status = ExitStatus::Interrupted;
    }
    for error in written.into_iter().filter_map(Result::err).chain(searched.errors) {
        print_error("error", &format_args!("{error:#}"));
        status = ExitStatus::Error;
    }
    Ok(status)
}

fn colored_text(report: &ComparisonReport) -> String {
    let conclusion = report.conclusion();
    report.body() + &colored(&conclusion, report.verdict.word()).unwrap_or(conclusion)
}

impl CompareArgs {
    fn rules(&self) -> ComparisonRules {
        let mut aspects = Aspect::ALL.to_vec();
        aspects.retain(|aspect| self.only.is_empty() || self.only.contains(aspect));
        ComparisonRules {
            aspects,
            answer_codes: self.answer_codes.clone(),
            tolerance: self.tolerance,
            ignores_rejected: self.ignore_rejected,
            are_rejections_equal: self.equal_rejections,
            chosen_time_ms: self.job.world.time_unix_ms,
            allowed: self.allow.iter().copied().collect(),
        }
    }

    fn expected_results(
        &self,
        inputs: &[ComparedInput],
        spool: &mut Spool,
    ) -> anyhow::Result<Option<ExpectedResults>> {
        let Some(path) = &self.expected else { return Ok(None) };
        let copy = spool.copy_of(path, u64::MAX)?;
        ExpectedResults::open(path, copy.as_ref().unwrap_or(path), inputs, &self.filter).map(Some)
    }

    /// Returns a writer that replaces nothing that the comparison has read.
    fn new_files(&self, of: &Comparison<'_>, session: &Session, remedy: &'static str) -> NewFiles {
        let mut read: Vec<&Path> = of.inputs.iter().map(|input| &*input.file.source).collect();
        read.extend(self.guests.iter().map(PathBuf::as_path));
        read.extend(self.job.assets().map(|(_, path)| path));
        read.extend(of.expected.iter().flat_map(ExpectedResults::files));
        NewFiles::new(session.made_files(), read, remedy)
    }

    fn write_shrunk(
        &self,
        report: &mut ComparisonReport,
        comparison: &Comparison<'_>,
        session: &Session,
    ) -> anyhow::Result<()> {
        let Some(directory) = &self.shrink else { return Ok(()) };
        // The data directory records the files, so that the next comparison may replace them.
        session.node.create()?;
        let new_files =
            self.new_files(comparison, session, "choose another place with --shrink=DIR");
        for shrunk in report.explanations_mut().filter_map(|it| it.shrunk.as_mut()) {
            let path = directory.join(&shrunk.name);
            create_parent(&path)?;
            new_files.write(&path, &shrunk.bytes)?;
            shrunk.path = Some(path.display().to_string());
        }
        Ok(())
    }

    fn write_junit(
        &self,
        report: &ComparisonReport,
        comparison: &Comparison<'_>,
        session: &Session,
    ) -> anyhow::Result<()> {
        let Some(path) = &self.junit else { return Ok(()) };
        let new_files = self.new_files(comparison, session, "name another file");
        let new_files = new_files.replace_only("a report of `compare`", |there| {
            let mut start = Vec::new();
            let file = std::fs::File::open(there.path);
            let read =
                file.and_then(|it| it.take(JUNIT_START.len() as u64).read_to_end(&mut start));
            read.is_ok() && (start.is_empty() || start == JUNIT_START.as_bytes())
        });
        create_parent(path)?;
        new_files.write(path, report.junit().as_bytes())
    }
}

fn create_parent(file: &Path) -> anyhow::Result<()> {
    let created = file.parent().map_or(Ok(()), std::fs::create_dir_all);
    created.with_context(|| format!("cannot make the directory of `{}`", file.display()))
}
