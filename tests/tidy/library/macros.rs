//! Expansion of the macros that define items. Such a macro has one rule, whose pattern is a flat
//! sequence or one repetition of it.

use std::collections::BTreeMap;

use proc_macro2::{Group, TokenStream, TokenTree};
use quote::quote;

/// The tokens that each variable of a pattern has matched.
type Captures = BTreeMap<String, TokenStream>;

/// Returns the items of one invocation, or `None` for a macro of another form.
pub fn expand(rules: TokenStream, input: TokenStream) -> Option<Vec<syn::Item>> {
    let [TokenTree::Group(pattern), _, _, TokenTree::Group(body), _] = &trees(rules)[..] else {
        return None;
    };
    let mut pattern = trees(pattern.stream());
    if let [_, TokenTree::Group(repeated), _] = &pattern[..] {
        pattern = trees(repeated.stream());
    }
    let mut input = &trees(input)[..];
    let mut rows = vec![capture(&pattern, &mut input)?];
    while !input.is_empty() {
        rows.push(capture(&pattern, &mut input)?);
    }
    let file: syn::File = syn::parse2(transcribe(body.stream(), &rows)?).ok()?;
    Some(file.items)
}

fn trees(stream: TokenStream) -> Vec<TokenTree> {
    stream.into_iter().collect()
}

fn is_punct(token: &TokenTree, symbol: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == symbol)
}

/// Matches the pattern once, and advances the input.
fn capture(mut pattern: &[TokenTree], input: &mut &[TokenTree]) -> Option<Captures> {
    let mut captures = Captures::from([("crate".to_owned(), quote!(crate))]);
    while let Some(token) = pattern.split_off_first() {
        if !is_punct(token, '$') {
            if input.split_off_first()?.to_string() != token.to_string() {
                return None;
            }
            continue;
        }
        let [name, _, TokenTree::Ident(kind)] = pattern.split_off(..3)? else { return None };
        let mut length = 1;
        if kind == "ty" || kind == "expr" {
            let end = pattern.first().map(TokenTree::to_string);
            length = input.iter().take_while(|token| Some(token.to_string()) != end).count();
        }
        captures.insert(name.to_string(), input.split_off(..length)?.iter().cloned().collect());
    }
    Some(captures)
}

fn transcribe(body: TokenStream, rows: &[Captures]) -> Option<TokenStream> {
    let mut output = TokenStream::new();
    let mut tokens = body.into_iter();
    while let Some(token) = tokens.next() {
        if let TokenTree::Group(group) = &token {
            let group = Group::new(group.delimiter(), transcribe(group.stream(), rows)?);
            output.extend(quote!(#group));
        } else if is_punct(&token, '$') {
            match tokens.next()? {
                TokenTree::Group(repeated) => {
                    let separator: TokenStream =
                        tokens.by_ref().take_while(|token| !is_punct(token, '*')).collect();
                    for row in rows.chunks(1) {
                        output.extend([transcribe(repeated.stream(), row)?, separator.clone()]);
                    }
                }
                name => output.extend(rows[0].get(&name.to_string())?.clone()),
            }
        } else {
            output.extend([token]);
        }
    }
    Some(output)
}
