//! The operator and its nodes on a real Kubernetes.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod a_million_keys_survive_scaling;
mod add_ons_are_asked;
mod all_pods_at_once;
mod an_empty_primary_wipes_nobody;
mod beside_the_rival;
mod day_two_jobs;
mod deletion_leaves_nothing;
mod every_copy_is_gone;
mod fails_over_when_a_primary_dies;
mod machines_come_and_go;
mod memory_limits_hold;
mod redis_cli_works;
mod refuses_bad_manifests;
mod secrets_change_without_a_restart;
mod status_names_the_cause;
mod the_chart_keeps_its_word;
mod the_embedded_api_agrees;
mod the_operator_may_die_at_any_moment;
mod updates_go_unnoticed;
mod volumes_keep_what_was_acknowledged;
