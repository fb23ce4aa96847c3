//! The Grafana dashboard queries exactly the exported metrics, and Prometheus accepts its
//! expressions and its configuration.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use compute_app::metrics::{MetricFamily, MetricKind, TABLE};
use serde_json::Value;

use crate::support::{Ran, Workplace, require, root};

/// The expressions of a dashboard, and the queries of its variables.
struct Queries {
    expressions: Vec<String>,
    variables: Vec<String>,
}

fn queries() -> Queries {
    let text = std::fs::read_to_string(root().join("dashboards/node.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let (mut expressions, mut variables) = (Vec::new(), Vec::new());
    for panel in dashboard["panels"].as_array().unwrap() {
        let targets = panel["targets"].as_array();
        assert!(
            panel["type"] == "row" || !targets.unwrap().is_empty(),
            "the panel {} has no query",
            panel["title"]
        );
        for target in targets.into_iter().flatten() {
            assert_eq!(
                target["datasource"]["uid"], "${datasource}",
                "the owner chooses the data source"
            );
            expressions.push(target["expr"].as_str().unwrap().to_owned());
        }
    }
    for variable in dashboard["templating"]["list"].as_array().unwrap() {
        variables.extend(variable["definition"].as_str().map(str::to_owned));
    }
    Queries { expressions, variables }
}

/// Returns the words of an expression outside quotes.
fn words(expression: &str) -> Vec<&str> {
    let outside = expression.split('"').step_by(2);
    outside
        .flat_map(|part| part.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '$'))
        .collect()
}

fn family(name: &str) -> Option<&'static MetricFamily> {
    let of = |name: &str| TABLE.iter().find(|family| family.name == name);
    let part =
        ["_bucket", "_sum", "_count"].into_iter().find_map(|suffix| name.strip_suffix(suffix));
    let histogram = part.and_then(of).filter(|family| family.kind == MetricKind::Histogram);
    histogram.or_else(|| of(name).filter(|family| family.kind != MetricKind::Histogram))
}

#[test]
fn the_dashboard_shows_exactly_the_exported_metrics() {
    let Queries { expressions, variables } = queries();
    assert!(expressions.len() >= 40, "{}", expressions.len());
    let mut shown = BTreeSet::new();
    for expression in expressions.iter().chain(&variables) {
        let families: Vec<&MetricFamily> = words(expression)
            .into_iter()
            .filter(|word| {
                ["node_", "courier_", "price_"].iter().any(|prefix| word.starts_with(prefix))
            })
            .map(|word| {
                family(word).unwrap_or_else(|| panic!("`{word}` is not declared: {expression}"))
            })
            .collect();
        assert!(!families.is_empty(), "{expression}");
        shown.extend(families.iter().map(|family| family.name));
        // Labels in `by` clauses must exist.
        for by in expression.split("by (").skip(1) {
            for label in by.split(')').next().unwrap().split(", ").filter(|label| *label != "le") {
                assert!(
                    families.iter().any(|family| family.labels.contains(&label)),
                    "`{label}`: {expression}"
                );
            }
        }
    }
    let all: BTreeSet<&str> = TABLE.iter().map(|family| family.name).collect();
    assert_eq!(shown, all, "left: metrics of the dashboard, right: declared metrics");
}

/// Prometheus parses the expressions as rules, after Grafana's variables are replaced.
#[test]
fn prometheus_accepts_each_dashboard_expression() {
    let here = Workplace::new();
    let mut rules = "groups:\n- name: dashboard\n  rules:\n".to_owned();
    for (i, expression) in queries().expressions.iter().enumerate() {
        let expression = expression
            .replace("$__rate_interval", "5m")
            .replace("$instance", ".*")
            .replace("$lane", ".*");
        // `$1` belongs to `label_replace`.
        assert!(!expression.replace("\"$1\"", "").contains('$'), "{expression}");
        rules += &format!("  - record: dashboard:{i}\n    expr: {}\n", Value::from(expression));
    }
    check(&["check", "rules"], &here.file("rules.yml", rules));
}

/// Functions and words of PromQL in the alert rules, and the series that Prometheus itself adds.
const PROMQL: [&str; 8] =
    ["and", "delta", "increase", "min_over_time", "offset", "predict_linear", "time", "up"];

#[test]
fn the_alerts_use_only_exported_metrics() {
    let rules = std::fs::read_to_string(root().join("dashboards/alerts.yml")).unwrap();
    let alerts: Vec<&str> = rules.split("- alert: ").skip(1).collect();
    assert!(alerts.len() >= 8);
    for alert in alerts {
        assert!(alert.contains(" summary: ") && alert.contains(" remedy: "), "{alert}");
        let expression = alert.split_once(" expr: ").unwrap().1;
        let expression = expression.split_once("\n        labels: ").unwrap().0;
        let expression = expression.split("\n        for: ").next().unwrap();
        // The names of labels are in braces or behind `on` and `ignoring`.
        let mut metrics = 0;
        for word in words(&without_labels(expression)) {
            let is_name = word.starts_with(|c: char| c.is_ascii_alphabetic());
            if is_name && !PROMQL.contains(&word) {
                assert!(family(word).is_some(), "`{word}` is not declared: {expression}");
                metrics += 1;
            }
        }
        assert!(metrics > 0 || expression.starts_with("up{"), "{expression}");
    }
}

/// Removes selectors, ranges, and lists of labels from an expression.
fn without_labels(expression: &str) -> String {
    let mut rest = expression.to_owned();
    for (begin, end) in
        [("{", '}'), ("[", ']'), ("on (", ')'), ("ignoring (", ')'), ("group_left (", ')')]
    {
        while let Some(at) = rest.find(begin) {
            let length = rest[at..].find(end).unwrap();
            rest.replace_range(at..=at + length, " ");
        }
    }
    rest
}

#[test]
fn each_alert_fires_when_it_should() {
    let tests = root().join("dashboards/alerts.test.yml");
    let tested = std::fs::read_to_string(&tests).unwrap();
    let rules = std::fs::read_to_string(root().join("dashboards/alerts.yml")).unwrap();
    for alert in rules.split("- alert: ").skip(1).map(|alert| alert.lines().next().unwrap()) {
        let fires = format!("        alertname: {alert}\n        exp_alerts:\n");
        assert!(tested.contains(&fires), "no test lets {alert} fire");
    }
    check(&["test", "rules"], &tests);
}

#[test]
fn prometheus_accepts_the_documented_configuration() {
    let here = Workplace::new();
    let document = std::fs::read_to_string(root().join("docs/metrics.md")).unwrap();
    let mut blocks = document.split("```text\n").filter_map(|rest| rest.split("```").next());
    let example = blocks.find(|block| block.starts_with("scrape_configs:")).unwrap();
    check(&["check", "config", "--syntax-only"], &here.file("prometheus.yml", example));
}

/// Checks a file with `promtool`, if it is installed.
#[track_caller]
fn check(arguments: &[&str], file: &Path) {
    if !require("promtool") {
        return;
    }
    let ran = Ran::from(Command::new("promtool").args(arguments).arg(file).output().unwrap());
    assert_eq!(ran.code, 0, "{}{}", ran.stdout, ran.stderr);
}
