//! The rules for locks inside work with `db`.

pub use crate::primitives::kept::machine::{
    Answer, BlockId, KeptLocks, Request, Review, TransactionId, Wait, other_connection, with_whole_wait,
};
