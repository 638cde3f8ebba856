//! The test that catches each planted fault, and how that test must fail.
//!
//! A build with `RUSTFLAGS="--cfg leasehold_faults"` contains the faults, and `LEASEHOLD_FAULT` activates one.

/// Each row is `fault: package, target, test, reason;`. The test command reads the rows from this file, and counts a fault
/// as caught only if the test fails and its output contains the reason.
macro_rules! caught {
    ($($fault:literal: $package:literal, $target:literal, $test:literal, $reason:literal;)+) => {
        &[$(($fault, $package, $target, $test)),+]
    };
}

/// Each fault, and the test that must fail while it is active: the package, its test target, and the test's name.
pub const CAUGHT: &[(&str, &str, &str, &str)] = caught! {
    "clock_stops_in_suspend": "leasehold-core", "boot_clock", "clock_counts_time_in_suspend",
        "the clock stood still while the machine slept";
    "admission_ignores_queue": "leasehold-core", "conformance", "c03_no_new_claim_overtakes_a_fair_queue",
        "c3 should have to wait: Granted";
    "claim_twice_granted": "leasehold-core", "conformance", "c01_a_released_id_is_spent",
        "has ended and must be spent: Granted";
    "retry_extends_lease": "leasehold-core", "conformance", "c01_a_retry_does_not_extend_the_lease",
        "a repeat extended the lease";
    "failed_try_stays_queued": "leasehold-core", "conformance", "c02_a_failed_try_leaves_no_queue_entry",
        "a try left a queue entry behind";
    "token_restarts_at_one": "leasehold-core", "conformance", "c04_tokens_rise_across_releases",
        "tokens must rise";
    "token_follows_wall_clock": "leasehold-core", "conformance",
        "c04_tokens_rise_although_the_wall_clock_steps_back",
        "tokens must rise";
    "renew_recreates_lease": "leasehold-core", "conformance", "c08_a_renewal_never_creates",
        "renewing a claim that is not held must report a loss: Kept";
    "renew_skips_holder_check": "leasehold-core", "conformance",
        "c08_renewing_a_released_lease_reports_a_loss",
        "renewing a claim that is not held must report a loss: Kept";
    "release_ignores_id": "leasehold-core", "conformance", "c12_another_id_cannot_release_a_lease",
        "a release with another id should find nothing: Released";
    "release_without_tombstone": "leasehold-core", "conformance",
        "c11_a_claim_overtaken_by_its_own_release_is_never_granted",
        "has ended and must be spent: Granted";
    "plain_reader_can_upgrade": "leasehold-core", "conformance", "c17_a_plain_reader_cannot_upgrade",
        "should be refused as exclusive";
    "stale_conversion_applied": "leasehold-core", "conformance", "c17_a_stale_request_does_not_downgrade",
        "a stale request must be rejected";
    "failed_batch_keeps_locks": "leasehold-core", "conformance",
        "c16_one_busy_lock_leaves_no_claim_on_the_others",
        "was left behind";
    "transfer_keeps_old_owner": "leasehold-core", "conformance", "c18_the_old_owner_holds_no_longer",
        "the old owner must not hold the lease: Kept";
    "lock_delay_skipped": "leasehold-core", "conformance", "c19_an_expired_lease_starts_the_lock_delay",
        "a claim should find the lock in cooldown: Granted";
    "waiter_never_expires": "leasehold-core", "conformance", "c09_a_dead_waiter_costs_two_seconds",
        "the turn of the first waiter that is alive did not happen in time";
    "waiter_granted_full_ttl": "leasehold-core", "conformance",
        "c09_a_waiter_that_died_with_its_grant_costs_its_short_ttl",
        "a grant after waiting must be short";
    "release_wakes_nobody": "leasehold-core", "conformance", "c05_a_release_during_the_wait_ends_it",
        "the end of a wait did not happen";
    "expiry_wakes_nobody": "leasehold-core", "conformance", "c06_a_wait_ends_when_the_lease_ahead_expires",
        "the end of a wait behind a dead holder did not happen";
    "validity_from_reply": "leasehold", "integration",
        "engine::faults::validity_counts_from_before_the_request_was_sent",
        "validity must count from before the claim was sent";
    "lost_lease_revived": "leasehold", "integration",
        "engine::faults::late_renewal_does_not_revive_a_lease",
        "a late renewal revived a lost lease";
    "suspected_loss_ignored": "leasehold", "integration",
        "engine::faults::replaced_store_endangers_leases_until_renewed",
        "a replaced store must endanger the lease";
    "no_release_on_drop": "leasehold", "integration", "engine::guarantees::drop_releases_the_lease",
        "a dropped lease must be released";
    "retry_with_new_id": "leasehold", "integration",
        "engine::faults::lost_reply_is_retried_with_the_same_id",
        "the retry must find its own claim";
    "renew_on_user_thread": "leasehold", "integration",
        "engine::guarantees::blocked_runtime_keeps_its_lease",
        "the lease must be renewed while the thread is blocked";
    "handoff_reuses_token": "leasehold", "integration",
        "engine::guarantees::tokens_rise_with_each_local_handoff",
        "tokens must rise with each handoff";
    "handoffs_unlimited": "leasehold", "integration",
        "engine::guarantees::local_handoffs_do_not_starve_other_clients",
        "local handoffs must not starve another client";
    "local_waiters_skip_queue": "leasehold", "integration",
        "engine::queue::local_waiters_requeue_behind_other_clients",
        "local waiters queue behind the other client";
    "term_outlives_lease": "leasehold", "integration", "engine::election::term_ends_before_its_lease",
        "the term must end before its lease";
    "once_ignores_marker": "leasehold", "integration",
        "jobs::markers::runs_once_and_returns_the_remembered_value",
        "the work ran a second time";
    "nested_job_shares_markers": "leasehold-simulation", "integration",
        "jobs::jobs_keep_their_guarantees_under_random_faults",
        "a nested job was skipped, but its enclosing run was not";
    "periods_share_markers": "leasehold-simulation", "integration",
        "jobs::jobs_keep_their_guarantees_under_random_faults",
        "a period was skipped as done, but had not run";
    "waiter_forgets_marker": "leasehold-simulation", "integration",
        "jobs::jobs_keep_their_guarantees_under_random_faults",
        "a period that is marked at its start has started twice";
    "upgrade_keeps_token": "leasehold", "integration",
        "engine::rwlock::upgrade_waits_for_readers_and_gets_a_new_token",
        "an upgrade must get a new token";
    "cancelled_upgrade_stays_queued": "leasehold", "integration",
        "engine::rwlock::cancelled_upgrade_unblocks_readers",
        "new readers get in";
    "cancelled_downgrade_applied": "leasehold", "integration",
        "engine::rwlock::late_downgrade_request_is_ignored",
        "a late downgrade let a reader in beside the writer";
    "failed_lock_all_keeps_locks": "leasehold", "integration",
        "engine::lock_all::cancellation_leaves_nothing",
        "the cancelled acquire releases its locks";
    "unpolled_acquire_renewed": "leasehold", "integration",
        "engine::lock_all::locks_of_an_unpolled_future_expire",
        "the locks of the unpolled future expire";
    "lock_all_unsorted": "leasehold", "integration",
        "engine::lock_all::opposite_orders_do_not_deadlock",
        "opposite lock orders must not deadlock";
    "reentrant_count_ignored": "leasehold", "integration",
        "engine::reentrant::reentry_shares_the_lease_until_the_last_release",
        "the lease must hold until the last release";
    "nested_run_deadlocks": "leasehold", "integration",
        "engine::deadlock::nested_acquire_of_the_same_lock_is_busy",
        "a nested acquire must not wait for its own run";
    "deadlock_not_detected": "leasehold", "integration",
        "engine::deadlock::deadlock_between_scopes_is_reported_once",
        "the deadlock is reported";
    "transferred_lease_stays_valid": "leasehold", "integration",
        "engine::transfer::hand_over_invalidates_the_old_lease",
        "a lease that was handed over must be invalid";
    "short_grant_forgotten": "leasehold", "integration",
        "engine::faults::short_grant_survives_an_unanswered_renewal",
        "one renewal was not answered, and there was time for another";
    "empty_local_queue_leaks": "leasehold", "lib", "engine::tests::idle_queues_are_removed",
        "idle queues must be removed";
    "close_reports_no_loss": "leasehold", "integration",
        "engine::guarantees::close_before_the_exit_endangers_held_leases",
        "a closed client's lease must be endangered until its end";
    "fails_open_when_busy": "leasehold", "integration", "engine::fallback::busy_lock_does_not_fail_open",
        "a busy lock must not fail open";
    "quorum_accepts_half": "leasehold-core", "lib", "quorum::tests::majorities_overlap",
        "two majorities of 3 nodes must overlap";
    "quorum_counts_other_tokens": "leasehold-core", "lib",
        "quorum::tests::votes_for_different_tokens_do_not_add_up",
        "votes for different tokens must not add up";
    "quorum_ignores_clock_jump": "leasehold", "integration", "quorum::node_whose_clock_jumped_does_not_vote",
        "nodes whose clocks jumped must not vote";
    "quorum_keeps_minority_grants": "leasehold", "integration",
        "quorum::minority_grants_are_released",
        "the minority grants are released";
    "quorum_accepts_stale_node_list": "leasehold-harness", "integration",
        "redlock::client_with_a_replaced_node_list_is_refused",
        "a client with the replaced node list must be refused";
    "quorum_counts_released_grant": "leasehold", "integration",
        "quorum::claim_being_rolled_back_is_not_reused",
        "a claim that is being released must not be reused";
    "quorum_skips_repair": "leasehold", "integration",
        "quorum::holder_restores_the_lease_on_a_node_that_lost_it",
        "the lease is restored on the node that lost it";
    "session_release_abandoned": "leasehold", "integration",
        "engine::queue::session_claim_release_is_retried_beyond_the_ttl",
        "the release is retried until it succeeds";
    "failed_pair_keeps_lock": "leasehold", "integration",
        "engine::lock_pair::acquires_both_or_neither_within_one_deadline",
        "half of the pair is still held";
    "sqlite_ignores_high_water_mark": "leasehold-sqlite", "integration",
        "faults::tokens_increase_across_a_power_cut_and_a_clock_reset",
        "tokens must rise over a power cut";
    "sqlite_ignores_dead_holder": "leasehold-sqlite", "integration",
        "liveness::killed_holder_frees_its_lease_at_once",
        "a killed holder's lease must be free";
    "sqlite_ignores_replaced_file": "leasehold-sqlite", "integration",
        "faults::replacing_the_file_loses_its_leases",
        "a lease in the replaced file must be lost";
    "redis_ignores_restart_delay": "leasehold-redis", "integration",
        "faults::data_loss::restart_delay_blocks_grants",
        "a restarted server must not grant during its delay";
    "redis_ignores_lost_lease": "leasehold-redis", "integration",
        "faults::lost_leases::deleted_lease_is_lost_and_tokens_rise",
        "a lease that is gone must be lost";
    "redis_renews_by_set": "leasehold-redis", "integration",
        "faults::maxmemory::renews_and_releases_but_does_not_grant",
        "a full server must still renew";
    "redis_readers_skip_plain_key": "leasehold-redis", "integration",
        "faults::foreign_keys::plain_key_excludes_both_ways",
        "readers must occupy the plain key";
    "redis_grants_extra_permit": "leasehold-harness", "integration", "primitives::redis_is_linearizable",
        "no order explains it";
    "redis_batch_grants_twice": "leasehold-redis", "integration",
        "faults::batches::grants_only_free_locks_and_only_once",
        "twice: a batch must grant only what is free, once";
    "redis_batch_release_ignores_id": "leasehold-redis", "integration",
        "faults::batches::releases_only_own_leases_and_notifies_waiters",
        "a batch must release only its own leases";
    "redis_overwrites_third_party_key": "leasehold-redis", "integration",
        "faults::foreign_keys::key_without_a_ttl_is_reported_and_unchanged",
        "a foreign key must block us: Granted";
    "redis_keeps_silent_connection": "leasehold-cli", "command",
        "redis::outages::check_12_silent_connection_is_replaced",
        "demo is not held";
    "cluster_ignores_moved": "leasehold-redis", "integration",
        "cluster::migration::lease_survives_a_slot_migration",
        "moved must be renewed";
    "cluster_omits_asking": "leasehold-redis", "integration",
        "cluster::migration::plain_lease_is_renewed_during_a_migration",
        "half must be renewed";
    "cluster_renews_two_keys": "leasehold-redis", "integration",
        "cluster::migration::plain_lease_is_renewed_during_a_migration",
        "half must be renewed";
    "cluster_resends_unknown_outcome": "leasehold-redis", "integration",
        "cluster::nodes::unknown_outcome_is_not_resent",
        "a release with an unknown outcome must not be resent";
    "cluster_waits_for_frozen_node": "leasehold-redis", "integration",
        "cluster::nodes::frozen_node_does_not_block_other_renewals",
        "a frozen node must not block renewals at the others";
    "cluster_ignores_failover": "leasehold-redis", "integration",
        "cluster::nodes::failover_reports_suspected_loss_and_keeps_the_lease",
        "the failover must be reported as possible data loss";
    "cluster_skips_resubscribe": "leasehold-redis", "integration",
        "cluster::waiters::waiter_is_notified_after_a_migration",
        "the waiter must be notified";
    "cluster_skips_unconfirmed_waiter": "leasehold-redis", "integration",
        "cluster::waiters::broadcast_replaces_denied_shard_channels",
        "a waiter at another node must keep its position";
    "redis_ignores_keyspace_events": "leasehold-redis", "integration",
        "keyspace_events::removal_of_a_foreign_key_wakes_the_waiter",
        "the waiter must subscribe to keyspace events";
    "sentinel_keeps_old_master": "leasehold-harness", "integration",
        "redis::sentinel::resumed_old_master_is_never_used_again",
        "the failover must be reported to an idle client";
    "sentinel_ignores_promotion": "leasehold-harness", "integration",
        "redis::sentinel::promoted_master_is_used_before_replicas_follow",
        "the loss must be reported once a replica is promoted";
    "sentinel_awaits_old_master": "leasehold-harness", "integration",
        "redis::sentinel::failover_ends_requests_to_the_old_master",
        "a request to the old master must end at the failover";
    "sentinel_accepts_replica": "leasehold-harness", "integration",
        "redis::sentinel::master_that_became_a_replica_is_not_queried",
        "a replica was asked";
    "sentinel_accepts_stale_epoch": "leasehold-redis", "lib",
        "conn::sentinel::tests::ignores_an_old_epoch",
        "an old epoch must be ignored";
    "etcd_grants_on_stale_entry": "leasehold-etcd", "integration",
        "round_trips::queued_grant_is_one_request_unless_the_position_is_old",
        "an old queue position must be refreshed and reread";
    "etcd_grant_not_confirmed": "leasehold-etcd", "integration",
        "faults::queued_grant_is_confirmed_by_a_write",
        "a grant must be confirmed by a write";
    "etcd_renewed_by_keep_alive": "leasehold-etcd", "integration",
        "faults::lease_is_lost_when_its_key_is_deleted",
        "a lease whose key was deleted must be lost";
    "etcd_terms_not_compared": "leasehold-etcd", "integration",
        "mock::raft_terms::renewal_across_two_terms_fails",
        "a renewal across two leader terms must fail";
    "etcd_ignores_watch_gap": "leasehold-etcd", "lib",
        "state::waiters::tests::reads_from_before_the_watch_opened_are_stale",
        "a read from before the watch opened must be stale";
    "etcd_queue_prefixes_overlap": "leasehold-etcd", "integration",
        "faults::names_with_a_common_prefix_are_separate_locks",
        "is blocked by a lock with another name";
    "etcd_leaks_lease": "leasehold-etcd", "integration",
        "faults::release_leaves_no_key_and_no_lease",
        "etcd leases leak";
    "etcd_skips_lock_delay": "leasehold-etcd", "integration",
        "faults::unreleased_lease_starts_its_cooldown",
        "no cooldown after an unclean end: Granted";
    "etcd_no_tombstone": "leasehold-etcd", "integration",
        "faults::claim_after_its_release_is_never_granted",
        "a claim that arrives after its release must be refused";
    "sql_ignores_clock_step": "leasehold-postgres", "integration",
        "faults::backward_clock_step_extends_no_lease_or_cooldown",
        "a clock that steps back must not extend a lease or cooldown";
    "sql_reads_before_row_lock": "leasehold-postgres", "integration",
        "faults::one_of_ten_concurrent_claims_is_granted",
        "concurrent claims must be serialized";
    "sql_waiter_takes_row_lock": "leasehold-postgres", "integration",
        "faults::waiter_refresh_needs_no_row_lock",
        "a waiter's refresh must not need the row lock";
    "postgres_prepares_behind_pooler": "leasehold-postgres", "integration",
        "round_trips::repeated_statements_are_prepared_except_behind_a_pooler",
        "nothing may be prepared behind a pooler";
    "sql_skips_notification": "leasehold-postgres", "integration",
        "faults::waiter_is_notified_without_polling",
        "the release notifies the waiter";
    "etcd_ignores_third_parties": "leasehold-harness", "integration",
        "interop::etcd::etcdctl_shares_the_lock",
        "acquired a lock that a third-party client holds";
    "zookeeper_ignores_third_parties": "leasehold-harness", "integration",
        "interop::zookeeper::kazoo_shares_the_lock",
        "acquired a lock that a third-party client holds";
    "zookeeper_ignores_node_owner": "leasehold-zookeeper", "integration",
        "faults::node_of_another_session_is_never_adopted",
        "another session's node must not be adopted";
    "zookeeper_no_tombstone": "leasehold-zookeeper", "integration",
        "faults::claim_after_its_release_is_never_granted",
        "a claim that arrives after its release must be refused";
    "zookeeper_claims_never_expire": "leasehold-zookeeper", "integration",
        "faults::abandoned_claims_expire_in_a_live_session",
        "the abandoned lease and queue position expire";
    "zookeeper_renewed_by_reading": "leasehold-zookeeper", "integration",
        "faults::isolated_member_does_not_renew",
        "an isolated member must not renew";
    "zookeeper_renews_deleted_node": "leasehold-zookeeper", "integration",
        "faults::lease_is_lost_when_its_node_is_deleted",
        "a lease whose node was deleted must be lost";
    "zookeeper_grant_not_confirmed": "leasehold-zookeeper", "integration",
        "faults::isolated_member_does_not_grant",
        "an isolated member must not grant";
    "zookeeper_skips_lock_delay": "leasehold-zookeeper", "integration",
        "faults::lock_delay::unreleased_lease_starts_its_cooldown",
        "a lease with a cooldown must store a marker";
    "zookeeper_waiter_uses_lease_ttl": "leasehold-zookeeper", "integration",
        "faults::waiter_session::dead_waiter_does_not_block_for_its_ttl",
        "a dead waiter must not block the next for its ttl";
    "zookeeper_takeover_not_atomic": "leasehold-zookeeper", "integration",
        "faults::takeover::lock_is_never_free_during_a_takeover",
        "a takeover must be atomic";
    "zookeeper_takeover_ignores_token": "leasehold-zookeeper", "integration",
        "faults::takeover::renewal_from_another_session_takes_over",
        "a renewal with the wrong token must not take over";
    "zookeeper_parses_writer_as_reader": "leasehold-zookeeper", "integration",
        "faults::foreign_rwlock::foreign_writers_block_readers_and_writers",
        "a foreign writer must exclude shared";
    "zookeeper_takeover_changes_token": "leasehold-zookeeper", "integration",
        "faults::takeover::renewal_from_another_session_takes_over",
        "a takeover must keep the token";
    "zookeeper_waiter_never_polls": "leasehold-zookeeper", "integration",
        "faults::lost_watch::waiter_polls_when_its_watch_event_is_lost",
        "the waiter polls although its watch is silent";
    "zookeeper_try_joins_queue": "leasehold-zookeeper", "integration",
        "faults::failed_try_creates_no_node",
        "a failed try must not create a node";
    "zookeeper_watches_queue_head": "leasehold-zookeeper", "integration",
        "round_trips::mutex_waiter_claims_twice",
        "waiters wake as a herd";
    "zookeeper_validity_not_confirmed": "leasehold-zookeeper", "lib",
        "conn::heartbeat::tests::write_confirms_heartbeats_answered_half_a_tick_earlier",
        "a write must not count as its own proof";
    "db_trusts_row_count": "leasehold-fence", "integration", "interleavings::sample::mariadb",
        "the work must have exactly one effect";
    "db_reads_without_lock": "leasehold-fence", "integration", "interleavings::sample::mariadb",
        "the work must have exactly one effect";
    "db_without_savepoint": "leasehold-fence", "integration", "interleavings::sample::postgres",
        "work that has failed has an effect";
    "db_without_closing_fence": "leasehold-fence", "integration", "interleavings::sample::postgres",
        "the fence has let holders overlap";
    "guard_ignores_deadline": "leasehold-cli", "command",
        "any_store::guard::check_09_guard_kills_the_tree_of_a_frozen_run",
        "timed out waiting until the tree is dead";
    "guard_ignores_killed_run": "leasehold-cli", "command",
        "any_store::guard::check_08_killing_run_kills_the_tree",
        "timed out waiting until the tree is dead";
    "guard_kills_only_process_group": "leasehold-cli", "command",
        "any_store::guard::check_08_killing_run_kills_the_tree",
        "timed out waiting until the tree is dead";
    "descendants_counted_before_exit": "leasehold-cli", "command",
        "any_store::descendants::descendants_are_counted_after_the_command_exits",
        "demo is not held";
    // The models run the shipped code, so they must find these faults too.
    "validity_from_reply": "leasehold-models", "integration", "acquire::the_claim_machine_is_sound",
        "NOT TRUE: the store keeps a lease for as long as it is valid";
    "retry_with_new_id": "leasehold-models", "integration", "acquire::the_claim_machine_is_sound",
        "NOT TRUE: every claim in the store is in use or being released";
    "admission_ignores_queue": "leasehold-models", "integration",
        "shipped::the_line_of_a_fair_queue_is_sound",
        "NOT TRUE: who came first is served first";
    "waiter_never_expires": "leasehold-models", "integration", "shipped::the_line_of_a_fair_queue_is_sound",
        "NOT TRUE: who came first is served first";
    "release_wakes_nobody": "leasehold-models", "integration", "shipped::the_line_of_a_fair_queue_is_sound",
        "NOT TRUE: nobody waits for nothing";
    "expiry_wakes_nobody": "leasehold-models", "integration", "shipped::the_line_of_a_fair_queue_is_sound",
        "NOT TRUE: nobody waits for nothing";
    "claim_twice_granted": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: what is over never comes back";
    "retry_extends_lease": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: nothing outlasts its time by a step back";
    "release_without_tombstone": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: what is over never comes back";
    "token_restarts_at_one": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: tokens rise";
    "token_follows_wall_clock": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: tokens rise";
    "renew_recreates_lease": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: what is over never comes back";
    "release_ignores_id": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: one holds it";
    "renew_skips_holder_check": "leasehold-models", "integration",
        "shipped::the_tasks_of_one_process_hand_on_soundly",
        "NOT TRUE: one holds it";
    "handoff_reuses_token": "leasehold-models", "integration",
        "shipped::the_tasks_of_one_process_hand_on_soundly",
        "NOT TRUE: each tenure has its own higher token";
    "handoffs_unlimited": "leasehold-models", "integration",
        "shipped::the_tasks_of_one_process_hand_on_soundly",
        "NOT TRUE: other processes get their turn";
};

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn faults_are_unique_and_name_existing_cases() {
        let mut faults = HashSet::new();
        for (fault, _, target, filter) in CAUGHT {
            assert!(faults.insert((*fault, *filter)), "{fault} is listed twice");
            let known = *target != "conformance" || crate::cases::all().any(|case| case.name == *filter);
            assert!(known, "{fault} names the unknown case {filter}");
        }
    }

    #[cfg(leasehold_faults)]
    #[test]
    fn each_fault_is_planted() {
        for (fault, ..) in CAUGHT {
            let planted = leasehold_core::fault::PLANTED.iter().any(|planted| planted.name == *fault);
            assert!(planted, "{fault} is not planted");
        }
    }
}
