//! Reads the files that `node proof page` has embedded in a page. It takes only a subset of HTML,
//! in which a browser finds the same elements and attributes.

use std::collections::BTreeMap;

use data_encoding::BASE64;

use super::error::{PackError, PackResult, require};

/// Elements whose content is text.
const TEXT_ELEMENTS: [&str; 4] = ["script", "style", "textarea", "title"];

/// Elements that hide a script, or change the rules of the parser.
const REFUSED_ELEMENTS: [&str; 9] =
    ["frameset", "iframe", "math", "noembed", "noframes", "plaintext", "svg", "template", "xmp"];

const ESCAPES: [(&str, char); 7] = [
    ("amp", '&'),
    ("quot", '"'),
    ("lt", '<'),
    ("gt", '>'),
    ("nbsp", '\u{a0}'),
    ("#39", '\''),
    ("#x27", '\''),
];

/// Most attributes of an element. A true page has fewer than ten.
const ATTRIBUTES_MAX: usize = 64;

#[derive(Default)]
pub struct EmbeddedJob {
    /// The arguments, with a zero byte between two.
    pub args: String,
    /// The variables, likewise.
    pub environment: String,
    pub files: Vec<EmbeddedFile>,
}

pub struct EmbeddedFile {
    pub name: String,
    pub bytes: Vec<u8>,
    pub is_gzip: bool,
}

#[derive(Default)]
struct HtmlTag<'a> {
    /// Begins with a slash in an end tag, and is empty for a comment.
    name: &'a str,
    attributes: BTreeMap<&'a str, String>,
    /// The content of one of the `TEXT_ELEMENTS`.
    text: &'a str,
}

/// Recognises a page by its first bytes.
pub fn is_page(head: &str) -> bool {
    let has_title = |end: &str| head.contains(&format!("{end}</title>"));
    head.contains("<!DOCTYPE html>") && (has_title("Check a proof") || has_title(STATIC_TITLE))
}

/// The end of the title of a page without proofs.
pub const STATIC_TITLE: &str = "Shown without proofs";

pub fn read_page(mut html: &str) -> PackResult<EmbeddedJob> {
    const EDITED: &str = "it is cut off, or has HTML that `node proof page` does not write";
    let mut job = EmbeddedJob::default();
    let mut has_job = false;
    let mut is_in_noscript = false;
    while let Some((_, rest)) = html.split_once('<') {
        html = rest;
        let tag = read_tag(&mut html).ok_or_else(|| PackError::Ambiguous(EDITED.into()))?;
        let attribute = |name| tag.attributes.get(name).map(String::as_str);
        // The content of `noscript` is text for one parser, and elements for another.
        let hides_tag = is_in_noscript && rest[..rest.len() - html.len()].contains('<');
        is_in_noscript = tag.name == "noscript" || is_in_noscript && tag.name != "/noscript";
        require!(!hides_tag && !REFUSED_ELEMENTS.contains(&tag.name), Ambiguous, "{EDITED}");
        if attribute("id") == Some("job") {
            require!(!has_job && tag.name == "script", Ambiguous, "it has two lists of arguments");
            has_job = true;
            let args = serde_json::from_str::<Vec<String>>(attribute("data-args").unwrap_or("[]"));
            job.args = args.map_err(|_| PackError::Damaged)?.join("\0");
            job.environment = attribute("data-env").unwrap_or_default().replace('\n', "\0");
        }
        if let ("script", Some(name)) = (tag.name, attribute("data-name")) {
            let bytes = BASE64.decode(tag.text.trim_ascii().as_bytes());
            let bytes = bytes.map_err(|_| PackError::Invalid(format!("`{name}` is damaged")))?;
            let is_gzip = attribute("data-gzip").is_some();
            job.files.push(EmbeddedFile { name: name.to_owned(), bytes, is_gzip });
        }
    }
    Ok(job)
}

/// Consumes a tag behind its `<`. Names must be in lower case, and values in double quotes.
fn read_tag<'a>(html: &mut &'a str) -> Option<HtmlTag<'a>> {
    let mut tag = HtmlTag::default();
    if html.starts_with('!') {
        let text = read_until(html, ">")?;
        let is_comment = text.starts_with("!--") && text.ends_with("--") && !text.contains('<');
        return (is_comment || text == "!DOCTYPE html").then_some(tag);
    }
    tag.name = read_name(html, usize::from(html.starts_with('/')))?;
    while html.starts_with([' ', '\n', '\r']) {
        *html = html.trim_ascii_start();
        let name = read_name(html, 0)?;
        let mut value = String::new();
        if let Some(rest) = html.strip_prefix("=\"") {
            *html = rest;
            value = unescape(read_until(html, "\"")?)?;
        }
        if tag.attributes.insert(name, value).is_some() || tag.attributes.len() > ATTRIBUTES_MAX {
            return None;
        }
    }
    *html = html.strip_prefix('>')?;
    if TEXT_ELEMENTS.contains(&tag.name) {
        tag.text = read_until(html, &format!("</{}>", tag.name))?;
        // `</SCRIPT >` ends a script too, and `<!--<script>` makes it go on.
        for rest in tag.text.split('<').skip(1) {
            let name = rest.trim_start_matches('/').get(..tag.name.len());
            if name.is_some_and(|name| name.eq_ignore_ascii_case(tag.name)) {
                return None;
            }
        }
    }
    Some(tag)
}

/// Consumes a name, whose first letter is at `start`.
fn read_name<'a>(html: &mut &'a str, start: usize) -> Option<&'a str> {
    let length = html[start..].find(|c| !matches!(c, 'a'..='z' | '0'..='9' | '-'))?;
    let name;
    (name, *html) = html.split_at(start + length);
    name[start..].starts_with(char::is_alphabetic).then_some(name)
}

fn read_until<'a>(html: &mut &'a str, end: &str) -> Option<&'a str> {
    let (text, rest) = html.split_at(memchr::memmem::find(html.as_bytes(), end.as_bytes())?);
    *html = &rest[end.len()..];
    Some(text)
}

fn unescape(value: &str) -> Option<String> {
    let mut pieces = value.split('&');
    let mut plain = pieces.next()?.to_owned();
    for piece in pieces {
        let (escape, rest) = piece.split_once(';')?;
        plain.push(ESCAPES.iter().find(|(known, _)| *known == escape)?.1);
        plain.push_str(rest);
    }
    // A browser replaces this character.
    (!plain.contains('\0')).then_some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"<script type="text/plain" data-name="a&amp;lt;">YQ==</script>"#;

    #[test]
    fn a_page_that_a_browser_reads_differently_is_refused() {
        let files = read_page(&format!("<!-- a --><noscript></noscript>{FILE}")).unwrap().files;
        assert!(matches!(&files[..], [only] if only.name == "a&lt;" && only.bytes == b"a"));
        assert!(read_page(&format!("<textarea>{FILE}</textarea>")).unwrap().files.is_empty());
        for page in [
            format!("<!-- {FILE} -->"),
            format!("<!-- > {FILE} -->"),
            format!("<template>{FILE}</template>"),
            format!("<noscript>{FILE}</noscript>"),
            format!("<style></STYLE >{FILE}</style>"),
            format!("<script><!--<script></script>{FILE}"),
            format!(r#"<p id="job">{FILE}"#),
            FILE.replace("script", "SCRIPT"),
            FILE.replace("data-name", "DATA-NAME"),
            FILE.replace("type", "data-name"),
            FILE.replace('"', "'"),
            FILE.replace("amp", "#98"),
        ] {
            assert!(read_page(&page).is_err(), "{page}");
        }
    }
}
