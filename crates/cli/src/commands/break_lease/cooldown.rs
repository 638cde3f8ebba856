//! `leasehold break` on a lock with no holder: ends its cooldown.

use leasehold::bindings::stopping;
use leasehold::history::RecordText;
use leasehold::{Code, Cooldown};
use leasehold_query::format::{humanize, millis, sanitize};
use leasehold_query::json::{self, V1};
use leasehold_query::ledger;

use super::{BreakOutput, Breaker};
use crate::context::connect;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::print;

impl Breaker<'_> {
    pub(super) async fn end_cooldown(&self, cooldown: &Cooldown, confirm: bool) -> Result<u8, Failure> {
        let Self { client, name, printer, .. } = self;
        let left = humanize(cooldown.left);
        let started_by = cooldown.by.id();
        if confirm {
            let note = cooldown.note.text().map_or_else(String::new, |note| format!(" ({note})"));
            let state = if stopping::covers_work(cooldown) {
                "Its last holder may still be at work"
            } else {
                "Nobody holds it"
            };
            self.confirm(&[
                format!("{name} is in cooldown for another {left}, started by {}{note}", cooldown.by.host),
                format!("  {state}. Ending the cooldown lets the next job start at once."),
            ])?;
        }
        let by = client.owner();
        let ended = client.end_cooldown(name, &cooldown.by).await.map_err(|error| {
            let effect =
                if connect::is_down(&error) { "the cooldown may have ended" } else { "the cooldown remains" };
            connect::failure(&error, effect, false).also(&self.status_hint())
        })?;
        if !ended {
            let message = format!("there is nothing to break: the cooldown of {name} has ended already");
            return Err(Failure::new(Code::STALE_TOKEN, exit::TEMPFAIL, message).hint(self.status_hint()));
        }
        if !confirm && stopping::covers_work(cooldown) {
            printer.warn(format_args!("{name}: its last holder may still be at work, beside the next one"));
        }
        let text = RecordText {
            holder: Some(started_by.clone()),
            user: Some(by.user.clone()),
            host: Some(by.host.clone()),
            note: self.note.text().map(str::to_owned),
            cooldown_ms: Some(millis(cooldown.left)),
            ..RecordText::event("broken")
        };
        let recorded = self.record_suffix(ledger::record_event(client, name, &text).await);
        if printer.json {
            print(&json::line(&BreakOutput {
                v: V1,
                name: name.as_str(),
                token: None,
                holder: &started_by,
                cooldown_ms: Some(millis(cooldown.left)),
            }));
        } else if printer.level >= 0 {
            print(&format!(
                "{}\n",
                sanitize(&format!("ended the cooldown of {name} {left} early{recorded}"))
            ));
        }
        Ok(exit::OK)
    }
}
