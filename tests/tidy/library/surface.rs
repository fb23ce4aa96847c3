//! `Surface`: one line, `path: fact`, for each fact about the library on which a program can rely.

use std::collections::{BTreeMap, BTreeSet};

use syn::{Attribute, Fields, ImplItem, Item, ItemImpl, TraitItem, Type, parse_quote};

use super::index::{
    Definition, Index, Sources, Target, arguments, head, is_for_tests, is_hidden, is_public,
};
use super::spelling::Spelling;

/// Facts that list all members of a type or trait, so that a further one breaks programs.
pub const ALL_FIELDS: &str = "all fields";
pub const ALL_VARIANTS: &str = "all variants";
pub const ALL_REQUIRED: &str = "all required items";

#[derive(Default)]
pub struct Surface {
    /// The lines of all public items, including hidden ones.
    pub reachable: BTreeSet<String>,
    pub documented: BTreeSet<String>,
    /// The name of a type's definition, by each of its aliases.
    pub renamed: BTreeMap<String, String>,
}

/// A public path of an item.
#[derive(Clone, Default)]
struct Place {
    path: String,
    is_hidden: bool,
}

impl Place {
    fn member(&self, name: impl std::fmt::Display, attributes: &[Attribute]) -> Self {
        let path = format!("{}::{name}", self.path);
        Self { path, is_hidden: self.is_hidden || is_hidden(attributes) }
    }
}

/// The public paths of each definition.
type Places = BTreeMap<usize, Vec<Place>>;

impl Surface {
    pub fn new(sources: &Sources) -> Self {
        let index = Index::new(sources);
        let mut surface = Self::default();
        let mut places = Places::new();
        surface.add_module(&index, "compute_host", &Place::default(), &mut places);
        for (module, block) in &index.impls {
            surface.add_impl(Spelling::new(&index, module), block, &places);
        }
        surface
    }

    fn add(&mut self, place: &Place, fact: impl AsRef<str>) {
        let line = format!("{}: {}", place.path.trim_start_matches(':'), fact.as_ref());
        if !place.is_hidden {
            self.documented.insert(line.clone());
        }
        self.reachable.insert(line);
    }

    fn add_module(&mut self, index: &Index, module: &str, parent: &Place, places: &mut Places) {
        for export in index.exports(module) {
            let mut place = parent.member(&export.name, &[]);
            place.is_hidden |= export.is_hidden;
            match export.target {
                Target::Module(child) => self.add_module(index, &child, &place, places),
                Target::Path(_) => self.add(&place, "re-export"),
                Target::Item(id) => {
                    place.is_hidden |= is_hidden(head(&index.definitions[id].item).unwrap().0);
                    let id = original(index, id);
                    let definition = &index.definitions[id];
                    if export.name != definition.name && !matches!(definition.item, Item::Fn(_)) {
                        self.renamed.insert(export.name, definition.name.clone());
                    }
                    self.add_item(Spelling::new(index, &definition.module), definition, &place);
                    places.entry(id).or_default().push(place);
                }
            }
        }
    }

    fn add_item(&mut self, mut scope: Spelling, definition: &Definition, place: &Place) {
        match &definition.item {
            Item::Fn(item) => self.add_function(&scope, &item.sig, place),
            Item::Const(item) => self.add(place, format!("const {}", scope.of_constant(&item.ty))),
            Item::Static(item) => {
                self.add(place, format!("static {}", scope.of_constant(&item.ty)));
            }
            Item::Type(item) => {
                scope.declare(&item.generics);
                self.add(place, format!("type = {}", scope.of_type(&item.ty)));
            }
            Item::Struct(item) => {
                self.add_type(&mut scope, "struct", &item.clone().into(), place);
                self.add_fields(&mut scope, &item.fields, &item.attrs, place);
                self.add_conversion(&mut scope, &item.fields, place);
            }
            Item::Enum(item) => self.add_enum(scope, item, place),
            Item::Trait(item) => self.add_trait(scope, item, place),
            _ => {}
        }
    }

    fn add_function(&mut self, scope: &Spelling, signature: &syn::Signature, place: &Place) {
        self.add(place, scope.of_function(signature));
        // On its own line, because a function may become `const`.
        if signature.constness.is_some() {
            self.add(place, "is const");
        }
    }

    /// Adds a type and its derives, which have the lines of the equivalent `impl` blocks.
    fn add_type(&mut self, scope: &mut Spelling, kind: &str, item: &syn::DeriveInput, at: &Place) {
        let bounds = scope.declare(&item.generics);
        let name = &item.ident;
        let parameters = item.generics.split_for_impl().1;
        scope.declare_self(parse_quote!(#name #parameters));
        let own = scope.of_type(&parse_quote!(Self));
        self.add(at, format!("{kind} {own}{bounds}"));
        for derive in arguments(&item.attrs, "derive") {
            let derive = derive.rsplit("::").next().unwrap();
            self.add(at, format!("impl {derive}"));
            if derive == "Error" {
                self.add(at, "impl Display");
            }
        }
    }

    fn add_fields(&mut self, scope: &mut Spelling, fields: &Fields, on: &[Attribute], at: &Place) {
        let mut names = Vec::new();
        for (i, field) in fields.iter().enumerate().filter(|(_, field)| is_public(&field.vis)) {
            let name = field.ident.as_ref().map_or(i.to_string(), ToString::to_string);
            let fact = format!("field {}", scope.of_type(&field.ty));
            self.add(&at.member(&name, &field.attrs), fact);
            names.push(name);
        }
        if names.len() == fields.len() && !has_flag(on, "non_exhaustive") {
            self.add_members(at, ALL_FIELDS, names);
        }
    }

    /// Adds the `From` that thiserror derives.
    fn add_conversion(&mut self, scope: &mut Spelling, fields: &Fields, place: &Place) {
        for field in fields.iter().filter(|field| has_flag(&field.attrs, "from")) {
            self.add(place, format!("impl From<{}>", scope.of_type(&field.ty)));
        }
    }

    fn add_members(&mut self, place: &Place, fact: &str, mut names: Vec<String>) {
        names.sort();
        self.add(place, format!("{fact} {{{}}}", names.join(", ")));
    }

    fn add_enum(&mut self, mut scope: Spelling, item: &syn::ItemEnum, place: &Place) {
        self.add_type(&mut scope, "enum", &item.clone().into(), place);
        let mut names = Vec::new();
        for syn::Variant { attrs, ident, mut fields, .. } in item.variants.clone() {
            for field in &mut fields {
                field.vis = parse_quote!(pub);
            }
            self.add_fields(&mut scope, &fields, &attrs, &place.member(&ident, &attrs));
            self.add_conversion(&mut scope, &fields, place);
            names.push(ident.to_string());
        }
        if !has_flag(&item.attrs, "non_exhaustive") {
            self.add_members(place, ALL_VARIANTS, names);
        }
    }

    fn add_trait(&mut self, mut scope: Spelling, item: &syn::ItemTrait, place: &Place) {
        let mut generics = item.generics.clone();
        for parent in &item.supertraits {
            generics.make_where_clause().predicates.push(parse_quote!(Self: #parent));
        }
        self.add(place, format!("trait{}", scope.declare(&generics)));
        let mut required = Vec::new();
        for member in &item.items {
            let (name, attributes, has_default, fact) = match member {
                TraitItem::Fn(it) => {
                    (&it.sig.ident, &it.attrs, it.default.is_some(), scope.of_function(&it.sig))
                }
                TraitItem::Const(it) => {
                    let fact = format!("const {}", scope.of_constant(&it.ty));
                    (&it.ident, &it.attrs, it.default.is_some(), fact)
                }
                TraitItem::Type(syn::TraitItemType { ident, attrs, bounds, .. }) => {
                    let bounds = scope.clone().declare(&parse_quote!(<#ident: #bounds>));
                    (ident, attrs, false, format!("type{bounds}"))
                }
                _ => continue,
            };
            self.add(&place.member(name, attributes), fact);
            if !has_default {
                required.push(name.to_string());
            }
        }
        self.add_members(place, ALL_REQUIRED, required);
    }

    /// Adds a block below the first of our types or traits that its header names. The block is
    /// hidden if any of them is.
    fn add_impl(&mut self, mut scope: Spelling, block: &ItemImpl, places: &Places) {
        let bounds = scope.declare(&block.generics);
        scope.named.clear();
        scope.declare_self((*block.self_ty).clone());
        let own = scope.of_type(&parse_quote!(Self));
        let is_plain = !scope.named.is_empty() && own.chars().all(char::is_alphanumeric);
        let target = if is_plain { bounds } else { format!(" for {own}{bounds}") };
        let implemented = block.trait_.as_ref().map(|(it, _)| scope.of_type(&parse_quote!(#it)));

        let places_of = |id| places.get(&id).cloned().unwrap_or_default();
        let Some(&owner) = scope.named.first() else { return };
        let names_hidden =
            scope.named.iter().any(|id| places_of(*id).iter().all(|it| it.is_hidden));
        for mut place in places_of(owner) {
            place.is_hidden |= names_hidden || is_hidden(&block.attrs);
            let Some(implemented) = &implemented else {
                self.add_methods(&mut scope, block, &target, &place);
                continue;
            };
            let header = format!("impl {implemented}{target}");
            self.add(&place, &header);
            for member in &block.items {
                if let ImplItem::Type(it) = member {
                    self.add(&place, format!("{header}, {} = {}", it.ident, scope.of_type(&it.ty)));
                }
            }
        }
    }

    fn add_methods(&mut self, scope: &mut Spelling, block: &ItemImpl, target: &str, at: &Place) {
        for member in &block.items {
            match member {
                ImplItem::Fn(it) if is_public(&it.vis) && !is_for_tests(&it.attrs) => {
                    let place = at.member(&it.sig.ident, &it.attrs);
                    self.add_function(scope, &it.sig, &place);
                    if !target.is_empty() {
                        self.add(&place, format!("exists{target}"));
                    }
                }
                ImplItem::Const(it) if is_public(&it.vis) && !is_for_tests(&it.attrs) => {
                    let fact = format!("const {}", scope.of_constant(&it.ty));
                    self.add(&at.member(&it.ident, &it.attrs), fact);
                }
                _ => {}
            }
        }
    }
}

/// Follows `type Old = New;`, which serves programs as a re-export does.
fn original(index: &Index, id: usize) -> usize {
    let Definition { module, item, .. } = &index.definitions[id];
    if let Item::Type(alias) = item
        && let Type::Path(written) = &*alias.ty
        && written.path.segments.iter().all(|segment| segment.arguments.is_none())
        && let Target::Item(id) = index.resolve_type(module, &written.path)
    {
        return original(index, id);
    }
    id
}

fn has_flag(attributes: &[Attribute], name: &str) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident(name))
}
