//! How far a keeper has got with the lines that are gone.

use std::collections::{BTreeMap, BTreeSet};

use super::departures::{Departure, FormerLines, Retirement};
use super::step::{Review, Work};
use super::versions::JudgedLoads;
use crate::jobs::facts::crontabs::{Lines, Load, StoredLine};
use crate::jobs::facts::entry::RetireReason;

#[derive(Debug, Default)]
pub(super) struct Removals {
    /// The lines that the next round ends even if no stored load has them: the scheduler's own, and those of undecided jobs.
    pub(super) to_end: FormerLines,
    /// Removed lines whose last run may yet list their job again. Each is ended once more after it has left.
    pub(super) leaving: Lines,
    /// The jobs whose schedules may have been ended without a notice, because a round was cancelled or has failed.
    pub(super) unannounced: BTreeSet<String>,
    last_round: Round,
}

/// What a round does, or has done.
#[derive(Debug, Default)]
pub(crate) struct Round {
    pub(super) loads: JudgedLoads,
    /// The jobs with a written name whose schedules have been ended, in this round or in those just before it.
    named: BTreeSet<String>,
    /// Those of them that a later round must review.
    undecided: BTreeSet<String>,
    former: FormerLines,
}

impl Round {
    pub(super) fn add_undecided(&mut self, jobs: BTreeSet<String>) {
        self.undecided.extend(jobs);
    }

    /// Returns whether the round has ended the lines of a load while no scheduler could start one.
    fn has_ended_for_good(&self, load: &Load) -> bool {
        !self.loads.has_leaving_lines && self.has_ended(load)
    }

    fn has_ended(&self, load: &Load) -> bool {
        self.loads.gone().any(|gone| gone.id == load.id)
    }
}

impl Removals {
    pub(super) fn add(&mut self, line: StoredLine) {
        self.to_end.insert(line.clone(), RetireReason::LineRemoved);
        self.leaving.insert(line);
    }

    /// Forgets the last round, so that the next one ends every schedule again before any job is reviewed.
    pub(super) fn start_again(&mut self) {
        self.last_round = Round::default();
    }

    pub(super) fn has_work(&self) -> bool {
        let last = &self.last_round;
        !self.to_end.is_empty()
            || !self.leaving.is_empty()
            || last.loads.gone().any(|load| last.has_ended_for_good(load))
    }

    /// Divides the `departures` of the `former` lines into those to carry out and those to review.
    ///
    /// The schedules of a job with a written name are ended only once, because a marker that returns shows that another
    /// scheduler has the job. But if a further load is gone, the marker may be from that load's scheduler.
    pub(super) fn plan(
        &mut self,
        loads: JudgedLoads,
        former: FormerLines,
        departures: BTreeMap<String, Departure>,
    ) -> (Round, Work) {
        self.unannounced.extend(departures.keys().cloned());
        let last = &self.last_round;
        let has_same_loads = loads.gone().all(|load| last.has_ended(load));
        let leaving: BTreeSet<_> = self.leaving.iter().map(|line| &line.job).collect();
        let mut round = Round { loads, former, ..Round::default() };
        let mut work = Work::default();
        for (job, departure) in departures {
            let Retirement::AfterReview(reason) = departure.retirement else {
                work.departures.insert(job, departure);
                continue;
            };
            round.named.insert(job.clone());
            if !has_same_loads || !last.named.contains(&job) {
                round.undecided.insert(job.clone());
                work.departures.insert(job, departure);
            } else if leaving.contains(&job) {
                // Each retry of the line's last firing would list the job again.
                round.undecided.insert(job);
            } else {
                let is_repeated = !last.undecided.contains(&job);
                work.reviews.insert(job, Review { reason, is_repeated });
            }
        }
        (round, work)
    }

    /// Notes that a round has done its work, and returns the loads that the store no longer needs.
    ///
    /// A run that starts lists its job again, and its scheduler may be gone a moment later. So a load stays until its lines
    /// were ended in two rounds in which no scheduler could start one, and no job is undecided.
    pub(super) fn finish(&mut self, mut round: Round) -> Vec<Load> {
        self.unannounced.clear();
        self.to_end = std::mem::take(&mut round.former);
        self.to_end.retain(|line, _| round.undecided.contains(&line.job));
        let mut finished = round.loads.repeated.clone();
        if round.undecided.is_empty() && !round.loads.has_leaving_lines {
            finished
                .extend(round.loads.gone().filter(|load| self.last_round.has_ended_for_good(load)).cloned());
        }
        self.last_round = round;
        finished
    }

    pub(super) fn note_left(&mut self, left: Lines, leaving: Lines) {
        self.to_end.extend(left.into_iter().map(|line| (line, RetireReason::LineRemoved)));
        self.leaving = leaving;
    }
}
