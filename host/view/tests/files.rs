//! Files are shown as they are, and each cut is marked.

use compute_view::{ShownFile, TEXT_BYTES_MAX, brief, content, outputs, text};

fn shown(name: &str, bytes: &[u8]) -> String {
    content(&ShownFile::whole(name, bytes, Some("file".into()))).into_string()
}

#[test]
fn text_keeps_each_byte_and_stays_text() {
    for (bytes, html) in [
        (&b"[90071992547409.93,\t1e400]"[..], "[90071992547409.93,\t1e400]"),
        (b"<svg></mark>\x07", "&lt;svg&gt;&lt;/mark&gt;<mark>\\u{7}</mark>"),
        (b"<script>&", "&lt;script&gt;&amp;"),
        (b"\none\r\ntwo\n", "\n\none\ntwo\n"),
        (b"# note\rrun()", "# note<mark>\\r</mark>\nrun()"),
        (b"Gr\xfc\xdfe aus Bonn", "Gr<mark>\\xfc\\xdf</mark>e aus Bonn"),
        ("a\u{202e}b".as_bytes(), "a<mark>\\u{202e}</mark>b"),
        (b"GIF8 is text", "GIF8 is text"),
    ] {
        let shown = shown("", bytes);
        assert!(shown.contains(&format!("\">{html}</pre>")), "{shown}");
        assert!(!shown.contains("Truncated"), "{shown}");
    }
}

#[test]
fn only_even_records_are_a_table() {
    for (name, text, row) in [
        ("", "a,b\n\"<i>,\",0.10\n", "<td>&lt;i&gt;,</td><td>0.10</td>"),
        ("a.CSV", "a;b\n1,5;007\n", "<td>1,5</td><td>007</td>"),
        ("a.tsv", "a\tb\n\"x\t2\n", "<td>&quot;x</td><td>2</td>"),
    ] {
        let shown = shown(name, text.as_bytes());
        assert!(shown.contains(row) && shown.contains("<pre"), "{shown}");
    }
    for text in ["a,b\n1,2,3\n", "a,b\n", "Hello, you\nBye, now\n", "[1,2]\n[3,4]\n"] {
        assert!(!shown("", text.as_bytes()).contains("<table"), "{text}");
    }
}

#[test]
fn each_cut_is_marked() {
    let long = text("Code", "€".repeat(TEXT_BYTES_MAX).as_bytes()).into_string();
    assert!(long.contains("first 262143 of 786432 bytes") && !long.contains("<mark>"));
    assert!(!shown("", &b"1,2\n".repeat(201)).contains("Truncated"));
    assert!(shown("", &b"1,2\n".repeat(202)).contains("first 200 rows"));

    let cut = ShownFile { size: 99, ..ShownFile::whole("", b"a,b\n1,2\n3,45", None) };
    let files = vec![cut; 1_051];
    let card = brief(&files).into_string();
    assert!(card.contains("<td>2</td>") && !card.contains("<td>45</td>"), "{card}");
    assert!(card.contains("first 4 of 1051 files"), "{card}");
    assert!(outputs(&files).into_string().contains("first 1050 of 1051 files"));
}

#[test]
fn media_are_recognised_by_content() {
    for (bytes, html) in [
        (&b"\x89PNG\r\n\x1a\n\0"[..], "<img src=\"file\""),
        (b"OggS\0", "<audio"),
        (b"\0\0\0 ftypisom", "<video"),
        (b"\0asm", "Binary data"),
        (b"", "empty"),
    ] {
        let shown = shown("\"><b>.png", bytes);
        assert!(shown.contains(html) && !shown.contains("<b>"), "{shown}");
    }
}
