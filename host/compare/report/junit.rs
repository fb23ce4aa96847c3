//! The report as JUnit XML: a test case for each input, and one for a verdict that no input has.
//! An accepted finding is a skipped case, and so is each reason for which paths were left out.

use std::mem::discriminant;

use compute_base::text::printable;
use compute_layout::Verdict;
use maud::{Html, html};

use super::ComparisonReport;
use super::text::explanation_text;

/// The first bytes of each report.
pub const JUNIT_START: &str =
    "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites><testsuite name=\"compare\"";

struct TestCase<'a> {
    name: String,
    verdict: &'a Verdict,
    /// The reason why it is skipped.
    skipped: Option<String>,
}

impl TestCase<'_> {
    /// GitLab shows only the text of a failure, and drops tests with equal class and name. Other
    /// readers need a time.
    fn markup(&self, class: &str, details: &str) -> Html {
        let message = printable(self.verdict.why().unwrap_or_default());
        let details = if details.is_empty() { &message } else { details };
        let kind = self.verdict.word();
        html! {
            testcase classname=(printable(class)) name=(printable(&self.name)) time="0" {
                @match self.verdict {
                    Verdict::Agree => @if let Some(why) = &self.skipped {
                        skipped message=(printable(why)) {}
                    },
                    Verdict::Disagree(_) => failure type=(kind) message=(message) { (details) },
                    _ => error type=(kind) message=(message) { (details) },
                }
            }
            "\n"
        }
    }
}

impl ComparisonReport {
    fn test_cases(&self) -> Vec<TestCase<'_>> {
        let mut cases = Vec::from_iter(self.inputs.iter().map(|it| TestCase {
            name: it.input.clone(),
            verdict: &it.verdict,
            skipped: it.is_accepted().then(|| "an accepted finding".to_owned()),
        }));
        if !cases.iter().any(|it| discriminant(it.verdict) == discriminant(&self.verdict)) {
            cases.push(TestCase {
                name: "all inputs".to_owned(),
                verdict: &self.verdict,
                skipped: None,
            });
        }
        for group in &self.left_out {
            let name = format!("left out: {}", group.reason);
            cases.push(TestCase {
                name,
                verdict: &Verdict::Agree,
                skipped: Some(group.to_string()),
            });
        }
        cases
    }

    pub fn junit(&self) -> String {
        let cases = self.test_cases();
        // Jenkins splits a class at its last dot.
        let class = format!("compare {}", self.guest_names()).replace('.', "_");
        let tests = cases.len();
        let failures = cases.iter().filter(|it| matches!(it.verdict, Verdict::Disagree(_))).count();
        let errors = cases.iter().filter(|it| *it.verdict != Verdict::Agree).count() - failures;
        let skipped = cases.iter().filter(|it| it.skipped.is_some()).count();
        let mut xml = format!(
            "{JUNIT_START} tests=\"{tests}\" failures=\"{failures}\" errors=\"{errors}\" \
             skipped=\"{skipped}\" time=\"0\">\n"
        );
        for (index, case) in cases.iter().enumerate() {
            let explained = self.explanations().filter(|it| it.index == index);
            let details: String = explained.map(explanation_text).collect();
            xml += &case.markup(&class, &details).into_string();
        }
        xml += &html! { system-out { (self.summary()) (self.conclusion()) } }.into_string();
        // XML forbids these two, like the control characters that are escaped already.
        xml.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}") + "</testsuite></testsuites>\n"
    }
}
