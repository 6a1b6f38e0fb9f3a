//! The table of sorted set commands.

mod algebra;
mod blocking;
pub(super) mod bounds;
mod pop;
pub(super) mod range;
mod read;
pub(super) mod write;

use super::{Command, Flags, Group, KeySpec};
use crate::engine::dispatch::spec::KeyUse;

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "bzmpop",
        arity: -5,
        flags: Flags::WRITE.and(Flags::BLOCKING).and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(2, KeyUse::Take)],
        since: "7.0.0",
        summary: "Pops members from the first non-empty sorted set. Blocks until one is available.",
        group: Group::SortedSet,
        complexity: "O(K)+O(M*log(N)) where K is the number of keys, N is the number of members, \
                     M is the number popped",
        handler: blocking::bzmpop,
        ..Command::BLANK
    },
    Command {
        name: "bzpopmax",
        arity: -3,
        flags: Flags::WRITE.and(Flags::BLOCKING).and(Flags::FAST),
        keys: &[KeySpec::range(1, -2, 1, KeyUse::Take)],
        since: "5.0.0",
        summary: "Pops the member with the highest score. Blocks until one is available.",
        group: Group::SortedSet,
        complexity: "O(log(N)) where N is the number of members",
        handler: blocking::bzpopmax,
        ..Command::BLANK
    },
    Command {
        name: "bzpopmin",
        arity: -3,
        flags: Flags::WRITE.and(Flags::BLOCKING).and(Flags::FAST),
        keys: &[KeySpec::range(1, -2, 1, KeyUse::Take)],
        since: "5.0.0",
        summary: "Pops the member with the lowest score. Blocks until one is available.",
        group: Group::SortedSet,
        complexity: "O(log(N)) where N is the number of members",
        handler: blocking::bzpopmin,
        ..Command::BLANK
    },
    Command {
        name: "zadd",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "1.2.0",
        summary: "Adds members with their scores, or changes scores.",
        group: Group::SortedSet,
        complexity: "O(log(N)) for each member where N is the number of members",
        handler: write::zadd,
        ..Command::BLANK
    },
    Command {
        name: "zcard",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "1.2.0",
        summary: "Counts the members.",
        group: Group::SortedSet,
        handler: read::zcard,
        ..Command::BLANK
    },
    Command {
        name: "zcount",
        arity: 4,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Counts the members whose score is in a range.",
        group: Group::SortedSet,
        complexity: "O(log(N)) where N is the number of members",
        handler: range::zcount,
        ..Command::BLANK
    },
    Command {
        name: "zdiff",
        arity: -3,
        flags: Flags::READONLY.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Returns the difference of sorted sets.",
        group: Group::SortedSet,
        complexity: "O(L+(N-K)log(N)) where L is the total number of members, N is the number of \
                     members of the first, K is the number returned",
        handler: algebra::zdiff,
        ..Command::BLANK
    },
    Command {
        name: "zdiffstore",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::one(1, KeyUse::Overwrite), KeySpec::counted(2, KeyUse::Read)],
        since: "6.2.0",
        summary: "Stores the difference of sorted sets.",
        group: Group::SortedSet,
        complexity: "O(L+(N-K)log(N)) where L is the total number of members, N is the number of \
                     members of the first, K is the number stored",
        handler: algebra::zdiffstore,
        ..Command::BLANK
    },
    Command {
        name: "zincrby",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "1.2.0",
        summary: "Increments the score of a member.",
        group: Group::SortedSet,
        complexity: "O(log(N)) where N is the number of members",
        handler: write::zincrby,
        ..Command::BLANK
    },
    Command {
        name: "zinter",
        arity: -3,
        flags: Flags::READONLY.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Returns the intersection of sorted sets.",
        group: Group::SortedSet,
        complexity: "O(N*K)+O(M*log(M)) where N is the number of members of the smallest, K is \
                     the number of sets, M is the number returned",
        handler: algebra::zinter,
        ..Command::BLANK
    },
    Command {
        name: "zintercard",
        arity: -3,
        flags: Flags::READONLY.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Read)],
        since: "7.0.0",
        summary: "Counts the members of the intersection of sorted sets.",
        group: Group::SortedSet,
        complexity: "O(N*K) where N is the number of members of the smallest, K is the number of sets",
        handler: algebra::zintercard,
        ..Command::BLANK
    },
    Command {
        name: "zinterstore",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::one(1, KeyUse::Overwrite), KeySpec::counted(2, KeyUse::Read)],
        since: "2.0.0",
        summary: "Stores the intersection of sorted sets.",
        group: Group::SortedSet,
        complexity: "O(N*K)+O(M*log(M)) where N is the number of members of the smallest, K is \
                     the number of sets, M is the number stored",
        handler: algebra::zinterstore,
        ..Command::BLANK
    },
    Command {
        name: "zlexcount",
        arity: 4,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.8.9",
        summary: "Counts the members in a lexicographical range.",
        group: Group::SortedSet,
        complexity: "O(log(N)) where N is the number of members",
        handler: range::zlexcount,
        ..Command::BLANK
    },
    Command {
        name: "zmpop",
        arity: -4,
        flags: Flags::WRITE.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Take)],
        since: "7.0.0",
        summary: "Pops members from the first non-empty sorted set.",
        group: Group::SortedSet,
        complexity: "O(K)+O(M*log(N)) where K is the number of keys, N is the number of members, \
                     M is the number popped",
        handler: pop::zmpop,
        ..Command::BLANK
    },
    Command {
        name: "zmscore",
        arity: -3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Returns the scores of several members.",
        group: Group::SortedSet,
        complexity: "O(N) where N is the number of members specified",
        handler: read::zmscore,
        ..Command::BLANK
    },
    Command {
        name: "zpopmax",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take)],
        since: "5.0.0",
        summary: "Pops the members with the highest scores.",
        group: Group::SortedSet,
        complexity: "O(log(N)*M) where N is the number of members, M is the number popped",
        handler: pop::zpopmax,
        ..Command::BLANK
    },
    Command {
        name: "zpopmin",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take)],
        since: "5.0.0",
        summary: "Pops the members with the lowest scores.",
        group: Group::SortedSet,
        complexity: "O(log(N)*M) where N is the number of members, M is the number popped",
        handler: pop::zpopmin,
        ..Command::BLANK
    },
    Command {
        name: "zrandmember",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Returns random members.",
        group: Group::SortedSet,
        complexity: "O(N) where N is the number of members returned",
        handler: read::zrandmember,
        ..Command::BLANK
    },
    Command {
        name: "zrange",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.2.0",
        summary: "Returns the members in a range of ranks, scores or names.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number returned",
        handler: range::zrange,
        ..Command::BLANK
    },
    Command {
        name: "zrangebylex",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.8.9",
        summary: "Returns the members in a lexicographical range.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number returned",
        handler: range::zrangebylex,
        ..Command::BLANK
    },
    Command {
        name: "zrangebyscore",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.0.5",
        summary: "Returns the members whose score is in a range.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number returned",
        handler: range::zrangebyscore,
        ..Command::BLANK
    },
    Command {
        name: "zrangestore",
        arity: -5,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Overwrite), KeySpec::one(2, KeyUse::Read)],
        since: "6.2.0",
        summary: "Stores the members in a range of ranks, scores or names.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number stored",
        handler: range::zrangestore,
        ..Command::BLANK
    },
    Command {
        name: "zrank",
        arity: -3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Returns the rank of a member, by ascending score.",
        group: Group::SortedSet,
        complexity: "O(log(N)) where N is the number of members",
        handler: read::zrank,
        ..Command::BLANK
    },
    Command {
        name: "zrem",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "1.2.0",
        summary: "Removes members.",
        group: Group::SortedSet,
        complexity: "O(M*log(N)) where N is the number of members, M is the number specified",
        handler: write::zrem,
        ..Command::BLANK
    },
    Command {
        name: "zremrangebylex",
        arity: 4,
        flags: Flags::WRITE,
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "2.8.9",
        summary: "Removes the members in a lexicographical range.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number removed",
        handler: range::zremrangebylex,
        ..Command::BLANK
    },
    Command {
        name: "zremrangebyrank",
        arity: 4,
        flags: Flags::WRITE,
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "2.0.0",
        summary: "Removes the members in a range of ranks.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number removed",
        handler: range::zremrangebyrank,
        ..Command::BLANK
    },
    Command {
        name: "zremrangebyscore",
        arity: 4,
        flags: Flags::WRITE,
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "1.2.0",
        summary: "Removes the members whose score is in a range.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number removed",
        handler: range::zremrangebyscore,
        ..Command::BLANK
    },
    Command {
        name: "zrevrange",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.2.0",
        summary: "Returns the members in a range of ranks, by descending score.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number returned",
        handler: range::zrevrange,
        ..Command::BLANK
    },
    Command {
        name: "zrevrangebylex",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.8.9",
        summary: "Returns the members in a lexicographical range, in reverse order.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number returned",
        handler: range::zrevrangebylex,
        ..Command::BLANK
    },
    Command {
        name: "zrevrangebyscore",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.2.0",
        summary: "Returns the members whose score is in a range, the highest first.",
        group: Group::SortedSet,
        complexity: "O(log(N)+M) where N is the number of members, M is the number returned",
        handler: range::zrevrangebyscore,
        ..Command::BLANK
    },
    Command {
        name: "zrevrank",
        arity: -3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Returns the rank of a member, by descending score.",
        group: Group::SortedSet,
        complexity: "O(log(N)) where N is the number of members",
        handler: read::zrevrank,
        ..Command::BLANK
    },
    Command {
        name: "zscan",
        arity: -3,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.8.0",
        summary: "Iterates over the members and scores of a sorted set.",
        group: Group::SortedSet,
        complexity: "O(1) per call, O(N) for a complete iteration",
        handler: read::zscan,
        ..Command::BLANK
    },
    Command {
        name: "zscore",
        arity: 3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.2.0",
        summary: "Returns the score of a member.",
        group: Group::SortedSet,
        handler: read::zscore,
        ..Command::BLANK
    },
    Command {
        name: "zunion",
        arity: -3,
        flags: Flags::READONLY.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Returns the union of sorted sets.",
        group: Group::SortedSet,
        complexity: "O(N)+O(M*log(M)) where N is the total number of members, M is the number returned",
        handler: algebra::zunion,
        ..Command::BLANK
    },
    Command {
        name: "zunionstore",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::one(1, KeyUse::Overwrite), KeySpec::counted(2, KeyUse::Read)],
        since: "2.0.0",
        summary: "Stores the union of sorted sets.",
        group: Group::SortedSet,
        complexity: "O(N)+O(M*log(M)) where N is the total number of members, M is the number stored",
        handler: algebra::zunionstore,
        ..Command::BLANK
    },
];
