//! A contender process, which repeatedly acquires the lock, holds it briefly and releases it.

use std::ffi::OsString;

use clap::Parser;
use leasehold::Leasehold;
use leasehold::config::{Config, Overrides};
use leasehold_witness::BoxError;
use leasehold_witness::contender::ContenderArgs;

use crate::output::exit;
use crate::sys::processes;

#[derive(Parser)]
struct ContenderCli {
    #[command(flatten)]
    args: ContenderArgs,
}

/// Entry point of a contender. The environment selects the store.
pub(crate) fn main(argv: &[OsString]) -> u8 {
    let Ok(ContenderCli { args }) = ContenderCli::try_parse_from(&argv[1..]) else {
        crate::output::printer::print_error(
            "this flag is internal: `leasehold torture` uses it to start its contenders",
        );
        return exit::USAGE;
    };
    processes::set_own_name(c"leasehold-test");
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return exit::BUG;
    };
    let result = runtime.block_on(args.contend(async |recorder| {
        let config = Config::load(Overrides::default())?;
        let choice = config.store(None)?;
        let builder =
            Leasehold::builder().strict(false).namespace(config.namespace().value).observer(recorder);
        Ok::<_, BoxError>(builder.timeout(choice.timeout.value).open(choice.url).await?)
    }));
    if result.is_ok() { exit::OK } else { exit::BUG }
}
