//! Counts the words of standard input.

use std::io;

fn main() -> io::Result<()> {
    println!("{} words", io::read_to_string(io::stdin())?.split_whitespace().count());
    Ok(())
}
