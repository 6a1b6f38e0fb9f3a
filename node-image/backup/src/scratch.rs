//! The node's engine without threads or sockets, for replaying writes in the agent's memory.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, LazyLock};

use holdfast_node::engine::core::{Core, Parts};
use holdfast_node::engine::scripting::CallObserver;
use holdfast_node::messages::mailbox;
use holdfast_node::messages::shared::Shared;
use holdfast_search::Catalog;
use holdfast_store::limits::{HashSeed, Limits};
use holdfast_store::store::{ExpiryRule, Store, StoreConfig};
use holdfast_wire::id::BootId;
use holdfast_wire::resp::request::encoded_len;
use holdfast_wire::state::STANDALONE_DATABASES_MAX;

use crate::error::{Reason, Result};
use crate::memory::{self, STEP_BYTES};
use crate::net::Refusal;

/// The default encoding thresholds, with a hash seed that is random for each process.
pub(crate) fn limits() -> Limits {
    static SEED: LazyLock<u128> = LazyLock::new(|| RandomState::new().hash_one(0).into());
    Limits::new(HashSeed(SEED.to_le_bytes()))
}

pub(crate) struct Scratch(Box<Core>);

impl Scratch {
    pub(crate) fn new(now_ms: i64) -> Result<Self> {
        let build = || -> std::result::Result<Core, Box<dyn std::error::Error>> {
            let databases = STANDALONE_DATABASES_MAX;
            let args = [
                "--databases",
                &databases.to_string(),
                "--proto-max-bulk-len",
                "4gb",
                "--loglevel",
                "nothing",
                // A replayed FLUSHALL would write a snapshot.
                "--save",
                "",
            ];
            let config = holdfast_node::cli::read_config(&args.map(str::to_owned))?;
            let log = holdfast_node::config::logging::start(&config)?;
            let parts = Parts {
                shared: Arc::new(Shared::new(
                    Arc::new(config),
                    BootId([0; 16]),
                    String::new(),
                    0,
                    log,
                )),
                store: Store::new(StoreConfig { databases, cluster: false, seed: limits().seed }),
                to_bus: mailbox(None).0,
                to_disk: mailbox(None).0,
                to_core: mailbox(None).0,
                registry: mio::Poll::new()?.registry().try_clone()?,
                now_ms,
            };
            Ok(Core::new(parts, holdfast_node::commands::table::get()))
        };
        build()
            .map(|core| Self(Box::new(core)))
            .map_err(|error| Reason::InvalidSettings.error(error))
    }

    /// The keyspace, in which no key counts as expired.
    pub(crate) fn store(&mut self) -> &mut Store {
        self.0.store.set_expiry_rule(ExpiryRule::Ignore);
        &mut self.0.store
    }

    pub(crate) fn libraries(&self) -> Vec<Arc<[u8]>> {
        self.0.functions.sources()
    }

    /// It builds no index for them.
    pub(crate) fn search_catalog(&self) -> &Catalog {
        self.0.search_catalog()
    }

    pub(crate) fn is_name_conflict(&self, library: &[u8]) -> bool {
        self.0.functions.is_name_conflict(&self.0.config, library)
    }

    /// Runs a request of a replication stream.
    pub(crate) fn apply(&mut self, args: &[&[u8]]) -> Result {
        if is_filler(args) {
            return Ok(());
        }
        self.run(args)
    }

    /// Runs a script in a database, and shows its commands to `observer`. Returns its refusal.
    pub(crate) fn run_observed(
        &mut self,
        db: usize,
        args: &[&[u8]],
        observer: CallObserver,
    ) -> Result<Option<Refusal>> {
        self.run(&[b"SELECT", db.to_string().as_bytes()])?;
        self.0.scripts.observer = Some(observer);
        let result = self.error_reply(args).map(|why| why.as_deref().map(Refusal::parse));
        self.0.scripts.observer = None;
        self.run(&[b"SELECT", b"0"]).and(result)
    }

    /// Deletes all keys.
    pub(crate) fn clear(&mut self) {
        self.0.store.flush_all();
        while self.0.store.reclaim(usize::from(u16::MAX)) {}
    }

    /// Runs any request.
    pub(crate) fn run(&mut self, args: &[&[u8]]) -> Result {
        let Some(why) = self.error_reply(args)? else { return Ok(()) };
        Reason::UnsupportedData.fail(format!("failed to apply {}: {why}", shown(args)))
    }

    fn error_reply(&mut self, args: &[&[u8]]) -> Result<Option<String>> {
        let (purpose, before) = (|| "the keys it replays".to_owned(), self.0.store.used_bytes());
        let room = memory::reserve(encoded_len(args), purpose)?;
        let result = self.0.apply_loaded(args);
        while self.0.store.reclaim(usize::from(u16::MAX)) {}
        drop(room);
        // A short request can add much, as COPY does.
        memory::check(self.0.store.used_bytes().saturating_sub(before).min(STEP_BYTES), purpose)?;
        Ok(result.err().map(|error| error.as_str().to_owned()))
    }
}

pub(crate) fn is_one_of(args: &[&[u8]], names: &[&str]) -> bool {
    args.first()
        .is_some_and(|first| names.iter().any(|name| first.eq_ignore_ascii_case(name.as_bytes())))
}

/// True for a request of a replication stream that changes no data.
pub(crate) fn is_filler(args: &[&[u8]]) -> bool {
    args.is_empty()
        || is_one_of(args, &["ping", "replconf", "publish", "spublish", "script", "cluster"])
}

/// A command and its key, for an error message.
pub(crate) fn shown(args: &[&[u8]]) -> String {
    let argv =
        args.iter().take(2).map(|arg| arg.get(..100).unwrap_or(arg).escape_ascii().to_string());
    format!("'{}'", argv.collect::<Vec<_>>().join(" "))
}
