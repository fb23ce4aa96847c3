//! Markdown of a model as HTML. The model's own HTML stays text, and it loads no image.

use maud::Html;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use compute_base::text::printable;

pub fn markdown(text: &str) -> Html {
    let text: Vec<String> =
        text.lines().map(|line| printable(&line.replace('\t', "    "))).collect();
    let text = text.join("\n");
    let mut is_link_kept = false;
    let events = Parser::new_ext(&text, Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH);
    let events = events.filter_map(|event| match event {
        Event::Html(html) | Event::InlineHtml(html) => Some(Event::Text(html)),
        Event::SoftBreak => Some(Event::HardBreak),
        Event::Start(Tag::Image { .. }) | Event::End(TagEnd::Image) => None,
        // The page allows no inline style, which an alignment would be.
        Event::Start(Tag::Table(_)) => Some(Event::Start(Tag::Table(Vec::new()))),
        Event::Start(Tag::Link { ref dest_url, .. }) => {
            is_link_kept = dest_url.starts_with("https://") || dest_url.starts_with("http://");
            is_link_kept.then_some(event)
        }
        Event::End(TagEnd::Link) => is_link_kept.then_some(event),
        event => Some(event),
    });
    let mut html = String::new();
    pulldown_cmark::html::push_html(&mut html, events);
    Html::from_already_escaped(html)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_model_stays_text() {
        for (text, html) in [
            ("**a** `<b>`", "<p><strong>a</strong> <code>&lt;b&gt;</code></p>"),
            ("<script>x</script>", "&lt;script&gt;x&lt;/script&gt;"),
            ("a <img src=x> ![b](https://a.test/b)", "<p>a &lt;img src=x&gt; b</p>"),
            ("[a](javascript:x) [b](/sign-in)", "<p>a b</p>"),
            ("[a](https://a.test)", "<p><a href=\"https://a.test\">a</a></p>"),
            ("a\u{202e}b", "<p>a\\u{202e}b</p>"),
        ] {
            assert_eq!(markdown(text).into_string().trim(), html);
        }
    }
}
