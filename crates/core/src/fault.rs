//! Mutants: deliberate bugs that verify that the tests can catch them.
//!
//! A build with `--cfg leasehold_faults` contains all mutants, and the environment variable `LEASEHOLD_FAULT`
//! activates one. A normal build contains none: [`fault!`](crate::fault!) expands to `false`, [`PLANTED`] is
//! empty, and the variable is never read. `cargo xtask test --full` runs each mutant against the tests that
//! must catch it.

/// One mutant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Planted {
    /// The value of `LEASEHOLD_FAULT` that activates it.
    pub name: &'static str,
    /// The guarantee that it breaks.
    pub breaks: &'static str,
}

#[cfg(leasehold_faults)]
macro_rules! planted {
    ($($name:literal: $breaks:literal,)+) => { &[$(Planted { name: $name, breaks: $breaks }),+] };
}

/// The mutants in this build. Empty in a normal build.
#[cfg(not(leasehold_faults))]
pub const PLANTED: &[Planted] = &[];

/// The mutants in this build.
#[cfg(leasehold_faults)]
pub const PLANTED: &[Planted] = planted! {
    "clock_monotonic": "the clock advances while the machine sleeps",
    "rule_ignores_line": "no claim overtakes a queued one",
    "claim_twice_granted": "an id is granted at most once",
    "repeat_prolongs": "a repeated claim does not extend the lease",
    "try_leaves_place": "a failed try leaves no queue entry",
    "token_per_tenure": "tokens rise across release and expiry",
    "token_follows_wall": "tokens rise although the wall clock steps back",
    "renew_creates": "a renewal never brings a lost lease back",
    "renew_without_asking": "a renewal checks that its claim still holds the lock",
    "release_ignores_id": "only the owner releases",
    "release_without_tombstone": "a claim overtaken by its own release is never granted",
    "readers_upgrade": "two readers that upgrade do not deadlock",
    "old_statement_counts": "a stale request does not downgrade a writer",
    "half_of_all_stays": "a batch acquires all of its locks or none",
    "old_owner_stays": "the old owner no longer holds a lease that was handed over",
    "no_aftermath": "a requested cooldown follows an unclean exit",
    "place_never_lapses": "a dead waiter delays the others by at most 2 s",
    "grant_never_short": "a waiter that died with its grant delays the others by at most 2 s",
    "wake_nobody": "a release wakes the next waiter",
    "expiry_wakes_nobody": "a wait ends when the lease ahead expires",
    "validity_from_reply": "validity counts from before the request was sent",
    "short_grant_forgotten": "a lease granted from the queue survives one unanswered renewal",
    "single_stays": "endless retries use bounded memory",
    "lost_comes_back": "a lost lease never becomes valid again",
    "doubts_nothing": "leases are verified immediately after the store is replaced",
    "no_release_on_drop": "dropping a future leaves nothing behind",
    "retry_with_new_id": "a request whose response was lost is retried with the same id",
    "renew_on_user_thread": "a program that blocks its threads keeps its lease",
    "hand_on_same_token": "each tenure has its own higher token",
    "hand_on_for_ever": "other processes get their turn",
    "party_barges": "after local handoffs, local waiters queue behind other clients",
    "upgrade_keeps_token": "an upgrade gets a new token",
    "dropped_upgrade_waits_on": "a cancelled upgrade blocks no reader",
    "shrinks_late": "a cancelled downgrade is never applied later",
    "half_gathered_stays": "a failed multi-lock acquire releases every lock",
    "half_gathered_lives_on": "an unpolled future holds no lock beyond its TTL",
    "gathered_as_written": "callers that acquire the same set of locks do not deadlock",
    "term_outlives_lease": "a leader's term is over before its lease is",
    "once_looks_away": "work that ran once does not run again",
    "nested_job_shares_markers": "a job inside a run of the same period in another zone runs every time",
    "periods_share_markers": "two periods under one name do not count for each other",
    "waiter_forgets_marker": "a period does not start again because its marker expired during a wait",
    "scope_forgets_count": "a reentrant lock is held until its last release",
    "waits_for_itself": "a nested run of the same lock reports busy instead of hanging",
    "no_deadlock_seen": "deadlocks between scopes and runs are reported",
    "giver_believes_on": "a lease is invalid for its old owner as soon as it is handed over",
    "closes_in_silence": "the leases of a closed client are endangered immediately, and lost when they expire",
    "open_when_busy": "a busy lock does not fail open",
    "half_of_both_stays": "a lock pair holds both locks or neither",
    "sqlite_forgets_high_water": "tokens rise over a power cut",
    "sqlite_ignores_life": "the lease of a dead holder is free at once",
    "sqlite_ignores_replaced_file": "a replaced file is noticed",
    "redis_grants_at_once": "with restart_delay, a restarted server grants nothing until its lost leases have expired",
    "redis_ignores_lost": "a lease that the server no longer has is lost to its holder",
    "redis_renews_by_set": "a full server still renews leases",
    "redis_leaves_the_key_free": "readers exclude clients that use only the plain key",
    "redis_admits_one_more": "the histories of random programs on a real server are linearizable",
    "redis_takes_foreign_keys": "third-party keys are never modified",
    "redis_batch_grants_twice": "a batch grants only one of two conflicting claims",
    "redis_batch_releases_any": "a batched release releases only its own lease",
    "redis_keeps_silent_connection": "an unresponsive connection costs no lease",
    "quorum_of_half": "two majorities share a node",
    "quorum_adds_up": "a lease needs a majority for one proposed token",
    "quorum_trusts_clocks": "a node whose clock jumped does not vote",
    "quorum_keeps_partial": "a failed claim releases its minority grants",
    "quorum_claims_what_it_gives_back": "a grant that is being released does not count towards a majority",
    "redis_trusts_old_lists": "a client whose list of nodes was replaced has no majority",
    "quorum_mends_nothing": "two nodes that lose their data one after the other cost no lease",
    "cluster_ignores_moved": "a lock is found after its slot has moved",
    "cluster_forgets_asking": "migrated keys of a moving slot are found at the target node",
    "cluster_renews_two_keys": "a lease is renewed while its keys are at two nodes",
    "cluster_resends_unknown": "a request with an unknown outcome is not resent",
    "cluster_waits_for_all": "a frozen node does not block renewals at other nodes",
    "cluster_doubts_nothing": "leases are verified immediately after a failover",
    "cluster_forgets_waiters": "waiters are notified after their slot has moved",
    "cluster_skips_unheard": "a waiter is not skipped when delivery of its notification is unknown",
    "redis_hears_no_events": "keyspace events report the release of a third-party lock immediately",
    "sentinel_keeps_old_master": "an old master is not used after a sentinel reports a new one",
    "sentinel_waits_for_all": "a replica counts as the master once it was promoted, whether others follow it or not",
    "sentinel_hears_old_master": "responses from an old master are ignored and not awaited",
    "sentinel_trusts_role": "no request goes to a replica, even if a sentinel names it as master",
    "sentinel_believes_the_past": "a sentinel that missed a failover is ignored",
    "session_claim_left_to_itself": "a session's claims are released, however long the store was unavailable",
    "zookeeper_passes_strangers": "exclusion with third-party recipes is mutual",
    "zookeeper_adopts_any": "a queue node of another session is never adopted",
    "zookeeper_no_tombstone": "a claim overtaken by its own release is never granted, whoever released it",
    "zookeeper_nothing_lapses": "an abandoned claim expires although its session is alive",
    "zookeeper_renewed_by_reading": "an isolated server renews nothing",
    "zookeeper_renews_what_is_gone": "a lease whose node was deleted is lost",
    "zookeeper_turn_not_confirmed": "a lagging server grants nothing",
    "zookeeper_leaves_nothing": "a requested cooldown follows an unclean exit",
    "zookeeper_waits_by_its_lease": "a dead waiter delays the others only briefly, whatever its TTL",
    "zookeeper_takes_over_apart": "a lock is never free while its lease moves to another session",
    "zookeeper_takes_over_whatever": "a takeover needs the token of the lease",
    "zookeeper_takes_writers_for_readers": "writers of third-party recipes exclude readers",
    "zookeeper_token_of_the_new_node": "a lease that moves to another session keeps its token",
    "zookeeper_trusts_watches": "a waiter polls even if its watch never fires",
    "zookeeper_try_stands_in_line": "a failed try never makes the lock look busy",
    "zookeeper_watches_the_first": "a waiter watches only the node that blocks it",
    "zookeeper_write_counts_itself": "session validity counts from a request that the leader has confirmed",
    "etcd_turn_by_an_old_place": "a grant made without rereading the queue is valid for the reported time",
    "etcd_turn_not_confirmed": "a grant is confirmed by a write, which a lagging member cannot serve",
    "etcd_renewed_by_keep_alive": "a lease whose key is gone is lost, even if its keep-alive succeeds",
    "etcd_terms_not_compared": "a leader that resumes after a pause renews nothing",
    "etcd_gap_not_read": "what was read before the watch opened is read again",
    "etcd_lines_nest": "a lock never blocks a lock with another name",
    "etcd_passes_strangers": "exclusion with third-party clients is mutual",
    "etcd_lease_stays": "an abandoned claim leaks no etcd lease",
    "etcd_leaves_nothing": "a requested cooldown follows an unclean exit",
    "etcd_no_tombstone": "a claim that comes after its release is never granted",
    "sql_clock_steps_back": "a step of the server's clock never extends a lease beyond its TTL",
    "sql_reads_too_early": "the queue is read only under its row lock",
    "sql_takes_the_line_to_wait": "waiters do not keep the holder from the row lock",
    "postgres_prepares_anywhere": "nothing is left on a session that a pooler lends to others",
    "sql_says_nothing": "a waiter is notified of its turn",
    "guard_ignores_deadline": "the command of a frozen run is dead before its lease is",
    "guard_ignores_end_of_run": "the command of a killed run is dead within half a second",
    "left_is_counted_before_the_end": "no lock is released while a process left by its command is running",
    "guard_walks_no_tree": "processes that left the command's process group are killed too",
};

/// Returns whether the named mutant is active in this process.
///
/// # Panics
///
/// Panics if the name is not in [`PLANTED`], because an unlisted mutant would never be tested.
#[cfg(leasehold_faults)]
#[must_use]
pub fn picked(name: &str) -> bool {
    use std::sync::OnceLock;
    static PICKED: OnceLock<Option<String>> = OnceLock::new();
    assert!(
        PLANTED.iter().any(|planted| planted.name == name),
        "{name} is not in the table of planted faults"
    );
    PICKED.get_or_init(|| std::env::var("LEASEHOLD_FAULT").ok()).as_deref() == Some(name)
}

/// Evaluates to whether the named [mutant](mod@crate::fault) is active. Expands to `false` in normal builds.
#[cfg(leasehold_faults)]
#[macro_export]
macro_rules! fault {
    ($name:literal) => {
        $crate::fault::picked($name)
    };
}

/// Evaluates to whether the named [mutant](mod@crate::fault) is active. Expands to `false` in normal builds.
#[cfg(not(leasehold_faults))]
#[macro_export]
macro_rules! fault {
    ($name:literal) => {
        false
    };
}

#[cfg(all(test, not(leasehold_faults)))]
mod tests {
    #[test]
    fn a_normal_build_holds_no_fault() {
        assert!(super::PLANTED.is_empty());
        const { assert!(!crate::fault!("wake_nobody")) };
    }
}
