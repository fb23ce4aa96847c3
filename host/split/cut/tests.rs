use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::*;
use crate::records::RecordFormat;

const LINES: RecordRule = RecordRule { format: RecordFormat::Lines, header_lines: None };
const CSV: RecordRule = RecordRule { format: RecordFormat::Csv, ..LINES };
const TSV: RecordRule = RecordRule { format: RecordFormat::Tsv, ..LINES };
const FASTQ: RecordRule = RecordRule { format: RecordFormat::FASTQ, ..LINES };
const ESCAPED: RecordRule = RecordRule { format: RecordFormat::Escaped, ..LINES };

const fn with_header(rule: RecordRule, lines: u16) -> RecordRule {
    RecordRule { header_lines: Some(lines), ..rule }
}

fn cut(bytes: &[u8], rule: RecordRule, part_bytes: u64) -> anyhow::Result<Vec<Vec<u8>>> {
    let file = tempfile::NamedTempFile::new()?;
    file.as_file().write_all(bytes)?;
    let input = SplitInput {
        name: "data".into(),
        path: file.path().into(),
        guest_name: None,
        rule: Some(rule),
    };
    let cut = CutInputs::of(vec![input], part_bytes)?;
    let slice = |index| {
        let mut slice = Vec::new();
        cut.write(index, &mut slice).map(|_| slice)
    };
    Ok((0..cut.parts.len()).map(slice).collect::<Result<_, _>>()?)
}

/// Proofs depend on each of these cuts.
#[test]
fn files_in_odd_forms_are_cut_at_record_ends() {
    for (rule, size, header, bodies) in [
        (LINES, 4, "", &["a\nb\n", "long line\n", "\"c\n", "d\"\n", "end"][..]),
        (LINES, 5, "", &["a\r\n", "b\rc\r\n", "d\r\n"]),
        (LINES, 4, "", &["a\rb\r", "c\r"]),
        (LINES, 4, "", &[""]),
        (FASTQ, 14, "", &["a\n\"\nc\nd\n\n\n\n\n", "\nlonger than a part\n\n\n", "e\nf"]),
        (with_header(FASTQ, 1), 1, "h\r", &["a\rb\rc\rd\r", "e\rf\rg\rh\r"]),
        (CSV, 4, "only,header\n", &[""]),
        (CSV, 4, "no line end", &[""]),
        (CSV, 12, "a,b\n", &["1,2\n3,4\n", "5,\"x\n\"\"\ny\"\n", "6,7"]),
        (CSV, 1, "\u{feff}\"a\nb\",c\r\n", &["1,2\r\n", "\"\r\n\",4\r\n"]),
        (CSV, 1, "a,b\n", &["5\" disk,1\n", "x;\"y,2\n", "z,3\n"]),
        (CSV, 1, "\"a,b,c\";d\n", &["1,5;\"x\ny\"\n", "2,\";z\n", "3;z\n"]),
        (CSV, 1, "sep=:\r\n\r\na:b\r\n", &["1:\"\n\"\r\n", "2:3\r\n"]),
        (CSV, 1, "a\tb\r", &["1\t\"\n\r\"\r", "2\t3\r"]),
        (CSV, 1, "a\n", &["1\n", "\"never closed\n2\n3\n"]),
        (CSV, 1, "\"sep=;\"\na;b\n", &["1;\"\n\"\n", "2;3\n"]),
        (TSV, 1, "a, b, c\td\n", &["1\t\"\n\"\n", "2\t3\n"]),
        (ESCAPED, 1, "a,b\n", &["1,\"3\\\" x\ny\"\n", "2,\"\\\\\"\n", "3,x\\\ny\n", "\\\"4,\\"]),
        (ESCAPED, 7, "a,b\n", &["1,\\\nx\n", "2,y\n"]),
        (with_header(CSV, 3), 1, "\"Report, 2026\n\nid;t\n", &["1;\"\n\"\n", "2;3\n"]),
        (with_header(LINES, 2), 1, "#a\n#b\n", &["1\n", "2\n"]),
        (with_header(LINES, 9), 1, "#a\n#b\n", &[""]),
        (with_header(CSV, 0), 1, "", &["\u{feff}\"1\n\",2\n", "3,4\n"]),
    ] {
        let text = header.to_owned() + &bodies.concat();
        let parts = cut(text.as_bytes(), rule, size).unwrap();
        let parts: Vec<_> = parts.iter().map(|part| str::from_utf8(part).unwrap()).collect();
        assert_eq!(parts, bodies.iter().map(|it| header.to_owned() + it).collect::<Vec<_>>());
    }
}

#[test]
fn each_part_of_utf16_has_the_byte_order_mark() {
    for encode in [u16::to_le_bytes, u16::to_be_bytes] {
        let wide = |text: &str| -> Vec<u8> {
            format!("\u{feff}{text}").encode_utf16().flat_map(encode).collect()
        };
        // One byte of U+0A0A and of U+220A is a line end or a quote.
        let (first, second) = ("\u{a0a}\t\u{220a}\r\n", "\"\n\"\t2\r\n");
        let parts = cut(&wide(&format!("a\tb\r\n{first}{second}")), CSV, 1).unwrap();
        assert_eq!(parts, [first, second].map(|row| wide(&format!("a\tb\r\n{row}"))));
        assert_eq!(cut(&wide("a\nb\n"), LINES, 6).unwrap(), [wide("a\n"), wide("b\n")]);
    }
}

#[test]
fn a_file_that_would_be_misread_is_refused() {
    for title in ["Report\n\n", "Report;;\n;;\n", "# Exported\n# Source\n", "Details;;Values\n"] {
        let error = cut(format!("{title}id;a;b\n1;2;3\n").as_bytes(), CSV, 1).unwrap_err();
        assert!(format!("{error:#}").contains("--header-lines"), "{error:#}");
    }
    for clean in [",a\n0,1\n", "a,b,\n1,2,\n", "a;b\n1,5,6;2\n"] {
        assert_eq!(cut(clean.as_bytes(), CSV, 1).unwrap().len(), 1);
    }
    let error = cut(b"\x1f\x8b\x08\0\n\n", CSV, 1).unwrap_err();
    assert!(format!("{error:#}").contains("decompress or convert it"), "{error:#}");
}

fn records(bytes: &[u8]) -> Vec<csv::ByteRecord> {
    csv::Reader::from_reader(bytes).into_byte_records().map(Result::unwrap).collect()
}

proptest! {
    #![proptest_config(Config { cases: 64, rng_seed: RngSeed::Fixed(66), ..Config::default() })]

    /// Large files cross the windows in which they are read.
    #[test]
    fn parts_have_the_records_of_the_whole_and_survive_an_append(
        rows in prop::collection::vec(["[ab,;\"\r\n]{0,9}"; 2], 1..40),
        (copies, size) in prop_oneof![(Just(1), 1..200_u64), (Just(500), 60_000..140_000_u64)],
    ) {
        let mut writer = csv::Writer::from_writer(Vec::new());
        rows.iter().for_each(|row| writer.write_record(row).unwrap());
        let whole = [&b"x,y\n"[..], &writer.into_inner().unwrap().repeat(copies)].concat();
        let parts = cut(&whole, CSV, size).unwrap();
        let found: Vec<_> = parts.iter().map(|part| records(part)).collect();
        prop_assert!(found.concat() == records(&whole));
        for (part, records) in parts.iter().zip(found) {
            prop_assert!(part.len() as u64 <= size || records.len() == 1);
        }
        let longer = cut(&[&whole[..], b"1,2\n"].concat(), CSV, size).unwrap();
        prop_assert_eq!(&longer[..parts.len() - 1], &parts[..parts.len() - 1]);
    }
}
