//! A standby that is updated after its source, and then takes over.

use holdfast_e2e::World;
use holdfast_e2e::world::WAIT_MAX;
use holdfast_testkit::content::{self, Content, assert_same};
use serde_json::{Value, json};

use super::{images, samples};
use crate::rig::backup::{delete, plugin, primaries};

pub(super) const NAME: &str = "standby";

/// For both clusters. It holds the writes that are made while an agent is replaced.
pub(super) const BACKLOG: &str = "config: {repl-backlog-size: 16mb}";

pub(super) struct Standby<'a> {
    world: &'a World,
    source: &'static str,
}

fn following(cluster: &str, is_enabled: bool) -> Value {
    let password = json!({"name": format!("{cluster}-default-user")});
    let source = json!({"address": format!("{cluster}:6379"), "passwordSecretRef": password});
    json!({"enabled": is_enabled, "source": source})
}

/// Waits until the follower has the samples of the leader, and the same answers to queries.
fn catch_up(world: &World, follower: &str, leader: &str) {
    world.wait_for_condition(follower, "Standby", "True Following");
    let expected = samples::keys(world, leader);
    world.wait(&format!("{follower} has the keys of {leader}"), WAIT_MAX, || {
        (samples::keys(world, follower) == expected).then_some(())
    });
    assert_same(follower, &samples::read(world, follower), &samples::read(world, leader));
}

impl<'a> Standby<'a> {
    pub(super) fn create(world: &'a World, source: &'static str) -> Self {
        let small = "shards: 1\narbiters: {enabled: false}";
        world.create(NAME, &format!("{small}\n{BACKLOG}\nstandby: {}", following(source, true)));
        world.change(source, json!({"standby": following(NAME, false)}));
        catch_up(world, NAME, source);
        Self { world, source }
    }

    /// Call it once the source is updated. Neither update may cost another copy.
    pub(super) fn roll_to(&self, tag: &str) {
        let world = self.world;
        catch_up(world, NAME, self.source);
        assert_eq!(self.bytes("recopiedBytes"), 0, "in the update of the source");
        let pods = images::of(world, NAME).len();
        plugin(world, &format!("restart {NAME}")).unwrap();
        images::wait_for(world, NAME, pods, tag);
    }

    /// A counter of the running agent.
    fn bytes(&self, counter: &str) -> u64 {
        self.world.reconcile(NAME);
        let condition = self.world.condition(NAME, "Standby");
        assert!(condition.starts_with("True Following"), "the figures are stale: {condition}");
        self.world.object(NAME).unwrap()["status"]["standby"][counter].as_u64().unwrap()
    }

    /// Call it once the writers have stopped. The standby must have every key, and the former
    /// source must get the samples of this further round.
    pub(super) fn take_over(self, round: u32) {
        let (world, source) = (self.world, self.source);
        catch_up(world, NAME, source);
        assert_eq!(self.bytes("copiedBytes") + self.bytes("recopiedBytes"), 0, "by the new agent");
        let all_keys = |cluster| -> Content {
            let of_node = |node| content::through(node, &samples::LOCAL_FIELDS);
            primaries(world, cluster).into_iter().flat_map(of_node).collect()
        };
        let expected = all_keys(source);
        plugin(world, &format!("promote {NAME} --from {source}")).unwrap();
        assert_same(NAME, &all_keys(NAME), &expected);
        samples::write(world, NAME, round);
        catch_up(world, source, NAME);
        delete(world, NAME);
    }
}
