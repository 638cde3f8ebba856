//! The former names of mutants, which are still accepted.

/// The former and the current name of each renamed mutant.
const RENAMED: &[(&str, &str)] = &[
    ("clock_monotonic", "clock_stops_in_suspend"),
    ("rule_ignores_line", "admission_ignores_queue"),
    ("repeat_prolongs", "retry_extends_lease"),
    ("try_leaves_place", "failed_try_stays_queued"),
    ("token_per_tenure", "token_restarts_at_one"),
    ("token_follows_wall", "token_follows_wall_clock"),
    ("renew_creates", "renew_recreates_lease"),
    ("renew_without_asking", "renew_skips_holder_check"),
    ("readers_upgrade", "plain_reader_can_upgrade"),
    ("old_statement_counts", "stale_conversion_applied"),
    ("half_of_all_stays", "failed_batch_keeps_locks"),
    ("old_owner_stays", "transfer_keeps_old_owner"),
    ("no_aftermath", "lock_delay_skipped"),
    ("place_never_lapses", "waiter_never_expires"),
    ("grant_never_short", "waiter_granted_full_ttl"),
    ("wake_nobody", "release_wakes_nobody"),
    ("single_stays", "empty_local_queue_leaks"),
    ("lost_comes_back", "lost_lease_revived"),
    ("doubts_nothing", "suspected_loss_ignored"),
    ("hand_on_same_token", "handoff_reuses_token"),
    ("hand_on_for_ever", "handoffs_unlimited"),
    ("party_barges", "local_waiters_skip_queue"),
    ("dropped_upgrade_waits_on", "cancelled_upgrade_stays_queued"),
    ("shrinks_late", "cancelled_downgrade_applied"),
    ("half_gathered_stays", "failed_lock_all_keeps_locks"),
    ("half_gathered_lives_on", "unpolled_acquire_renewed"),
    ("gathered_as_written", "lock_all_unsorted"),
    ("once_looks_away", "once_ignores_marker"),
    ("scope_forgets_count", "reentrant_count_ignored"),
    ("waits_for_itself", "nested_run_deadlocks"),
    ("no_deadlock_seen", "deadlock_not_detected"),
    ("giver_believes_on", "transferred_lease_stays_valid"),
    ("closes_in_silence", "close_reports_no_loss"),
    ("open_when_busy", "fails_open_when_busy"),
    ("half_of_both_stays", "failed_pair_keeps_lock"),
    ("sqlite_forgets_high_water", "sqlite_ignores_high_water_mark"),
    ("sqlite_ignores_life", "sqlite_ignores_dead_holder"),
    ("redis_grants_at_once", "redis_ignores_restart_delay"),
    ("redis_ignores_lost", "redis_ignores_lost_lease"),
    ("redis_leaves_the_key_free", "redis_readers_skip_plain_key"),
    ("redis_admits_one_more", "redis_grants_extra_permit"),
    ("redis_takes_foreign_keys", "redis_overwrites_third_party_key"),
    ("redis_batch_releases_any", "redis_batch_release_ignores_id"),
    ("quorum_of_half", "quorum_accepts_half"),
    ("quorum_adds_up", "quorum_counts_other_tokens"),
    ("quorum_trusts_clocks", "quorum_ignores_clock_jump"),
    ("quorum_keeps_partial", "quorum_keeps_minority_grants"),
    ("quorum_claims_what_it_gives_back", "quorum_counts_released_grant"),
    ("redis_trusts_old_lists", "quorum_accepts_stale_node_list"),
    ("quorum_mends_nothing", "quorum_skips_repair"),
    ("cluster_forgets_asking", "cluster_omits_asking"),
    ("cluster_resends_unknown", "cluster_resends_unknown_outcome"),
    ("cluster_waits_for_all", "cluster_waits_for_frozen_node"),
    ("cluster_doubts_nothing", "cluster_ignores_failover"),
    ("cluster_forgets_waiters", "cluster_skips_resubscribe"),
    ("cluster_skips_unheard", "cluster_skips_unconfirmed_waiter"),
    ("redis_hears_no_events", "redis_ignores_keyspace_events"),
    ("sentinel_waits_for_all", "sentinel_ignores_promotion"),
    ("sentinel_hears_old_master", "sentinel_awaits_old_master"),
    ("sentinel_trusts_role", "sentinel_accepts_replica"),
    ("sentinel_believes_the_past", "sentinel_accepts_stale_epoch"),
    ("session_claim_left_to_itself", "session_release_abandoned"),
    ("zookeeper_passes_strangers", "zookeeper_ignores_third_parties"),
    ("zookeeper_adopts_any", "zookeeper_ignores_node_owner"),
    ("zookeeper_nothing_lapses", "zookeeper_claims_never_expire"),
    ("zookeeper_renews_what_is_gone", "zookeeper_renews_deleted_node"),
    ("zookeeper_turn_not_confirmed", "zookeeper_grant_not_confirmed"),
    ("zookeeper_leaves_nothing", "zookeeper_skips_lock_delay"),
    ("zookeeper_waits_by_its_lease", "zookeeper_waiter_uses_lease_ttl"),
    ("zookeeper_takes_over_apart", "zookeeper_takeover_not_atomic"),
    ("zookeeper_takes_over_whatever", "zookeeper_takeover_ignores_token"),
    ("zookeeper_takes_writers_for_readers", "zookeeper_parses_writer_as_reader"),
    ("zookeeper_token_of_the_new_node", "zookeeper_takeover_changes_token"),
    ("zookeeper_trusts_watches", "zookeeper_waiter_never_polls"),
    ("zookeeper_try_stands_in_line", "zookeeper_try_joins_queue"),
    ("zookeeper_watches_the_first", "zookeeper_watches_queue_head"),
    ("zookeeper_write_counts_itself", "zookeeper_validity_not_confirmed"),
    ("etcd_turn_by_an_old_place", "etcd_grants_on_stale_entry"),
    ("etcd_turn_not_confirmed", "etcd_grant_not_confirmed"),
    ("etcd_gap_not_read", "etcd_ignores_watch_gap"),
    ("etcd_lines_nest", "etcd_queue_prefixes_overlap"),
    ("etcd_passes_strangers", "etcd_ignores_third_parties"),
    ("etcd_lease_stays", "etcd_leaks_lease"),
    ("etcd_leaves_nothing", "etcd_skips_lock_delay"),
    ("sql_clock_steps_back", "sql_ignores_clock_step"),
    ("sql_reads_too_early", "sql_reads_before_row_lock"),
    ("sql_takes_the_line_to_wait", "sql_waiter_takes_row_lock"),
    ("postgres_prepares_anywhere", "postgres_prepares_behind_pooler"),
    ("sql_says_nothing", "sql_skips_notification"),
    ("guard_ignores_end_of_run", "guard_ignores_killed_run"),
    ("left_is_counted_before_the_end", "descendants_counted_before_exit"),
    ("guard_walks_no_tree", "guard_kills_only_process_group"),
];

/// Returns the current name of a renamed mutant.
pub(super) fn current_name(name: &str) -> Option<&'static str> {
    RENAMED.iter().find(|(former, _)| *former == name).map(|(_, current)| *current)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_former_name_leads_to_a_mutant() {
        // `PLANTED` is empty in a normal build, so search its source.
        let is_listed = |name: &str| include_str!("../fault.rs").contains(&format!("\"{name}\":"));
        for &(former, current) in RENAMED {
            assert_eq!(current_name(former), Some(current));
            assert!(is_listed(current), "{current} is not a mutant");
            assert!(!is_listed(former), "{former} is still in use");
        }
    }
}
