//! Finds the primaries of a standalone, Sentinel or cluster source, and reads keys from them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::backup_agent::ImportJob;
use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::{SlotSet, key_slot};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

use crate::error::{Reason, Result};
use crate::meter::now_ms;
use crate::net::topology::{host_of, unserved};
use crate::net::{Connection, Tls, read_password, text};
use crate::target::{Entry, decode};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The reply to INFO.
pub(super) struct Info(String);

impl Info {
    fn of(server: &mut Connection) -> Result<Self> {
        Ok(Self(text(&server.call(&["INFO"])?)))
    }

    fn text(&self, name: &str) -> &str {
        self.0
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .unwrap_or_default()
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        self.text(name)
            .split('.')
            .next()
            .and_then(|digits| digits.parse::<i64>().ok()?.try_into().ok())
            .unwrap_or(0)
    }

    /// The number of keys in each database that has any.
    pub(super) fn databases(&self) -> BTreeMap<usize, u64> {
        let parse = |line: &str| {
            let (db, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((db.parse().ok()?, rest.split(',').next()?.parse().ok().filter(|keys| *keys > 0)?))
        };
        self.0.lines().filter_map(parse).collect()
    }
}

pub(super) struct Source<'a> {
    pub(super) job: &'a ImportJob,
    sentinel: Option<Connection>,
    is_cluster: bool,
}

fn tls_config(job: &ImportJob) -> std::result::Result<ClientConfig, Box<dyn std::error::Error>> {
    let read = |file: &str| std::fs::read(format!("{}/{file}", job.tls_dir.as_ref()?)).ok();
    let mut roots = RootCertStore::empty();
    match read("ca.crt") {
        Some(pem) => roots = holdfast_pki::roots_from_pem(&pem)?,
        None => {
            roots.add_parsable_certificates(webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec());
        }
    }
    let builder = ClientConfig::builder().with_root_certificates(roots);
    let Some((chain, key)) = read("tls.crt").zip(read("tls.key")) else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = CertificateDer::pem_slice_iter(&chain).collect::<std::result::Result<_, _>>()?;
    Ok(builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(&key)?)?)
}

impl<'a> Source<'a> {
    pub(super) fn new(job: &'a ImportJob) -> Result<Self> {
        let mut source = Self { job, sentinel: None, is_cluster: false };
        if job.sentinel_name.is_some() {
            source.sentinel =
                Some(source.log_in(&job.address, None, job.sentinel_password_file.as_deref())?);
        }
        Ok(source)
    }

    fn log_in(
        &self,
        address: &str,
        user: Option<&str>,
        password_file: Option<&str>,
    ) -> Result<Connection> {
        // Certificates rarely list the IP addresses that a cluster or a Sentinel announces.
        let is_ip = host_of(address).parse::<IpAddr>().is_ok();
        let host = host_of(if is_ip { &self.job.address } else { address });
        let name = self.job.server_name.clone().or(Some(host.to_owned()));
        let config = self.job.tls.then(|| tls_config(self.job)).transpose();
        let config = config
            .map_err(|error| Reason::InvalidSettings.error(format!("tls.secretName: {error}")))?;
        let tls = config.map(|config| Tls { config: Arc::new(config), name });
        let mut server =
            Connection::open(address, tls, Duration::from_secs(10), Reason::SourceUnavailable)?;
        if user.is_some() || password_file.is_some() {
            let password = password_file.map(read_password).transpose()?.unwrap_or_default();
            server
                .call(&["AUTH"].into_iter().chain(user).chain([&*password]).collect::<Vec<_>>())?;
        }
        server.set_timeout(TIMEOUT)?;
        Ok(server)
    }

    pub(super) fn connect(&self, address: &str) -> Result<Connection> {
        self.log_in(address, self.job.username.as_deref(), self.job.password_file.as_deref())
    }

    fn first_address(&mut self) -> Result<String> {
        let Some((sentinel, name)) = self.sentinel.as_mut().zip(self.job.sentinel_name.as_ref())
        else {
            return Ok(self.job.address.clone());
        };
        match sentinel.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])?.as_array() {
            Some([host, port]) => Ok(format!("{}:{}", text(host), text(port))),
            _ => Reason::InvalidSettings
                .fail(format!("Sentinel does not know {name:?}; correct sentinel.name")),
        }
    }

    pub(super) fn primaries(&mut self) -> Result<Vec<Primary>> {
        let address = self.first_address()?;
        let mut server = self.connect(&address)?;
        let info = Info::of(&mut server)?;
        if !info.text("sentinel_masters").is_empty() {
            return Reason::InvalidSettings
                .fail(format!("{address} is a Sentinel; set sentinel.name"));
        }
        self.is_cluster = info.number("cluster_enabled") == 1;
        if !self.is_cluster {
            return Ok(vec![Primary::new(server, String::new(), SlotSet::full())?]);
        }
        let shards = server.shards("CLUSTER")?;
        if !unserved(&shards).is_empty() {
            return Err(server.error("some slots of the source have no serving primary"));
        }
        let owners = shards.into_iter().filter(|shard| !shard.slots.is_empty());
        owners
            .map(|shard| Primary::new(self.connect(&shard.primary)?, shard.id, shard.slots))
            .collect()
    }

    /// Whether each primary still is one, and has all keys of the same slots.
    pub(super) fn is_unchanged(&mut self, primaries: &mut [Primary]) -> Result<bool> {
        for primary in primaries {
            let is_same = if self.is_cluster {
                let own =
                    primary.server.shards("CLUSTER")?.into_iter().find(|one| one.id == primary.id);
                own.is_some_and(|own| own.slots == primary.slots && !own.has_open_slots)
            } else {
                self.first_address()? == primary.server.address
                    && primary.info()?.text("role") != "slave"
            };
            if !is_same {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// A primary of the source, with a connection for ordinary commands.
pub(super) struct Primary {
    pub(super) server: Connection,
    id: String,
    pub(super) slots: SlotSet,
    db: usize,
    /// It has PEXPIRETIME and functions.
    pub(super) is_redis_7: bool,
}

impl Primary {
    fn new(mut server: Connection, id: String, slots: SlotSet) -> Result<Self> {
        let info = Info::of(&mut server)?;
        if info.text("role") == "slave" {
            return Err(
                server.error("it is a replica, and may lack writes; set address to its primary")
            );
        }
        Ok(Self { server, id, slots, db: 0, is_redis_7: info.number("redis_version") >= 7 })
    }

    pub(super) fn info(&mut self) -> Result<Info> {
        Info::of(&mut self.server)
    }

    pub(super) fn owns(&self, key: &[u8]) -> bool {
        self.slots.contains(key_slot(key))
    }

    fn select(&mut self, db: usize) -> Result {
        if self.db != db {
            self.server.call(&["SELECT", &db.to_string()])?;
        }
        self.db = db;
        Ok(())
    }

    pub(super) fn start_scan(&mut self) -> Result<Cursor> {
        Ok(Cursor {
            databases: self.info()?.databases().into_keys().rev().collect(),
            at: "0".to_owned(),
        })
    }

    /// The next keys and their database, or `None` at the end.
    pub(super) fn scan(&mut self, cursor: &mut Cursor) -> Result<Option<(usize, Vec<Vec<u8>>)>> {
        let Some(&db) = cursor.databases.last() else { return Ok(None) };
        self.select(db)?;
        let reply = self.server.call(&["SCAN", &cursor.at, "COUNT", "100"])?;
        let Some([at, Value::Array(keys)]) = reply.as_array() else {
            return Err(self.server.error("invalid reply to SCAN"));
        };
        cursor.at = text(at);
        cursor.databases.pop_if(|_| cursor.at == "0");
        let keys = keys.iter().filter_map(Value::as_bytes).filter(|key| self.owns(key));
        Ok(Some((db, keys.map(<[u8]>::to_vec).collect())))
    }

    /// Sends each command for each key. The caller reads the replies.
    pub(super) fn request_all(&mut self, db: usize, commands: &[&str], keys: &[Vec<u8>]) -> Result {
        self.select(db)?;
        let mut requests = Vec::new();
        for key in keys {
            commands
                .iter()
                .for_each(|command| encode_into(&mut requests, &[command.as_bytes(), key]));
        }
        self.server.write(&requests)
    }

    /// Visits each key with its entry and the size of its payload.
    pub(super) fn dump(
        &mut self,
        db: usize,
        keys: &[Vec<u8>],
        mut visit: impl FnMut(&[u8], Option<Entry>, usize) -> Result,
    ) -> Result {
        self.request_all(
            db,
            &["DUMP", if self.is_redis_7 { "PEXPIRETIME" } else { "PTTL" }],
            keys,
        )?;
        let from_ms = if self.is_redis_7 { 0 } else { now_ms() };
        keys.iter().try_for_each(|key| {
            let (payload, time) = (self.server.success()?, self.server.success()?.as_integer());
            let expiry_ms = time.map(|ms| if ms < 0 { ms } else { ms.saturating_add(from_ms) });
            visit(
                key,
                decode(key, payload.as_bytes(), expiry_ms)?,
                payload.as_bytes().map_or(0, <[u8]>::len),
            )
        })
    }
}

/// The position of a scan over all databases.
pub(super) struct Cursor {
    databases: Vec<usize>,
    at: String,
}
