//! Reads the attributes that give tests their tier, stores and scheduling, such as `#[cfg_attr(xtask, tier(full))]`.
//!
//! The compiler never sets `xtask`, so it ignores them. testing/README.md describes each setting.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::punctuated::Punctuated;
use syn::{Ident, Meta, Token};

use super::plan::STORES;
use crate::Result;
use crate::context::Tier;

/// The words that may stand between an attribute and the name that it applies to.
const KEYWORDS: [&str; 5] = ["pub", "async", "fn", "mod", "let"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Setting {
    Tier(Tier),
    EachStore,
    Core,
    With(Vec<&'static str>),
    Without(Vec<&'static str>),
    /// On these stores, or everywhere if there are none.
    Alone(Vec<&'static str>),
    Heavy,
}

/// A setting, and the test or module that it applies to.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Attribute {
    /// The id of a test, or the start of the ids of a module's tests.
    pub(super) scope: String,
    pub(super) setting: Setting,
}

impl Attribute {
    pub(super) fn applies_to(&self, id: &str) -> bool {
        id.strip_prefix(&self.scope).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    }
}

/// Returns the attributes in the source of a module.
pub(super) fn read(module: &str, source: &str) -> Result<Vec<Attribute>> {
    let mut found = Vec::new();
    collect(module, source.parse().map_err(|error| format!("{error}"))?, &mut found)?;
    Ok(found)
}

/// Reads tokens instead of items, so that a name in a macro call can have an attribute too.
fn collect(module: &str, tokens: TokenStream, found: &mut Vec<Attribute>) -> Result<()> {
    let scoped = |scope: &str, setting| Attribute { scope: scope.to_owned(), setting };
    let mut pending = Vec::new();
    let mut previous = String::new();
    // The module whose body follows.
    let mut child = None;
    for tree in tokens {
        match &tree {
            TokenTree::Group(group) if group.delimiter() == Delimiter::Bracket && previous == "#" => {
                pending.extend(settings(group.stream())?);
            }
            TokenTree::Group(group) if group.delimiter() == Delimiter::Bracket && previous == "!" => {
                found.extend(settings(group.stream())?.into_iter().map(|setting| scoped(module, setting)));
            }
            TokenTree::Group(group) => {
                let child = child.take_if(|_| group.delimiter() == Delimiter::Brace);
                collect(child.as_deref().unwrap_or(module), group.stream(), found)?;
            }
            TokenTree::Ident(name) if !KEYWORDS.iter().any(|keyword| name == keyword) => {
                let scope = format!("{module}::{name}");
                found.extend(pending.drain(..).map(|setting| scoped(&scope, setting)));
                if previous == "mod" {
                    child = Some(scope);
                }
            }
            TokenTree::Punct(mark) if mark.as_char() == ';' => child = None,
            TokenTree::Ident(_) | TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
        previous = if matches!(tree, TokenTree::Group(_)) { String::new() } else { tree.to_string() };
    }
    Ok(())
}

/// Parses the inside of an attribute's brackets. Other attributes have no settings.
fn settings(attribute: TokenStream) -> Result<Vec<Setting>> {
    let Ok(Meta::List(list)) = syn::parse2(attribute) else { return Ok(Vec::new()) };
    let condition = list.tokens.clone().into_iter().next();
    if !list.path.is_ident("cfg_attr") || condition.is_none_or(|condition| condition.to_string() != "xtask") {
        return Ok(Vec::new());
    }
    list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)?
        .iter()
        .skip(1)
        .map(setting)
        .collect()
}

fn setting(meta: &Meta) -> Result<Setting> {
    let name = meta.path().require_ident()?.to_string();
    let arguments: Vec<String> = match meta {
        Meta::Path(_) => Vec::new(),
        Meta::List(_) | Meta::NameValue(_) => {
            let words =
                meta.require_list()?.parse_args_with(Punctuated::<Ident, Token![,]>::parse_terminated)?;
            words.iter().map(Ident::to_string).collect()
        }
    };
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    Ok(match (name.as_str(), arguments.as_slice()) {
        ("tier", ["quick"]) => Setting::Tier(Tier::Quick),
        ("tier", ["default"]) => Setting::Tier(Tier::Default),
        ("tier", ["full"]) => Setting::Tier(Tier::Full),
        ("each_store", []) => Setting::EachStore,
        ("core", []) => Setting::Core,
        ("with", [_, ..]) => Setting::With(stores(&arguments)?),
        ("without", [_, ..]) => Setting::Without(stores(&arguments)?),
        ("alone", _) => Setting::Alone(stores(&arguments)?),
        ("heavy", []) => Setting::Heavy,
        _ => {
            return Err(
                format!("unknown setting {name}({}); see testing/README.md", arguments.join(", ")).into()
            );
        }
    })
}

fn stores(names: &[&str]) -> Result<Vec<&'static str>> {
    let known = |name: &&str| {
        let store = STORES.into_iter().find(|store| store == name);
        store.ok_or_else(|| format!("unknown store {name}; choose from {}", STORES.join(", ")).into())
    };
    names.iter().map(known).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attribute_applies_to_its_module_or_the_next_name() {
        let source = r#"
            #![cfg_attr(xtask, tier(full), heavy)]
            #[cfg_attr(xtask, core)] pub(crate) mod file;
            #[cfg_attr(windows, ignore)] fn plain() { vec![1]; }
            mod inline { #[cfg_attr(xtask, without(etcd))] #[tokio::test] async fn test() {} }
            table! { mod row("x") { first, #[cfg_attr(xtask, alone)] second } }
        "#;
        let found = read("m", source).unwrap();
        let found: Vec<_> = found.iter().map(|one| (one.scope.as_str(), one.setting.clone())).collect();
        assert_eq!(
            found,
            [
                ("m", Setting::Tier(Tier::Full)),
                ("m", Setting::Heavy),
                ("m::file", Setting::Core),
                ("m::inline::test", Setting::Without(vec!["etcd"])),
                ("m::row::second", Setting::Alone(Vec::new())),
            ]
        );
    }

    #[test]
    fn a_scope_covers_whole_names_only() {
        let attribute = Attribute { scope: "m::redis".to_owned(), setting: Setting::Heavy };
        let applies = ["m::redis", "m::redis::a", "m::redis_cluster::a"].map(|id| attribute.applies_to(id));
        assert_eq!(applies, [true, true, false]);
    }

    #[test]
    fn a_typo_is_an_error() {
        for setting in ["tier(slow)", "tier = \"full\"", "hevy", "without(redis7)", "without"] {
            assert!(read("m", &format!("#![cfg_attr(xtask, {setting})]")).is_err(), "{setting}");
        }
    }
}
