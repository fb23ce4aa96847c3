//! Start time and memory of a market whose ledger has ten million charges.
//!
//! `cargo bench -p compute-benches --bench ledger`; `-- --test` uses 100,000.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use compute_base::digest::Digest;
use compute_base::storage::RecordLog;
use compute_benches::Options;
use compute_market::Market;

const CUSTOMERS: u64 = 100;
const STARTS: usize = 5;

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    if let [_, mode, path] = &arguments[..]
        && mode == "open"
    {
        return open(Path::new(path));
    }
    let entries = if Options::parse().is_test { 100_000 } else { 10_000_000 };
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("ledger");
    write_ledger(&path, entries)?;
    println!("{entries} entries, {} MB", path.metadata()?.len() / 1_000_000);
    for start in 0..=STARTS {
        print!("{}: ", if start == 0 { "first start, which builds the index" } else { "start" });
        std::io::stdout().flush()?;
        let status = Command::new(std::env::current_exe()?).arg("open").arg(&path).status()?;
        anyhow::ensure!(status.success(), "the ledger does not open");
    }
    Ok(())
}

/// Writes charges in the released format, each for another result.
fn write_ledger(path: &Path, entries: u64) -> anyhow::Result<()> {
    let framing = RecordLog::new("compute-host ledger v1", &[], 60 << 10);
    let mut file = BufWriter::new(File::create(path)?);
    let mut offset = 0;
    for number in 0..entries {
        let claim = Digest::of(&number.to_le_bytes());
        let time_unix_ms = 1_800_000_000_000 + 3_000 * number;
        let customer = number % CUSTOMERS;
        let payload = format!(
            r#"{{"entry":{{"time_unix_ms":{time_unix_ms},"kind":"charge","from":"buyer:c{customer}","to":"house","amount":"0.0003","run":{{"token":"c{customer}","slice_id":"{claim}","claim":"{claim}","price_list":1,"lane":"image","gas":800000000,"bytes":1200000}}}}}}"#
        );
        let mut record = Vec::new();
        framing.write(offset, payload.as_bytes(), &mut record);
        file.write_all(&record)?;
        offset += record.len() as u64;
    }
    Ok(file.into_inner()?.sync_all()?)
}

fn open(path: &Path) -> anyhow::Result<()> {
    let began = Instant::now();
    let market = Market::open(path)?;
    let seconds = began.elapsed().as_secs_f64();
    drop(market);
    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    println!("{seconds:.2} s, peak memory {}", peak.trim());
    Ok(())
}
