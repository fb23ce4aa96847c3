//! Compares split jobs with single runs, over generated tables in many dialects.

use super::{gzip, read};
use crate::support::{Workplace, noise, size};

/// The dialect that a guest expects.
#[derive(Clone, Copy, Debug)]
struct KnownDialect {
    quote: char,
    /// Whether a backslash escapes a quote, which is otherwise doubled.
    is_escaped: bool,
    /// The lines above the records.
    top: &'static str,
}

const HEADER: &str = "id,note,grams\n";
const TOPS: [&str; 4] =
    [HEADER, "", "# exported\n# today\nid,note,grams\n", "Report\n\nid,note,grams\n"];

impl KnownDialect {
    /// Returns a guest that prints the bytes of each record on a line, with `^` for a line end in a
    /// field. It skips the lines above the records.
    fn guest(self) -> String {
        let (quote, skipped) = (self.quote as u8, self.top.lines().count());
        let escape = if self.is_escaped { b'\\' } else { 0 };
        format!(
            r#"(module
  (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $write (param i32 i32)))
  (memory (export "memory") 1)
  (func (export "run") (result i32)
    (local $at i32) (local $end i32) (local $byte i32) (local $line i32) (local $start i32)
    (local $quoted i32)
    (local.set $end (call $read (i32.const 0) (i64.const 0) (i32.const 60000)))
    (loop $next
      (local.set $byte (i32.load8_u (local.get $at)))
      (if (i32.eq (local.get $byte) (i32.const {escape}))
        (then (local.set $at (i32.add (local.get $at) (i32.const 1)))))
      (if (i32.eq (local.get $byte) (i32.const {quote}))
        (then (local.set $quoted (i32.eqz (local.get $quoted)))))
      (if (i32.eq (local.get $byte) (i32.const 10)) (then
        (if (local.get $quoted) (then (i32.store8 (local.get $at) (i32.const 94))))
        (local.set $line (i32.add (local.get $line) (i32.const 1)))
        (if (i32.le_u (local.get $line) (i32.const {skipped}))
          (then (local.set $start (i32.add (local.get $at) (i32.const 1)))))))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (br_if $next (i32.lt_u (local.get $at) (local.get $end))))
    (call $write (local.get $start) (i32.sub (local.get $end) (local.get $start)))
    (i32.const 0)))"#
        )
    }

    fn table(self, seed: u64) -> String {
        let mut random = noise(seed, 1_000).into_iter().map(usize::from);
        let mut pick = |among: &[&'static str]| among[random.next().unwrap() % among.len()];
        let quote = self.quote;
        let escaped = format!("{}{quote}", if self.is_escaped { '\\' } else { quote });
        let mut text = pick(&["", "", "\u{feff}"]).to_owned() + self.top;
        for id in 1..30 {
            let note =
                [(); 3].map(|()| pick(&["bolt", "é", " nut", ",", "\n", "\"", "7"])).concat();
            let grams = pick(&["12", "0.5", "-3", "1e3", "", "NA"]);
            text += &format!("{id},{quote}{}{quote},{grams}\n", note.replace('"', &escaped));
        }
        let text = text.trim_end().to_owned() + pick(&["\n", "\n", ""]);
        text.replace(',', pick(&[",", ";", "\t", "|"])).replace('\n', pick(&["\n", "\r\n"]))
    }
}

#[test]
fn a_split_job_equals_a_single_run_or_is_refused() {
    let quotings = [('"', false), ('"', true), ('\'', false)];
    let dialects = quotings
        .into_iter()
        .flat_map(|(quote, is_escaped)| TOPS.map(|top| KnownDialect { quote, is_escaped, top }));
    let mut seeds = 1..;
    let mut refused = 0;
    for dialect in dialects {
        let here = Workplace::in_memory();
        here.file("guest.wat", dialect.guest());
        let extensions = [".csv", ".txt", "", ".csv.gz"].repeat(size(1, 20));
        let mut names = Vec::new();
        for (extension, seed) in extensions.into_iter().zip(&mut seeds) {
            let (name, table) = (format!("{seed}{extension}"), dialect.table(seed));
            here.file(format!("plain/{name}"), &table);
            let stored = if name.ends_with(".gz") { gzip(&table) } else { table.into_bytes() };
            here.file(format!("tables/{name}"), stored);
            names.push(name);
        }
        here.run("run --module guest.wat plain --out whole").output();
        let ran = here.run("run --module guest.wat --split 200 tables --out cut");
        for name in names {
            let start = format!("warning: `tables/{name}`:");
            let said: String = ran.stderr.lines().filter(|it| it.starts_with(&start)).collect();
            let table = read(&here, &format!("plain/{name}"));
            let case = format!("{dialect:?}, {name}: {table:?}: {said}");
            let output = format!("{name}.output");
            if !here.path("cut").join(&output).exists() {
                // No rule knows single quotes.
                let has_remedy =
                    ran.stderr.contains("--records") || ran.stderr.contains("--header");
                assert!(dialect.quote == '\'' && ran.code != 0 && has_remedy, "{case}: {ran:?}");
                refused += 1;
                continue;
            }
            let [whole, cut] = ["whole", "cut"].map(|it| read(&here, &format!("{it}/{output}")));
            assert_eq!(whole, cut, "{case}");
            let is_clean =
                matches!(dialect, KnownDialect { quote: '"', is_escaped: false, top: HEADER });
            assert!(!is_clean || name.ends_with(".txt") || said.is_empty(), "{case}");
        }
    }
    assert!(refused > 0, "some cuts are wrong");
}

#[test]
fn the_guest_decides_a_header_that_looks_like_a_record() {
    let numbers: String = (1..90).map(|row| format!("{},{}\n", 400 + row, 3 * row)).collect();
    let words = "Ann,Oslo\n".to_owned() + &"Bo,Rome\nCy,Bern\n".repeat(40);
    for (name, table, top) in [("spectra.txt", numbers, HEADER), ("people.csv", words, "")] {
        let here = Workplace::in_memory();
        here.file("guest.wat", KnownDialect { quote: '"', is_escaped: false, top }.guest());
        here.file(name, table);
        let whole = here.run(&format!("run guest.wat {name} --out -")).stdout;
        let cut = here.run(&format!("run guest.wat {name} --split 200 --out -"));
        assert_eq!((cut.code, &cut.stdout), (0, &whole), "{cut:?}");

        let wrong = format!("--split 200 --header-lines {}", 1 - top.lines().count());
        let cut = here.run(&format!("run guest.wat {name} {wrong} --json --out cut"));
        assert_ne!(read(&here, &format!("cut/{name}.output")), whole);
        assert!(cut.stderr.contains("joined outputs differ"), "{cut:?}");
    }
}
