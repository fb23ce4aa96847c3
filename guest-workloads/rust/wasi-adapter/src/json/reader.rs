//! The tokens of the slice. A reader can go back, to store what it has measured.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::cli::BAD_INPUT;
use crate::log::fail;
use crate::preview1::{READ_BYTES_MAX, STDIN};

/// Longest name or number.
const TOKEN_BYTES_MAX: usize = 4_096;

#[derive(Default)]
pub struct Reader {
    pub position: u64,
    /// The bytes of the slice from `window_start` on.
    window: Vec<u8>,
    window_start: u64,
}

impl Reader {
    /// Ends the run, because the slice has something else here.
    pub fn expected(&self, what: &str) -> ! {
        let form = "it is an array of all arguments, or an object with their names";
        fail(BAD_INPUT, &format!("the arguments need {what} at byte {} of the slice; {form}", self.position))
    }

    /// Returns some bytes from the position on; none at the end of the slice.
    fn rest(&mut self) -> &[u8] {
        if self.position.wrapping_sub(self.window_start) >= self.window.len() as u64 {
            let read = STDIN.read(Some(self.position), READ_BYTES_MAX);
            self.window = read.unwrap_or_else(|_| fail(BAD_INPUT, "cannot read the slice"));
            self.window_start = self.position;
        }
        &self.window[(self.position - self.window_start) as usize..]
    }

    fn next(&mut self) -> u8 {
        let byte = self.rest().first().copied().unwrap_or_else(|| self.expected("the rest of a value"));
        self.position += 1;
        byte
    }

    /// Skips a byte order mark.
    pub fn begin(&mut self) {
        match self.rest() {
            [0xef, 0xbb, 0xbf, ..] => self.position = 3,
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => self.expected("UTF-8 instead of UTF-16"),
            _ => {}
        }
    }

    /// Returns the first byte of the next token.
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            match self.rest().first() {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.position += 1,
                byte => return byte.copied(),
            }
        }
    }

    /// Skips the next token if it is `byte`.
    pub fn skip(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.position += u64::from(is_next);
        is_next
    }

    pub fn expect(&mut self, byte: u8) {
        if !self.skip(byte) {
            self.expected(&format!("`{}`", byte as char));
        }
    }

    /// Calls `item` for each item between two brackets, with its index. Returns their number.
    pub fn sequence(&mut self, [open, close]: [u8; 2], mut item: impl FnMut(&mut Self, u32)) -> u32 {
        self.expect(open);
        let mut count = 0;
        while !self.skip(close) {
            if count > 0 && !self.skip(b',') {
                self.expected(&format!("`,` or `{}`", close as char));
            }
            item(self, count);
            count += 1;
        }
        count
    }

    /// Reads a number or a literal, which `parse` checks.
    pub fn word<T>(&mut self, what: impl FnOnce() -> String, parse: impl FnOnce(&str) -> Option<T>) -> T {
        self.peek();
        let (start, mut word) = (self.position, String::new());
        while word.len() <= TOKEN_BYTES_MAX && self.rest().first().is_some_and(is_of_word) {
            word.push(self.next() as char);
        }
        parse(&word).filter(|_| word.len() <= TOKEN_BYTES_MAX).unwrap_or_else(|| {
            self.position = start;
            self.expected(&what())
        })
    }

    /// Reads a string, and passes its bytes to `write` in pieces.
    pub fn string(&mut self, mut write: impl FnMut(&[u8])) {
        if !self.skip(b'"') {
            self.expected("a string in double quotes");
        }
        loop {
            let rest = self.rest();
            let plain = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' ')).unwrap_or(rest.len());
            if plain > 0 {
                write(&rest[..plain]);
                self.position += plain as u64;
                continue;
            }
            match self.next() {
                b'"' => return,
                b'\\' => write(self.escaped().encode_utf8(&mut [0; 4]).as_bytes()),
                _ => self.expected("an escape instead of a control character"),
            }
        }
    }

    /// Reads a short string.
    pub fn name(&mut self) -> String {
        let mut name = Vec::new();
        self.string(|bytes| name.extend(bytes.iter().take(TOKEN_BYTES_MAX - name.len())));
        String::from_utf8(name).unwrap_or_else(|_| self.expected("UTF-8"))
    }

    fn escaped(&mut self) -> char {
        match self.next() {
            byte @ (b'"' | b'\\' | b'/') => byte as char,
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.code_unit();
                let is_pair = (0xd800..0xdc00).contains(&first) && [self.next(), self.next()] == *b"\\u";
                let units = [first].into_iter().chain(is_pair.then(|| self.code_unit()));
                let decoded = char::decode_utf16(units).next().and_then(Result::ok);
                decoded.unwrap_or_else(|| self.expected("both halves of a surrogate pair"))
            }
            _ => self.expected("a valid escape"),
        }
    }

    fn code_unit(&mut self) -> u16 {
        (0..4).fold(0, |unit, _| {
            let digit = (self.next() as char).to_digit(16).unwrap_or_else(|| self.expected("a hexadecimal digit"));
            unit << 4 | digit as u16
        })
    }

    /// Skips a value, and checks only its brackets and strings.
    pub fn skip_value(&mut self) {
        let mut depth = 0_u32;
        loop {
            match self.peek() {
                Some(b'"') => self.string(|_| {}),
                Some(b',' | b']' | b'}') | None if depth == 0 => return,
                _ => match self.next() {
                    b'[' | b'{' => depth += 1,
                    b']' | b'}' => depth -= 1,
                    _ => {}
                },
            }
        }
    }
}

fn is_of_word(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.')
}
