//! `IndexSettings`: the package indexes that the user has configured for pip or for uv.

use std::collections::HashMap;
use std::env;
use std::path::{Path, PathBuf};

use reqwest::Url;
use toml::{Table, Value};

use compute_base::node_files::read_up_to;

/// Longest file of settings; real ones have a few KiB.
const SETTINGS_BYTES_MAX: u64 = 16 << 20;

#[derive(Default)]
pub struct IndexSettings {
    /// The index that replaces PyPI.
    pub main: Option<String>,
    pub extra: Vec<String>,
    /// The reason to ask no index.
    pub refusal: Option<String>,
}

impl IndexSettings {
    pub fn is_empty(&self) -> bool {
        self.main.is_none() && self.extra.is_empty() && self.refusal.is_none()
    }

    /// Follows <https://pip.pypa.io/en/stable/topics/configuration/>.
    pub fn of_pip() -> Self {
        let mut values = HashMap::new();
        for text in pip_files().iter().filter_map(|path| text_of(path)) {
            values.extend(parse_ini(&text));
        }
        let value = |name: &str| {
            let within = |section| values.get(&format!("{section}.{name}")).cloned();
            let in_files = ["DOWNLOAD", "GLOBAL", "INSTALL"].into_iter().find_map(within);
            variable(&format!("PIP_{name}")).or(in_files)
        };
        let extra = value("EXTRA_INDEX_URL").unwrap_or_default();
        Self {
            main: value("INDEX_URL").map(|url| url.trim().to_owned()),
            extra: extra.split_whitespace().map(str::to_owned).collect(),
            refusal: is_true(value("NO_INDEX")).then(|| "PIP_NO_INDEX or `no-index` is set".into()),
        }
    }

    /// Follows <https://docs.astral.sh/uv/concepts/configuration-files/>.
    pub fn of_uv() -> Self {
        let address = |text: &str| match text.split_once('=') {
            Some((name, url)) if !name.contains(':') => uv_address(name, url),
            _ => text.to_owned(),
        };
        let main = ["UV_DEFAULT_INDEX", "UV_INDEX_URL"].into_iter().find_map(variable);
        let extra = ["UV_INDEX", "UV_EXTRA_INDEX_URL"].map(|it| variable(it).unwrap_or_default());
        let mut settings = Self {
            main: main.as_deref().map(address),
            extra: extra.join(" ").split_whitespace().map(address).collect(),
            refusal: is_true(variable("UV_OFFLINE")).then(|| "UV_OFFLINE is set".into()),
        };
        for path in uv_files() {
            // The parser's message could quote a password.
            let Ok(table) = text_of(&path).unwrap_or_default().parse::<Table>() else {
                settings.refusal = Some(format!("`{}` is not valid TOML", path.display()));
                continue;
            };
            let file = Value::Table(table);
            let table = file.get("tool").and_then(|tools| tools.get("uv")).unwrap_or(&file);
            for table in table.get("pip").into_iter().chain([table]) {
                settings.add_uv_table(table, &path);
            }
        }
        settings
    }

    fn add_uv_table(&mut self, table: &Value, path: &Path) {
        let list = |key: &str| table.get(key).and_then(Value::as_array).into_iter().flatten();
        let text = |table: &Value, key: &str| table.get(key)?.as_str().map(str::to_owned);
        let is_set = |table: &Value, key: &str| table.get(key) == Some(&Value::Boolean(true));
        for index in list("index") {
            let Some(url) = text(index, "url") else { continue };
            let url = uv_address(&text(index, "name").unwrap_or_default(), &url);
            if is_set(index, "default") {
                self.main.get_or_insert(url);
            } else if !is_set(index, "explicit") {
                self.extra.push(url);
            }
        }
        self.main = self.main.take().or_else(|| text(table, "index-url"));
        self.extra.extend(list("extra-index-url").filter_map(Value::as_str).map(str::to_owned));
        if let Some(key) = ["no-index", "offline"].into_iter().find(|key| is_set(table, key)) {
            self.refusal = Some(format!("`{}` sets `{key}`", path.display()));
        }
    }
}

/// Returns pip's files, the one with the highest precedence last.
fn pip_files() -> Vec<PathBuf> {
    let named = variable("PIP_CONFIG_FILE").map(PathBuf::from);
    if named.as_deref() == Some(Path::new("/dev/null")) {
        return Vec::new();
    }
    let mut paths = system_files("pip/pip.conf");
    paths.push("/etc/pip.conf".into());
    if !named.as_deref().is_some_and(Path::exists) {
        paths.extend(below("HOME", ".pip/pip.conf"));
        paths.extend(user_file("pip/pip.conf"));
    }
    paths.extend(below("VIRTUAL_ENV", "pip.conf"));
    paths.extend(named);
    paths
}

/// Returns uv's files, the one with the highest precedence first.
fn uv_files() -> Vec<PathBuf> {
    let named = variable("UV_CONFIG_FILE").map(PathBuf::from);
    if named.is_some() || is_true(variable("UV_NO_CONFIG")) {
        return named.into_iter().collect();
    }
    let here = env::current_dir().unwrap_or_default();
    let mut near = here.ancestors().flat_map(|it| [it.join("uv.toml"), it.join("pyproject.toml")]);
    let project = near.find(|path| {
        text_of(path).is_some_and(|text| path.ends_with("uv.toml") || text.contains("[tool.uv"))
    });
    let system = system_files("uv/uv.toml").into_iter().chain(["/etc/uv/uv.toml".into()]);
    project.into_iter().chain(user_file("uv/uv.toml")).chain(system).collect()
}

/// Returns the values of an INI file, by names such as `GLOBAL.INDEX_URL`.
fn parse_ini(text: &str) -> Vec<(String, String)> {
    let mut values = Vec::<(String, String)>::new();
    let mut section = "";
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        let entry = line.split_once(['=', ':']).filter(|(_, value)| !value.starts_with("//"));
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            section = name;
        } else if let Some((key, value)) = entry {
            let name = format!("{section}.{}", key.trim()).replace('-', "_").to_uppercase();
            values.push((name, value.to_owned()));
        } else if let Some((_, value)) = values.last_mut() {
            value.extend([" ", line]);
        }
    }
    values.retain(|(_, value)| !value.trim().is_empty());
    values
}

/// Returns the address of a named index, with the credentials from uv's variables.
fn uv_address(name: &str, address: &str) -> String {
    let name = name.to_uppercase().replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    let part = |part| variable(&format!("UV_INDEX_{name}_{part}")).unwrap_or_default();
    let Ok(mut url) = Url::parse(address) else { return address.to_owned() };
    add_credentials(&mut url, &part("USERNAME"), &part("PASSWORD"));
    url.into()
}

/// Adds the credentials that `.netrc` has for the host of `url`. The crates for this format refuse
/// the keys of other tools, such as `protocol`.
pub fn add_netrc_credentials(url: &mut Url, takes_default: bool) {
    let path = variable("NETRC").map(PathBuf::from).or_else(|| below("HOME", ".netrc"));
    let text = path.and_then(|path| text_of(&path)).unwrap_or_default();
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let mut words = lines.flat_map(words_of);
    let mut entries = Vec::new();
    while let Some(word) = words.next() {
        match (word, entries.last_mut()) {
            ("machine", _) => entries.push((words.next(), "", "")),
            ("default", _) => entries.push((None, "", "")),
            ("login", Some((_, login, _))) => *login = words.next().unwrap_or_default(),
            ("password", Some((.., password))) => *password = words.next().unwrap_or_default(),
            _ => {}
        }
    }
    let entry_of = |host: Option<&str>| entries.iter().find(|entry| entry.0 == host);
    let default = entry_of(None).filter(|_| takes_default);
    if let Some((_, login, password)) = entry_of(url.host_str()).or(default) {
        add_credentials(url, login, password);
    }
}

/// Splits a line of `.netrc`. A word in quotation marks may have spaces.
fn words_of(mut line: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let rest = line.trim_start();
        let quoted = rest.strip_prefix('"').and_then(|it| Some(it.find('"')? + 1)).unwrap_or(0);
        let end = rest[quoted..].find(char::is_whitespace).map_or(rest.len(), |end| quoted + end);
        line = &rest[end..];
        (end > 0).then(|| rest[..end].trim_matches('"'))
    })
}

/// Credentials in the URL have precedence. The setters fail only for a URL without a host.
fn add_credentials(url: &mut Url, user: &str, password: &str) {
    if url.username().is_empty() {
        let _ = url.set_username(&user.replace('%', "%25"));
    }
    if url.password().is_none() {
        let _ = url.set_password(Some(&password.replace('%', "%25")));
    }
}

pub fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn is_true(value: Option<String>) -> bool {
    value.is_some_and(|it| !["0", "false", "no", "off"].contains(&it.to_lowercase().trim()))
}

fn below(name: &str, file: &str) -> Option<PathBuf> {
    variable(name).map(|directory| Path::new(&directory).join(file))
}

fn user_file(file: &str) -> Option<PathBuf> {
    below("XDG_CONFIG_HOME", file).or_else(|| Some(below("HOME", ".config")?.join(file)))
}

fn system_files(file: &str) -> Vec<PathBuf> {
    let directories = variable("XDG_CONFIG_DIRS").unwrap_or_else(|| "/etc/xdg".to_owned());
    env::split_paths(&directories).map(|directory| directory.join(file)).collect()
}

fn text_of(path: &Path) -> Option<String> {
    Some(String::from_utf8_lossy(&read_up_to(path, SETTINGS_BYTES_MAX).ok()?).into_owned())
}
