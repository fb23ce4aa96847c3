//! The first draft of a port of `totals.py`. It has three bugs, which docs/compare.md finds.

use std::collections::HashMap;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut totals: HashMap<String, i32> = HashMap::new();
    for line in std::io::stdin().lines() {
        let line = line?;
        let (customer, cents) = line.split_once(',').ok_or("a comma is missing")?;
        *totals.entry(customer.to_owned()).or_default() += cents.parse::<i32>()?;
    }
    for (customer, total) in totals {
        println!("{customer} {total}");
    }
    Ok(())
}
