//! `leasehold resume`: ends a pause.

use clap::Args;
use leasehold::config::Pattern;
use leasehold::{Clock, Leasehold, Marker, MarkerKind};
use schemars::JsonSchema;
use serde::Serialize;

use crate::context::connect::write_failure;
use crate::context::global::Global;
use crate::context::multi_store::{self, store_lines};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::format::harmless;
use crate::output::json::{self, V1, Version};
use crate::output::printer::{Talk, print};
use crate::query::ledger::{self, Standing, Take};
use crate::query::pauses::said;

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
pub(crate) async fn resume(args: ResumeArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let pattern = Pattern::parse(&args.pattern)?;
    let shown = pattern.as_str();
    let resume_in = async |client: &Leasehold| -> Result<(bool, Vec<Marker>), Failure> {
        let (kind, name) = (MarkerKind::Pause, ledger::pauses(client)?);
        let stood = client.with_ledger(Take { kind, name: name.clone(), key: shown.to_owned() }).await;
        let stood = stood
            .map_err(|error| write_failure(&error, "the pause may or may not have ended; run this again"))?;
        let rest = client.read_ledger(Standing { kind, name }).await.unwrap_or_else(|error| {
            talk.warn(format_args!("other pauses may still cover {shown}; they could not be read: {error}"));
            Vec::new()
        });
        Ok((stood, rest))
    };
    let (stores, resumed) = multi_store::in_each(&pattern, "resumed", global, talk, resume_in).await?;
    let stood = resumed.iter().any(|(stood, _)| *stood);
    if talk.json {
        print(&json::line(&ResumeOutput { v: V1, resumed: shown, was_paused: stood, stores: &stores }));
    } else if talk.level >= 0 {
        let mut text =
            if stood { format!("resumed {shown}\n") } else { format!("{shown} has no pause of its own\n") };
        text.push_str(&store_lines(&stores));
        for mark in resumed.iter().flat_map(|(_, rest)| rest) {
            text.push_str(&format!("  {} is still {}\n", harmless(&mark.key), said(mark, &Clock::system())));
        }
        print(&text);
    }
    Ok(exit::OK)
}
