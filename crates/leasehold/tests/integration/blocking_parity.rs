//! Scans the crate's source to check that every async method has a blocking counterpart.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Methods without a blocking counterpart, and why. `Type::*` exempts a whole type.
const EXEMPT: &[(&str, &str)] = &[
    ("Sim::*", "tests drive these futures with a block_on"),
    ("Config::*", "it returns the setting `config::Scope`, which is not async"),
    ("Builder::on_local_set", "the tasks of a `LocalSet` must not block"),
    ("Builder::history_rules", "only the command uses it"),
    ("Election::lead_with", "a blocking closure can capture state in `lead`"),
    ("Idempotent::forget_in", "a `Database` is async"),
    ("Idempotent::remember_forever", "it needs a `Database`"),
    ("Idempotent::run_in", "a `Database` is async"),
    ("Job::run_in", "a `Database` is async"),
    ("Job::schedule_in", "a `Database` is async"),
    ("Lock::run_in", "a `Database` is async"),
    ("LockAll::run_in", "a `Database` is async"),
    ("Scope::check", "it belongs to `config::Scope`, not to the lock scope"),
];

/// The keywords that can start a line in `mirror!`.
const KINDS: &[&str] = &[
    "option ",
    "getter ",
    "delegate ",
    "wrap ",
    "block ",
    "block_mut ",
    "block_owned ",
    "block_wrap ",
    "block_wrap_optional ",
    "run ",
];

/// A type's public methods, the identifiers in their return types, and whether any method is async.
#[derive(Debug, Default, PartialEq, Eq)]
struct Methods {
    names: BTreeSet<String>,
    returns: BTreeSet<String>,
    is_async: bool,
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let (folders, files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    let files = files.into_iter().filter(|path| path.extension().is_some_and(|end| end == "rs"));
    files.chain(folders.iter().flat_map(|folder| sources(folder))).collect()
}

fn identifier(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    &text[..end]
}

/// Parses a file's inherent `impl` blocks, including their `mirror!` lines.
fn read(text: &str, into: &mut BTreeMap<String, Methods>) {
    let mut of = String::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("impl") {
            let rest = if rest.starts_with('<') { rest.split_once("> ").unwrap_or(("", "")).1 } else { rest };
            let inherent = !rest.contains(" for ");
            of = if inherent { identifier(rest.trim_start()).to_owned() } else { String::new() };
        }
        if line == "}" {
            of.clear();
        }
        if of.is_empty() {
            continue;
        }
        let line = line.trim_start();
        let methods = into.entry(of.clone()).or_default();
        // A public method's return type is on its first line or follows its closing parenthesis.
        if let Some((start, returns)) = line.split_once("-> ")
            && (start.starts_with("pub ") || start.starts_with(')'))
        {
            methods.returns.extend(returns.split(|c: char| !c.is_alphanumeric()).map(str::to_owned));
        }
        let (is_async, rest) = match line {
            _ if line.starts_with("pub async fn ") => (true, &line["pub async fn ".len()..]),
            _ if line.starts_with("pub fn ") => (line.contains("-> impl Future"), &line["pub fn ".len()..]),
            _ => match KINDS.iter().find_map(|kind| line.strip_prefix(kind)) {
                Some(rest) if line.ends_with([';', '(']) => (false, rest),
                _ => continue,
            },
        };
        methods.names.insert(identifier(rest).to_owned());
        methods.is_async |= is_async;
    }
}

/// Returns the types that need a blocking wrapper: those with an async method, and those that return such a
/// type.
fn types_that_wait(async_api: &BTreeMap<String, Methods>) -> BTreeSet<&str> {
    let mut wait = BTreeSet::new();
    loop {
        let returns = |methods: &Methods| methods.returns.iter().any(|given| wait.contains(given.as_str()));
        let more = async_api.iter().filter(|(_, methods)| methods.is_async || returns(methods));
        let more: BTreeSet<_> = more.map(|(of, _)| of.as_str()).collect();
        if more == wait {
            return wait;
        }
        wait = more;
    }
}

fn missing(async_api: &BTreeMap<String, Methods>, blocking_api: &BTreeMap<String, Methods>) -> Vec<String> {
    let exempt = |name: &str| EXEMPT.iter().any(|(exempt, _)| *exempt == name);
    let mut missing = Vec::new();
    let wait = types_that_wait(async_api);
    for (of, methods) in async_api {
        let counterpart = blocking_api.get(of);
        if exempt(&format!("{of}::*")) || (counterpart.is_none() && !wait.contains(of.as_str())) {
            continue;
        }
        let absent =
            |name: &&String| !counterpart.is_some_and(|counterpart| counterpart.names.contains(*name));
        let names = methods.names.iter().filter(absent).map(|name| format!("{of}::{name}"));
        missing.extend(names.filter(|name| !exempt(name)));
    }
    missing
}

#[test]
fn every_async_method_has_a_blocking_counterpart() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut async_api = BTreeMap::new();
    let mut blocking_api = BTreeMap::new();
    for path in sources(&src).into_iter().filter(|path| !crate::is_for_front_ends(path)) {
        let text = std::fs::read_to_string(&path).unwrap();
        read(&text, if path.starts_with(src.join("blocking")) { &mut blocking_api } else { &mut async_api });
    }
    assert!(async_api["Lock"].is_async && async_api["Lock"].names.contains("acquire"), "the files are read");
    let missing = missing(&async_api, &blocking_api);
    assert!(
        missing.is_empty(),
        "add these to src/blocking, or to EXEMPT here with the reason: {}",
        missing.join(", ")
    );
    for (name, _) in EXEMPT {
        assert!(
            async_api.contains_key(name.split("::").next().unwrap()),
            "{name} is exempt and does not exist"
        );
    }
}

#[test]
fn missing_counterpart_is_found() {
    let mut async_api = BTreeMap::new();
    let mut blocking_api = BTreeMap::new();
    let text = "impl Lock {\n    pub async fn acquire(&self) {}\n    pub fn fair(self) {}\n    fn own() {}\n}\n\
                impl fmt::Debug for Lock {\n    pub fn odd() {}\n}\nimpl<T> Plain<T> {\n    pub fn look() {}\n}\n\
                impl<T> Gate<T> {\n    pub fn later(&self) -> impl Future<Output = ()> {}\n}\n\
                impl Pair {\n    pub fn both(\n        &self,\n    ) -> Option<Two> {}\n}\nimpl Two {\n    \
                pub fn lock() -> Lock {}\n}\n";
    read(text, &mut async_api);
    let absent = missing(&async_api, &blocking_api);
    assert_eq!(absent, ["Gate::later", "Lock::acquire", "Lock::fair", "Pair::both", "Two::lock"]);
    read("impl Lock {\n    mirror! { \"Lock\"\n        option fair();\n    }\n}\n", &mut blocking_api);
    assert_eq!(
        missing(&async_api, &blocking_api),
        ["Gate::later", "Lock::acquire", "Pair::both", "Two::lock"]
    );
}
