//! A contender process, which repeatedly acquires the lock, holds it briefly and releases it.

use std::ffi::OsString;

use clap::Parser;
use leasehold::Leasehold;
use leasehold::config::{Config, Overrides};
use leasehold_witness::Trouble;
use leasehold_witness::contender::Part;

use crate::output::exit;

#[derive(Parser)]
struct Words {
    #[command(flatten)]
    part: Part,
}

/// Entry point of a contender. The environment selects the store.
pub(crate) fn main(words: &[OsString]) -> u8 {
    let Ok(Words { part }) = Words::try_parse_from(&words[1..]) else {
        crate::output::printer::complain(
            "this flag is internal: `leasehold torture` uses it to start its contenders",
        );
        return exit::USAGE;
    };
    // Otherwise `ps` would show the process as `exe`.
    let _ = rustix::thread::set_name(c"leasehold-fight");
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return exit::BUG;
    };
    let fought = runtime.block_on(part.fight(async |diary| {
        let config = Config::load(Overrides::default())?;
        let choice = config.store(None)?;
        let builder = Leasehold::builder().namespace(config.namespace().value).observer(diary);
        Ok::<_, Trouble>(builder.timeout(choice.timeout.value).open(choice.url).await?)
    }));
    if fought.is_ok() { exit::OK } else { exit::BUG }
}
