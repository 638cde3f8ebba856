use super::*;

const TTL: Duration = Duration::from_secs(30);
const TWO_TTLS: Option<Duration> = Some(Duration::from_secs(60));
const OUTER: TransactionId = TransactionId(1);
const INNER: TransactionId = TransactionId(2);
const FIRST: BlockId = BlockId(1);
const SECOND: BlockId = BlockId(2);

/// An exclusive lock without `db`, which caller 1 takes inside `OUTER`.
fn plain(block: BlockId, names: &[&str]) -> Request {
    Request {
        block,
        around: vec![OUTER],
        own: Vec::new(),
        caller: Some(1),
        client: 1,
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        is_exclusive: true,
        scope: None,
        connection: None,
        wait: Wait::Unset,
        ttl: TTL,
    }
}

fn acquire(names: &[&str], wait: Option<Duration>, in_scope: bool) -> Answer {
    Answer::Acquire { names: plain(FIRST, names).names, wait, in_scope }
}

/// How far the first block has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Asking,
    Inside,
    Left,
}

fn after(first: &Request, stage: Stage) -> KeptLocks {
    let mut kept = KeptLocks::default();
    assert!(matches!(kept.enter(first, Duration::ZERO), Answer::Acquire { .. }));
    if stage >= Stage::Inside {
        kept.acquired(FIRST);
        kept.keep(FIRST, OUTER);
    }
    if stage == Stage::Left {
        kept.leave(FIRST);
    }
    kept
}

#[test]
fn a_wait_has_a_limit_for_as_long_as_its_transaction_is_open() {
    let mut kept = KeptLocks::default();
    assert_eq!(kept.wait_limit(&[], Wait::Unset, TTL), None);
    assert_eq!(kept.wait_limit(&[OUTER], Wait::Unset, TTL), TWO_TTLS);
    assert_eq!(kept.wait_limit(&[OUTER], Wait::Within(TTL * 9), TTL), Some(TTL * 9));
    kept.end(OUTER);
    assert_eq!(kept.wait_limit(&[OUTER], Wait::Unset, TTL), None);
}

#[test]
fn a_running_wait_ends_only_for_a_lease_that_was_granted_after_it_began() {
    let reader = Request { is_exclusive: false, caller: Some(2), ..plain(SECOND, &["a"]) };
    let mut kept = KeptLocks::default();
    kept.enter(&reader, Duration::ZERO);
    kept.enter(&plain(FIRST, &["a"]), Duration::ZERO);
    kept.acquired(FIRST);
    assert_eq!(kept.review(&reader), Review::EnterAgain);

    let inside_own_block = plain(SECOND, &["a"]);
    let mut kept = after(&plain(FIRST, &["a"]), Stage::Inside);
    assert_eq!(kept.enter(&inside_own_block, Duration::ZERO), acquire(&["a"], TWO_TTLS, true));
    assert_eq!(kept.review(&inside_own_block), Review::GoOn);
}

#[test]
fn a_lease_is_fenced_in_each_transaction_until_that_ends() {
    let mut kept = after(&Request { connection: Some(1), ..plain(FIRST, &["a"]) }, Stage::Inside);
    kept.keep(FIRST, INNER);
    assert_eq!(kept.fenced_in(FIRST), [OUTER, INNER].into());
    kept.end(INNER);
    assert_eq!(kept.fenced_in(FIRST), [OUTER].into());
    assert_eq!(after(&plain(FIRST, &["a"]), Stage::Inside).fenced_in(FIRST), BTreeSet::new());
}

#[test]
fn a_second_block_gets_the_answer_of_its_row() {
    use Answer::{Borrow, Refuse, TakeTurns};
    use Stage::{Asking, Inside, Left};

    let first = || plain(FIRST, &["a"]);
    let second = || plain(SECOND, &["a"]);
    let other_name = || plain(SECOND, &["b"]);
    let other_caller = || Request { caller: Some(2), ..second() };
    let reader = |request| Request { is_exclusive: false, ..request };
    let scoped = |request| Request { scope: Some(7), ..request };
    let with_db = |connection, request| Request { connection: Some(connection), ..request };
    let inside = |around: &[TransactionId], request| Request { around: around.to_vec(), ..request };
    let waiting = |wait, request| Request { wait, ..request };
    let zero = Wait::Within(Duration::ZERO);
    let beginner = || with_db(1, inside(&[], first()));
    #[rustfmt::skip]
    let rows = [
        ("the same lock again", first(), Left, second(), Borrow),
        ("a reader of it", first(), Left, reader(second()), Borrow),
        ("another client's lock", first(), Left, Request { client: 2, ..second() }, acquire(&["a"], TWO_TTLS, true)),
        ("a set with it", first(), Left, plain(SECOND, &["b", "a", "b"]), acquire(&["b"], TWO_TTLS, true)),
        ("another lock after it", first(), Left, other_name(), acquire(&["b"], TWO_TTLS, true)),
        ("another lock inside it", first(), Inside, other_name(), acquire(&["b"], TWO_TTLS, true)),
        ("another lock before its grant", first(), Asking, other_name(), acquire(&["b"], TWO_TTLS, true)),
        ("outside any transaction", first(), Left, inside(&[], other_name()), acquire(&["b"], None, true)),
        ("a joined lock", first(), Asking, waiting(Wait::Joined, inside(&[], other_name())), acquire(&["b"], TWO_TTLS, true)),
        ("a wait of its own", first(), Left, waiting(Wait::Within(TTL), other_name()), acquire(&["b"], Some(TTL), true)),
        ("a semaphore", first(), Left, reader(plain(SECOND, &[])), acquire(&[], TWO_TTLS, true)),
        ("a lock after a reader", reader(first()), Left, second(), acquire(&["a"], TWO_TTLS, true)),
        ("inside the lock that began the transaction", beginner(), Inside, other_name(), acquire(&["b"], TWO_TTLS, true)),
        ("after the lock that began it", beginner(), Left, other_name(), acquire(&["b"], TWO_TTLS, true)),
        ("its own caller", first(), Inside, second(), acquire(&["a"], TWO_TTLS, true)),
        ("another caller", first(), Inside, other_caller(), TakeTurns(TWO_TTLS)),
        ("another caller before its grant", first(), Asking, other_caller(), TakeTurns(TWO_TTLS)),
        ("another caller's try", first(), Inside, waiting(zero, other_caller()), acquire(&["a"], Some(Duration::ZERO), false)),
        ("unknown callers", Request { caller: None, ..first() }, Inside, Request { caller: None, ..second() }, TakeTurns(TWO_TTLS)),
        ("its own scope", scoped(first()), Inside, scoped(other_caller()), Borrow),
        ("its own connection", with_db(1, first()), Inside, with_db(1, second()), Borrow),
        ("an inner transaction", first(), Left, inside(&[OUTER, INNER], second()), Borrow),
        ("a transaction beside it", first(), Left, inside(&[INNER], other_caller()), TakeTurns(TWO_TTLS)),
        ("another connection of its caller", with_db(1, first()), Left, with_db(2, second()), Refuse),
        ("that after its child task", with_db(1, first()), Left, with_db(2, Request { own: vec![OUTER], ..other_caller() }), Refuse),
        ("that in a scope", with_db(1, scoped(first())), Inside, with_db(2, scoped(second())), acquire(&["a"], TWO_TTLS, true)),
        ("another caller's connection", with_db(1, first()), Left, with_db(2, other_caller()), TakeTurns(TWO_TTLS)),
    ];
    for (row, first, stage, second, expected) in rows {
        assert_eq!(after(&first, stage).enter(&second, Duration::ZERO), expected, "{row}");
    }
}

#[test]
fn turns_count_toward_the_wait() {
    let mut kept = after(&plain(FIRST, &["a"]), Stage::Inside);
    let second = Request { caller: Some(2), ..plain(SECOND, &["a"]) };
    assert_eq!(kept.enter(&second, TTL), Answer::TakeTurns(Some(TTL)));
    assert_eq!(kept.enter(&second, TTL * 3), acquire(&["a"], Some(LAST_ATTEMPT), false));
    assert_eq!(kept.leave(SECOND), []);
}

#[test]
fn a_try_takes_over_a_name_that_was_only_reserved() {
    let first = plain(FIRST, &["a", "b"]);
    let mut kept = after(&first, Stage::Asking);
    let second = Request { caller: Some(2), wait: Wait::Within(Duration::ZERO), ..plain(SECOND, &["b"]) };
    assert_eq!(kept.enter(&second, Duration::ZERO), acquire(&["b"], Some(Duration::ZERO), false));
    kept.acquired(SECOND);
    kept.keep(SECOND, OUTER);
    assert_eq!([kept.leave(SECOND), kept.leave(FIRST)], [[], []]);
    assert_eq!(kept.enter(&first, Duration::ZERO), acquire(&["a"], TWO_TTLS, true));
}

#[test]
fn an_adopted_lease_is_released_even_if_a_lost_one_has_its_name() {
    let mut kept = after(&plain(FIRST, &["a"]), Stage::Left);
    kept.adopt(&plain(SECOND, &["a"]));
    assert_eq!(kept.leases_of(SECOND), [SECOND]);
    assert!(kept.keep(SECOND, OUTER));
    assert_eq!(kept.leave(SECOND), []);
    assert_eq!(kept.end(OUTER), [FIRST, SECOND]);
}

#[test]
fn a_lease_ends_with_the_last_of_its_blocks_and_transactions() {
    let mut kept = after(&plain(FIRST, &["a"]), Stage::Left);
    kept.enter(&Request { around: vec![OUTER, INNER], ..plain(SECOND, &["a"]) }, Duration::ZERO);
    assert!(kept.keep(SECOND, INNER));
    assert_eq!(kept.end(INNER), []);
    assert_eq!(kept.end(OUTER), []);
    assert!(!kept.keep(SECOND, OUTER));
    assert_eq!(kept.leave(SECOND), [FIRST]);
}

#[test]
fn a_lease_that_the_program_has_released_is_not_lent() {
    let mut kept = after(&plain(FIRST, &["a"]), Stage::Inside);
    kept.forget(FIRST);
    assert_eq!(kept.leave(FIRST), [FIRST]);
    assert_eq!(kept.enter(&plain(SECOND, &["a"]), Duration::ZERO), acquire(&["a"], TWO_TTLS, true));
}

/// A store and the blocks of a random program, with its own account of what each lease is needed for.
#[derive(Default)]
struct Program {
    kept: KeptLocks,
    /// The lease that has each name in the store.
    store: BTreeMap<String, BlockId>,
    asking: Vec<(Request, Vec<String>)>,
    inside: Vec<(Request, Vec<BlockId>)>,
    /// Each lease under which an open transaction has worked.
    uncommitted: BTreeSet<(BlockId, TransactionId)>,
    open: Vec<TransactionId>,
    borrows: usize,
}

impl Program {
    fn begin_block(&mut self, block: BlockId, random: &mut fastrand::Rng) {
        let sets: [&[&str]; 4] = [&["a"], &["b"], &["a", "b"], &["b", "c"]];
        let names = sets[random.usize(..sets.len())];
        let request = Request {
            around: self.open.iter().copied().filter(|_| random.u8(..4) > 0).collect(),
            caller: random.choice([None, Some(1), Some(2)]).unwrap(),
            is_exclusive: names.len() > 1 || random.u8(..4) > 0,
            scope: random.choice([None, None, Some(1)]).unwrap(),
            connection: random.choice([None, None, Some(1), Some(2)]).unwrap(),
            wait: random.choice([Wait::Unset, Wait::Joined, Wait::Within(Duration::ZERO)]).unwrap(),
            ..plain(block, names)
        };
        match self.kept.enter(&request, Duration::ZERO) {
            Answer::Borrow => {
                self.borrows += 1;
                for (lease, transaction) in &self.uncommitted {
                    let is_borrowed = self.kept.leases_of(block).contains(lease);
                    assert!(!is_borrowed || request.around.contains(transaction), "it would read old data");
                }
                self.go_inside(request);
            }
            Answer::Acquire { names, .. } => self.asking.push((request, names)),
            Answer::TakeTurns(_) | Answer::Refuse => assert_eq!(self.kept.leave(block), []),
        }
    }

    /// The store grants a block's names if all are free. Otherwise the block gives up.
    fn answer(&mut self, index: usize) {
        let (request, names) = self.asking.swap_remove(index);
        if names.iter().any(|name| self.store.contains_key(name)) {
            let due = self.kept.leave(request.block);
            self.free_in_store(&due);
            return;
        }
        self.store.extend(names.into_iter().map(|name| (name, request.block)));
        self.kept.acquired(request.block);
        self.go_inside(request);
    }

    fn go_inside(&mut self, request: Request) {
        let leases = self.kept.leases_of(request.block);
        for name in &request.names {
            assert!(leases.contains(&self.store[name]), "a block has a lease for each of its names");
            for (other, _) in self.inside.iter().filter(|(other, _)| other.names.contains(name)) {
                let are_readers = !other.is_exclusive && !request.is_exclusive;
                let is_reentry =
                    is_same(other.scope, request.scope) || is_same(other.connection, request.connection);
                assert!(are_readers || is_reentry, "two blocks are inside {name}");
            }
        }
        if let Some(&keeper) = request.around.last()
            && self.kept.keep(request.block, keeper)
        {
            self.uncommitted.extend(leases.iter().map(|lease| (*lease, keeper)));
        }
        self.inside.push((request, leases));
    }

    fn leave(&mut self, index: usize) {
        let (request, _) = self.inside.swap_remove(index);
        let due = self.kept.leave(request.block);
        self.free_in_store(&due);
    }

    fn end(&mut self, index: usize) {
        let transaction = self.open.remove(index);
        self.uncommitted.retain(|(_, keeper)| *keeper != transaction);
        let due = self.kept.end(transaction);
        self.free_in_store(&due);
    }

    fn free_in_store(&mut self, due: &[BlockId]) {
        for lease in due {
            assert!(self.store.values().any(|held| held == lease), "a lease is released once");
            assert!(self.inside.iter().all(|(_, leases)| !leases.contains(lease)), "released under a block");
            assert!(self.uncommitted.iter().all(|(kept, _)| kept != lease), "released before the commit");
            self.store.retain(|_, held| held != lease);
        }
    }
}

#[test]
fn random_programs_exclude_their_blocks_and_release_each_lease_once() {
    let mut borrows = 0;
    for seed in 0..500 {
        println!("seed {seed}");
        let mut random = fastrand::Rng::with_seed(seed);
        let mut program = Program::default();
        for step in 0..80 {
            match random.u8(..12) {
                0 if program.open.len() < 3 => program.open.push(TransactionId(step)),
                1 if !program.open.is_empty() => program.end(random.usize(..program.open.len())),
                2..5 if !program.asking.is_empty() => program.answer(random.usize(..program.asking.len())),
                5..8 if !program.inside.is_empty() => program.leave(random.usize(..program.inside.len())),
                _ => program.begin_block(BlockId(step), &mut random),
            }
        }
        while !program.asking.is_empty() {
            program.answer(0);
        }
        while !program.open.is_empty() {
            program.end(0);
        }
        while !program.inside.is_empty() {
            program.leave(0);
        }
        assert_eq!(program.store, BTreeMap::new(), "every lease is released");
        assert!(program.kept.leases.is_empty() && program.kept.by_key.is_empty());
        borrows += program.borrows;
    }
    assert!(borrows > 500, "only {borrows} blocks have borrowed");
}
