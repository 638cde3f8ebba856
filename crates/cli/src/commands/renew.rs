//! `leasehold renew`: resets a script's lease to its full TTL.

use std::ffi::OsString;

use clap::Args;
use leasehold_query::format::humanize;

use crate::context::connect;
use crate::context::global::Global;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::control::lease_check::{self, MinRemaining};
use crate::runner::script_lease::ScriptLease;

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
pub(crate) async fn renew(args: RenewArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let script_lease = ScriptLease::single(args.name.as_ref(), global.raw_name)?;
    if let Some(left) =
        lease_check::ask_outer_run(&script_lease, MinRemaining::Renewed, global, printer).await
    {
        printer.debug(format_args!(
            "{}: renewed by the outer run, {} left",
            script_lease.name,
            humanize(left?)
        ));
        return Ok(exit::OK);
    }
    let (client, timeout) = script_lease.open(global, printer).await?;
    let renewed = script_lease.resume(&client).await.map(|lease| {
        printer.debug(format_args!("{}: renewed, {} left", script_lease.name, humanize(lease.remaining())));
        lease.keep();
    });
    connect::close(client, timeout, printer).await;
    renewed.map(|()| exit::OK)
}
