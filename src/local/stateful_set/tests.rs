//! Tests of the embedded StatefulSet controller.

use super::*;

fn store(replicas: i64) -> ApiStore {
    let mut store = ApiStore::new(1);
    let context = Context::new(0, "test");
    let namespace = Target::new(&TypeId::new("", "namespaces"), "", "");
    store.create(&namespace, json!({"metadata": {"name": "default"}}), &context).unwrap();
    let set = json!({"metadata": {"name": "s"}, "spec": {
        "serviceName": "nodes", "replicas": replicas, "podManagementPolicy": "Parallel",
        "updateStrategy": {"type": "OnDelete"}, "selector": {"matchLabels": {"app": "x"}},
        "template": {"metadata": {"labels": {"app": "x"}},
            "spec": {"containers": [{"name": "node", "image": "holdfast/node:1"}]}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}}}}]}});
    store.create(&Target::new(&sets(), "default", ""), set, &context).unwrap();
    settle(&mut store);
    store
}

fn sets() -> TypeId {
    TypeId::new("apps", "statefulsets")
}

fn settle(store: &mut ApiStore) {
    for round in 0.. {
        let before = store.revision();
        step(store, 0);
        store.collect_garbage(0);
        if store.revision() == before {
            return;
        }
        assert!(round < 20, "the controller does not come to rest");
    }
}

fn names(store: &ApiStore, plural: &str) -> Vec<String> {
    store.all(&TypeId::new("", plural)).map(|o| object::name(o).to_owned()).collect()
}

fn patch(store: &mut ApiStore, patch: Value) {
    let target = Target::new(&sets(), "default", "s");
    store.patch(&target, &Patch::Merge(patch), &Context::new(0, "test")).unwrap();
    settle(store);
}

#[test]
fn pods_and_bound_claims_appear_all_at_once_and_rest_is_quiet() {
    let store = store(3);
    assert_eq!(names(&store, "pods"), ["s-0", "s-1", "s-2"]);
    assert_eq!(names(&store, "persistentvolumeclaims"), ["data-s-0", "data-s-1", "data-s-2"]);
    for claim in store.all(&TypeId::new("", "persistentvolumeclaims")) {
        assert_eq!(claim["status"]["phase"], "Bound");
    }
    let set = store.get(&Target::new(&sets(), "default", "s")).unwrap();
    assert_eq!(
        (&set["status"]["replicas"], &set["status"]["readyReplicas"]),
        (&json!(3), &json!(0))
    );
}

#[test]
fn scaling_in_deletes_the_highest_and_keeps_their_claims() {
    let mut store = store(3);
    patch(&mut store, json!({"spec": {"replicas": 1}}));
    assert_eq!(names(&store, "pods"), ["s-0"]);
    assert_eq!(names(&store, "persistentvolumeclaims").len(), 3);
}

#[test]
fn a_new_template_touches_no_pod_until_it_is_deleted() {
    let mut store = store(2);
    let label = ["metadata", "labels", LABEL_TEMPLATE];
    let of = |store: &ApiStore, name: &str| {
        let pod = store.get(&Target::new(&pods(), "default", name)).unwrap();
        (text(&pod, &label).to_owned(), object::uid(&pod).to_owned())
    };
    let old = of(&store, "s-0");
    patch(&mut store, json!({"spec": {"template": {"metadata": {"labels": {"v": "2"}}}}}));
    assert_eq!(of(&store, "s-0"), old);
    let target = Target::new(&pods(), "default", "s-0");
    store.delete(&target, &DeleteOptions::default(), &Context::new(0, "test")).unwrap();
    settle(&mut store);
    assert_ne!(of(&store, "s-0").0, old.0);
    assert_ne!(of(&store, "s-0").1, old.1);
    let set = store.get(&Target::new(&sets(), "default", "s")).unwrap();
    assert_eq!(set["status"]["updatedReplicas"], 1);
    assert_ne!(set["status"]["currentRevision"], set["status"]["updateRevision"]);
}

#[test]
fn deleting_the_set_takes_its_pods_and_leaves_the_volumes() {
    let mut store = store(2);
    let target = Target::new(&sets(), "default", "s");
    store.delete(&target, &DeleteOptions::default(), &Context::new(0, "test")).unwrap();
    settle(&mut store);
    assert!(names(&store, "pods").is_empty());
    assert_eq!(names(&store, "persistentvolumeclaims").len(), 2);
}

#[test]
fn a_deleted_claim_stays_until_its_pod_is_gone_and_the_next_pod_gets_a_new_one() {
    let mut store = store(1);
    let claim = Target::new(&TypeId::new("", "persistentvolumeclaims"), "default", "data-s-0");
    let before = store.get(&claim).unwrap();
    for (target, is_kept) in
        [(claim.clone(), true), (Target::new(&pods(), "default", "s-0"), false)]
    {
        store.delete(&target, &DeleteOptions::default(), &Context::new(0, "test")).unwrap();
        settle(&mut store);
        let after = store.get(&claim).unwrap();
        assert_eq!(object::uid(&after) == object::uid(&before), is_kept);
        assert_eq!(object::is_terminating(&after), is_kept);
        assert_eq!(names(&store, "pods"), ["s-0"]);
    }
}

#[test]
fn neither_a_new_pod_nor_one_that_cannot_start_keeps_a_deleted_claim() {
    for (class, is_kept) in [(STORAGE_CLASS, true), ("typo", false)] {
        let (mut store, context) = (store(0), Context::new(0, "test"));
        let claims = TypeId::new("", "persistentvolumeclaims");
        let claim = json!({"metadata": {"name": "c"}, "spec": {"storageClassName": class}});
        store.create(&Target::new(&claims, "default", ""), claim, &context).unwrap();
        let pod = json!({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]});
        patch(&mut store, json!({"spec": {"replicas": 1, "template": {"spec": pod}}}));
        let claim = Target::new(&claims, "default", "c");
        for (target, is_kept) in
            [(&claim, is_kept), (&Target::new(&pods(), "default", "s-0"), false)]
        {
            store.delete(target, &DeleteOptions::default(), &context).unwrap();
            settle(&mut store);
            assert_eq!(store.get(&claim).is_ok(), is_kept, "{class}");
        }
    }
}

#[test]
fn a_claim_of_an_unknown_class_stays_pending() {
    let mut store = store(0);
    let claims = TypeId::new("", "persistentvolumeclaims");
    let claim = json!({"metadata": {"name": "c"}, "spec": {"storageClassName": "fast"}});
    store.create(&Target::new(&claims, "default", ""), claim, &Context::new(0, "test")).unwrap();
    settle(&mut store);
    let claim = store.get(&Target::new(&claims, "default", "c")).unwrap();
    assert_eq!(text(&claim, &["status", "phase"]), "");
}

#[test]
fn a_status_that_is_current_does_not_reach_the_store() {
    let set = store(0).get(&Target::new(&sets(), "default", "s")).unwrap();
    // Any patch fails in a store that lacks the StatefulSet.
    let write = |revision: &str| {
        write_status(&mut ApiStore::new(1), &set, revision, &Context::new(0, "test"))
    };
    assert!(write(&revision(&set)).is_ok());
    assert!(write("other").is_err());
}
