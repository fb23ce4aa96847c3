//! Models on the Hugging Face Hub, such as `openai/whisper-tiny`. Their files are downloaded once,
//! into the cache of `huggingface_hub`, so either client finds what the other has downloaded:
//! `models--OWNER--NAME/snapshots/COMMIT/FILE`, and the commit in `refs/REVISION`.
//!
//! Some mirrors support GET and not HEAD, so only GET is used.

mod cache;
mod checksum;
mod retry;
mod download;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use indicatif::HumanBytes;
use reqwest::{Client, Response, StatusCode};
use serde::Deserialize;

use self::cache::HubCache;
use self::checksum::Checksum;
use self::download::Download;
use self::retry::HubRetries;
use super::format::{self, ModelFormat, ModelUse, WeightsBytes};
use super::transformers::{self, INDEX, WEIGHTS, shards};
use super::{gguf, onnx, sentence_transformers};
use compute_base::http_client;
use compute_interface::client;
use compute_interface::terminal::print_error;

const ENDPOINT: &str = "https://huggingface.co";

/// Read timeout. Some mirrors are slow at the first request for a file.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// Maximum size of the list of a model's files, or of an error response.
const LIST_BYTES_MAX: usize = 16 << 20;

/// Extensions of a model's configuration and tokenizer files.
const SETTINGS: [&str; 4] = ["json", "txt", "jinja", "model"];

/// The name of a model on the Hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HubName {
    owner: String,
    name: String,
    /// The quantization or the name of a GGUF file.
    tag: Option<String>,
    /// A branch, a Git tag, a commit, or a reference such as `refs/pr/1`.
    revision: Option<String>,
}

/// The Hub's response about a model.
#[derive(Deserialize)]
struct Listing {
    /// The commit.
    sha: String,
    siblings: Vec<Sibling>,
}

#[derive(Deserialize)]
struct Sibling {
    rfilename: String,
    size: Option<u64>,
    lfs: Option<LargeFile>,
}

/// A file in Git LFS.
#[derive(Deserialize)]
struct LargeFile {
    sha256: Option<String>,
}

impl HubName {
    /// Parses `OWNER/NAME[:TAG][@REVISION]`. Returns `None` if a local file or folder has that
    /// path.
    pub fn of(model: &Path) -> Option<Self> {
        let (owner, name) = model.to_str()?.split_once('/')?;
        let (name, revision) = name.split_once('@').map_or((name, None), |(a, b)| (a, Some(b)));
        let (name, tag) = name.split_once(':').map_or((name, None), |(a, b)| (a, Some(b)));
        let is_component = |word: &str| {
            let is_allowed = |next: char| next.is_ascii_alphanumeric() || "-_.".contains(next);
            !word.is_empty() && !word.starts_with('.') && word.chars().all(is_allowed)
        };
        let is_file = |name: &str| name.ends_with(".onnx") || gguf::has_extension(name);
        let is_file = tag.is_none() && is_file(name)
            || revision.is_some_and(|revision| revision.contains('/') && is_file(revision));
        let revision_parts = revision.into_iter().flat_map(|revision| revision.split('/'));
        let is_name = [owner, name].into_iter().chain(tag).chain(revision_parts).all(is_component);
        (is_name && !is_file && !model.exists()).then(|| Self {
            owner: owner.to_owned(),
            name: name.to_owned(),
            tag: tag.map(str::to_owned),
            revision: revision.map(str::to_owned),
        })
    }

    /// Returns the folder or the first GGUF file of the model, whose files are fetched if they are
    /// missing. A named revision is looked up each time.
    pub fn path(&self, wanted: ModelUse) -> anyhow::Result<PathBuf> {
        let cache = HubCache::of_user(self)?;
        let is_current =
            self.revision.is_none() || self.revision == cache.commit() || cache::is_offline();
        if let Some(path) = cache.complete_model().filter(|_| is_current) {
            return Ok(path);
        }
        let unchecked = |error: anyhow::Error, why: &str| -> anyhow::Result<PathBuf> {
            let path = cache.folder().and_then(|folder| self.path_in(folder)).ok_or(error)?;
            let risk = "its files are not checked, and settings may be missing";
            print_error(
                "note",
                &format_args!("using `{self}` as it is cached, because {why}: {risk}"),
            );
            Ok(path)
        };
        if cache::is_offline() {
            let error = anyhow!(
                "`{self}` is not in `{}`, and HF_HUB_OFFLINE forbids to fetch it; unset that \
                variable, or name the folder of the model",
                cache.root().display()
            );
            return unchecked(error, "HF_HUB_OFFLINE is set");
        }
        let fetched = client::runtime()?.block_on(async {
            let hub = Hub::of_user()?;
            match hub.list(self, cache.commit()).await {
                Ok(list) => self.fetch(&hub, &list, &cache, wanted).await,
                Err(error) => unchecked(error, "the Hub does not list its files"),
            }
        });
        fetched.with_context(|| {
            format!("there is no folder `{self}`, and the node cannot fetch the model `{self}`")
        })
    }

    /// Returns the same path if the cache has the model. Asks no server.
    pub fn cached(&self) -> Option<PathBuf> {
        let cache = HubCache::of_user(self).ok()?;
        cache.complete_model().or_else(|| self.path_in(cache.folder()?))
    }

    /// Returns the path of the model in a folder that has its weights. They are fetched last.
    fn path_in(&self, folder: PathBuf) -> Option<PathBuf> {
        let has_weights =
            transformers::weights_bytes(&folder).is_some() || onnx::in_folder(&folder).is_some();
        match has_weights && self.tag.is_none() {
            true => Some(folder),
            false => gguf::in_folder(&folder, self.tag.as_deref()),
        }
    }

    /// Completes the folder of a commit, and checks the files that it has already.
    async fn fetch(
        &self,
        hub: &Hub,
        list: &Listing,
        cache: &HubCache,
        wanted: ModelUse,
    ) -> anyhow::Result<PathBuf> {
        let folder = cache.new_folder(&list.sha)?;
        let files = list.files();
        let (mut fetched, mut checked) = (0, Vec::new());
        let mut fetch = async |file: String| {
            fetched += hub.fetch(self, list, &file, &folder).await?;
            checked.push(file);
            anyhow::Ok(())
        };
        let weights = match list.gguf(self.tag.as_deref())? {
            Some(parts) => {
                let template = Path::new(&parts[0]).with_file_name(gguf::TEMPLATE);
                if let Some(template) = files.iter().find(|file| template == Path::new(file)) {
                    fetch((*template).to_owned()).await?;
                }
                parts
            }
            None => {
                for file in files.iter().filter(|file| is_setting(file)) {
                    fetch((*file).to_owned()).await?;
                }
                for (_, file) in sentence_transformers::layer_files(&folder) {
                    if files.contains(&&*file) {
                        fetch(file).await?;
                    }
                }
                list.weights(&folder, wanted)?
            }
        };
        for file in weights {
            fetch(file).await?;
        }
        cache.set_complete(&list.sha, &checked)?;
        if fetched > 0 {
            let (size, at) = (HumanBytes(fetched), folder.display());
            print_error("note", &format_args!("fetched `{self}` ({size}) to `{at}`"));
        }
        Ok(cache::model_path(folder, &checked))
    }
}

impl Listing {
    fn files(&self) -> Vec<&str> {
        self.siblings.iter().map(|file| &*file.rfilename).collect()
    }

    /// Returns the GGUF files for a tag. Without one, weights in another format take precedence.
    fn gguf(&self, tag: Option<&str>) -> anyhow::Result<Option<Vec<String>>> {
        let files = self.files();
        let is_other = |file: &&str| [WEIGHTS, INDEX].contains(file) || onnx::MODELS.contains(file);
        if tag.is_none() && files.iter().any(is_other) {
            return Ok(None);
        }
        let first = gguf::choose(&files, tag)?;
        first.map(gguf::check_quantization).transpose()?;
        let parts = first.map(gguf::parts);
        format::check_size(parts.as_deref().map_or(0, |parts| self.bytes(parts)))?;
        Ok(parts)
    }

    /// Returns the total length of files, as far as the Hub states it.
    fn bytes(&self, files: &[String]) -> u64 {
        let listed = self.siblings.iter().filter(|file| files.contains(&file.rfilename));
        listed.filter_map(|file| file.size).fold(0, u64::saturating_add)
    }

    /// Returns the files with the weights that run with the settings in `folder`.
    fn weights(&self, folder: &Path, wanted: ModelUse) -> anyhow::Result<Vec<String>> {
        let find = |name: &str| self.siblings.iter().find(|file| file.rfilename == name);
        let safetensors = match (find(WEIGHTS), find(INDEX)) {
            (None, Some(_)) => Some(shards(&folder.join(INDEX))?),
            (weights, _) => weights.map(|_| vec![WEIGHTS.to_owned()]),
        };
        let onnx = ["onnx/model.onnx", "model.onnx"].into_iter().find(|name| find(name).is_some());
        // Weights beside a large model begin with its name. The model itself comes last.
        let onnx = onnx.map(|model| {
            let names = self.siblings.iter().map(|file| &*file.rfilename);
            let beside = names.filter(|name| name.starts_with(model) && *name != model);
            beside.chain([model]).map(str::to_owned).collect::<Vec<_>>()
        });
        let bytes = |files: &Vec<String>| self.bytes(files);
        // Some mirrors list no sizes.
        let indexed =
            transformers::total_size(&folder.join(INDEX)).filter(|_| find(WEIGHTS).is_none());
        let weights = WeightsBytes {
            safetensors: safetensors.as_ref().map(bytes).max(indexed),
            onnx: onnx.as_ref().map(bytes),
        };
        // The cache must not depend on the options of the command that has filled it.
        let wanted = if wanted == ModelUse::PreferOnnx { ModelUse::Any } else { wanted };
        let files = match wanted.format(folder, weights)? {
            ModelFormat::Safetensors(_) => safetensors,
            ModelFormat::Onnx => onnx,
        };
        files.context("it has no weights in the format of the job")
    }
}

impl std::fmt::Display for HubName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.owner, self.name)?;
        self.tag.iter().try_for_each(|tag| write!(f, ":{tag}"))?;
        self.revision.iter().try_for_each(|revision| write!(f, "@{revision}"))
    }
}

fn is_setting(file: &str) -> bool {
    let extension = Path::new(file).extension().unwrap_or_default().to_string_lossy();
    // A model without a list of its layers may still have a pooling layer.
    let is_here = !file.contains('/') || file.starts_with("1_Pooling/");
    is_here && SETTINGS.contains(&&*extension)
}

struct Hub {
    client: Client,
    endpoint: String,
}

impl Hub {
    fn of_user() -> anyhow::Result<Self> {
        let client = http_client::downloads()?.read_timeout(PAUSE_MAX).build()?;
        let endpoint = std::env::var("HF_ENDPOINT").ok().filter(|endpoint| !endpoint.is_empty());
        let endpoint = endpoint.unwrap_or_else(|| ENDPOINT.to_owned());
        Ok(Self { client, endpoint: endpoint.trim_end_matches('/').to_owned() })
    }

    /// Lists the files of the named revision, or else of the `cached` commit, so that a cached
    /// model stays the same. Lists those of the newest commit if the Hub has no such commit, or if
    /// that lacks the file for the tag.
    async fn list(&self, model: &HubName, cached: Option<String>) -> anyhow::Result<Listing> {
        let list = async |revision: String| {
            let path = format!("api/models/{}/{}{revision}?blobs=true", model.owner, model.name);
            let list = self.get(&path, None).await?;
            serde_json::from_slice::<Listing>(&short_body(list).await?)
                .context("the Hub's list of its files cannot be read")
        };
        if let Some(revision) = &model.revision {
            return list(format!("/revision/{}", revision.replace('/', "%2F"))).await;
        }
        let newest = list(String::new()).await?;
        let Some(commit) = cached.filter(|commit| *commit != newest.sha) else { return Ok(newest) };
        let has_tag = |list: &Listing| gguf::choose(&list.files(), model.tag.as_deref()).is_ok();
        Ok(list(format!("/revision/{commit}")).await.ok().filter(has_tag).unwrap_or(newest))
    }

    /// Fetches a file of a model, unless the folder has it. Returns the bytes that came.
    async fn fetch(
        &self,
        model: &HubName,
        list: &Listing,
        file: &str,
        folder: &Path,
    ) -> anyhow::Result<u64> {
        let listed = list.siblings.iter().find(|listed| listed.rfilename == file);
        let sha256 = listed.and_then(|listed| listed.lfs.as_ref()?.sha256.as_deref());
        let checksum = Checksum::new(listed.and_then(|listed| listed.size), sha256);
        let Some(download) = Download::begin(folder, file, checksum)? else { return Ok(0) };
        let path = format!("{}/{}/resolve/{}/{file}", model.owner, model.name, list.sha);
        let fetched = download.run(|from| self.get(&path, Some(from))).await;
        fetched.with_context(|| format!("cannot download the file `{file}`"))
    }

    /// Requests a file from a byte offset, or a list. Repeats the request after a temporary
    /// failure. Any status but success is an error with a remedy.
    async fn get(&self, path: &str, from: Option<u64>) -> anyhow::Result<Response> {
        let endpoint = &self.endpoint;
        let mut retries = HubRetries::default();
        let response = loop {
            match self.send(path, from).await {
                Ok(response) if retry::is_temporary(response.status()) => {
                    let failure = anyhow!("`{endpoint}` responded with {}", response.status());
                    retries.pause(failure, retry::stated_seconds(response.headers())).await?;
                }
                Ok(response) => break response,
                Err(error) => {
                    // Without a network, a cached model is used at once.
                    let is_final = error.is_builder() || error.is_connect() && from.is_none();
                    let failure = anyhow!(error).context(format!(
                        "`{endpoint}` cannot be reached; set HF_ENDPOINT to use a mirror"
                    ));
                    if is_final {
                        return Err(failure);
                    }
                    retries.pause(failure, None).await?;
                }
            }
        };
        match response.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND => bail!(
                "`{endpoint}` responded with {}: the model does not exist or is gated; accept its \
                 terms on its page, then set HF_TOKEN",
                response.status()
            ),
            // The download begins again.
            StatusCode::RANGE_NOT_SATISFIABLE if from.is_some() => Ok(response),
            status if status.is_success() => Ok(response),
            status => bail!("`{endpoint}` responded with {status}; try again later"),
        }
    }

    async fn send(&self, path: &str, from: Option<u64>) -> reqwest::Result<Response> {
        let mut request = self.client.get(format!("{}/{path}", self.endpoint));
        if let Some(token) = cache::token() {
            request = request.bearer_auth(token);
        }
        if let Some(from) = from.filter(|from| *from > 0) {
            request = request.header("range", format!("bytes={from}-"));
        }
        request.send().await
    }
}

/// Reads a response body of limited length.
async fn short_body(mut response: Response) -> anyhow::Result<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await? {
        body.extend_from_slice(&piece);
        if body.len() > LIST_BYTES_MAX {
            bail!("the response has more than {}", HumanBytes(LIST_BYTES_MAX as u64));
        }
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_owner_and_name_are_the_name_of_a_model() {
        let name = |model: &str| HubName::of(Path::new(model)).map(|name| name.to_string());
        assert_eq!(name("openai/whisper-tiny").as_deref(), Some("openai/whisper-tiny"));
        assert_eq!(name("a/b@v1.0").as_deref(), Some("a/b@v1.0"));
        assert_eq!(name("a/b:Q8_0@v1").as_deref(), Some("a/b:Q8_0@v1"));
        assert_eq!(name("a/b@refs/pr/1").as_deref(), Some("a/b@refs/pr/1"));
        for other in [
            "a/b@refs/../c",
            "a/b@refs/",
            "models/v@2/chat.gguf",
            "a/b:",
            "models/chat.gguf",
            "a/b@",
            "a/b@..",
            "model.onnx",
            "models/net.onnx",
            "a/b/c",
            "./net",
            "../net",
            "/net",
            "a/",
            "",
        ] {
            assert_eq!(name(other), None, "{other}");
        }
        // A local folder takes precedence.
        assert_eq!(name("openai/generation"), None);
    }

    #[test]
    fn only_files_that_say_how_to_use_a_model_are_settings() {
        for file in ["config.json", "vocab.txt", "chat_template.jinja", "1_Pooling/config.json"] {
            assert!(is_setting(file), "{file}");
        }
        for file in ["README.md", "model.safetensors", "runs/x.json", "pytorch_model.bin"] {
            assert!(!is_setting(file), "{file}");
        }
    }
}
