//! `Index`: the items of all packages, and the resolution of paths to them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use proc_macro2::TokenStream;
use syn::{Attribute, Item, ItemImpl, Meta, UseTree, Visibility};

use super::macros;

/// Source texts, by their paths below `host/`.
pub type Sources = BTreeMap<PathBuf, String>;

/// The meaning of a path.
#[derive(Clone, PartialEq)]
pub enum Target {
    /// A module, by its full path.
    Module(String),
    /// A position in [`Index::definitions`].
    Item(usize),
    /// A path that is not resolved yet, or that leads out of our packages.
    Path(Vec<String>),
}

/// A name in a module. That of a glob import is `*`.
#[derive(Clone)]
pub struct Binding {
    pub name: String,
    pub target: Target,
    pub is_public: bool,
    pub is_hidden: bool,
}

pub struct Definition {
    pub module: String,
    pub name: String,
    pub item: Item,
}

#[derive(Default)]
pub struct Index {
    pub definitions: Vec<Definition>,
    /// Each `impl` block, with its module.
    pub impls: Vec<(String, ItemImpl)>,
    modules: BTreeMap<String, Vec<Binding>>,
    macro_rules: BTreeMap<String, TokenStream>,
    invocations: Vec<(String, syn::Macro)>,
}

impl Index {
    pub fn new(sources: &Sources) -> Self {
        let mut index = Self::default();
        for file in sources.keys().filter(|file| file.ends_with("lib.rs")) {
            let folder = file.parent().unwrap();
            let package = folder.file_name().filter(|name| *name != "app");
            let package = package.unwrap_or("host".as_ref());
            index.add_file(sources, &format!("compute_{}", package.display()), folder, file);
        }
        while let Some((module, invocation)) = index.invocations.pop() {
            let name = segments(&invocation.path).pop().unwrap();
            if let Some(rules) = index.macro_rules.get(&name)
                && let Some(items) = macros::expand(rules.clone(), invocation.tokens)
            {
                index.add_items(sources, &module, Path::new(""), items);
            }
        }
        index
    }

    /// Returns the public names of a module, resolved.
    pub fn exports(&self, module: &str) -> Vec<Binding> {
        let mut exports = Vec::new();
        for binding in self.modules[module].iter().filter(|binding| binding.is_public) {
            for target in self.follow(module, binding, &[]) {
                match target {
                    Target::Module(source) if binding.name == "*" => {
                        for mut export in self.exports(&source) {
                            export.is_hidden |= binding.is_hidden;
                            if self.modules[module].iter().all(|own| own.name != export.name) {
                                exports.push(export);
                            }
                        }
                    }
                    target => exports.push(Binding { target, ..binding.clone() }),
                }
            }
        }
        exports
    }

    /// Resolves the path of a type or trait, as written in `module`.
    pub fn resolve_type(&self, module: &str, path: &syn::Path) -> Target {
        self.resolve(module, &segments(path), &[]).remove(0)
    }

    /// Returns at least one target: a module and a function may share a name. `open` has the
    /// imports that are being resolved, which may not refer to themselves.
    fn resolve(&self, module: &str, path: &[String], open: &[&Binding]) -> Vec<Target> {
        let (name, parents) = path.split_last().unwrap();
        let mut found = Vec::new();
        if parents.is_empty() {
            found = self.look_up(module, name, module, open);
            if self.modules.contains_key(name) {
                found.push(Target::Module(name.clone()));
            }
        } else {
            for parent in self.resolve(module, parents, open) {
                match parent {
                    Target::Module(parent) => {
                        found.extend(self.look_up(&parent, name, module, open));
                    }
                    Target::Path(mut foreign) => {
                        foreign.push(name.clone());
                        found.push(Target::Path(foreign));
                    }
                    Target::Item(_) => {}
                }
            }
        }
        if found.is_empty() {
            found.push(Target::Path(path.to_vec()));
        }
        found
    }

    /// Returns the meanings of a name in `module` that the module `user` can see.
    fn look_up(&self, module: &str, name: &str, user: &str, open: &[&Binding]) -> Vec<Target> {
        match name {
            "self" => return vec![Target::Module(module.to_owned())],
            "super" => return vec![Target::Module(module.rsplit_once("::").unwrap().0.to_owned())],
            "crate" => return vec![Target::Module(package_of(module).to_owned())],
            _ => {}
        }
        let mut named = Vec::new();
        let mut globbed = Vec::new();
        for binding in &self.modules[module] {
            if binding.name != name && binding.name != "*" {
                continue;
            }
            let is_visible = binding.is_public || package_of(module) == package_of(user);
            if !is_visible || open.iter().any(|other| std::ptr::eq(*other, binding)) {
                continue;
            }
            for target in self.follow(module, binding, open) {
                if binding.name == name {
                    named.push(target);
                } else if let Target::Module(source) = target {
                    globbed.extend(self.look_up(&source, name, user, &[open, &[binding]].concat()));
                }
            }
        }
        if named.is_empty() { globbed } else { named }
    }

    fn follow(&self, module: &str, binding: &Binding, open: &[&Binding]) -> Vec<Target> {
        match &binding.target {
            Target::Path(path) => self.resolve(module, path, &[open, &[binding]].concat()),
            target => vec![target.clone()],
        }
    }

    fn add_file(&mut self, sources: &Sources, module: &str, folder: &Path, file: &Path) {
        // A module with a `path` attribute is a source of a workload, and counts as empty.
        let text = sources.get(file).map_or("", String::as_str);
        match syn::parse_file(text) {
            Ok(parsed) => self.add_items(sources, module, folder, parsed.items),
            Err(error) => panic!("cannot parse host/{}: {error}", file.display()),
        }
    }

    fn add_items(&mut self, sources: &Sources, module: &str, folder: &Path, items: Vec<Item>) {
        let mut bindings = Vec::new();
        for item in items {
            let Some((attributes, visibility, name)) = head(&item) else { continue };
            if is_for_tests(attributes) {
                continue;
            }
            let is_public = is_public(visibility);
            let is_hidden = is_hidden(attributes);
            let mut bind =
                |name, target| bindings.push(Binding { name, target, is_public, is_hidden });
            match item {
                Item::Use(import) => flatten(&import.tree, Vec::new(), &mut bind),
                Item::Impl(block) => self.impls.push((module.to_owned(), block)),
                Item::Macro(item) => match item.ident {
                    Some(name) => _ = self.macro_rules.insert(name.to_string(), item.mac.tokens),
                    None => self.invocations.push((module.to_owned(), item.mac)),
                },
                Item::Mod(item) => {
                    let child = format!("{module}::{name}");
                    let folder = folder.join(&name);
                    let mut file = folder.with_extension("rs");
                    if !sources.contains_key(&file) {
                        file = folder.join("mod.rs");
                    }
                    match item.content {
                        Some((_, items)) => self.add_items(sources, &child, &folder, items),
                        None => self.add_file(sources, &child, &folder, &file),
                    }
                    bind(name, Target::Module(child));
                }
                item => {
                    bind(name.clone(), Target::Item(self.definitions.len()));
                    self.definitions.push(Definition { module: module.to_owned(), name, item });
                }
            }
        }
        self.modules.entry(module.to_owned()).or_default().extend(bindings);
    }
}

/// Binds each name that a `use` imports.
fn flatten(tree: &UseTree, mut path: Vec<String>, bind: &mut impl FnMut(String, Target)) {
    match tree {
        UseTree::Path(parent) => {
            path.push(parent.ident.to_string());
            flatten(&parent.tree, path, bind);
        }
        UseTree::Group(group) => {
            for tree in &group.items {
                flatten(tree, path.clone(), bind);
            }
        }
        UseTree::Name(leaf) => {
            if leaf.ident != "self" {
                path.push(leaf.ident.to_string());
            }
            bind(path.last().unwrap().clone(), Target::Path(path));
        }
        UseTree::Rename(leaf) => {
            if leaf.ident != "self" {
                path.push(leaf.ident.to_string());
            }
            bind(leaf.rename.to_string(), Target::Path(path));
        }
        UseTree::Glob(_) => bind("*".to_owned(), Target::Path(path)),
    }
}

/// Returns the attributes, the visibility and the name of an item.
pub fn head(item: &Item) -> Option<(&[Attribute], &Visibility, String)> {
    Some(match item {
        Item::Const(item) => (&item.attrs, &item.vis, item.ident.to_string()),
        Item::Enum(item) => (&item.attrs, &item.vis, item.ident.to_string()),
        Item::Fn(item) => (&item.attrs, &item.vis, item.sig.ident.to_string()),
        Item::Mod(item) => (&item.attrs, &item.vis, item.ident.to_string()),
        Item::Static(item) => (&item.attrs, &item.vis, item.ident.to_string()),
        Item::Struct(item) => (&item.attrs, &item.vis, item.ident.to_string()),
        Item::Trait(item) => (&item.attrs, &item.vis, item.ident.to_string()),
        Item::Type(item) => (&item.attrs, &item.vis, item.ident.to_string()),
        Item::Use(item) => (&item.attrs, &item.vis, String::new()),
        Item::Impl(item) => (&item.attrs, &Visibility::Inherited, String::new()),
        Item::Macro(item) => (&item.attrs, &Visibility::Inherited, String::new()),
        _ => return None,
    })
}

fn package_of(module: &str) -> &str {
    module.split("::").next().unwrap()
}

pub fn segments(path: &syn::Path) -> Vec<String> {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

pub fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

pub fn is_hidden(attributes: &[Attribute]) -> bool {
    arguments(attributes, "doc").iter().any(|argument| argument == "hidden")
}

pub fn is_for_tests(attributes: &[Attribute]) -> bool {
    arguments(attributes, "cfg").iter().any(|argument| argument == "test")
}

/// Returns the arguments of all attributes with one name.
pub fn arguments(attributes: &[Attribute], name: &str) -> Vec<String> {
    let mut found = Vec::new();
    for attribute in attributes {
        if let Meta::List(list) = &attribute.meta
            && list.path.is_ident(name)
        {
            let text = list.tokens.to_string().replace(' ', "");
            found.extend(text.split_terminator(',').map(str::to_owned));
        }
    }
    found
}
