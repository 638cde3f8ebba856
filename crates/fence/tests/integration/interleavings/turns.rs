//! Lets one caller at a time send a statement, and decides whose turn it is.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use tokio::sync::watch;

use crate::connection::Connection;

/// How often the server is asked whether a statement waits for a lock. Only its answer counts.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Chooses a caller whenever both could go on.
pub(super) enum Order {
    Random(fastrand::Rng),
    /// One path of a depth-first search.
    Path {
        choices: Vec<usize>,
        used: usize,
    },
}

impl Order {
    pub(super) fn first() -> Self {
        Self::Path { choices: Vec::new(), used: 0 }
    }

    fn choose(&mut self) -> usize {
        match self {
            Self::Random(random) => random.usize(..2),
            Self::Path { choices, used } => {
                if *used == choices.len() {
                    choices.push(0);
                }
                *used += 1;
                choices[*used - 1]
            }
        }
    }

    /// Moves to the next order of the search, and returns whether there is one.
    pub(super) fn advance(&mut self) -> bool {
        let Self::Path { choices, used } = self else { return false };
        choices.truncate(std::mem::take(used));
        let Some(last) = choices.iter().rposition(|choice| *choice == 0) else { return false };
        choices.truncate(last);
        choices.push(1);
        true
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// It has sent a statement, which may be waiting for a lock.
    Running,
    /// It waits for its turn.
    Ready,
    /// SQLite has refused its statement, which it repeats after the other's next one, as a busy handler would.
    Locked,
    Finished,
}

pub(super) struct Turns {
    states: watch::Sender<[State; 2]>,
    /// The statement for which each caller has last waited.
    statements: Mutex<[String; 2]>,
    transcript: Mutex<String>,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self {
            states: watch::Sender::new([State::Running; 2]),
            statements: Mutex::default(),
            transcript: Mutex::default(),
        }
    }

    pub(super) fn seat(&self, index: usize) -> Seat<'_> {
        Seat { turns: self, index }
    }

    pub(super) fn transcript(&self) -> String {
        self.transcript.lock().ignore_poison().clone()
    }

    fn set(&self, index: usize, state: State) {
        self.states.send_modify(|states| states[index] = state);
    }

    /// Gives out turns until both callers have finished.
    pub(super) async fn direct(&self, order: &mut Order, observer: &mut Connection, sessions: [u64; 2]) {
        let mut states = self.settle(observer, sessions).await;
        let mut is_repeat = false;
        while states != [State::Finished; 2] {
            let next = match states {
                [State::Ready, State::Ready] if is_repeat && matches!(order, Order::Path { .. }) => 1,
                [State::Ready, State::Ready] => order.choose(),
                [State::Ready, _] => 0,
                [_, State::Ready] => 1,
                _ => panic!("nobody can go on: {states:?}\n{}", self.transcript()),
            };
            // The search has already had the first caller's statement before one that commutes with it.
            is_repeat = next == 1 && commute(&self.statements.lock().ignore_poison());
            self.set(next, State::Running);
            states = self.settle(observer, sessions).await;
            if states[1 - next] == State::Locked {
                self.set(1 - next, State::Running);
                states = self.settle(observer, sessions).await;
            }
        }
    }

    /// Waits until nothing can happen without another turn. The server itself ends a deadlock, and the transaction of a
    /// caller that has crashed.
    async fn settle(&self, observer: &mut Connection, sessions: [u64; 2]) -> [State; 2] {
        let mut changes = self.states.subscribe();
        loop {
            let states = *changes.borrow_and_update();
            let running = match states {
                [State::Running, State::Ready] => 0,
                [State::Ready, State::Running] => 1,
                _ if states.contains(&State::Running) => {
                    changes.changed().await.unwrap();
                    continue;
                }
                _ => return states,
            };
            let is_slow = tokio::time::timeout(POLL_INTERVAL, changes.changed()).await.is_err();
            if is_slow && observer.is_waiting(sessions[running]).await {
                return states;
            }
        }
    }
}

/// Returns whether two callers' statements have the same outcome in either order.
fn commute(statements: &[String; 2]) -> bool {
    let is_plain_read = |sql: &String| sql.starts_with("SELECT") && !sql.ends_with("FOR UPDATE");
    let table = |sql: &String| {
        ["leasehold_done", "leasehold_fence", "effect"].into_iter().find(|it| sql.contains(it))
    };
    let tables = table(&statements[0]).zip(table(&statements[1]));
    !statements.iter().any(|sql| sql == "COMMIT")
        && (statements.iter().any(is_plain_read) || tables.is_some_and(|(one, other)| one != other))
}

/// A caller's side of the turns. The caller has finished when it drops this.
pub(super) struct Seat<'a> {
    turns: &'a Turns,
    index: usize,
}

impl Seat<'_> {
    /// Waits for the turn of this statement, unless its place in the order cannot matter.
    pub(super) async fn wait_for_turn(&self, sql: &str) {
        let private = ["SET ", "SELECT txid_status", "START TRANSACTION", "SAVEPOINT", "RELEASE"];
        if sql != "BEGIN" && !private.iter().any(|start| sql.starts_with(start)) {
            sql.clone_into(&mut self.turns.statements.lock().ignore_poison()[self.index]);
            self.pause(State::Ready).await;
        }
        let name = ["older", "newer"][self.index];
        self.turns.transcript.lock().ignore_poison().push_str(&format!("{name}: {sql:.100}\n"));
    }

    pub(super) async fn wait_for_sqlite(&self) {
        self.pause(State::Locked).await;
    }

    async fn pause(&self, state: State) {
        self.turns.set(self.index, state);
        let mut changes = self.turns.states.subscribe();
        changes.wait_for(|states| states[self.index] == State::Running).await.unwrap();
    }
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        self.turns.set(self.index, State::Finished);
    }
}

#[test]
fn search_visits_every_order_once() {
    let mut order = Order::first();
    let mut seen = std::collections::BTreeSet::new();
    loop {
        // Two callers with three and four statements.
        let mut left = [3, 4];
        let mut path = Vec::new();
        while !left.contains(&0) {
            let next = order.choose();
            left[next] -= 1;
            path.push(next);
        }
        assert!(seen.insert(path));
        if !order.advance() {
            break;
        }
    }
    assert_eq!(seen.len(), 35);
}
