//! The list of all that a pack or a page has, for its sender.

use std::collections::BTreeSet;
use std::io;

use super::{EntrySource, OmittedKind, OmittedPart, PackBuilder};
use crate::base::text::printable;
use compute_interface::figures::bytes;
use compute_layout::JobFileRole;

impl<S: EntrySource> PackBuilder<S> {
    /// Returns a line for each file, and for each part that is left out.
    pub fn listing(&self) -> io::Result<Vec<String>> {
        let mut lines = Vec::new();
        for (name, source) in self.entries.iter().filter(|(_, it)| !it.is_directory()) {
            let label = match self.roles.get(name) {
                Some(JobFileRole::Environment) => Some(variables_in(source)?.join(", ")),
                _ => self.labels.get(name).cloned(),
            };
            let label = label.map(|label| format!(" ({label})")).unwrap_or_default();
            lines.push(format!("{:>10}  {name}{label}", bytes(source.bytes())));
        }
        let omitted = self.manifest.omitted.iter().map(describe);
        lines.extend(omitted.map(|part| format!("{:>10}  {part}", "omitted")));
        lines.dedup();
        Ok(lines.iter().map(|line| printable(line)).collect())
    }

    /// Returns the names of the environment variables that are included.
    pub fn variables(&self) -> io::Result<Vec<String>> {
        let mut names = BTreeSet::new();
        for (name, source) in &self.entries {
            if self.roles.get(name) == Some(&JobFileRole::Environment) {
                names.extend(variables_in(source)?);
            }
        }
        Ok(Vec::from_iter(names))
    }
}

fn variables_in(environment: &impl EntrySource) -> io::Result<Vec<String>> {
    let text = environment.read()?;
    let name = |variable: &str| variable.split('=').next().map(str::to_owned);
    Ok(String::from_utf8_lossy(&text).split('\0').filter_map(name).collect())
}

fn describe(OmittedPart { kind, source, .. }: &OmittedPart) -> String {
    match kind {
        OmittedKind::Runtime => format!("the runtime {source}; `proof pack --complete` has it"),
        OmittedKind::Model => format!("the model {source}; `proof pack --complete` has it"),
        OmittedKind::Environment => "the environment; the recipient needs --env".to_owned(),
    }
}
