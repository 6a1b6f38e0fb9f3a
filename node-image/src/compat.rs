//! The public paths of release 0.1.0, as aliases of today's, and adapters for released items.
//!
//! Each module below holds the names that one of today's modules has lost; that module re-exports
//! them. Code in this repository uses today's paths.

#![allow(missing_docs, reason = "aliases are documented at their targets")]
#![allow(deprecated, reason = "the adapters name each other")]

pub(crate) mod admin;
pub(crate) mod notify;
mod unused;

pub(crate) mod root {
    pub use crate::base::{clock, effect_log, stats};
    pub use crate::cli::{check, start};
    pub use crate::config::{logging, open_files};
    pub use crate::engine::clients::{
        blocked, memory as client_memory, monitor, output, pubsub, tracking, watch,
    };
    pub use crate::engine::dispatch::{backpressure as waiting, keys};
    pub use crate::engine::keyspace::{defrag, eviction, memory, notify};
    pub use crate::engine::scripting::functions;
    pub use crate::engine::stats::{command_log, slot_stats};
    pub use crate::engine::{clients, core, oom_score};
    pub use crate::messages::shared;
    pub use crate::net::{resolver, transport};
    pub mod acl {
        pub use crate::config::secrets::{hash, hex};
        pub use crate::engine::acl::*;
        pub mod commands {
            pub use crate::compat::wrappers::{find, of_category};
            pub use crate::engine::acl::commands::*;
        }
        pub mod mounted {
            pub use crate::compat::wrappers::start;
            pub use crate::config::secrets::peer_password;
            pub use crate::engine::acl::mounted::*;
            pub use crate::messages::mounted::{FileChange as Change, FileReport};
        }
    }
    pub mod aof {
        pub use crate::disk::{aof_files as set, batch_writer as scribe, load};
        pub use crate::engine::persistence::*;
        pub mod mark {
            pub use crate::engine::persistence::data_marker::DataMarker as Mark;
            pub use crate::engine::persistence::data_marker::*;
        }
    }
    pub mod bus {
        pub use crate::cluster_bus::*;
        pub use crate::engine::cluster::on_message;
        pub use crate::messages::bus::{Asker, FromBus, ToBus};
        pub use crate::messages::shared::bus_view::BusView;
    }
    pub mod control {
        pub use crate::cluster_bus::control::request as order;
    }
    pub mod event_loop {
        pub use crate::engine::clients::listeners::listen_anew;
        pub use crate::engine::clients::unix_socket::{UnixSocket, listen_unix, serve_unix};
        pub use crate::net::listen::{
            ListenError, listen, listen_at, listen_external, listen_secured,
        };
        pub use crate::net::tokens::{MAILBOX, REPLICATION_TOKENS};
        pub use crate::server::*;
    }
    pub mod execute {
        pub use crate::engine::dispatch::*;
        pub mod from_script {
            pub use crate::compat::wrappers::named;
            pub use crate::engine::dispatch::from_script::*;
        }
    }
    pub mod latency {
        pub use crate::base::latency_event::Event;
        pub use crate::engine::stats::latency::*;
        pub mod events {
            pub use crate::base::latency_event::Event;
            pub use crate::engine::stats::latency::events::*;
        }
    }
    pub mod leave {
        pub use crate::engine::dispatch::write_lease::LeaseState as Waiting;
        pub use crate::messages::shared::lease::WriteLease as Leave;
    }
    pub mod migration {
        pub use crate::engine::migration::*;
        pub use crate::messages::migration::{
            IdleConnection as Kept, KeyRequest as KeyOrder, MigrationCommand as Order,
        };
        pub use crate::net::restore::PackedKey as Packed;
    }
    pub mod observed {
        pub use crate::engine::stats::command_stats::CommandStats as Observed;
        pub use crate::engine::stats::command_stats::*;
    }
    pub mod pause {
        pub use crate::engine::clients::pause::PauseMode as Stops;
        pub use crate::engine::clients::pause::*;
    }
    pub mod replication {
        pub use crate::engine::replication::unapplied as rest;
        pub use crate::engine::replication::*;
        pub mod failover {
            pub use crate::engine::replication::failover::FailoverRequest as Order;
            pub use crate::engine::replication::failover::*;
        }
        pub mod link {
            pub use crate::engine::replication::link::PrimaryLink as Following;
            pub use crate::engine::replication::link::*;
        }
        pub mod own_keys {
            pub use crate::engine::replication::local_writes::LocalWrites as OwnKeys;
            pub use crate::engine::replication::local_writes::*;
        }
        pub mod wait {
            pub use crate::engine::replication::wait::WaitTarget as Wanted;
            pub use crate::engine::replication::wait::*;
        }
    }
    pub mod scripts {
        pub use crate::engine::scripting::*;
        pub use crate::lua::shebang::ScriptFlags;
        pub use crate::lua::{registration, runtime as engine, shebang};
    }
    pub mod shutdown {
        pub use crate::engine::shutdown::ShutdownOptions as How;
        pub use crate::engine::shutdown::*;
    }
    pub mod tls {
        pub use crate::cli::start::certificates::start;
        pub use crate::engine::acl::certificate as user;
        pub use crate::net::tls::*;
    }
}

pub(crate) mod cli {
    pub use crate::cli::client::run;
}

pub(crate) mod commands {
    pub use crate::engine::dispatch::spec;
    pub use crate::messages::cluster_reply;
    pub mod renamed {
        pub use crate::config::renamed::DisabledCommand as NoMeaning;
        pub use crate::config::renamed::*;
    }
}

pub(crate) mod commands_client {
    pub use crate::engine::clients::description::described;
}

pub(crate) mod commands_table {
    pub use crate::engine::dispatch::command_table::{
        find_subcommand, full_name, unknown_subcommand,
    };
}

pub(crate) mod commands_transaction {
    pub use crate::engine::clients::watch::{discard, unwatch};
}

pub(crate) mod config_file {
    pub use crate::compat::wrappers::from_args;
}

pub(crate) mod acl {
    pub use super::unused::{refusal, refusal_in_script};
}

pub(crate) mod disk {
    pub use super::unused::{start, start_keeper};
    pub use crate::base::durable;
    pub use crate::disk::snapshot_format as form;
    pub use crate::engine::persistence::disk_events::on_message;
    pub use crate::engine::persistence::snapshot;
    pub use crate::messages::disk::FromDisk;
    pub mod keeper {
        pub use crate::disk::nodes_conf::ToNodesConf as ToKeeper;
        pub use crate::disk::nodes_conf::*;
    }
}

pub(crate) mod disk_encoder {
    pub use crate::disk::encoder::KeyDelay as Pace;
    pub use crate::messages::disk::SnapshotEntry as Entry;
}

pub(crate) mod disk_lock {
    pub use crate::disk::lock::LockError as TakenError;
}

pub(crate) mod disk_log_reader {
    pub use crate::messages::disk::LogChunk as Piece;
}

pub(crate) mod messages {
    pub use crate::disk::ToDisk;
    pub use crate::messages::bus::{FromBus, ToBus};
    pub use crate::messages::disk::FromDisk;
}

/// Functions of 0.1.0 that found the command table themselves. Their successors take it
/// as an argument.
mod wrappers {
    use std::sync::Arc;

    use crate::commands::{Command, table};
    use crate::config::{Config, file};
    use crate::engine::acl::commands::full_name;
    use crate::engine::acl::mounted;
    use crate::messages::shared::Shared;
    use crate::messages::{Outbox, ToCore};

    pub fn find(name: &str) -> Option<&'static Command> {
        table::get().find_full_name(name)
    }

    pub fn named(args: &[&[u8]]) -> Option<&'static Command> {
        table::get().find_request(args)
    }

    pub fn of_category(category: &str) -> Vec<String> {
        table::get().in_category(category).map(full_name).collect()
    }

    pub fn from_args(args: &[String]) -> Result<Config, file::ConfigError> {
        crate::cli::read_config(args)
    }

    pub fn start(
        shared: &Arc<Shared>,
        to_core: Outbox<ToCore>,
        args: Vec<String>,
    ) -> std::io::Result<()> {
        mounted::watch(shared, to_core, args, table::get())
    }
}

/// The same for methods. Unit tests are built without them, so this crate cannot call them.
#[cfg(not(test))]
mod methods {
    use crate::commands::table;
    use crate::config::renamed::Renamed;
    use crate::engine::acl::commands::CommandSet;
    use crate::engine::acl::{RuleError, Selector, User};
    use crate::engine::core::{Core, Parts};

    #[doc(hidden)]
    impl Core {
        pub fn new(parts: Parts) -> Self {
            let mut core = Core::with_commands(parts, table::get());
            core.serve_while_busy = crate::server::busy_script::serve_others;
            core
        }
    }

    #[doc(hidden)]
    impl Renamed {
        pub fn add(&mut self, args: &[&str]) -> Result<(), String> {
            self.rename(args, &|name| table::get().for_rename(name))
        }
    }

    #[doc(hidden)]
    impl User {
        pub fn apply(&mut self, rule: &[u8], all_channels: bool) -> Result<(), RuleError> {
            self.apply_rule(table::get(), rule, all_channels)
        }
    }

    #[doc(hidden)]
    impl Selector {
        pub fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
            self.apply_rule(table::get(), rule)
        }
    }

    #[doc(hidden)]
    impl CommandSet {
        pub fn apply(&mut self, allow: bool, what: &str) -> Result<(), RuleError> {
            self.apply_rule(table::get(), allow, what)
        }
    }

    #[doc(hidden)]
    impl crate::engine::dispatch::context::Ctx<'_> {
        pub fn effect_in<A: AsRef<[u8]>>(&mut self, db: usize, args: &[A]) {
            self.core.record_effect(self.origin, db, args);
        }
    }

    #[doc(hidden)]
    impl crate::server::EventLoop {
        pub fn stop_listening(&mut self, core: &mut Core) {
            if let Some(mut socket) = core.unix_socket.take()
                && let Err(error) = core.registry.deregister(&mut socket.listener)
            {
                tracing::debug!("failed to stop listening: {error}");
            }
            for (mut listener, _) in std::mem::take(&mut core.listeners) {
                if let Err(error) = core.registry.deregister(&mut listener) {
                    tracing::debug!("failed to stop listening: {error}");
                }
            }
        }
    }
}
