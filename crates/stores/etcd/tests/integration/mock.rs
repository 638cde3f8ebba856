//! Tests against an in-process mock server, because a real cluster cannot be made to elect a leader between
//! two specific responses.

mod raft_terms;
mod server;
