//! The backup agent: a program in the node's image that moves data into and out of a cluster.
//!
//! ```text
//!   nodes ── snapshots ──> backup  ─┐          ┌─> restore ─┐
//!         └─ streams ────> archive ─┴─> store ─┘            ├─> target ──> new nodes
//!                            a live Redis or Valkey ─> import ┤
//!                   another cluster, or its archive ─> follower
//! ```
//!
//! It keeps no state outside the store, and may be killed at any time. ADR 46, 47 and 52 give the
//! reasons for the design, and `docs/reference/backup-format.md` describes the objects.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]

mod agent;
mod archive;
mod backup;
mod cli;
mod encryption;
mod error;
mod follower;
mod format;
mod import;
mod mandate;
mod memory;
mod meter;
mod mutant;
mod net;
mod psync;
mod restore;
mod retention;
mod scratch;
mod snapshot;
mod store;
mod target;

pub use cli::main_with_args;

/// Runs every parser of this crate on arbitrary bytes, for the fuzzer.
pub fn parse_anything(bytes: &[u8]) {
    let keys = encryption::Keys::parse(&String::from_utf8_lossy(bytes)).unwrap_or_default();
    let _ = format::unpack("name", bytes.to_vec(), &keys);
    parse_definitions(bytes, &keys);
    let timeline =
        archive::timeline::Timeline::starting_at(0, &holdfast_wire::ledger::Lineage::default());
    let chain =
        archive::Chain { streams: vec![("a".to_owned(), 0)], timeline, ..Default::default() };
    let mut history = archive::History::default();
    history.catalog.chains.push(chain);
    let _ = history.apply_entry(bytes);
    history.catalog.seal();
    let _ = format::from_document::<format::Manifest>("name", bytes);
    let _ = serde_json::from_slice::<archive::Catalog>(bytes).map(|catalog| catalog.windows());
    let _ = net::topology::parse(&String::from_utf8_lossy(bytes), "host");
    let _ = net::topology::members(&String::from_utf8_lossy(bytes), "host");
    follower::archived::scan_anything(bytes);
    let _ = import::Record::parse(bytes);
    follower::fuzz::parse_anything(bytes);
    let _ = net::Requests::default().feed(bytes, |args, _| archive::mark_in(args).map(drop));
}

/// Takes the bytes for a snapshot, for a stream, and for the replies of a source.
fn parse_definitions(mut bytes: &[u8], keys: &encryption::Keys) {
    use holdfast_search::{Catalog, Definitions};
    let mut shard = Definitions::default();
    let _ = restore::read_file("name", &mut &*bytes, keys, &mut |item| {
        if let holdfast_store::rdb::Item::Aux { key, value } = item {
            let _ = shard.read_aux(&key, &value);
        }
        Ok(())
    });
    let _ = net::Requests::default()
        .feed(bytes, |args, _| shard.replay(0, args).map(drop).map_err(error::Error::of_search));
    let (mut asked, mut parser) = (shard.clone(), holdfast_wire::resp::value::Parser::default());
    let _ = asked.ask(false, 2, &mut |_, _| {
        let (reply, used) = parser.next(bytes).ok().flatten().ok_or(())?;
        bytes = bytes.get(used..).unwrap_or_default();
        Ok::<_, ()>(reply)
    });
    let _ = Definitions::combine([&shard, &asked], &Catalog::default(), 2);
}

#[cfg(test)]
mod tests;
