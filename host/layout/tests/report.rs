//! The texts and files of a report.

use std::path::Path;

use compute_layout::PartRole::Output;
use compute_layout::PartStatus::{Confirmed, Refuted, Skipped};
use compute_layout::{CheckedPart, PartStatus, Verdict, VerifyReport};

#[test]
fn a_report_names_its_files_and_its_gap() {
    let output = CheckedPart::of_file(Output, Path::new("a.output"), Verdict::Agree);
    let other = CheckedPart::uncovered(Path::new("notes"), Skipped);
    let report = VerifyReport { parts: vec![output, other], ..VerifyReport::default() };
    assert!(report.covered().eq([Path::new("a.output")]));
    assert_eq!(report.verdict().why(), Some("the signature was not checked"));
    let words = [Confirmed, Refuted, Skipped].map(PartStatus::word);
    assert_eq!(words, ["confirmed", "refuted", "not checked"]);
}
