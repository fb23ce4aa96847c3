use super::*;
use crate::cut::SplitInput;

/// Returns 40 copies of a record, with a number in the place of `@`.
fn rows(record: &str) -> String {
    (5..45).map(|number| record.replace('@', &number.to_string()) + "\n").collect()
}

/// Cuts a text after each record, and returns the summary, and the warnings or the refusal.
fn said(name: &str, text: &str, choice: RuleChoice) -> (String, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let rule = Some(choice.by_content(name, file.path()).unwrap());
    let input = SplitInput { name: name.into(), path: file.path().into(), guest_name: None, rule };
    let cut = CutInputs::of(vec![input], 1).unwrap();
    let said = cut.check(choice, HeaderEvidence::None).unwrap_or_else(|it| vec![it.to_string()]);
    (cut.summary(0).unwrap().unwrap(), said.concat())
}

#[test]
fn clean_files_get_their_rule_and_no_warning() {
    for (name, header, record, how) in [
        ("t.csv", "a,b\n", "@,\"x\n\"\"y\"", "`csv`, delimiter `,`, with a header of 1 line"),
        ("-", "a;b\n", "@,5;x", "`csv`, delimiter `;`, with a header of 1 line"),
        ("t.TSV.gz", "a\tb\n", "@\tx, y", "`tsv`, delimiter `\\t`, with a header of 1 line"),
        ("t.csv", "sep=;\na;b\n", "@;x", "a header of 2 lines"),
        ("t.csv", "name,city\n", "name@,Oslo", "a header of 1 line"),
        ("t.csv", "country,2019,2020\n", "x,@,@", "a header of 1 line"),
        ("-", "country,2019,2020\n", "x,@00,@50\nx,20@,@", "a header of 1 line"),
        ("t.csv", ",T1\n", "@,@", "a header of 1 line"),
        ("t.csv", "#,name\n", "@,x", "a header of 1 line"),
        ("t.csv", "name\n", "Ann Lee@", "a header of 1 line"),
        ("t.csv", "id,path\n", "@,\"C:\\x\\\"", "`csv`"),
        ("t.csv", "id,path\n", "@,C:\\x\\", "`csv`"),
        ("t.csv", "id,size\n", "@,5\"", "`csv`"),
        ("-", "amount\n", "@", "a header of 1 line"),
        ("-", "id  city\n", "@   Oslo", "`lines`, with a header of 1 line"),
        ("t.jsonl", "{\"b\":1,\"c\":2}\n", "{\"a\":@,\"b\":2}", "`lines`, with no header"),
        ("t.log", "", "12:00:@,123 \"GET /\" done", "`lines`, with no header"),
        ("t.txt", "Well, well.\n", "Line @ of a story", "`lines`, with no header"),
    ] {
        let text = header.to_owned() + &rows(record);
        let (summary, warnings) = said(name, &text, RuleChoice::default());
        assert!(summary.contains(how) && warnings.is_empty(), "{record}: {summary}; {warnings}");
    }
}

#[test]
fn a_surprising_content_gets_a_warning() {
    for (name, header, record, warning) in [
        ("t.txt", "a,b\n", "@,x", "suggests `csv`, delimiter `,`, with a header of 1 line"),
        ("t.tsv", "a,b\n", "@,x", "suggests `csv`"),
        ("t.csv", "1,NA\n", "@,@", "with no header"),
        ("t.csv", "", "user@,east", "with no header"),
        ("t.csv", "", "{\"a\":@}", "suggests `lines`"),
        ("t.csv", "# one\n# two\n\na,b\n", "@,x", "a header of 4 lines"),
        ("t.csv", "Report,\r\n,\r\na,b\r\n", "@,x\r", "a header of 3 lines"),
        ("t.csv", "a,b\n", "@,\"3\\\" x\ny\"", "suggests `escaped`"),
    ] {
        let (_, warnings) = said(name, &(header.to_owned() + &rows(record)), RuleChoice::default());
        assert!(warnings.starts_with('`') && warnings.contains(warning), "{record}: {warnings}");
    }
}

#[test]
fn a_doubtful_cut_is_refused_unless_it_is_stated() {
    let late_escape = "a,b,c\n".to_owned() + &rows("@,x,1").repeat(25);
    for (name, header, record, doubt) in [
        ("t.csv", "a,b\nkg,m\n", "@,@", "unclear where its header ends"),
        ("t.csv", "0,1\n", "@,@", "unclear where its header ends"),
        ("t.csv", "a,b\n", "@, \"x\ny\"", "line 3 may be inside a record: the number of fields"),
        ("t.csv", "a,b\n", "@,'x\ny,z'", "a quote opens before it"),
        ("t.csv", &late_escape, "@,\"3\\\" x\ny\",1", "beside it is 2, not 3"),
    ] {
        let text = header.to_owned() + &rows(record);
        let (_, refusal) = said(name, &text, RuleChoice::default());
        assert!(refusal.starts_with("cannot split") && refusal.contains(doubt), "{refusal}");
        let stated = RuleChoice { records: Some(RecordFormat::Csv), header_lines: None };
        let (_, warnings) = said(name, &text, stated);
        assert!(warnings.contains(doubt), "{record}: {warnings}");
        assert_eq!(warnings.starts_with("cannot split"), doubt.contains("header"), "{warnings}");
    }
}

#[test]
fn the_options_overrule_the_content() {
    let choice = RuleChoice { records: Some(RecordFormat::Csv), header_lines: None };
    let (summary, warnings) = said("-", &rows("@,@"), choice);
    assert!(summary.ends_with("1 line") && warnings.contains("no header"), "{warnings}");
    assert_eq!(said("-", &rows("@,@"), RuleChoice { header_lines: Some(1), ..choice }).1, "");
}
