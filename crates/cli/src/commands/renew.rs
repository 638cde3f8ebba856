//! `leasehold renew`: resets a script's lease to its full TTL.

use std::ffi::OsString;

use clap::Args;

use crate::context::connect;
use crate::context::global::Global;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::format::rough;
use crate::output::printer::Talk;
use crate::runner::control::lease_check::{self, Least};
use crate::runner::script_lease::Held;

pub(crate) const RENEW_HELP: &str = "\
Resets the lease to its full TTL. LEASE_NAME and LEASE_TOKEN identify the lease.

Exit code: 0 renewed · 79 the lease was lost · 69 the store is unreachable";

#[derive(Debug, Clone, Args)]
pub(crate) struct RenewArgs {
    /// The lock [default: LEASE_NAME]
    pub(crate) name: Option<OsString>,
}

/// Renews a lease. An enclosing `run` renews its own lease, because on some stores renewing transfers
/// ownership.
pub(crate) async fn renew(args: RenewArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let held = Held::one(args.name.as_ref(), global.raw_name)?;
    if let Some(left) = lease_check::of_the_run(&held, Least::Renewed, global, talk).await {
        talk.explain(format_args!("{}: renewed by the outer run, {} left", held.name, rough(left?)));
        return Ok(exit::OK);
    }
    let (client, timeout) = held.open(global, talk).await?;
    let renewed = held.resume(&client).await.map(|lease| {
        talk.explain(format_args!("{}: renewed, {} left", held.name, rough(lease.remaining())));
        lease.keep();
    });
    connect::close(client, timeout, talk).await;
    renewed.map(|()| exit::OK)
}
