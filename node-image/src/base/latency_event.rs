//! The kinds of events that LATENCY reports. The command thread and the disk thread measure them.

/// An operation whose latency is tracked. The names match Redis where it has the same event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// A command.
    Command,
    /// A command that is flagged as fast.
    FastCommand,
    /// One active expiry cycle.
    ExpireCycle,
    /// One eviction cycle.
    EvictionCycle,
    /// Evicting one key.
    EvictionDel,
    /// One slice of lazy freeing.
    LazyFree,
    /// A snapshot's slice of one turn.
    SnapshotSlice,
    /// A write to the append-only file, on the disk thread.
    AofWrite,
    /// Making it durable under `appendfsync always`, which replies wait for.
    AofFsync,
}

impl Event {
    /// All of them, in the order in which they are shown.
    pub(crate) const ALL: [Event; 9] = [
        Event::AofFsync,
        Event::AofWrite,
        Event::Command,
        Event::EvictionCycle,
        Event::EvictionDel,
        Event::ExpireCycle,
        Event::FastCommand,
        Event::LazyFree,
        Event::SnapshotSlice,
    ];

    /// Its name.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Event::Command => "command",
            Event::FastCommand => "fast-command",
            Event::ExpireCycle => "expire-cycle",
            Event::EvictionCycle => "eviction-cycle",
            Event::EvictionDel => "eviction-del",
            Event::LazyFree => "lazyfree-slice",
            Event::SnapshotSlice => "snapshot-slice",
            Event::AofWrite => "aof-write",
            Event::AofFsync => "aof-fsync-always",
        }
    }

    /// The event of that name, in any case.
    pub(crate) fn find(name: &[u8]) -> Option<Event> {
        Self::ALL.into_iter().find(|event| name.eq_ignore_ascii_case(event.name().as_bytes()))
    }
}
