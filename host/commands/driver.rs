//! `--driver` and `--invoke`: turn a library into a module that runs.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, ensure};
use clap::Args;

use crate::guest::{self, NamedModule};
use crate::print_error;
use compute_jobs::modules::library::may_need_driver;
use compute_remote::Session;
use compute_rerun::{GuestReader, NamedGuest};
use compute_sandbox::format_of;
use compute_sandbox::library::{LinkOrder, NotLinked, UsualDriver, linked_function};

#[derive(Args, Clone, Default)]
pub struct DriverArgs {
    /// Link a library with this driver: `extism`, `libfuzzer`, or a file (.wasm or .wat) [default:
    /// that of a plugin for Extism, or of a fuzz target without `_start`]
    #[arg(long, value_name = "NAME|FILE")]
    pub driver: Option<OsString>,
    /// The function to call, of a plugin or a component; for a component, the slice has its
    /// arguments as JSON
    #[arg(long, value_name = "FUNCTION")]
    pub invoke: Option<String>,
    /// The driver's file, which may be a pipe, once it was read.
    #[arg(skip)]
    read: Arc<OnceLock<Vec<u8>>>,
}

/// A library that cannot be linked.
#[derive(Debug, thiserror::Error)]
#[error("`{name}` is refused [driver]: {reason}")]
pub struct LibraryRefusal {
    name: String,
    pub reason: NotLinked,
}

impl DriverArgs {
    /// Returns the file of the driver, unless that is built in.
    pub fn file(&self) -> Option<&Path> {
        self.driver.as_deref().filter(|_| self.built_in().is_none()).map(Path::new)
    }

    fn built_in(&self) -> Option<&str> {
        self.driver.as_deref()?.to_str().filter(|name| UsualDriver::named(name).is_some())
    }

    pub fn order(&self) -> anyhow::Result<LinkOrder> {
        if let (Some(file), None) = (self.file(), self.read.get()) {
            let context = "cannot use --driver, which is `extism`, `libfuzzer` or a file";
            let bytes = guest::read(file).context(context)?;
            format_of(&bytes).with_context(|| format!("cannot use `{}`", file.display()))?;
            self.read.get_or_init(|| bytes);
        }
        Ok(LinkOrder {
            driver: self.read.get().cloned(),
            built_in: self.built_in().map(str::to_owned),
            function: self.invoke.clone(),
            sought: None,
        })
    }

    /// Returns whether a module may need a driver.
    pub fn may_apply_to(&self, module: &[u8]) -> bool {
        self.driver.is_some() || may_need_driver(module)
    }

    /// Returns a library with its driver, or `None` for any other module.
    pub fn link(
        &self,
        name: &OsStr,
        module: &[u8],
        reader: &GuestReader,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let shown = Path::new(name).display().to_string();
        if linked_function(module).is_some() {
            ensure!(
                self.driver.is_none(),
                "`{shown}` has its driver already; omit --driver, or name the library's own file"
            );
            return Ok(None);
        }
        if !self.may_apply_to(module) {
            return Ok(None);
        }
        let linked = reader.link(module, &self.order()?);
        match linked.map_err(|error| guest::unusable(name, error.into()))? {
            Ok(linked) => return Ok(Some(linked)),
            Err(NotLinked::NoDriver) => {}
            Err(NotLinked::RunsWithout) => {
                let remedy = "to call its fuzz target, add `--driver libfuzzer`";
                print_error(
                    "note",
                    &format_args!("`{shown}` runs from its own entry point; {remedy}"),
                );
            }
            Err(reason) => return Err(LibraryRefusal { name: shown, reason }.into()),
        }
        Ok(None)
    }

    /// Finds the module of a run, also on its remote, and links it if it is a library.
    pub fn find(&self, name: &OsStr, session: &Session) -> anyhow::Result<NamedModule> {
        let found = guest::find_anywhere(name, session)?;
        let linked = match &found {
            NamedModule::File(bytes) if self.may_apply_to(bytes) => {
                self.link(name, bytes, &guest::reader(session)?)?
            }
            NamedModule::Stored(_) if self.driver.is_some() => {
                let reader = guest::reader(session)?;
                self.link(name, &guest::bytes_of(&reader, name)?, &reader)?
            }
            _ => None,
        };
        Ok(linked.map_or(found, NamedModule::File))
    }

    /// Admits one of the guests of reruns. A stored build with its driver can so be compared with
    /// a new library.
    pub fn admit(&self, name: &OsStr, reader: &GuestReader) -> anyhow::Result<NamedGuest> {
        let bytes = guest::bytes_of(reader, name)?;
        let linked = self.link_unless_linked(name, &bytes, reader)?;
        let admitted = reader.guest("module", linked.unwrap_or(bytes));
        admitted.map_err(|error| guest::unusable(name, error))
    }

    /// Does the same as [`Self::link`], but a module that has its driver keeps that.
    pub fn link_unless_linked(
        &self,
        name: &OsStr,
        module: &[u8],
        reader: &GuestReader,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        if linked_function(module).is_none() {
            return self.link(name, module, reader);
        }
        let shown = Path::new(name).display().to_string();
        if let Some(function) = &self.invoke {
            guest::check_has_functions(module, &shown, function)?;
        }
        if self.driver.is_some() {
            self.order()?;
            print_error("note", &format_args!("`{shown}` has its driver already, and keeps that"));
        }
        Ok(None)
    }
}
