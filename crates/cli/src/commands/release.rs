//! `leasehold release`: ends a script's lease.

use std::ffi::OsString;

use clap::Args;
use leasehold::{Error, bindings};
use leasehold_query::format::humanize;

use crate::context::connect;
use crate::context::global::Global;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::script_lease::ScriptLease;

pub(crate) const RELEASE_HELP: &str = "\
LEASE_NAME and LEASE_TOKEN identify the lease. To end another holder's, use `leasehold break`.

Exit code: 0 released · 79 the lease had already ended · 69 the store is unreachable";

#[derive(Debug, Clone, Args)]
pub(crate) struct ReleaseArgs {
    /// The lock [default: LEASE_NAME]
    pub(crate) name: Option<OsString>,
}

/// Releases a lease.
pub(crate) async fn release(args: ReleaseArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let script_lease = ScriptLease::single(args.name.as_ref(), global.raw_name)?;
    let (client, timeout) = script_lease.open(global, printer).await?;
    let released = match script_lease.resume(&client).await {
        Ok(lease) => {
            // Resuming it has renewed it.
            let effect = format!("the lease may remain for up to {}", humanize(lease.remaining()));
            lease.release().await.map_err(|error| match error {
                Error::Lost(_) => script_lease.failure(&error),
                error => connect::failure(&error, &effect, false),
            })
        }
        Err(failure) if failure.exit == exit::LOST => {
            // The loss is what the script has to know, even if this fails.
            drop(bindings::remove_expired(&client, script_lease.name.as_str(), script_lease.token).await);
            Err(failure)
        }
        Err(failure) => Err(failure),
    };
    connect::close(client, timeout, printer).await;
    released?;
    printer.debug(format_args!("{}: released", script_lease.name));
    Ok(exit::OK)
}
