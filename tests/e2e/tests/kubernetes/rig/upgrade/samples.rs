//! Keys of every core type, with and without TTLs, which change in rounds.

use holdfast_e2e::World;
use holdfast_e2e::world::WAIT_MAX;
use holdfast_testkit::content::{self, Content};

use super::indexes;
use crate::rig::backup::primaries;

/// Each copy of a stream takes these from its own clock.
pub(super) const LOCAL_FIELDS: [&str; 2] = ["seen-time", "active-time"];

/// `@` becomes a prefix with a hash tag, `#` the round, and `%` the round before it.
const WRITES: &str = "\
    SET @string value#
    SET @only# # EX 900#
    DEL @only%
    INCRBY @counter #
    SETBIT @bits #00 1
    PFADD @unique a# b#
    RPUSH @list a# b#
    LPOP @list
    EXPIRE @list 800#
    SADD @set a# b# #
    SREM @set a%
    ZADD @zset #.5 a# -# b#
    GEOADD @places 1#.5 4#.25 place#
    HSET @hash a# # b# #
    HEXPIRE @hash 700# FIELDS 1 a#
    XADD @stream #-1 round #
    XGROUP CREATE @stream group# 0
    XREADGROUP GROUP group# reader COUNT 1 STREAMS @stream >";

/// Changes the keys in every shard, and in standalone mode also in a second database. A cluster
/// with indexes also gets documents.
pub(super) fn write(world: &World, cluster: &str, round: u32) {
    let mut nodes = primaries(world, cluster);
    let code = format!("redis.register_function('f{round}', function() return {round} end)");
    for node in &mut nodes {
        let library = format!("#!lua name=samples\n{code}");
        assert_eq!(node.call(&["FUNCTION", "LOAD", "REPLACE", &library]).unwrap(), "samples");
    }
    for tag in 0..6 {
        let prefix = format!("sample:{{{tag}}}");
        let probe = format!("EXISTS {prefix}");
        let owner = world.wait(&format!("{cluster} serves {prefix}"), WAIT_MAX, || {
            nodes.iter_mut().position(|node| node.text(&probe) == "0")
        });
        let node = &mut nodes[owner];
        if world.object(cluster).unwrap()["spec"]["mode"] == "Standalone" {
            assert_eq!(node.text(&format!("SELECT {}", tag % 2)), "OK");
        }
        let lines = WRITES.replace('@', &prefix).replace('#', &round.to_string());
        let lines = lines.replace('%', &(round - 1).to_string());
        let documents = if indexes::exist(node) { indexes::writes(tag, round) } else { Vec::new() };
        for line in lines.lines().chain(documents.iter().map(String::as_str)) {
            let reply = node.text(line);
            assert!(!reply.starts_with(['-', '!']), "{cluster}: {line}: {reply}");
        }
    }
}

/// The keys with their values and expiry times, the functions, and the answers of any indexes.
pub(super) fn read(world: &World, cluster: &str) -> Content {
    let mut samples = keys(world, cluster);
    let node = &mut primaries(world, cluster)[0];
    if indexes::exist(node) {
        let answers = indexes::answers(node).unwrap();
        indexes::assert_complete(&answers, &samples);
        samples.extend(answers);
    }
    samples
}

/// The same without the answers.
pub(super) fn keys(world: &World, cluster: &str) -> Content {
    let of_node = |node| content::through(node, &LOCAL_FIELDS);
    let all = primaries(world, cluster).into_iter().flat_map(of_node);
    all.filter(|(key, _)| key.contains("sample:") || key == "functions").collect()
}
