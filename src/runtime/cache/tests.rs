//! Tests of a cache's contents after events and lists.

use super::*;

fn pod(name: &str) -> Pod {
    let mut pod = Pod::default();
    pod.metadata.name = Some(name.to_owned());
    pod.metadata.namespace = Some("db".to_owned());
    pod.labels_mut().insert(LABEL_CLUSTER.to_owned(), "cache".to_owned());
    pod
}

fn versioned(version: &str) -> Pod {
    let mut pod = pod("a");
    pod.metadata.resource_version = Some(version.to_owned());
    pod
}

fn key() -> ClusterKey {
    ClusterKey { namespace: "db".into(), name: "cache".into() }
}

fn names(cache: &Cache<Pod>) -> Vec<String> {
    cache.of(&key()).iter().map(|p| p.name_any()).collect()
}

#[test]
fn a_new_list_replaces_the_old_one_only_when_it_is_complete() {
    let cache = Cache::default();
    cache.take_in(Event::Apply(pod("a")), None, by_label);
    cache.take_in(Event::Init, None, by_label);
    cache.take_in(Event::InitApply(pod("b")), None, by_label);
    assert_eq!(names(&cache), ["a"]);
    assert_eq!(cache.take_in(Event::InitDone, None, by_label), [key()]);
    assert_eq!(names(&cache), ["b"]);
}

#[test]
fn a_cluster_that_vanished_while_the_watch_was_broken_is_woken() {
    let cache = Cache::default();
    cache.take_in(Event::Apply(pod("a")), None, by_label);
    cache.take_in(Event::Init, None, by_label);
    assert_eq!(cache.take_in(Event::InitDone, None, by_label), [key()]);
    assert!(names(&cache).is_empty());
}

/// A late response to removing the last finalizer must not leave the object cached forever.
#[test]
fn a_late_answer_does_not_bring_back_what_was_deleted() {
    for namespace in [None, Some("db")] {
        let cache = Cache::default();
        cache.take_in(Event::Delete(versioned("11")), namespace, by_label);
        cache.put(&key(), versioned("11"));
        assert!(cache.clusters().is_empty());
        cache.put(&key(), versioned("12"));
        assert_eq!(names(&cache), ["a"]);
    }
}

#[test]
fn a_deletion_reports_nothing_of_how_far_another_watch_has_come() {
    let cache = Cache::default();
    cache.take_in(Event::Delete(versioned("11")), Some("shop"), |_| None);
    cache.put(&key(), versioned("10"));
    assert_eq!(names(&cache), ["a"]);
}

#[test]
fn an_old_event_does_not_undo_what_was_just_written() {
    let cache = Cache::default();
    cache.put(&key(), versioned("10"));
    assert!(cache.take_in(Event::Apply(versioned("9")), None, by_label).is_empty());
    // The echo of our own write wakes nobody.
    assert!(cache.take_in(Event::Apply(versioned("10")), None, by_label).is_empty());
    assert_eq!(cache.get(&key(), "a").unwrap().resource_version().unwrap(), "10");
    cache.take_in(Event::Apply(versioned("11")), None, by_label);
    assert_eq!(cache.get(&key(), "a").unwrap().resource_version().unwrap(), "11");
}

#[test]
fn an_object_without_the_label_belongs_to_nobody() {
    let cache = Cache::default();
    let mut foreign = pod("a");
    foreign.labels_mut().clear();
    assert!(cache.take_in(Event::Apply(foreign), None, by_label).is_empty());
    assert!(names(&cache).is_empty());
}

/// With two namespaces, the list that finishes last must not drop the other's objects from the
/// cache.
#[test]
fn the_list_of_one_namespace_leaves_the_others_alone() {
    let cache = Cache::default();
    cache.take_in(Event::Init, Some("db"), by_label);
    cache.take_in(Event::InitApply(pod("a")), Some("db"), by_label);
    cache.take_in(Event::Init, Some("shop"), by_label);
    cache.take_in(Event::InitDone, Some("db"), by_label);
    assert!(cache.take_in(Event::InitDone, Some("shop"), by_label).is_empty());
    assert_eq!(names(&cache), ["a"]);
}
