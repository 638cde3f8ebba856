//! `leasehold resume`: ends a pause.

use clap::Args;
use leasehold::config::Pattern;
use leasehold::{Clock, Leasehold, Marker, MarkerKind};
use leasehold_query::format::sanitize;
use leasehold_query::json::{self, V1, Version};
use leasehold_query::ledger::ListMarkers;
use leasehold_query::pauses::{self, describe};
use schemars::JsonSchema;
use serde::Serialize;

use crate::context::connect::write_failure;
use crate::context::global::Global;
use crate::context::multi_store::{self, store_lines};
use crate::context::namespace;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};

#[derive(Debug, Clone, Args)]
pub(crate) struct ResumeArgs {
    /// The pause to end
    #[arg(value_name = "PATTERN")]
    pub(crate) pattern: String,
}

/// The result of ending a pause.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ResumeOutput<'a> {
    v: Version,
    /// The pattern that was resumed.
    resumed: &'a str,
    /// Whether a pause with this exact pattern existed.
    was_paused: bool,
    /// The URLs of the stores in which it was resumed, without secrets.
    stores: &'a [String],
}

/// Ends a pause.
pub(crate) async fn resume(args: ResumeArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let pattern = Pattern::parse(&args.pattern)?;
    let shown = pattern.as_str();
    let resume_in = async |client: &Leasehold, _: &_, _: &_| -> Result<(bool, Vec<Marker>), Failure> {
        let kind = MarkerKind::Pause;
        let name = pauses::name(client)?;
        let existed = pauses::resume(client, &pattern)
            .await
            .map_err(|error| write_failure(&error, "the pause may or may not have ended; run this again"))?;
        if !existed {
            namespace::refuse_foreign(client, shown).await?;
        }
        let rest = client.read_ledger(ListMarkers { kind, name }).await.unwrap_or_else(|error| {
            printer
                .warn(format_args!("other pauses may still cover {shown}; they could not be read: {error}"));
            Vec::new()
        });
        Ok((existed, rest))
    };
    let (stores, resumed) =
        multi_store::for_each_store(&pattern, "resumed", global, printer, resume_in).await?;
    let existed = resumed.iter().any(|(existed, _)| *existed);
    if printer.json {
        print(&json::line(&ResumeOutput { v: V1, resumed: shown, was_paused: existed, stores: &stores }));
    } else if printer.level >= 0 {
        let mut text =
            if existed { format!("resumed {shown}\n") } else { format!("{shown} has no pause of its own\n") };
        text.push_str(&store_lines(&stores));
        for marker in resumed.iter().flat_map(|(_, rest)| rest) {
            text.push_str(&format!(
                "  {} is still {}\n",
                sanitize(&marker.key),
                describe(marker, &Clock::system())
            ));
        }
        print(&text);
    }
    Ok(exit::OK)
}
