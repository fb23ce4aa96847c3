//! Everything that a program can observe in its world: results, error numbers, output and gas. The
//! golden file lists calls, each with its results, and explains the form of its lines.

use compute_sandbox::digest::Digest;
use compute_sandbox::{ArchiveWriter, Asset, JobInput, ROOT_TREE, WorldSettings, WorldVersion};

use super::{CallList, run_with};
use crate::support::root;
use crate::support::wasi::FUNCTIONS;

/// Place in the guest's memory for the arguments and results of one call.
const DATA: u64 = 10_000;
const DATA_BYTES: u64 = 20_000;
/// Value of each byte there before the call.
const UNWRITTEN: u8 = 0xee;

/// Form of a result: a kind, and the number of its parts.
#[derive(Clone, Copy)]
struct Form<'a> {
    kind: &'a str,
    count: usize,
}

/// A call of a list, and where its results are.
struct Observed<'a> {
    /// The call, as the golden file has it.
    call: &'a str,
    /// Position of the error number in all that the guest tells. Results follow it.
    at: usize,
    results: Vec<Form<'a>>,
}

/// Calls of one run.
#[derive(Default)]
struct ObservedRun<'a> {
    list: CallList,
    calls: Vec<Observed<'a>>,
}

impl<'a> Form<'a> {
    fn new(word: &'a str) -> Self {
        let (kind, count) = word.split_once(':').unwrap_or((word, "1"));
        Self { kind, count: count.parse().expect(word) }
    }

    fn bytes(self) -> usize {
        let part = match self.kind {
            "text" | "hex" | "entries" => 1,
            "u32" => 4,
            "u64" | "prestat" => 8,
            "fdstat" => 24,
            "events" => 32,
            "stat" => 64,
            other => panic!("`{other}` is no form of a result"),
        };
        self.count * part
    }

    fn shown(self, bytes: &[u8]) -> String {
        let written = bytes.iter().rposition(|byte| *byte != UNWRITTEN).map_or(0, |last| last + 1);
        if written == 0 {
            return "-".to_owned();
        }
        let number = |at: usize, len: usize| {
            let mut wide = [0; 8];
            wide[..len].copy_from_slice(&bytes[at..at + len]);
            u64::from_le_bytes(wide)
        };
        let fields = |names: &[(&str, usize, usize)]| {
            let fields =
                names.iter().map(|(name, at, len)| format!("{name}:{}", number(*at, *len)));
            fields.collect::<Vec<_>>().join(",")
        };
        let each = |len: usize, part: &dyn Fn(usize) -> String| {
            (0..bytes.len()).step_by(len).map(part).collect::<Vec<_>>().join(" ")
        };
        match self.kind {
            "text" => format!("\"{}\"", bytes[..written].escape_ascii()),
            "hex" => bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
            "u32" => each(4, &|at| number(at, 4).to_string()),
            "u64" => each(8, &|at| number(at, 8).to_string()),
            "prestat" => fields(&[("type", 0, 1), ("name_bytes", 4, 4)]),
            "fdstat" => {
                let rights = format!("rights:{:x},inherited:{:x}", number(8, 8), number(16, 8));
                format!("{},{rights}", fields(&[("type", 0, 1), ("flags", 2, 2)]))
            }
            "stat" => fields(&[
                ("device", 0, 8),
                ("inode", 8, 8),
                ("type", 16, 1),
                ("links", 24, 8),
                ("bytes", 32, 8),
                ("accessed", 40, 8),
                ("modified", 48, 8),
                ("changed", 56, 8),
            ]),
            "events" => each(32, &|at| {
                if bytes[at..at + 32].iter().all(|byte| *byte == UNWRITTEN) {
                    return "-".to_owned();
                }
                let parts = [("data", 0, 8), ("errno", 8, 2), ("type", 10, 1), ("bytes", 16, 8)];
                fields(&parts.map(|(name, offset, len)| (name, at + offset, len)))
            }),
            _ => {
                let (mut entries, mut at) = (Vec::new(), 0);
                while at + 24 <= written {
                    let name = at + 24..(at + 24 + number(at + 16, 4) as usize).min(bytes.len());
                    let parts = [("next", 0, 8), ("inode", 8, 8), ("type", 20, 1)];
                    let parts = fields(&parts.map(|(name, offset, len)| (name, at + offset, len)));
                    entries.push(format!("{parts},{}", bytes[name.clone()].escape_ascii()));
                    at = name.end;
                }
                entries.push(format!("cut:{}", written.saturating_sub(at)));
                entries.join(" ")
            }
        }
    }
}

/// Returns one subscription of `poll_oneoff`: `clock:ID:NANOSECONDS:FLAGS`, `read:FD` or
/// `write:FD`. Its user data is its number.
fn subscription(number: usize, text: &str) -> [u8; 48] {
    let mut parts = text.split(':');
    let kind = parts.next().unwrap_or_default();
    let kind = ["clock", "read", "write"].iter().position(|known| *known == kind);
    let mut bytes = [0; 48];
    bytes[0] = number as u8;
    bytes[8] = kind.map_or(9, |kind| kind as u8);
    for (at, part) in [16, 24, 40].into_iter().zip(parts) {
        bytes[at..at + 8].copy_from_slice(&part.parse::<u64>().unwrap().to_le_bytes());
    }
    bytes
}

impl<'a> ObservedRun<'a> {
    fn new() -> Self {
        Self { list: CallList::new(), calls: Vec::new() }
    }

    /// Adds a call in the form of the golden file.
    fn add(&mut self, call: &'a str) {
        let mut list = std::mem::take(&mut self.list);
        let at = list.told;
        list.body += &format!(
            "(memory.fill (i32.const {DATA}) (i32.const {UNWRITTEN}) (i32.const {DATA_BYTES}))"
        );
        let mut free = DATA;
        let mut reserve = |bytes: usize| {
            let at = free;
            free = (free + bytes as u64).next_multiple_of(8);
            assert!(free <= DATA + DATA_BYTES, "{call}");
            at
        };
        let (mut arguments, mut given, mut results) = (Vec::new(), Vec::new(), Vec::new());
        let mut words = call.split(' ');
        let name = words.next().unwrap_or_default();
        for word in words {
            if let Some(text) = word.strip_prefix('"') {
                let (text, times) = text.split_once('"').expect(call);
                let times = times.strip_prefix('*').map_or(1, |times| times.parse().unwrap());
                let text = text.repeat(times).into_bytes();
                let ptr = reserve(text.len());
                arguments.extend([ptr, text.len() as u64]);
                given.push((ptr, text));
            } else if let Some(form) = word.strip_prefix('[') {
                let form = Form::new(form.trim_end_matches(']'));
                let ptr = reserve(form.bytes());
                arguments.extend([ptr, form.bytes() as u64]);
                results.push((ptr, form));
            } else if let Some(buffers) = word.strip_prefix('{') {
                let mut table = Vec::new();
                for buffer in buffers.trim_end_matches('}').split(',') {
                    let (ptr, len) = if buffer.contains(':') {
                        let form = Form::new(buffer);
                        let ptr = reserve(form.bytes());
                        results.push((ptr, form));
                        (ptr, form.bytes())
                    } else {
                        let ptr = reserve(buffer.len());
                        given.push((ptr, buffer.as_bytes().to_vec()));
                        (ptr, buffer.len())
                    };
                    table.extend((ptr as u32).to_le_bytes());
                    table.extend((len as u32).to_le_bytes());
                }
                let ptr = reserve(table.len());
                arguments.extend([ptr, table.len() as u64 / 8]);
                given.push((ptr, table));
            } else if let Some(subscriptions) = word.strip_prefix('<') {
                let subscriptions = subscriptions.trim_end_matches('>').split(',').enumerate();
                let table = subscriptions.flat_map(|(number, text)| subscription(number, text));
                let table: Vec<u8> = table.collect();
                let ptr = reserve(table.len());
                arguments.push(ptr);
                given.push((ptr, table));
            } else if let Ok(number) = word.parse::<i64>() {
                arguments.push(number.cast_unsigned());
            } else {
                let form = Form::new(word);
                let ptr = reserve(form.bytes());
                arguments.push(ptr);
                results.push((ptr, form));
            }
        }
        for (ptr, bytes) in given {
            list = list.put(ptr, &bytes);
        }
        if name == "proc_exit" {
            list.end = format!("(call $proc_exit (i32.const {}))", arguments[0]);
        } else {
            list = list.call(name, &arguments);
        }
        for (ptr, form) in &results {
            list = list.tell(*ptr, form.bytes());
        }
        self.list = list;
        let results = results.into_iter().map(|(_, form)| form).collect();
        self.calls.push(Observed { call, at, results });
    }

    /// Runs the calls. Adds them to `text`, with their results and their gas.
    fn write(&self, version: WorldVersion, has_alias: bool, text: &mut String) {
        let settings = WorldSettings {
            version,
            environment: b"LANG=C\0EMPTY=".to_vec(),
            time_unix_ms: 1_000_000_000_123,
            seed: Some(7),
            input: JobInput::File { name: "data.csv".to_owned(), has_alias },
            ..WorldSettings::default()
        };
        let assets =
            [Asset::new(&b"the weights"[..]).named("weights"), Asset::new(tree()).named(ROOT_TREE)];
        let ended = run_with(&self.list.wat(), &settings, b"the slice", &assets);
        let (output, told) = ended.output.split_at(ended.output.len() - self.list.told);
        for Observed { call, at, results } in &self.calls {
            if call.starts_with("proc_exit") {
                *text += &format!("{call}\n");
                continue;
            }
            let errno = u32::from_le_bytes(told[*at..at + 4].try_into().unwrap());
            *text += &format!("{call} = {errno}");
            let mut at = at + 4;
            for form in results {
                *text += &format!(" {}", form.shown(&told[at..at + form.bytes()]));
                at += form.bytes();
            }
            text.push('\n');
        }
        *text += &format!("  outcome {:?}, gas {}\n", ended.outcome, ended.usage.gas);
        let trace = ended.trace.as_ref().expect("the run is traced");
        for (name, (calls, gas)) in &trace.host {
            *text += &format!("  gas of {name} x {calls}: {gas}\n");
        }
        *text += &format!("  output \"{}\"\n", output.escape_ascii());
        *text += &format!("  log \"{}\"\n", ended.log.escape_ascii());
        *text += &format!("  blake3 of all results {}\n", Digest::of(told));
    }
}

/// Returns the archive that the tests unpack as the whole tree.
fn tree() -> Vec<u8> {
    let mut writer = ArchiveWriter::new(Vec::new(), 900_000_000);
    writer.directory(b"library").unwrap();
    writer.file(b"library/code", b"packed bytes").unwrap();
    writer.link(b"link", b"library/code").unwrap();
    writer.end().unwrap();
    std::mem::take(writer.destination())
}

/// A change of these files is another world, which needs a new [`WorldVersion`]. Calls can be
/// added: BLESS=1 writes the results of each call.
#[test]
fn a_program_observes_what_the_golden_file_says() {
    WorldVersion::ALL.into_iter().for_each(observe);
}

fn observe(version: WorldVersion) {
    let file = root().join(format!("tests/vectors/wasi-world-v{}.txt", version.number()));
    let golden = std::fs::read_to_string(&file).unwrap();
    let (mut now, mut called) = (String::new(), Vec::new());
    for part in golden.split_inclusive("\n\n") {
        let mut run = ObservedRun::new();
        for line in part.lines() {
            if line.starts_with('#') {
                now += &format!("{line}\n");
            } else if !line.starts_with("  ") && !line.is_empty() {
                let call = line.split(" = ").next().unwrap_or_default();
                called.extend(call.split(' ').next());
                run.add(call);
            }
        }
        if !run.calls.is_empty() {
            run.write(version, part.starts_with("# With the alias"), &mut now);
        }
        now.push('\n');
    }
    now.truncate(now.trim_end().len() + 1);
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&file, &now).unwrap();
    }
    let golden = std::fs::read_to_string(&file).unwrap();
    let difference = now.lines().zip(golden.lines()).find(|(now, golden)| now != golden);
    assert!(
        now == golden,
        "a program observes something else, which needs a new WorldVersion; BLESS=1 writes the \
        file again. The first difference is {difference:?}"
    );
    for (name, _) in FUNCTIONS {
        assert!(called.contains(&name), "no run calls `{name}`");
    }
}
