//! Table of SECURITY.md: the tests that it names exist.

use std::collections::HashSet;

use super::{root, tests};

#[test]
fn each_row_of_the_security_table_names_existing_tests() {
    let text = std::fs::read_to_string(root().join("SECURITY.md")).unwrap();
    let table = text.lines().skip_while(|line| !line.starts_with("|--")).skip(1);
    let rows: Vec<&str> = table.take_while(|line| line.starts_with('|')).collect();
    assert!(rows.len() > 20, "the table has only {} rows", rows.len());
    let tests: HashSet<String> = tests().into_iter().map(|(_, name)| name).collect();
    for row in rows {
        let cells: Vec<&str> = row.trim_matches('|').split('|').collect();
        assert_eq!(cells.len(), 4, "{row}");
        let named: Vec<&str> = cells[3].split('`').skip(1).step_by(2).collect();
        assert!(!named.is_empty(), "the row names no test: {row}");
        for name in named {
            assert!(tests.contains(name), "there is no test `{name}`: {row}");
        }
    }
}
