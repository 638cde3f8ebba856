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
    "clock_monotonic": "leasehold-core", "boot_clock", "time_counts_on_while_the_machine_sleeps",
        "the clock stood still while the machine slept";
    "rule_ignores_line": "leasehold-core", "conformance", "c03_no_newcomer_passes_a_line_in_strict_order",
        "c3 should have to wait: Granted";
    "claim_twice_granted": "leasehold-core", "conformance", "c01_a_released_id_is_spent",
        "has ended and must be spent: Granted";
    "repeat_prolongs": "leasehold-core", "conformance", "c01_a_repeat_prolongs_nothing",
        "a repeat prolonged the lease";
    "try_leaves_place": "leasehold-core", "conformance", "c02_a_failed_try_leaves_no_place",
        "a try left a place behind";
    "token_per_tenure": "leasehold-core", "conformance", "c04_tokens_rise_across_releases",
        "tokens must rise";
    "token_follows_wall": "leasehold-core", "conformance",
        "c04_tokens_rise_although_the_wall_clock_steps_back",
        "tokens must rise";
    "renew_creates": "leasehold-core", "conformance", "c08_a_renewal_never_creates",
        "nothing is held, so nothing is kept: Kept";
    "renew_without_asking": "leasehold-core", "conformance", "c08_a_renewal_of_what_was_released_is_lost",
        "nothing is held, so nothing is kept: Kept";
    "release_ignores_id": "leasehold-core", "conformance", "c12_nobody_else_releases_a_lease",
        "a stranger's release should find nothing: Released";
    "release_without_tombstone": "leasehold-core", "conformance",
        "c11_a_claim_overtaken_by_its_own_release_is_never_granted",
        "has ended and must be spent: Granted";
    "readers_upgrade": "leasehold-core", "conformance", "c17_a_plain_reader_cannot_grow",
        "should be refused as exclusive";
    "old_statement_counts": "leasehold-core", "conformance", "c17_an_old_statement_makes_no_writer_a_reader",
        "a later statement was executed before";
    "half_of_all_stays": "leasehold-core", "conformance",
        "c16_one_that_is_taken_leaves_nothing_of_the_others",
        "was left behind";
    "old_owner_stays": "leasehold-core", "conformance", "c18_the_old_owner_holds_no_longer",
        "the old one holds nothing: Kept";
    "no_aftermath": "leasehold-core", "conformance", "c19_a_lease_that_ran_out_leaves_the_name_shut",
        "a claim should find the name shut: Granted";
    "place_never_lapses": "leasehold-core", "conformance", "c09_a_dead_waiter_costs_two_seconds",
        "the turn of the first waiter that is alive did not happen in time";
    "grant_never_short": "leasehold-core", "conformance",
        "c09_a_waiter_that_died_with_its_grant_costs_its_short_ttl",
        "the turn of the first waiter that is alive did not happen in time";
    "wake_nobody": "leasehold-core", "conformance", "c05_a_release_during_the_wait_ends_it",
        "the end of a wait did not happen";
    "expiry_wakes_nobody": "leasehold-core", "conformance", "c06_a_wait_ends_when_the_lease_ahead_runs_out",
        "the end of a wait behind a dead holder did not happen";
    "validity_from_reply": "leasehold", "integration",
        "engine::trouble::validity_counts_from_before_the_request_was_sent",
        "validity must count from before the claim was sent";
    "lost_comes_back": "leasehold", "integration",
        "engine::trouble::an_answer_that_comes_after_the_end_brings_nothing_back",
        "a late renewal revived a lost lease";
    "doubts_nothing": "leasehold", "integration",
        "engine::trouble::a_store_that_was_replaced_endangers_what_is_held_until_it_has_been_asked",
        "a replaced store must endanger the lease";
    "no_release_on_drop": "leasehold", "integration", "engine::promises::a_dropped_lease_is_given_back",
        "a dropped lease must be released";
    "retry_with_new_id": "leasehold", "integration",
        "engine::trouble::a_lost_answer_is_cured_by_asking_again_with_the_same_id",
        "the retry must find its own claim";
    "renew_on_user_thread": "leasehold", "integration",
        "engine::promises::a_program_that_blocks_its_only_thread_for_five_ttl_keeps_its_lease",
        "the lease must be renewed while the thread is blocked";
    "hand_on_same_token": "leasehold", "integration",
        "engine::promises::tasks_of_one_process_hand_a_lease_on_each_with_a_higher_token",
        "tokens must rise with each handoff";
    "hand_on_for_ever": "leasehold", "integration",
        "engine::promises::hand_on_leaves_other_processes_their_turn",
        "local handoffs must not starve another client";
    "party_barges": "leasehold", "integration",
        "engine::line::after_a_run_they_go_behind_who_waits_elsewhere",
        "local waiters queue behind the other client";
    "term_outlives_lease": "leasehold", "integration", "engine::election::a_term_is_over_before_its_lease_is",
        "the term must end before its lease";
    "once_looks_away": "leasehold", "integration",
        "engine::once::it_is_done_once_and_what_was_remembered_is_told",
        "the work ran a second time";
    "upgrade_keeps_token": "leasehold", "integration",
        "engine::readers::an_upgrade_waits_for_the_readers_and_goes_under_a_new_token",
        "an upgrade must get a new token";
    "dropped_upgrade_waits_on": "leasehold", "integration",
        "engine::readers::a_dropped_upgrade_wishes_no_more_however_often_it_was_polled",
        "new readers get in";
    "shrinks_late": "leasehold", "integration",
        "engine::readers::a_request_for_less_that_arrives_late_lets_nobody_in_beside_the_writer",
        "a late downgrade let a reader in beside the writer";
    "half_gathered_stays": "leasehold", "integration",
        "engine::several::a_dropped_future_leaves_none_of_them_behind_however_often_it_was_polled",
        "the cancelled acquire releases its locks";
    "half_gathered_lives_on": "leasehold", "integration",
        "engine::several::a_future_that_nobody_polls_keeps_nothing",
        "what it holds lapses";
    "gathered_as_written": "leasehold", "integration",
        "engine::several::opposite_orders_never_wait_for_each_other",
        "opposite lock orders must not deadlock";
    "scope_forgets_count": "leasehold", "integration",
        "engine::scope::what_a_scope_holds_it_takes_again_under_one_token_without_asking_the_store",
        "the lease must hold until the last release";
    "waits_for_itself": "leasehold", "integration",
        "engine::knots::an_acquire_inside_a_run_of_the_same_name_says_that_it_is_you",
        "a nested acquire must not wait for its own run";
    "no_deadlock_seen": "leasehold", "integration",
        "engine::knots::scopes_that_wait_for_each_other_are_reported_once",
        "the deadlock is reported";
    "giver_believes_on": "leasehold", "integration",
        "engine::succession::whoever_hands_over_believes_in_it_no_longer_nor_does_his_scope",
        "a lease that was handed over must be invalid";
    "short_grant_forgotten": "leasehold", "integration",
        "engine::trouble::a_lease_from_the_line_outlives_a_renewal_that_is_not_answered",
        "one renewal was not answered, and there was time for another";
    "single_stays": "leasehold", "lib", "engine::tests::nothing_is_remembered_of_who_had_a_lease",
        "idle queues must be removed";
    "closes_in_silence": "leasehold", "integration",
        "engine::promises::a_lease_of_a_closed_client_is_endangered_at_once_and_lost_at_its_end",
        "a closed client's lease must be endangered until its end";
    "open_when_busy": "leasehold", "integration", "engine::policy::nothing_opens_a_lock_that_somebody_has",
        "a busy lock must not fail open";
    "quorum_of_half": "leasehold-core", "lib", "quorum::tests::two_majorities_share_a_node",
        "two majorities of 3 nodes must overlap";
    "quorum_adds_up": "leasehold-core", "lib", "quorum::tests::accepts_of_different_tokens_never_add_up",
        "votes for different tokens must not add up";
    "quorum_trusts_clocks": "leasehold", "integration", "quorum::a_node_whose_clock_jumped_has_no_say",
        "nodes whose clocks jumped must not vote";
    "quorum_keeps_partial": "leasehold", "integration",
        "quorum::a_claim_that_is_not_won_is_given_back_by_the_quorum_itself",
        "the minority grants are released";
    "redis_trusts_old_lists": "leasehold-harness", "integration",
        "redlock::a_client_with_a_list_that_was_replaced_is_refused",
        "a client with the replaced node list must be refused";
    "quorum_claims_what_it_gives_back": "leasehold", "integration",
        "quorum::what_a_late_node_will_have_to_give_back_is_not_claimed_again",
        "a claim that is being released must not be reused";
    "quorum_mends_nothing": "leasehold", "integration",
        "quorum::a_node_that_forgot_is_mended_by_the_holder_so_that_two_restarts_far_apart_lose_nothing",
        "the lease is restored on the node that lost it";
    "session_claim_left_to_itself": "leasehold", "integration",
        "engine::line::what_a_session_carries_is_given_back_however_long_the_store_was_away",
        "the release is retried until it succeeds";
    "half_of_both_stays": "leasehold", "integration", "engine::migrate::all_or_none_within_one_deadline",
        "half of the pair is still held";
    "sqlite_forgets_high_water": "leasehold-sqlite", "integration",
        "processes::trouble::tokens_rise_over_a_power_cut_and_a_clock_that_went_back",
        "tokens must rise over a power cut";
    "sqlite_ignores_life": "leasehold-sqlite", "integration",
        "processes::life::a_killed_holder_frees_its_lease_at_once",
        "a killed holder's lease must be free";
    "sqlite_ignores_replaced_file": "leasehold-sqlite", "integration",
        "processes::trouble::a_replaced_file_is_noticed_and_leases_of_the_old_one_are_lost",
        "a lease in the replaced file must be lost";
    "redis_grants_at_once": "leasehold-redis", "integration",
        "trouble::replaced::a_server_that_was_just_started_grants_nothing_until_what_it_forgot_has_run_out",
        "a restarted server must not grant during its delay";
    "redis_ignores_lost": "leasehold-redis", "integration",
        "trouble::gone::a_lease_that_is_gone_is_lost_at_the_next_renewal_and_tokens_rise",
        "a lease that is gone must be lost";
    "redis_renews_by_set": "leasehold-redis", "integration",
        "trouble::full::at_maxmemory_leases_are_renewed_and_given_back_and_none_is_granted",
        "a full server must still renew";
    "redis_leaves_the_key_free": "leasehold-redis", "integration",
        "trouble::foreign::the_whole_world_is_excluded_by_the_plain_key_and_excludes_us",
        "readers must occupy the plain key";
    "redis_admits_one_more": "leasehold-harness", "integration", "primitives::redis_is_linearizable",
        "no order explains it";
    "redis_batch_grants_twice": "leasehold-redis", "integration",
        "trouble::batches::only_what_is_free_is_granted_and_only_once",
        "twice: a batch must grant only what is free, once";
    "redis_batch_releases_any": "leasehold-redis", "integration",
        "trouble::batches::only_its_own_lease_is_given_back_and_who_waits_hears_of_it",
        "a batch must release only its own leases";
    "redis_takes_foreign_keys": "leasehold-redis", "integration",
        "trouble::foreign::a_foreign_key_without_an_end_is_told_and_never_changed",
        "a foreign key must block us: Granted";
    "redis_keeps_silent_connection": "leasehold-cli", "command",
        "redis::interrupted::check_12_a_connection_that_is_silent_for_good_is_replaced_in_time",
        "nobody holds demo";
    "cluster_ignores_moved": "leasehold-redis", "integration",
        "cluster::moves::a_lease_is_kept_when_its_slot_has_gone_elsewhere",
        "moved must be renewed";
    "cluster_forgets_asking": "leasehold-redis", "integration",
        "cluster::moves::a_plain_lease_is_renewed_throughout_the_move_of_its_slot",
        "half must be renewed";
    "cluster_renews_two_keys": "leasehold-redis", "integration",
        "cluster::moves::a_plain_lease_is_renewed_throughout_the_move_of_its_slot",
        "half must be renewed";
    "cluster_resends_unknown": "leasehold-redis", "integration",
        "cluster::nodes::what_may_have_been_done_is_not_sent_again",
        "a release with an unknown outcome must not be resent";
    "cluster_waits_for_all": "leasehold-redis", "integration",
        "cluster::nodes::a_node_that_hangs_holds_up_no_renewal_at_another",
        "a frozen node must not block renewals at the others";
    "cluster_doubts_nothing": "leasehold-redis", "integration",
        "cluster::nodes::a_replica_that_takes_over_is_a_doubt_and_renews_what_it_has",
        "the failover must be reported as possible data loss";
    "cluster_forgets_waiters": "leasehold-redis", "integration",
        "cluster::waits::who_waits_is_told_at_once_also_after_the_slot_went_elsewhere",
        "the waiter must be notified";
    "cluster_skips_unheard": "leasehold-redis", "integration",
        "cluster::waits::without_channels_of_slots_everybody_is_told_and_no_place_is_skipped",
        "a waiter at another node must keep its position";
    "redis_hears_no_events": "leasehold-redis", "integration",
        "events::the_end_of_a_foreign_key_is_heard_where_the_server_tells_of_it",
        "the waiter must subscribe to keyspace events";
    "sentinel_keeps_old_master": "leasehold-harness", "integration",
        "redis::sentinel::an_old_master_that_wakes_is_never_used_again_by_whoever_still_had_a_connection_to_it",
        "the failover must be reported to an idle client";
    "sentinel_waits_for_all": "leasehold-harness", "integration",
        "redis::sentinel::a_new_master_is_believed_in_once_it_was_promoted_though_nobody_follows_it",
        "the loss must be reported once a replica is promoted";
    "sentinel_hears_old_master": "leasehold-harness", "integration",
        "redis::sentinel::what_an_old_master_has_not_answered_is_waited_for_no_longer",
        "a request to the old master must end at the failover";
    "sentinel_trusts_role": "leasehold-harness", "integration",
        "redis::sentinel::a_server_that_the_sentinels_name_and_that_is_a_replica_is_not_asked",
        "a replica was asked";
    "sentinel_believes_the_past": "leasehold-redis", "lib",
        "sentinel::tests::one_who_knows_less_than_we_do_is_not_believed",
        "an old epoch must be ignored";
    "etcd_turn_by_an_old_place": "leasehold-etcd", "integration",
        "counts::a_turn_is_one_request_unless_the_place_is_too_old_to_last",
        "an old queue position must be refreshed and reread";
    "etcd_turn_not_confirmed": "leasehold-etcd", "integration",
        "trouble::a_turn_is_taken_by_a_step_that_writes",
        "a grant must be confirmed by a write";
    "etcd_renewed_by_keep_alive": "leasehold-etcd", "integration",
        "trouble::a_key_that_is_deleted_by_hand_is_lost_although_its_lease_lives",
        "a lease whose key was deleted must be lost";
    "etcd_terms_not_compared": "leasehold-etcd", "integration",
        "scripted::terms::a_keep_alive_of_one_term_and_a_step_of_the_next_prolong_nothing",
        "a renewal across two leader terms must fail";
    "etcd_gap_not_read": "leasehold-etcd", "lib",
        "wake::tests::what_was_read_before_the_watch_opened_is_read_again",
        "nobody listens yet";
    "etcd_lines_nest": "leasehold-etcd", "integration",
        "trouble::names_that_start_alike_are_locks_of_their_own",
        "is blocked by a lock with another name";
    "etcd_lease_stays": "leasehold-etcd", "integration",
        "trouble::what_is_given_up_leaves_no_key_and_no_lease",
        "etcd leases leak";
    "etcd_leaves_nothing": "leasehold-etcd", "integration",
        "trouble::an_unclean_end_leaves_the_name_shut_for_as_long_as_was_asked",
        "no cooldown after an unclean end: Granted";
    "etcd_no_tombstone": "leasehold-etcd", "integration",
        "trouble::a_claim_that_comes_after_its_release_is_never_granted",
        "a claim that arrives after its release must be refused";
    "sql_clock_steps_back": "leasehold-postgres", "integration",
        "trouble::no_lease_and_no_closure_outlasts_its_time_by_a_step_of_the_clock",
        "a clock that steps back must not extend a lease or cooldown";
    "sql_reads_too_early": "leasehold-postgres", "integration",
        "trouble::of_ten_who_ask_at_the_same_moment_one_is_let_in",
        "concurrent claims must be serialized";
    "sql_takes_the_line_to_wait": "leasehold-postgres", "integration",
        "trouble::who_only_goes_on_waiting_takes_no_line_to_itself",
        "a waiter's refresh must not need the row lock";
    "postgres_prepares_anywhere": "leasehold-postgres", "integration",
        "counts::what_is_said_often_is_prepared_but_not_behind_a_pooler",
        "nothing may be prepared behind a pooler";
    "sql_says_nothing": "leasehold-postgres", "integration",
        "trouble::whoever_waits_is_told_long_before_it_would_look",
        "the release notifies the waiter";
    "etcd_passes_strangers": "leasehold-harness", "integration",
        "foreign::etcd::etcdctl_lock_and_we_exclude_each_other",
        "entered while";
    "zookeeper_passes_strangers": "leasehold-harness", "integration",
        "foreign::zookeeper::kazoo_and_we_exclude_each_other",
        "entered while";
    "zookeeper_adopts_any": "leasehold-zookeeper", "integration",
        "trouble::a_place_that_another_session_left_is_never_taken_over",
        "another session's node must not be adopted";
    "zookeeper_no_tombstone": "leasehold-zookeeper", "integration",
        "trouble::a_claim_that_comes_after_its_release_is_never_granted",
        "a claim that arrives after its release must be refused";
    "zookeeper_nothing_lapses": "leasehold-zookeeper", "integration",
        "trouble::what_nobody_asks_for_any_more_ends_although_the_session_lives_on",
        "the abandoned lease and queue position expire";
    "zookeeper_renewed_by_reading": "leasehold-zookeeper", "integration",
        "trouble::a_member_that_is_cut_off_prolongs_nothing",
        "an isolated member must not renew";
    "zookeeper_renews_what_is_gone": "leasehold-zookeeper", "integration",
        "trouble::a_lease_whose_node_is_deleted_by_hand_is_lost",
        "a lease whose node was deleted must be lost";
    "zookeeper_turn_not_confirmed": "leasehold-zookeeper", "integration",
        "trouble::a_member_that_is_cut_off_grants_nothing",
        "an isolated member must not grant";
    "zookeeper_leaves_nothing": "leasehold-zookeeper", "integration",
        "trouble::left::a_lease_that_nobody_gave_back_leaves_its_name_shut",
        "a lease with a cooldown must store a marker";
    "zookeeper_waits_by_its_lease": "leasehold-zookeeper", "integration",
        "trouble::places::a_waiter_that_dies_costs_a_moment_whatever_its_ttl",
        "a dead waiter must not block the next for its ttl";
    "zookeeper_takes_over_apart": "leasehold-zookeeper", "integration",
        "trouble::taken_over::a_name_is_never_free_while_its_lease_goes_over",
        "a takeover must be atomic";
    "zookeeper_takes_over_whatever": "leasehold-zookeeper", "integration",
        "trouble::taken_over::who_renews_what_another_session_carries_takes_it_over_in_one_step",
        "a renewal with the wrong token must not take over";
    "zookeeper_takes_writers_for_readers": "leasehold-zookeeper", "integration",
        "trouble::foreign_shares::writers_of_others_keep_out_our_readers_and_writers",
        "a foreign writer must exclude shared";
    "zookeeper_token_of_the_new_node": "leasehold-zookeeper", "integration",
        "trouble::taken_over::who_renews_what_another_session_carries_takes_it_over_in_one_step",
        "a takeover must keep the token";
    "zookeeper_trusts_watches": "leasehold-zookeeper", "integration",
        "trouble::lost_watch::a_watch_that_is_never_told_costs_a_waiter_five_seconds",
        "the waiter polls although its watch is silent";
    "zookeeper_try_stands_in_line": "leasehold-zookeeper", "integration",
        "trouble::of_many_who_try_at_once_only_the_winner_ever_has_a_node",
        "a failed try must not create a node";
    "zookeeper_watches_the_first": "leasehold-zookeeper", "integration",
        "counts::whoever_waits_for_a_mutex_asks_twice",
        "waiters wake as a herd";
    "zookeeper_write_counts_itself": "leasehold-zookeeper", "lib",
        "touches::tests::a_write_proves_what_was_answered_half_a_tick_before_it",
        "a write must not count as its own proof";
    "guard_ignores_deadline": "leasehold-cli", "command",
        "any_store::guard::check_09_a_frozen_run_is_a_dead_holder",
        "in vain: the tree is dead";
    "guard_ignores_end_of_run": "leasehold-cli", "command",
        "any_store::guard::check_08_a_killed_run_takes_its_whole_tree_with_it",
        "in vain: the tree is dead";
    "guard_walks_no_tree": "leasehold-cli", "command",
        "any_store::guard::check_08_a_killed_run_takes_its_whole_tree_with_it",
        "in vain: the tree is dead";
    "left_is_counted_before_the_end": "leasehold-cli", "command",
        "any_store::descendants::what_is_left_is_counted_after_the_end",
        "nobody holds demo";
    // The models run the shipped code, so they must find these faults too.
    "rule_ignores_line": "leasehold-models", "integration", "shipped::the_line_of_a_fair_queue_is_sound",
        "NOT TRUE: who came first is served first";
    "place_never_lapses": "leasehold-models", "integration", "shipped::the_line_of_a_fair_queue_is_sound",
        "NOT TRUE: who came first is served first";
    "wake_nobody": "leasehold-models", "integration", "shipped::the_line_of_a_fair_queue_is_sound",
        "NOT TRUE: nobody waits for nothing";
    "expiry_wakes_nobody": "leasehold-models", "integration", "shipped::the_line_of_a_fair_queue_is_sound",
        "NOT TRUE: nobody waits for nothing";
    "claim_twice_granted": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: what is over never comes back";
    "repeat_prolongs": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: nothing outlasts its time by a step back";
    "release_without_tombstone": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: what is over never comes back";
    "token_per_tenure": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: tokens rise";
    "token_follows_wall": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: tokens rise";
    "renew_creates": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: what is over never comes back";
    "release_ignores_id": "leasehold-models", "integration", "shipped::the_line_of_a_table_is_sound",
        "NOT TRUE: one holds it";
    "renew_without_asking": "leasehold-models", "integration",
        "shipped::the_tasks_of_one_process_hand_on_soundly",
        "NOT TRUE: one holds it";
    "hand_on_same_token": "leasehold-models", "integration",
        "shipped::the_tasks_of_one_process_hand_on_soundly",
        "NOT TRUE: each tenure has its own higher token";
    "hand_on_for_ever": "leasehold-models", "integration",
        "shipped::the_tasks_of_one_process_hand_on_soundly",
        "NOT TRUE: other processes get their turn";
};

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn each_fault_of_the_core_is_caught_by_a_case_that_there_is() {
        let mut faults = HashSet::new();
        for (fault, _, target, filter) in CAUGHT {
            assert!(faults.insert((*fault, *filter)), "{fault} is there twice");
            let known = *target != "conformance" || crate::cases::all().any(|case| case.name == *filter);
            assert!(known, "{fault} is to be caught by {filter}, which is no case");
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
