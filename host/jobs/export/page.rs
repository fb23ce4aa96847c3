//! A page that checks proofs in a browser. It is one file: a node serves it, and it works from a
//! disk without a network. It can have a proof with all its files, for a buyer who has nothing
//! else.

use std::borrow::Cow;
use std::io::Write as _;
use std::sync::LazyLock;

use compute_base::digest::Digest;
pub use compute_built_in::VERIFIER_GZIP as CHECKER;
use compute_layout::pack::STATIC_TITLE;
use data_encoding::BASE64;
use flate2::Compression;
use flate2::write::GzEncoder;
use maud::{DOCTYPE, Html, html};
use sha2::{Digest as _, Sha256};

use crate::job::built_in;
use crate::modules::{ProofParts, StoredModules};

/// Most bytes of the files in a page. Browsers have a limit on the length of a text, which is
/// 512 MiB in Chromium, and base64 adds a third. `python-data@3` has 306 MiB.
pub const PACKED_BYTES_MAX: u64 = 328 << 20;

/// Name of a module in a page, if it has none.
const MODULE_NAME: &str = "program.wasm";

/// Returns the file extension for an image or audio media type.
pub fn extension_of(media_type: &str) -> &str {
    match media_type {
        "image/jpeg" => "jpg",
        "audio/ogg" => "opus",
        "audio/mpeg" => "mp3",
        other => other.rsplit('/').next().unwrap_or(other),
    }
}

/// A file in a page.
pub struct PackedFile<'a> {
    pub name: String,
    pub bytes: Cow<'a, [u8]>,
    /// Whether gzip has compressed the bytes.
    pub is_gzip: bool,
}

impl PackedFile<'_> {
    pub fn plain(name: String, bytes: Vec<u8>) -> Self {
        Self { name, bytes: bytes.into(), is_gzip: false }
    }

    /// Returns a module, which the page runs again.
    pub fn of_module(wasm: &[u8]) -> Self {
        if let Some(module) = built_in(&Digest::of(wasm)) {
            return Self::compressed(MODULE_NAME, module.gzip());
        }
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let written = encoder.write_all(wasm).and_then(|()| encoder.finish());
        Self::compressed(MODULE_NAME, written.expect("writing to a Vec cannot fail"))
    }

    /// Returns the module with this digest, if it comes with this program or an earlier one, or is
    /// stored.
    pub fn find_module(
        digest: &Digest,
        stored: &StoredModules,
        parts: &ProofParts,
    ) -> Option<Self> {
        if let Some(module) = built_in(digest) {
            return Some(Self::compressed(&format!("{}.wasm", module.name), module.gzip()));
        }
        let former = || Some(Self::compressed(MODULE_NAME, parts.module(digest)?.1));
        stored.read(digest).ok().map(|wasm| Self::of_module(&wasm)).or_else(former)
    }

    fn compressed(name: &str, gzip: impl Into<Cow<'static, [u8]>>) -> Self {
        Self { name: name.to_owned(), bytes: gzip.into(), is_gzip: true }
    }
}

/// All that a buyer needs to check a proof.
#[derive(Default)]
pub struct Packed<'a> {
    /// Subject of the proof, for the title of the page.
    pub title: String,
    /// The proof, and the files of its job in any order: the page knows them by their digests.
    pub files: Vec<PackedFile<'a>>,
    /// Arguments of the run, with a zero byte between two.
    pub args: Vec<u8>,
    /// The environment, likewise.
    pub environment: Vec<u8>,
}

/// Placeholders in the page for a proof and its files.
const TITLE: &str = "<title>Check a proof</title>";
const FILES: &str = "<!-- files -->";

/// The names and texts of the JavaScript package's files, without `verify.wasm`. The modules of
/// the worker follow `worker.js`, each after those that it imports.
pub const JAVASCRIPT_PACKAGE: [(&str, &str); 14] = [
    ("package.json", include_str!("../../../javascript/package.json")),
    ("cli.js", include_str!("../../../javascript/cli.js")),
    ("index.js", include_str!("../../../javascript/index.js")),
    ("worker.js", include_str!("../../../javascript/worker.js")),
    ("bytes.js", include_str!("../../../javascript/bytes.js")),
    ("jobs.js", include_str!("../../../javascript/jobs.js")),
    ("layout.js", include_str!("../../../javascript/layout.js")),
    ("records.js", include_str!("../../../javascript/records.js")),
    ("split.js", include_str!("../../../javascript/split.js")),
    ("video.js", include_str!("../../../javascript/video.js")),
    ("view.js", include_str!("../../../javascript/view.js")),
    ("result.js", include_str!("../../../javascript/result.js")),
    ("pack.js", include_str!("../../../javascript/pack.js")),
    ("check.js", include_str!("../../../javascript/check.js")),
];

/// The modules of the page, each after those that it imports.
const PAGE_MODULES: [&str; 3] = [
    include_str!("../../../javascript/page/elements.js"),
    include_str!("../../../javascript/page/report.js"),
    include_str!("../../../javascript/page/page.js"),
];

const STYLE: &str = concat!(
    include_str!("../../../javascript/page/shared.css"),
    include_str!("../../../javascript/page/page.css"),
);

/// Returns modules as one script, which neither imports nor exports.
fn concatenate(modules: impl IntoIterator<Item = &'static str>) -> String {
    let lines = modules.into_iter().flat_map(|text| text.split_inclusive('\n'));
    lines
        .filter(|line| !line.starts_with("import "))
        .map(|line| line.trim_start_matches("export "))
        .collect()
}

/// Returns the worker as a plain script. A page on a disk can have no module as a worker.
fn worker() -> String {
    let modules = JAVASCRIPT_PACKAGE.iter().skip_while(|(name, _)| *name != "worker.js").skip(1);
    concatenate(modules.map(|(_, text)| *text)) + "serve(self);\n"
}

/// Returns the page as HTML, without any files.
pub fn page() -> &'static str {
    static PAGE: LazyLock<String> = LazyLock::new(|| {
        let script = concatenate(PAGE_MODULES);
        // From the last placeholder to the first, so that inserted content is never searched.
        let parts = [
            ("{script}", script.clone()),
            ("{code}", BASE64.encode(CHECKER)),
            ("{worker}", worker()),
            ("{notices}", html! { (include_str!("../../../NOTICES")) }.into_string()),
            ("{version}", env!("CARGO_PKG_VERSION").to_owned()),
            ("{style}", STYLE.to_owned()),
            ("{policy}", policy(&script)),
        ];
        let page = include_str!("../../../javascript/page/page.html").to_owned();
        parts.iter().fold(page, |page, (place, part)| page.replacen(place, part, 1))
    });
    &PAGE
}

/// Returns a page that only shows `body`: it has no proof, no file and no script.
pub fn static_page(title: &str, body: &Html) -> String {
    let policy = "default-src 'none'; style-src 'unsafe-inline'; img-src data:";
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                meta http-equiv="Content-Security-Policy" content=(policy);
                title { (title) " – " (STATIC_TITLE) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                header { h1 { (title) } }
                main {
                    p .panel {
                        "This page has only what it shows, so it cannot be rerun, and proves \
                        nothing. To verify it, ask its sender for a pack."
                    }
                    (body)
                }
            }
        }
    };
    page.into_string()
}

impl Packed<'_> {
    /// Returns a page with these files. Untrusted names and arguments are in attributes, and files
    /// are in base64, so that neither can become a part of the document.
    pub fn page(&self) -> String {
        let text = |values: &[u8]| String::from_utf8_lossy(values).into_owned();
        let args = text(&self.args);
        let args: Vec<&str> = args.split('\0').filter(|_| !self.args.is_empty()).collect();
        let given = html! {
            script #job type="text/plain" data-args=(serde_json::json!(args).to_string())
                data-env=(text(&self.environment).replace('\0', "\n")) {}
            @for file in &self.files {
                script type="text/plain" data-name=(file.name) data-gzip[file.is_gzip] {
                    (BASE64.encode(&file.bytes))
                }
            }
            // The web UI adds a file that the node does not have.
            (Html::from_already_escaped_const("<!-- original -->"))
        };
        let title = html! { title { (self.title) " – Check a proof" } };
        let (before, after) = page().split_once(FILES).expect("a test looks for this place");
        let before = before.replacen(TITLE, &title.into_string(), 1);
        [&*before, &*given.into_string(), after].concat()
    }
}

/// Returns the content security policy, which browsers also apply to a page on a disk. They run
/// this script alone, and its worker; and the page reaches only the machine that served it.
fn policy(script: &str) -> String {
    let script = BASE64.encode(&Sha256::digest(script));
    format!(
        "default-src 'none'; script-src 'sha256-{script}' 'wasm-unsafe-eval'; worker-src blob:; \
        style-src 'unsafe-inline'; img-src data: blob:; media-src blob:; connect-src 'self'; \
        base-uri 'none'; form-action 'none'"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_the_page_is_in_its_place() {
        // Template literals in the scripts are no placeholders.
        let page = page().replace("${", "");
        for place in
            ["{policy}", "{style}", "{version}", "{worker}", "{code}", "{script}", "\nimport"]
        {
            assert!(!page.contains(place), "{place} has no content");
        }
        assert!(page.find(TITLE).unwrap() < page.find(FILES).unwrap());
        // A closing tag in a script would end it there.
        assert_eq!(page.matches("</script").count(), 3);
        assert_eq!(page.matches("<script").count(), 3);
    }

    #[test]
    fn texts_of_strangers_are_no_part_of_the_document() {
        let evil = "</script></title>\"><img src=x onerror=alert(1)><!-- files -->";
        let file =
            PackedFile { name: evil.to_owned(), bytes: evil.as_bytes().into(), is_gzip: false };
        let packed = Packed {
            title: evil.to_owned(),
            files: vec![file],
            args: evil.into(),
            environment: evil.into(),
        };
        let page = packed.page();
        assert!(!page.contains("<img"), "a text became an element");
        assert_eq!(page.matches("</script").count(), 5);
        assert_eq!(page.matches("</title").count(), 1);
        assert!(page.contains("script-src 'sha256-"));
    }
}
