//! Tests the search on histories with known verdicts: an etcd 0.4 register, recorded by Jepsen and checked by
//! Knossos and Porcupine, which publishes them (numbers 1, 2, 3 and 7 of its tests).

use std::collections::BTreeMap;

use super::model::Model;
use super::wgl::{NEVER, Operation, Stamp, Verdict, search};

/// An operation on a register that starts empty.
#[derive(Debug, Clone, Copy)]
enum RegisterOp {
    Read(Option<u32>),
    Write(u32),
    /// Compare-and-swap: the expected value, the new value and whether it succeeded.
    Swap(u32, u32, bool),
}

#[derive(Clone, Copy)]
struct Register;

impl Model for Register {
    type State = Option<u32>;
    type Step = RegisterOp;
    type Mode = ();

    fn step(self, state: &Option<u32>, step: RegisterOp, _: impl Iterator<Item = ()>) -> Option<Option<u32>> {
        match step {
            RegisterOp::Read(value) => (value == *state).then_some(*state),
            RegisterOp::Write(value) => Some(Some(value)),
            RegisterOp::Swap(from, to, true) => (*state == Some(from)).then_some(Some(to)),
            RegisterOp::Swap(from, _, false) => (*state != Some(from)).then_some(*state),
        }
    }

    fn is_read_only(step: RegisterOp) -> bool {
        matches!(step, RegisterOp::Read(_) | RegisterOp::Swap(_, _, false))
    }
}

/// Parses one word per event, each starting with the process number. `4r` starts a read, `4=3` returns 3 and
/// `4=-` returns nothing. `4w2` starts writing 2, and `4c23` starts swapping 2 for 3. `4.` is success and
/// `4!` a failed swap. An operation that never completes may take effect at any later time, or not at all.
fn history(words: &str) -> Vec<Operation<RegisterOp>> {
    let mut operations = Vec::new();
    let mut open: BTreeMap<u32, (Stamp, RegisterOp)> = BTreeMap::new();
    for (at, word) in (0..).zip(words.split_whitespace()) {
        let (process, event) = word.split_at(word.find(|sign: char| !sign.is_ascii_digit()).unwrap());
        let process = process.parse().unwrap();
        let values: Vec<u32> = event.chars().filter_map(|sign| sign.to_digit(10)).collect();
        let started = match event.as_bytes()[0] {
            b'r' => Some(RegisterOp::Read(None)),
            b'w' => Some(RegisterOp::Write(values[0])),
            b'c' => Some(RegisterOp::Swap(values[0], values[1], true)),
            _ => None,
        };
        if let Some(op) = started {
            assert!(open.insert(process, (at, op)).is_none(), "{word} at {at}");
            continue;
        }
        let (from, op) = open.remove(&process).unwrap_or_else(|| panic!("{word} at {at}"));
        let step = match (event.as_bytes()[0], op) {
            (b'=', RegisterOp::Read(_)) => RegisterOp::Read(values.first().copied()),
            (b'!', RegisterOp::Swap(from, to, _)) => RegisterOp::Swap(from, to, false),
            (b'.', RegisterOp::Write(_) | RegisterOp::Swap(..)) => op,
            _ => panic!("{word} at {at}"),
        };
        operations.push(Operation { from, to: at, step });
    }
    let unknown = open.into_values().filter(|(_, op)| !matches!(op, RegisterOp::Read(_)));
    operations.extend(unknown.map(|(from, step)| Operation { from, to: NEVER, step }));
    operations
}

fn verdict_of(words: &str) -> Verdict {
    search(Register, &history(words), 1_000_000)
}

#[test]
fn accepts_known_linearizable_histories() {
    for words in [SECOND, SEVENTH] {
        let verdict = verdict_of(words);
        assert!(verdict.is_allowed(), "{verdict:?}");
    }
}

#[test]
fn rejects_known_non_linearizable_histories() {
    for words in [FIRST, THIRD] {
        let verdict = verdict_of(words);
        assert!(matches!(verdict, Verdict::Forbidden { .. }), "{verdict:?}");
    }
}

const FIRST: &str = "
    0r 1r 0=- 1=- 4w0 2c10 3w2 2! 4. 3. 0r 0=0 1c00 1. 2r 2=0 4w1 3w3 4. 3. 0r 0=3 1c30 2c04 1. 2. 4r 4=4 3r 3=4
    0r 0=4 1w1 1. 2r 2=1 4w4 4. 3c13 3! 0r 0=4 1c02 2r 2=4 4r 4=4 3c32 0c21 2r 2=4 4c00 6r 6=4 2c23 8r 8=4 5r 5=4
    6c30 6! 9c34 8w0 8. 5w1 5. 6w1 7r 7=4 6. 8r 8=1 5w2 5. 7r 7=4 14c10 6c12 8r 8=2 6! 5r 5=2 7c13 8w3 8. 6w0 6.
    5r 5=0 19w2 19. 8r 8=2 6w0 5c21 6. 12r 12=0 19c13 5! 8c34 8! 19! 6w3 6. 12c03 12! 5c03 8r 8=3 5! 19r 19=3
    6w1 6. 12r 12=1 8r 8=1 5r 5=1 19c32 19! 6w1 12w4 8r 8=1 5r 5=1 19w4 8w0 5c24 11r 11=1 17c01 17! 24r 24=1
    11c13 11. 17c34 13r 13=1 10w1 17. 24c11 10. 11c14 11. 13r 13=1 17c03 17! 10w4 10. 11r 11=4";

const SECOND: &str = "
    4r 4=- 1w1 2c24 3c12 0c14 1. 0! 2. 3. 4w0 4. 1w2 1. 0r 0=2 2c02 3c23 2! 3. 4r 4=3 1w3 1. 0w2 2w0 0. 2. 3c04 3.
    4c34 4! 1w1 0w3 0. 1. 2r 2=3 3r 3=3 4r 4=3 0c43 0! 1c22 2w3 1! 3w2 4w2 4. 0c14 0! 1w3 1. 4c30 4. 0r 0=0 7c31
    1w1 8r 8=3 4c40 1. 0w2 0. 4! 8c40 1w0 1. 0w4 0. 12w4 4r 4=4 1r 1=4 0w2 0. 4c30 4! 13w3 1w0 17r 0c21 17=3 4w1
    17c01 18r 18=3 6w3 5w2 9c22 18w4 22w1 11w3 10c11 14w0 11. 23c44 14. 10! 23! 27w1 11w2 11. 14c12 10r 10=2 14!
    23r 23=0 11w1 11. 10r 10=1 14w2 23c23 32c21 14. 11w4 11. 10c11 10! 14w4 14. 11c24 11! 10r 10=4 28r 28=0 37w3
    14r 14=4";

const THIRD: &str = "
    1r 4w1 0w4 3r 3=- 1=- 4. 2c14 0. 2! 3r 3=4 1r 4r 1=4 4=4 0c10 0! 2r 2=4 3c13 1w1 4c14 0w0 3! 2c04 0. 1. 4. 2.
    3c41 0w4 4c34 3. 2w0 1w2 0. 4! 1. 2. 3w4 0c13 4w2 3. 0! 1r 2r 1=4 2=4 3w0 0r 0=4 1c42 2r 2=4 9w3 0r 0=4 9.
    2r 2=3 8r 8=3 0c23 9w0 6r 6=4 9. 2w0 2. 8c33 8! 6c20 9c21 9! 2c13 2! 8r 8=0 5c22 9w2 9. 2r 2=2 8c01 8! 11w1
    9c00 2c31 9! 2! 10r 10=1 8c01 8! 9w2 2c01 2! 10r 10=1 8c24 8. 9. 16w1 16. 2r 2=1 10w1 8r 8=1 9c12 10. 9. 16c02
    16! 2c34 8c12 8! 2! 10c42 9w4 9. 10! 16w0 16. 8w1 2r 2=0 8. 9r 10w3 9=1 10. 16c32 2r 2=3 8r 8=3 9w2 10r 10=3
    2c04 8r 8=3 2! 10w3 21w2 10. 8w2 8. 2c11 2! 14r 14=1 10c01 10! 8w2 8. 2w4 14w4 2. 26r 26=1";

const SEVENTH: &str = "
    0r 2r 1r 2=- 0=- 1=- 3w1 4c33 3. 4! 2c20 0w0 1r 1=1 0. 3c30 2! 3! 4c02 4. 1c34 0c22 1! 2r 3w4 2=2 0. 3. 4r 4=4
    1c01 1! 2c32 0c33 2! 3r 0! 3=4 4w4 4. 1c20 1! 2c31 0c12 3c20 4w0 0! 2! 4. 1w2 0c22 0! 2w4 4r 4=0 2. 8c20 0w3
    0. 4r 4=3 2r 2=3 6w3 0r 0=3 4c22 4! 2c31 13w3 2. 0r 0=1 4w4 11c14 4. 2c24 2! 0r 0=4 18w1 4r 4=4 2r 2=4 0w1
    16c42 4c34 2r 2=4 23w1 2w2 5w2 2. 23. 5. 21w1 9r 21. 9=1 23r 2c12 5r 23=1 5=1 2. 21w4 9r 9=2 21. 23r 5r 23=4
    5=4 2r 2=4 9w3 9. 21c24 23w0 5r 5=3 2c42 9c44 5w0 26w2 28c24 28! 7w4 7. 14w2 10c13 28c01 7c34 10! 28! 7! 31r
    31=3 10r 10=4 28c00 28! 7r 7=4";
