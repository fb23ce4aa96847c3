//! `Spelling`: one text for all ways to write a type or a signature.
//!
//! A type has the name of its definition, which is unique in this repository. Aliases are expanded,
//! type parameters are numbered, and lifetimes other than `'static` are omitted.

use std::collections::BTreeMap;

use quote::{ToTokens, format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{FnArg, GenericArgument, Generics, Item, PathArguments, Signature, Type, parse_quote};

use super::index::{Index, Target, segments};

#[derive(Clone)]
pub struct Spelling<'a> {
    index: &'a Index,
    module: &'a str,
    /// The replacements of `Self` and of the type parameters.
    parameters: BTreeMap<String, Type>,
    /// The definitions that have been named so far.
    pub named: Vec<usize>,
}

impl<'a> Spelling<'a> {
    pub fn new(index: &'a Index, module: &'a str) -> Self {
        Self { index, module, parameters: BTreeMap::new(), named: Vec::new() }
    }

    /// Brings type parameters into scope, and returns their bounds as a `where` clause.
    pub fn declare(&mut self, generics: &Generics) -> String {
        let mut predicates: Vec<syn::WherePredicate> = Vec::new();
        for syn::TypeParam { ident, bounds, .. } in generics.type_params() {
            let numbered = format_ident!("T{}", self.parameters.len());
            self.parameters.insert(ident.to_string(), parse_quote!(#numbered));
            if !bounds.is_empty() {
                predicates.push(parse_quote!(#ident: #bounds));
            }
        }
        if let Some(clause) = &generics.where_clause {
            predicates.extend(clause.predicates.clone());
        }
        if predicates.is_empty() {
            return String::new();
        }
        for predicate in &mut predicates {
            self.visit_where_predicate_mut(predicate);
        }
        format!(" where {}", text(quote!(#(#predicates),*)))
    }

    pub fn declare_self(&mut self, mut own: Type) {
        self.visit_type_mut(&mut own);
        self.parameters.insert("Self".to_owned(), own);
    }

    pub fn of_type(&mut self, written: &Type) -> String {
        let mut canonical = written.clone();
        self.visit_type_mut(&mut canonical);
        text(canonical)
    }

    /// Omits the length of a table, and the lifetime that each constant has.
    pub fn of_constant(&mut self, written: &Type) -> String {
        let spelled = match written {
            Type::Array(table) => format!("[{}; _]", self.of_type(&table.elem)),
            other => self.of_type(other),
        };
        spelled.replace("&'static ", "&")
    }

    pub fn of_function(&self, signature: &Signature) -> String {
        let mut scope = self.clone();
        let bounds = scope.declare(&signature.generics);
        let mut signature = signature.clone();
        scope.visit_signature_mut(&mut signature);
        let Signature { asyncness, safety, inputs, output, .. } = signature;
        let inputs = inputs.into_iter().map(|input| match input {
            FnArg::Typed(parameter) => parameter.ty.into_token_stream(),
            FnArg::Receiver(mut receiver) => {
                receiver.mutability = None;
                if let syn::ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
                    lifetime.take_if(|lifetime| lifetime.ident != "static");
                }
                receiver.into_token_stream()
            }
        });
        text(quote!(#asyncness #safety fn(#(#inputs),*) #output)) + &bounds
    }

    /// Returns the type for which a parameter or an alias stands.
    fn replacement(&mut self, path: &syn::Path) -> Option<Type> {
        if let Some(parameter) = self.parameters.get(&segments(path)[0]) {
            let associated = path.segments.iter().skip(1);
            return Some(parse_quote!(#parameter #(::#associated)*));
        }
        let Target::Item(id) = self.index.resolve_type(self.module, path) else { return None };
        let definition = &self.index.definitions[id];
        let Item::Type(alias) = &definition.item else { return None };
        let mut scope = Self::new(self.index, &definition.module);
        let mut arguments = path.segments.last()?.arguments.clone();
        self.visit_path_arguments_mut(&mut arguments);
        if let PathArguments::AngleBracketed(list) = arguments {
            let types = list.args.iter().filter(|it| matches!(it, GenericArgument::Type(_)));
            for (parameter, argument) in alias.generics.type_params().zip(types) {
                scope.parameters.insert(parameter.ident.to_string(), parse_quote!(#argument));
            }
        }
        let mut expanded = (*alias.ty).clone();
        scope.visit_type_mut(&mut expanded);
        self.named.extend(scope.named);
        Some(expanded)
    }
}

impl VisitMut for Spelling<'_> {
    fn visit_type_mut(&mut self, written: &mut Type) {
        match written {
            Type::Path(path) => {
                if let Some(mut base) = path.qself.take() {
                    self.visit_type_mut(&mut base.ty);
                    let base = base.ty;
                    let associated = path.path.segments.last();
                    *written = Type::Verbatim(quote!(#base::#associated));
                    return;
                }
                if let Some(replacement) = self.replacement(&path.path) {
                    *written = replacement;
                    return;
                }
            }
            Type::Reference(reference) => {
                reference.lifetime.take_if(|lifetime| lifetime.ident != "static");
            }
            _ => {}
        }
        visit_mut::visit_type_mut(self, written);
    }

    fn visit_path_mut(&mut self, path: &mut syn::Path) {
        let name = match self.index.resolve_type(self.module, path) {
            Target::Item(id) => {
                self.named.push(id);
                self.index.definitions[id].name.clone()
            }
            Target::Path(foreign) => foreign_name(&foreign),
            Target::Module(_) => foreign_name(&segments(path)),
        };
        let mut arguments = path.segments.last().unwrap().arguments.clone();
        self.visit_path_arguments_mut(&mut arguments);
        *path = syn::parse_str(&name).unwrap();
        path.segments.last_mut().unwrap().arguments = arguments;
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut syn::Lifetime) {
        if lifetime.ident != "static" {
            *lifetime = parse_quote!('_);
        }
    }
}

/// Returns the name of another crate's type. `Error` and `Result` need their module.
fn foreign_name(path: &[String]) -> String {
    match path {
        [.., module, name]
            if ["Error", "Result"].contains(&name.as_str()) && *module != name.to_lowercase() =>
        {
            format!("{module}::{name}")
        }
        _ => path.last().unwrap().clone(),
    }
}

/// Returns tokens with the usual spaces.
fn text(tokens: impl ToTokens) -> String {
    let mut text = tokens.into_token_stream().to_string();
    for before in [",", ";", ":", "<", ">"] {
        text = text.replace(&format!(" {before}"), before);
    }
    for after in ["&", "::", "<", "?"] {
        text = text.replace(&format!("{after} "), after);
    }
    for function in ["fn", "Fn", "FnMut", "FnOnce"] {
        text = text.replace(&format!("{function} ("), &format!("{function}("));
    }
    for (from, to) in [(",>", ">"), ("'_, ", ""), ("<'_>", "")] {
        text = text.replace(from, to);
    }
    text
}
