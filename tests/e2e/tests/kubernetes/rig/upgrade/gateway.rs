//! Clients that write and search through a gateway while it and its nodes are updated.

use std::time::Duration;

use holdfast_e2e::world::WAIT_MAX;
use holdfast_e2e::{Load, World};
use holdfast_testkit::writer::Writer;

use super::{indexes, samples};
use crate::rig::backup::connect;

/// Runs `update`, in which the documents must not change. Returns a line about the clients.
pub(super) fn use_during(world: &World, cluster: &str, update: impl FnOnce()) -> String {
    let (ip, password) = (world.service_ip(&format!("{cluster}-gateway")), world.password(cluster));
    let open = move || connect(&ip, 6379, &password);
    let expected = world.wait("the gateway answers", WAIT_MAX, || indexes::answers(&mut open()?));
    indexes::assert_complete(&expected, &samples::keys(world, cluster));
    let mut kept = None;
    let searcher = Writer::start(Duration::from_millis(250), move |_| {
        let mut gateway = kept.take().or_else(&open)?;
        let answers = indexes::answers(&mut gateway)?;
        kept = Some(gateway);
        Some(answers)
    });
    let load = Load::through_gateways(world, cluster, 3, super::subject::PAUSE);

    update();
    load.go_on(world);
    let (rounds, outcome) = (searcher.finish(), load.finish(world, cluster, &[]));
    outcome.assert_kept();
    // A connection ends with its gateway pod.
    assert!(outcome.refused.keys().all(|token| token == "(closed)"), "{outcome}");
    for answers in &rounds {
        assert_eq!(answers, &expected);
    }
    format!("through the gateway: {outcome}, and {} rounds of equal queries", rounds.len())
}
