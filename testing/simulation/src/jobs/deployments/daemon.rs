//! Gives a simulated `leasehold cron` the versions of the plan, and notes its loads in the journal.

use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;

use leasehold::jobs::JobOptions;
use leasehold::jobs::schedule::{CrontabLine, Occasion, ScheduledJob};
use leasehold::{Leasehold, LockName};

use super::crontab::{Form, is_generated};
use super::journal::{Load, LoadEnd, Message};
use super::plan::TTL;
use super::stage::{Stage, Work};
use crate::jobs::calendar::DAY;
use crate::jobs::cron;
use crate::jobs::cron::daemon::{Entry, Setup};
use crate::jobs::fleet::duration;
use crate::jobs::link::Link;

/// One scheduler of a scenario.
pub(super) struct Process {
    pub(super) stage: Rc<Stage>,
    pub(super) id: usize,
    /// The value of `--name`.
    pub(super) crontab: Option<&'static str>,
}

impl Setup for Process {
    type Command = Work;

    fn crontab_name(&self) -> Option<String> {
        self.crontab.map(str::to_owned)
    }

    fn client(&self, link: &Arc<Link>) -> Leasehold {
        // The library would look a usual pid up on the real machine.
        self.stage.client(link, self.id, 0)
    }

    fn entries(&self, version: usize, link: &Arc<Link>) -> Result<Vec<Entry<Work>>, Box<dyn Error>> {
        (0..self.stage.plan.versions[version].len()).map(|number| self.entry(version, number, link)).collect()
    }

    fn commented_out(&self, version: usize) -> &[String] {
        self.stage.plan.commented_out.get(&version).map_or(&[], Vec::as_slice)
    }

    fn note_log(&self, text: &str) {
        let message = Message { process: self.id, at: self.stage.now(), text: text.to_owned() };
        self.stage.journal.borrow_mut().messages.push(message);
    }

    fn note_load(&self, version: usize, occasion: Occasion) {
        self.stage.journal.borrow_mut().loads.push(Load {
            process: self.id,
            version,
            is_reload: occasion == Occasion::Reload,
            from: self.stage.now(),
            to: i64::MAX,
            end: None,
        });
    }

    fn note_end(&self, end: LoadEnd) {
        self.stage.journal.borrow_mut().end_load(self.id, end, self.stage.now());
    }
}

impl Process {
    fn entry(&self, version: usize, number: usize, link: &Arc<Link>) -> Result<Entry<Work>, Box<dyn Error>> {
        let plan = &self.stage.plan;
        let written = plan.versions[version][number];
        let name = written.job(plan.is_named);
        let line = cron::Line {
            name: LockName::parse(&name)?,
            options: JobOptions {
                once: Some(written.schedule.to_string().parse()?),
                tz: Some("UTC".parse()?),
                overdue: if written.has_limit { Some(duration(DAY)) } else { None },
                ..JobOptions::default()
            },
            ttl: duration(TTL),
            catch_up: duration(plan.catch_up),
            command: Rc::new(Work { stage: self.stage.clone(), process: self.id, version, line: written }),
            link: link.clone(),
        };
        let in_crontab = CrontabLine {
            crontab: self.crontab_name(),
            origin: format!("/etc/crontab line {}", number + 1),
            is_plain: written.form != Form::Run,
            has_generated_name: is_generated(&name),
            ..CrontabLine::default()
        };
        let task = if is_generated(&name) { name } else { written.command() };
        let job = ScheduledJob { task: Some(task.into_bytes()), line: Some(in_crontab), ..line.job()? };
        Ok(Entry { job, line: Rc::new(line) })
    }
}
