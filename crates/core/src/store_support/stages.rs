//! The positions of a sweep that goes through several tables or directories in turn.

use crate::{MarkerKind, Swept};

/// The kinds of markers that a sweep examines. Those of a later version are left to that version.
pub const MARKER_KINDS: [MarkerKind; 5] =
    [MarkerKind::Once, MarkerKind::Overdue, MarkerKind::Pause, MarkerKind::Deadline, MarkerKind::Job];

/// Where a sweep is.
#[derive(Debug, Clone, Copy)]
pub struct Position<'a, S> {
    stages: &'a [S],
    index: usize,
    /// The last key that the current stage has examined. It is empty at the start of a stage.
    pub after: &'a str,
}

impl<'a, S: Copy> Position<'a, S> {
    /// Parses a position within `stages`, which must not be empty.
    #[must_use]
    pub fn parse(stages: &'a [S], text: &'a str) -> Self {
        let parsed = text.split_once(':').and_then(|(index, after)| Some((index.parse().ok()?, after)));
        let (index, after) = parsed.filter(|(index, _)| *index < stages.len()).unwrap_or((0, ""));
        Self { stages, index, after }
    }

    /// Returns the current stage.
    #[must_use]
    pub fn stage(&self) -> S {
        self.stages[self.index]
    }

    /// Completes a step whose `next` is the last key that it examined, or `None` if its stage has ended.
    #[must_use]
    pub fn advance(&self, step: Swept) -> Swept {
        let next = match step.next {
            Some(after) => Some(format!("{}:{after}", self.index)),
            None => {
                Some(self.index + 1).filter(|next| *next < self.stages.len()).map(|next| format!("{next}:"))
            }
        };
        Swept { next, ..step }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_visits_each_stage_and_an_unreadable_position_restarts_it() {
        let at = |text| Position::parse(&['a', 'b'], text);
        let next =
            |text, last: Option<&str>| at(text).advance(Swept::new(0, 0, last.map(str::to_owned))).next;
        assert_eq!(next("", Some("x:y")).as_deref(), Some("0:x:y"));
        assert_eq!((at("0:x:y").stage(), at("0:x:y").after), ('a', "x:y"));
        assert_eq!(next("0:x:y", None).as_deref(), Some("1:"));
        assert_eq!((at("1:").stage(), next("1:", None)), ('b', None));
        for unreadable in ["2:x", "x", "-1:x"] {
            assert_eq!((at(unreadable).stage(), at(unreadable).after), ('a', ""));
        }
    }
}
