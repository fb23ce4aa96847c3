//! The report as JUnit XML: a test case for each input, and one for a verdict that no input has.

use std::mem::discriminant;

use compute_base::text::printable;
use compute_layout::Verdict;
use maud::{Markup, html};

use super::ComparisonReport;
use super::text::explanation_text;

/// The first bytes of each report.
pub const JUNIT_START: &str =
    "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites><testsuite name=\"compare\"";

/// GitLab shows only the text of a failure, and drops tests with equal class and name.
fn test_case(class: &str, name: &str, verdict: &Verdict, details: &str) -> Markup {
    let message = printable(verdict.why().unwrap_or_default());
    let details = if details.is_empty() { &message } else { details };
    let kind = verdict.word();
    html! {
        testcase classname=(printable(class)) name=(printable(name)) {
            @match verdict {
                Verdict::Agree => {},
                Verdict::Disagree(_) => failure type=(kind) message=(message) { (details) },
                _ => error type=(kind) message=(message) { (details) },
            }
        }
        "\n"
    }
}

impl ComparisonReport {
    pub fn junit(&self) -> String {
        let mut cases: Vec<_> = self.inputs.iter().map(|it| (&*it.input, &it.verdict)).collect();
        if !cases.iter().any(|(_, verdict)| discriminant(*verdict) == discriminant(&self.verdict)) {
            cases.push(("all inputs", &self.verdict));
        }
        let class = format!("compare {}", self.guest_names());
        let tests = cases.len();
        let failures = cases.iter().filter(|(_, it)| matches!(it, Verdict::Disagree(_))).count();
        let errors = cases.iter().filter(|(_, it)| **it != Verdict::Agree).count() - failures;
        let mut xml = format!(
            "{JUNIT_START} tests=\"{tests}\" failures=\"{failures}\" errors=\"{errors}\">\n"
        );
        for (index, (name, verdict)) in cases.into_iter().enumerate() {
            let explained = self.differences.iter().filter(|it| it.index == index);
            let details: String = explained.map(explanation_text).collect();
            xml += &test_case(&class, name, verdict, &details).into_string();
        }
        xml += &html! { system-out { (self.summary()) (self.conclusion()) } }.into_string();
        // XML forbids these two, like the control characters that are escaped already.
        xml.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}") + "</testsuite></testsuites>\n"
    }
}
