"""Which tests in Rust tell a newcomer that quorate works.

They must pass without root, and with the program of `run.py cluster`, which has no hooks for tests.
"""

from collections.abc import Collection

from .rust_tests import Test

# The beginnings of names. The unit tests of all crates run, too.
NAMES = (
    "paper ",
    "scripts ",
    "model small_scopes_are_safe",
    "simulation seeds::",
    "simulation wal::",
    "simulation snapshot::",
    "simulation crash_points::",
    "commands generated::",
    "commands step_counts::",
    "commands redis_difference::generated::replies_equal_those_recorded_from_redis",
    "nodes backups::backup::damaged_backups_and_directories_with_data",
    "nodes commands::blocking::a_change_of_the_leader_is_invisible",
    "nodes commands::blocking::a_disconnected_client_takes_nothing",
    "nodes commands::blocking::clients_of_all_nodes_are_served_in_the_order",
    "nodes commands::caches::a_client_of_a_follower_is_told_at_once",
    "nodes commands::databases::",
    "nodes commands::expiry::a_key_is_missing_right_after",
    "nodes commands::once::a_token_with_another_command",
    "nodes commands::subscribers::all_subscribers_get_the_messages",
    "nodes connections::greedy_clients::a_pipeline_can_be_sent_before",
    "nodes connections::http::every_node_shows_the_cluster",
    "nodes connections::unread_replies::the_whole_pipeline_is_executed",
    "nodes consensus::hidden_failover::each_message_is_published_once",
    "nodes consensus::kills::",
    "nodes consensus::local_commands::info_counts_the_keys_of_confirmed_writes",
    "nodes etcd::api::every_node_serves_etcd_clients",
    "nodes membership::auto_membership::each_lost_disk_is_replaced",
    "nodes membership::members::the_leadership_can_be_transferred",
    "nodes membership::recovery::an_interrupted_recovery",
    "nodes memory::memory_limit::writes_wait_for_eviction",
    "nodes program::signals::a_resumed_leader_does_not_answer_reads",
    "nodes releases::golden::a_cluster_with_version_8",
    "nodes repairs::damage::an_incomplete_last_record_is_removed",
    "nodes repairs::repair::a_flipped_bit_in_each_log_loses_no_write",
    "nodes security::tls::clients_and_nodes_work_over_tls",
    "nodes security::users::a_revoked_permission_is_gone",
    "nodes shards::slots::every_type_moves",
)


def has(test: Test) -> bool:
    return test.ignored is None and (test.is_unit_test or test.name.startswith(NAMES))


def check_names(tests: Collection[Test]) -> None:
    """A test that is renamed must not leave this level unnoticed."""
    for name in NAMES:
        if not any(test.name.startswith(name) and has(test) for test in tests):
            raise LookupError(f"{__file__}: no test begins with {name!r}")
