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
    "clock_stops_in_suspend": "the clock advances while the machine sleeps",
    "admission_ignores_queue": "no claim overtakes a queued one",
    "claim_twice_granted": "an id is granted at most once",
    "retry_extends_lease": "a repeated claim does not extend the lease",
    "failed_try_stays_queued": "a failed try leaves no queue entry",
    "token_restarts_at_one": "tokens rise across release and expiry",
    "token_follows_wall_clock": "tokens rise although the wall clock steps back",
    "renew_recreates_lease": "a renewal never brings a lost lease back",
    "renew_skips_holder_check": "a renewal checks that its claim still holds the lock",
    "release_ignores_id": "only the owner releases",
    "release_without_tombstone": "a claim overtaken by its own release is never granted",
    "plain_reader_can_upgrade": "two readers that upgrade do not deadlock",
    "stale_conversion_applied": "a stale request does not downgrade a writer",
    "failed_batch_keeps_locks": "a batch acquires all of its locks or none",
    "transfer_keeps_old_owner": "the old owner no longer holds a lease that was handed over",
    "lock_delay_skipped": "a requested cooldown follows an unclean exit",
    "waiter_never_expires": "a dead waiter delays the others by at most 2 s",
    "waiter_granted_full_ttl": "a waiter that died with its grant delays the others by at most 2 s",
    "release_wakes_nobody": "a release wakes the next waiter",
    "expiry_wakes_nobody": "a wait ends when the lease ahead expires",
    "validity_from_reply": "validity counts from before the request was sent",
    "short_grant_forgotten": "a lease granted from the queue survives one unanswered renewal",
    "empty_local_queue_leaks": "endless retries use bounded memory",
    "lost_lease_revived": "a lost lease never becomes valid again",
    "suspected_loss_ignored": "leases are verified immediately after the store is replaced",
    "no_release_on_drop": "dropping a future leaves nothing behind",
    "retry_with_new_id": "a request whose response was lost is retried with the same id",
    "renew_on_user_thread": "a program that blocks its threads keeps its lease",
    "handoff_reuses_token": "each tenure has its own higher token",
    "handoffs_unlimited": "other processes get their turn",
    "local_waiters_skip_queue": "after local handoffs, local waiters queue behind other clients",
    "upgrade_keeps_token": "an upgrade gets a new token",
    "cancelled_upgrade_stays_queued": "a cancelled upgrade blocks no reader",
    "cancelled_downgrade_applied": "a cancelled downgrade is never applied later",
    "failed_lock_all_keeps_locks": "a failed multi-lock acquire releases every lock",
    "unpolled_acquire_renewed": "an unpolled future holds no lock beyond its TTL",
    "lock_all_unsorted": "callers that acquire the same set of locks do not deadlock",
    "term_outlives_lease": "a leader's term is over before its lease is",
    "once_ignores_marker": "work that ran once does not run again",
    "nested_job_shares_markers": "a job inside a run of the same period in another zone runs every time",
    "periods_share_markers": "two periods under one name do not count for each other",
    "waiter_forgets_marker": "a period does not start again because its marker expired during a wait",
    "reentrant_count_ignored": "a reentrant lock is held until its last release",
    "nested_run_deadlocks": "a nested run of the same lock reports busy instead of hanging",
    "deadlock_not_detected": "deadlocks between scopes and runs are reported",
    "transferred_lease_stays_valid": "a lease is invalid for its old owner as soon as it is handed over",
    "close_reports_no_loss":
        "the leases of a closed client are endangered immediately, and lost when they expire",
    "fails_open_when_busy": "a busy lock does not fail open",
    "failed_pair_keeps_lock": "a lock pair holds both locks or neither",
    "sqlite_ignores_high_water_mark": "tokens rise over a power cut",
    "sqlite_ignores_dead_holder": "the lease of a dead holder is free at once",
    "sqlite_ignores_replaced_file": "a replaced file is noticed",
    "redis_ignores_restart_delay":
        "with restart_delay, a restarted server grants nothing until its lost leases have expired",
    "redis_ignores_lost_lease": "a lease that the server no longer has is lost to its holder",
    "redis_renews_by_set": "a full server still renews leases",
    "redis_readers_skip_plain_key": "readers exclude clients that use only the plain key",
    "redis_grants_extra_permit": "the histories of random programs on a real server are linearizable",
    "redis_overwrites_third_party_key": "third-party keys are never modified",
    "redis_batch_grants_twice": "a batch grants only one of two conflicting claims",
    "redis_batch_release_ignores_id": "a batched release releases only its own lease",
    "redis_keeps_silent_connection": "an unresponsive connection costs no lease",
    "quorum_accepts_half": "two majorities share a node",
    "quorum_counts_other_tokens": "a lease needs a majority for one proposed token",
    "quorum_ignores_clock_jump": "a node whose clock jumped does not vote",
    "quorum_keeps_minority_grants": "a failed claim releases its minority grants",
    "quorum_counts_released_grant": "a grant that is being released does not count towards a majority",
    "quorum_accepts_stale_node_list": "a client whose list of nodes was replaced has no majority",
    "quorum_skips_repair": "two nodes that lose their data one after the other cost no lease",
    "cluster_ignores_moved": "a lock is found after its slot has moved",
    "cluster_omits_asking": "migrated keys of a moving slot are found at the target node",
    "cluster_renews_two_keys": "a lease is renewed while its keys are at two nodes",
    "cluster_resends_unknown_outcome": "a request with an unknown outcome is not resent",
    "cluster_waits_for_frozen_node": "a frozen node does not block renewals at other nodes",
    "cluster_ignores_failover": "leases are verified immediately after a failover",
    "cluster_skips_resubscribe": "waiters are notified after their slot has moved",
    "cluster_skips_unconfirmed_waiter":
        "a waiter is not skipped when delivery of its notification is unknown",
    "redis_ignores_keyspace_events": "keyspace events report the release of a third-party lock immediately",
    "sentinel_keeps_old_master": "an old master is not used after a sentinel reports a new one",
    "sentinel_ignores_promotion":
        "a replica counts as the master once it was promoted, whether others follow it or not",
    "sentinel_awaits_old_master": "responses from an old master are ignored and not awaited",
    "sentinel_accepts_replica": "no request goes to a replica, even if a sentinel names it as master",
    "sentinel_accepts_stale_epoch": "a sentinel that missed a failover is ignored",
    "session_release_abandoned": "a session's claims are released, however long the store was unavailable",
    "zookeeper_ignores_third_parties": "exclusion with third-party recipes is mutual",
    "zookeeper_ignores_node_owner": "a queue node of another session is never adopted",
    "zookeeper_no_tombstone": "a claim overtaken by its own release is never granted, whoever released it",
    "zookeeper_claims_never_expire": "an abandoned claim expires although its session is alive",
    "zookeeper_renewed_by_reading": "an isolated server renews nothing",
    "zookeeper_renews_deleted_node": "a lease whose node was deleted is lost",
    "zookeeper_grant_not_confirmed": "a lagging server grants nothing",
    "zookeeper_skips_lock_delay": "a requested cooldown follows an unclean exit",
    "zookeeper_waiter_uses_lease_ttl": "a dead waiter delays the others only briefly, whatever its TTL",
    "zookeeper_takeover_not_atomic": "a lock is never free while its lease moves to another session",
    "zookeeper_takeover_ignores_token": "a takeover needs the token of the lease",
    "zookeeper_parses_writer_as_reader": "writers of third-party recipes exclude readers",
    "zookeeper_takeover_changes_token": "a lease that moves to another session keeps its token",
    "zookeeper_waiter_never_polls": "a waiter polls even if its watch never fires",
    "zookeeper_try_joins_queue": "a failed try never makes the lock look busy",
    "zookeeper_watches_queue_head": "a waiter watches only the node that blocks it",
    "zookeeper_validity_not_confirmed":
        "session validity counts from a request that the leader has confirmed",
    "etcd_grants_on_stale_entry": "a grant made without rereading the queue is valid for the reported time",
    "etcd_grant_not_confirmed": "a grant is confirmed by a write, which a lagging member cannot serve",
    "etcd_renewed_by_keep_alive": "a lease whose key is gone is lost, even if its keep-alive succeeds",
    "etcd_terms_not_compared": "a leader that resumes after a pause renews nothing",
    "etcd_ignores_watch_gap": "what was read before the watch opened is read again",
    "etcd_queue_prefixes_overlap": "a lock never blocks a lock with another name",
    "etcd_ignores_third_parties": "exclusion with third-party clients is mutual",
    "etcd_leaks_lease": "an abandoned claim leaks no etcd lease",
    "etcd_skips_lock_delay": "a requested cooldown follows an unclean exit",
    "etcd_no_tombstone": "a claim that comes after its release is never granted",
    "sql_ignores_clock_step": "a step of the server's clock never extends a lease beyond its TTL",
    "sql_reads_before_row_lock": "the queue is read only under its row lock",
    "sql_waiter_takes_row_lock": "waiters do not keep the holder from the row lock",
    "postgres_prepares_behind_pooler": "nothing is left on a session that a pooler lends to others",
    "sql_skips_notification": "a waiter is notified of its turn",
    "db_trusts_row_count": "a duplicate claim does no work, although MySQL counts its row",
    "db_reads_without_lock": "a caller finds a row that is newer than its snapshot",
    "db_without_savepoint": "work that has failed is undone, even if the outer transaction commits",
    "db_without_closing_fence": "a stale holder whose work has committed halfway writes nothing more",
    "guard_ignores_deadline": "the command of a frozen run is dead before its lease is",
    "guard_ignores_killed_run": "the command of a killed run is dead within half a second",
    "descendants_counted_before_exit": "no lock is released while a process left by its command is running",
    "guard_kills_only_process_group": "processes that left the command's process group are killed too",
};

/// Returns whether the named mutant is active in this process.
///
/// # Panics
///
/// Panics if the mutant is not in [`PLANTED`], because an unlisted mutant would never be tested.
#[cfg(leasehold_faults)]
#[must_use]
pub fn picked(name: &str) -> bool {
    use std::sync::OnceLock;
    static PICKED: OnceLock<Option<String>> = OnceLock::new();
    assert!(PLANTED.iter().any(|mutant| mutant.name == name), "{name} is not in the table of planted faults");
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
        const { assert!(!crate::fault!("release_wakes_nobody")) };
    }
}
