//! Batch inference on CSV tables.

use serde_json::Value;

use crate::table::Table;

use super::encoders::bert;
use super::{failure, run, text};

/// Returns the texts of a column, and the table with an additional column of row numbers.
fn numbered(table: &[u8], name: &str) -> (Vec<String>, String) {
    let table = Table::parse(table, None, &[name.to_string()]).unwrap();
    let texts = table.texts().map(|texts| texts.map_or(String::new(), |texts| texts[0].into()));
    let texts: Vec<String> = texts.collect();
    let mut new = table.header(&["number".into()]).unwrap();
    for index in 0..texts.len() {
        new.extend(table.row(index, &[index.to_string()]).unwrap());
    }
    (texts, String::from_utf8(new).unwrap())
}

#[test]
fn delimiters_and_encodings_are_detected() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let reference = "id,review\n1,\"Good, but late\"\n2,Très bien\n";
    let texts = ["Good, but late", "Très bien"];
    for table in [
        reference.as_bytes().to_vec(),
        b"id,review\n1,\"Good, but late\"\n2,Tr\xe8s bien\n".to_vec(),
        utf16(reference),
        [&b"\xff\xfe"[..], &utf16(reference)].concat(),
        format!("\u{feff}{}", reference.replace('\n', "\r\n")).into_bytes(),
        "id;Review;\n1;Good, but late;\n2;Très bien;\n".into(),
        "id\treview\n1\tGood, but late\n2\tTrès bien\n".into(),
        "Reviews of May\n\nid|review\n1|Good, but late\n2|Très bien\n".into(),
        "review\nGood, but late\nTrès bien\n".into(),
    ] {
        assert_eq!(numbered(&table, "review").0, texts, "{}", String::from_utf8_lossy(&table));
    }
    // A table without a header.
    assert_eq!(numbered(b"1;Good;5\n2;Bad;1\n", "2").0, ["Good", "Bad"]);
}

#[test]
fn the_output_keeps_the_csv_dialect() {
    for (old, new) in [
        ("id,a\n1,x\n", "id,a,number\n1,x,0\n"),
        ("\u{feff}id;a\r\n1;\"x;y\"\r\n", "\u{feff}id;a;number\r\n1;\"x;y\";0\r\n"),
        ("a\nx, y\n", "a,number\n\"x, y\",0\n"),
        ("May\nid,a,number\n1,x,7\n2\n", "May\nid,a,number,model_number\n1,x,7,0\n2,,,1\n"),
    ] {
        assert_eq!(numbered(old.as_bytes(), "a").1, new);
    }
}

#[test]
fn a_batched_row_has_the_output_of_a_single_text() {
    let model = bert("SequenceClassification", &["bad", "good"]);
    let table = text(&model, &["column=review"], "id,review\n1,anna\n2,\n3,abc abc\n");
    let mut rows = table.lines();
    assert_eq!(rows.next(), Some("id,review,label,score"));
    for (row, slice) in rows.zip(["anna", "", "abc abc"]) {
        let cells: Vec<&str> = row.split(',').collect();
        if slice.is_empty() {
            assert_eq!(cells, ["2", "", "", ""]);
            continue;
        }
        let alone: Value = serde_json::from_str(&text(&model, &["top=1"], slice)).unwrap();
        assert_eq!(cells[2], alone[0]["label"]);
        assert_eq!(cells[3].parse::<f64>().ok(), alone[0]["score"].as_f64());
    }
    let lines = text(&model, &["lines"], "anna\n\nabc abc\n");
    assert!(lines.starts_with("text,label,score\nanna,") && lines.lines().count() == 3, "{lines}");
}

#[test]
fn each_task_adds_its_own_columns() {
    let entities = bert("TokenClassification", &["O", "B-LOC", "I-LOC", "B-PER"]);
    assert!(text(&entities, &["column=a"], "a\nanna\n").starts_with("a,LOC,PER\nanna,"));
    let extractor = bert("QuestionAnswering", &[]);
    let table = text(&extractor, &["column=q", "column=a"], "a,q\nanna berlin,abc\n");
    assert!(table.starts_with("a,q,answer,score\nanna berlin,abc,"), "{table}");
    let embedder = bert("MaskedLM", &[]);
    assert!(text(&embedder, &["column=a"], "a\nanna\n").starts_with("a,vector\nanna,\"["));
    let file = run(&embedder, &["column=a", "npy"], b"a,b\nanna,1\n,2\nabc,3\n").unwrap();
    assert!(file[..128].windows(13).any(|bytes| bytes == b"'shape': (3, "), "{file:?}");
    let refused = failure(&extractor, &["column=a"], "a\nanna\n");
    assert!(refused.contains("takes 2 to 2 input columns, but got 1"), "{refused}");
}

#[test]
fn a_table_that_cannot_be_read_is_refused_with_a_remedy() {
    let model = bert("SequenceClassification", &["bad", "good"]);
    let refused = |arguments: &[&str], slice: &str, reason: &str| {
        let failure = failure(&model, arguments, slice);
        assert!(failure.contains(reason), "{failure}");
    };
    refused(
        &["column=reviw"],
        "id;review\n1;x\n",
        "has no column `reviw`; its first row has id, rev",
    );
    refused(
        &["column=a"],
        "id,a\n1,x, y\n",
        "line 2 of the table has 3 fields, but 2 are expected; quote",
    );
    refused(&["column=a"], "", "the table is empty");
    refused(&["column=a", "encoding=latin"], "a\nx\n", "unknown encoding `latin`");
    refused(&["column=a", "encoding=utf-8"], "a\nx\0\n", "not UTF-8 text; save it as UTF-8");
}

#[test]
fn a_stray_quotation_mark_joins_no_rows() {
    for delimiter in ["\t", ",", ";"] {
        let table = "id|a\n1|\"Never\n2|\"Good\" he said\n3|\"x|\n\"\"y\"\"\"\n4|\"";
        let texts = numbered(table.replace('|', delimiter).as_bytes(), "a").0;
        assert_eq!(texts, ["\"Never", "\"Good\" he said", &format!("x{delimiter}\n\"y\""), "\""]);
    }
    let joined = Table::parse(b"id\ta\n1\t\"Never\n2\tok\n3\t6'2\"\n", None, &["a".into()]);
    assert!(joined.unwrap_err().to_string().contains("in line 2 of the table spans lines"));
}

#[test]
fn lines_end_in_any_line_break() {
    let table = Table::from_lines(b"a\rb\r\nc\nd\r", None).unwrap();
    assert_eq!(table.texts().flatten().flatten().collect::<Vec<_>>(), ["a", "b", "c", "d"]);
}
