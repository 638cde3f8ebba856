//! Generates the pages in `docs/reference` from `--help` and `explain`.
#![cfg(feature = "top")]

use std::path::Path;

use leasehold::bindings::mistakes::all_codes;
use snapbox::Data;
use snapbox::data::DataFormat;

use crate::fixture::Fixture;

fn output(env: &Fixture, args: &str) -> String {
    let output = env.run(&Vec::from_iter(args.split_whitespace()));
    assert!(output.code == Some(0), "{args}: {output:?}");
    output.stdout.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

fn block(text: &str) -> String {
    format!("```text\n{}\n```\n", text.trim_end())
}

fn assert_page(name: &str, title: &str, source: &str, body: &str) {
    let notice = "To update it, run `SNAPSHOTS=overwrite cargo test -p leasehold-cli --all-features --test snapshots reference`.";
    let page = format!("# {title}\n\nThis page is the output of `{source}`.\n<!-- {notice} -->\n\n{body}");
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/reference/{name}.md"));
    snapbox::Assert::new()
        .action_env("SNAPSHOTS")
        .eq(page, Data::read_from(&file, Some(DataFormat::Text)).raw());
}

#[test]
fn commands() {
    let env = Fixture::sqlite().initialized();
    let main = output(&env, "--help");
    let mut body =
        "The packages install the same text as man pages, such as `man leasehold-run`.\n".to_owned();
    body += &format!("\n## leasehold\n\n{}", block(&main));
    for name in command_names(&env) {
        let help = output(&env, &format!("{name} --help"));
        body += &format!("\n## {name}\n\n{}", block(&without_shared(&help, &main)));
    }
    assert_page("cli", "Commands", "leasehold COMMAND --help", &body);
}

/// Returns the visible commands. Each has a man page.
fn command_names(env: &Fixture) -> Vec<String> {
    let pages = env.path("man");
    std::fs::create_dir(&pages).unwrap();
    let written = env.run(&["man", "--quiet", "--dir", pages.to_str().unwrap()]);
    assert!(written.code == Some(0), "{written:?}");
    let mut names = Vec::new();
    for page in std::fs::read_dir(pages).unwrap() {
        let path = page.unwrap().path();
        if let Some(name) = path.file_stem().unwrap().to_str().unwrap().strip_prefix("leasehold-") {
            names.push(name.replace('-', " "));
        }
    }
    names.sort();
    names
}

/// Removes the options that all commands have, which appear once, at the top.
fn without_shared(help: &str, main: &str) -> String {
    let is_shared = |paragraph: &str| main.split("\n\n").any(|shared| shared.trim() == paragraph.trim());
    let own: Vec<&str> = help.split("\n\n").filter(|paragraph| !is_shared(paragraph)).collect();
    own.join("\n\n")
}

#[test]
fn configuration() {
    let text = output(&Fixture::sqlite().initialized(), "explain config");
    // The text is Markdown, except for its title and its example.
    let text = text.strip_prefix("Configuration\n\n").unwrap();
    let (keys, example) = text.split_once("## Example\n\n").unwrap();
    let body = format!("{keys}## Example\n\n```toml\n{example}```\n");
    assert_page("config", "Configuration", "leasehold explain config", &body);
}

/// The Redis store's tests log in with the ACL from its page.
#[test]
fn explain_has_the_tested_redis_acl() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/stores/redis.md");
    let page = std::fs::read_to_string(file).unwrap();
    let text = output(&Fixture::sqlite().initialized(), "explain LH0201");
    assert_eq!(acl_words(&text, "\n\n"), acl_words(&page, "```"));
}

fn acl_words<'a>(text: &'a str, end: &str) -> Vec<&'a str> {
    let (_, rest) = text.split_once("ACL SETUSER ").unwrap();
    let (acl, _) = rest.split_once(end).unwrap();
    acl.split_whitespace().collect()
}

#[test]
fn errors() {
    let env = Fixture::sqlite().initialized();
    let mut body = block(&output(&env, "explain exit-codes"));
    for code in all_codes() {
        let text = output(&env, &format!("explain {code}"));
        let (title, explanation) = text.split_once("\n\n").unwrap();
        body.push_str(&format!("\n## {title}\n\n{}", block(explanation)));
    }
    assert_page("errors", "Exit and error codes", "leasehold explain CODE", &body);
}
