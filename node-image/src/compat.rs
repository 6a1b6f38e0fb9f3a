//! The public paths of release 0.1.0, as aliases of today's.
//!
//! Each module below holds the names that one of today's modules has lost; that module re-exports
//! them. Code in this repository uses today's paths.

#![allow(missing_docs, reason = "aliases are documented at their targets")]

pub(crate) mod root {
    pub use crate::base::{clock, effect_log, stats};
    pub use crate::cli::{check, start};
    pub use crate::config::{logging, open_files};
    pub use crate::engine::clients::{
        blocked, memory as client_memory, monitor, output, pause, pubsub, tracking, watch,
    };
    pub use crate::engine::dispatch::{backpressure as waiting, keys, write_lease as leave};
    pub use crate::engine::keyspace::{defrag, eviction, memory, notify};
    pub use crate::engine::scripting::functions;
    pub use crate::engine::stats::{command_log, command_stats as observed, latency, slot_stats};
    pub use crate::engine::{
        acl, clients, core, dispatch as execute, migration, oom_score, shutdown,
    };
    pub use crate::messages::shared;
    pub use crate::net::{resolver, transport};
    pub mod aof {
        pub use crate::disk::{aof_files as set, batch_writer as scribe, load};
        pub use crate::engine::persistence::data_marker as mark;
        pub use crate::engine::persistence::*;
    }
    pub mod bus {
        pub use crate::cluster_bus::*;
        pub use crate::engine::cluster::on_message;
    }
    pub mod control {
        pub use crate::cluster_bus::control::request as order;
    }
    pub mod event_loop {
        pub use crate::engine::clients::listeners::listen_anew;
        pub use crate::engine::clients::unix_socket::{UnixSocket, listen_unix, serve_unix};
        pub use crate::server::*;
    }
    pub mod replication {
        pub use crate::engine::replication::*;
        pub use crate::engine::replication::{local_writes as own_keys, unapplied as rest};
    }
    pub mod scripts {
        pub use crate::engine::scripting::*;
        pub use crate::lua::shebang::ScriptFlags;
        pub use crate::lua::{registration, runtime as engine, shebang};
    }
    pub mod tls {
        pub use crate::engine::acl::certificate as user;
        pub use crate::net::tls::*;
    }
}

pub(crate) mod cli {
    pub use crate::cli::client::run;
}

pub(crate) mod commands {
    pub use crate::config::renamed;
    pub use crate::engine::dispatch::spec;
    pub use crate::messages::cluster_reply;
}

pub(crate) mod disk {
    pub use crate::base::durable;
    pub use crate::disk::{nodes_conf as keeper, snapshot_format as form};
    pub use crate::engine::persistence::snapshot;
}

pub(crate) mod messages {
    pub use crate::cluster_bus::{FromBus, ToBus};
    pub use crate::disk::{FromDisk, ToDisk};
}
