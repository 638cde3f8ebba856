//! Public signatures must not name a client library's types, or its next major version would force one of ours.

use std::collections::BTreeSet;

use cargo_metadata::Package;
use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens as _, quote};
use syn::{Field, ImplItem, Item, TraitItem, Visibility};

use crate::Result;
use crate::sources::{self, Files, flatten};
use crate::workspace::Workspace;

/// Dependencies whose types may appear: boxed futures and streams, serde's traits, `tokio::sync` and
/// `CancellationToken`, and the attribute for implementing `Store`. All of them work on every executor.
const ALLOWED: &[&str] = &["async-trait", "futures-util", "serde", "tokio", "tokio-util"];
/// This module hands rustls types to the stores. It is internal, and public only because they are separate crates.
const SHARED_TLS: &str = "crates/core/src/store_support/tls/";

pub(super) fn check(workspace: &Workspace, libraries: &[&Package], files: &Files) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for package in libraries {
        let external = super::dependencies(package).filter(|name| workspace.member(name).is_none());
        let hidden = external.filter(|name| !ALLOWED.contains(name)).map(|name| name.replace('-', "_"));
        let directory = package.manifest_path.with_file_name("src");
        let directory = format!("{}/", workspace.short(directory.as_std_path()).display());
        super::required(files, &format!("{directory}lib.rs"))?;
        problems.extend(check_crate(files, &directory, &hidden.collect())?);
    }
    Ok(problems)
}

/// Checks the crate in `directory`, whose signatures must not name the crates in `hidden`.
fn check_crate(files: &Files, directory: &str, hidden: &BTreeSet<String>) -> Result<Vec<String>> {
    let parsed = sources::rust(files, directory).map(|(path, text)| Ok((path, sources::items(path, text)?)));
    let parsed: Vec<_> = parsed.collect::<Result<_>>()?;
    let public: BTreeSet<String> =
        parsed.iter().flat_map(|(_, items)| items).filter_map(public_type).collect();
    let mut problems = Vec::new();
    for (path, items) in parsed.iter().filter(|(path, _)| !path.starts_with(SHARED_TLS)) {
        let mut names = hidden.clone();
        for item in items {
            if let Item::Use(import) = item
                && let tree = flatten(&import.tree)
                && hidden.contains(&tree[0])
            {
                let is_name = |token: &String| syn::parse_str::<Ident>(token).is_ok();
                names.extend(tree.into_iter().filter(is_name));
            }
        }
        for signature in items.iter().flat_map(|item| signatures(item, &public)) {
            if let Some(name) = first_use(&flatten(&signature), &names) {
                problems.push(format!("{path}: `{name}` belongs to a dependency; wrap it in `{signature}`"));
            }
        }
    }
    Ok(problems)
}

/// Returns the first of `names` that is used as a type or as the start of a path.
fn first_use<'a>(tokens: &'a [String], names: &BTreeSet<String>) -> Option<&'a String> {
    let is_use = |(at, token): &(usize, &String)| {
        let separator = [":", ":"].map(str::to_owned);
        let is_type = token.starts_with(char::is_uppercase) || tokens[at + 1..].starts_with(&separator);
        is_type && !tokens[..*at].ends_with(&separator)
    };
    tokens.iter().enumerate().filter(|(_, token)| names.contains(*token)).find(is_use).map(|(_, token)| token)
}

fn is_pub(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn public_type(item: &Item) -> Option<String> {
    let (visibility, name) = match item {
        Item::Struct(item) => (&item.vis, &item.ident),
        Item::Enum(item) => (&item.vis, &item.ident),
        Item::Trait(item) => (&item.vis, &item.ident),
        Item::Type(item) => (&item.vis, &item.ident),
        _ => return None,
    };
    is_pub(visibility).then(|| name.to_string())
}

/// Returns the parts of an item that users of the crate can see. `public` holds the crate's public types.
fn signatures(item: &Item, public: &BTreeSet<String>) -> Vec<TokenStream> {
    let generics = |generics: &syn::Generics| {
        let bounds = &generics.where_clause;
        quote!(#generics #bounds)
    };
    let field = |field: &Field| field.ty.to_token_stream();
    match item {
        Item::Use(item) if is_pub(&item.vis) => vec![item.tree.to_token_stream()],
        Item::Fn(item) if is_pub(&item.vis) => vec![item.sig.to_token_stream()],
        Item::Const(item) if is_pub(&item.vis) => vec![item.ty.to_token_stream()],
        Item::Static(item) if is_pub(&item.vis) => vec![item.ty.to_token_stream()],
        Item::Type(item) if is_pub(&item.vis) => vec![generics(&item.generics), item.ty.to_token_stream()],
        Item::Struct(item) if is_pub(&item.vis) => {
            let fields = item.fields.iter().filter(|field| is_pub(&field.vis));
            fields.map(field).chain([generics(&item.generics)]).collect()
        }
        Item::Enum(item) if is_pub(&item.vis) => {
            let fields = item.variants.iter().flat_map(|variant| &variant.fields);
            fields.map(field).chain([generics(&item.generics)]).collect()
        }
        Item::Trait(item) if is_pub(&item.vis) => {
            let members = item.items.iter().map(|member| match member {
                TraitItem::Fn(function) => function.sig.to_token_stream(),
                other => other.to_token_stream(),
            });
            members.chain([generics(&item.generics), item.supertraits.to_token_stream()]).collect()
        }
        Item::Impl(item) => {
            let for_public = flatten(&item.self_ty).iter().any(|token| public.contains(token));
            let implemented = item.trait_.as_ref().filter(|_| for_public);
            let members = item.items.iter().filter_map(|member| match member {
                ImplItem::Fn(function) if is_pub(&function.vis) => Some(function.sig.to_token_stream()),
                ImplItem::Const(constant) if is_pub(&constant.vis) => Some(constant.ty.to_token_stream()),
                ImplItem::Type(alias) if for_public => Some(alias.ty.to_token_stream()),
                _ => None,
            });
            members.chain(implemented.map(|(path, _)| path.to_token_stream())).collect()
        }
        Item::Mod(module) => module
            .content
            .iter()
            .flat_map(|(_, items)| items)
            .flat_map(|item| signatures(item, public))
            .collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRELUDE: &str = "use rusqlite::{Connection as Db, types}; pub struct Store(Db); struct Hidden;";
    const EXPOSED: &[&str] = &[
        "pub use rusqlite::Row;",
        "pub struct A<D = Db>(D);",
        "pub struct A { pub open: Option<rusqlite::Connection> }",
        "pub enum A { Row { at: types::Value } }",
        "pub trait A { type Row: From<Db>; }",
        "pub trait A { fn read(db: &Db) {} }",
        "pub type A = Vec<Db>;",
        "pub mod a { pub const fn first(db: Db) {} }",
        "impl Store { pub async fn write<T>(rows: T) where T: Into<Db> {} }",
        "impl From<rusqlite::Error> for Store {}",
        "impl IntoIterator for Store { type Item = Db; }",
    ];
    const CONTAINED: &str = "
        pub struct A { inner: Db, pub(crate) also: Db }
        pub trait B { fn read() { Db::open() } }
        pub const LIMIT: u8 = Db::LIMIT;
        pub(crate) fn hidden(db: Db) {}
        impl Store { pub fn rusqlite(&self, types: crate::Db) { Db::open() } }
        impl From<rusqlite::Error> for Hidden {}";

    #[test]
    fn reports_dependency_types_in_public_signatures_only() {
        let problems = |code: &str| {
            let files = sources::fixture(&[("src/lib.rs", &format!("{PRELUDE} {code}"))]);
            check_crate(&files, "src/", &["rusqlite".to_owned()].into()).unwrap()
        };
        for code in EXPOSED {
            assert_eq!(problems(code).len(), 1, "{code}");
        }
        assert_eq!(problems(CONTAINED), [""; 0]);
    }
}
