//! The view of the shard in Sentinel's terms: instances with their fields, INFO and events.
//!
//! Nodes announce only their client ports. A peer's read port and Sentinel port are taken to be as
//! far from its client port as this node's are. In a pod, they are simply the same numbers.

use std::collections::BTreeMap;
use std::net::IpAddr;

use holdfast_cluster::Ports;
use holdfast_cluster::shard_view::{DOWN_AFTER_MS, Member};
use holdfast_wire::id::NodeId;

use super::session::{Context, keyword};
use crate::REDIS_VERSION;
use crate::config::Name;
use crate::net::listen::read_port;

/// The description of a primary, a replica or a Sentinel.
pub(super) type Fields = Vec<(&'static str, String)>;

type Address = (String, u16);

/// A change that subscribers are notified of.
pub(super) struct Event {
    pub(super) channel: &'static str,
    about: Subject,
}

enum Subject {
    Switch { from: Member },
    Primary(Member),
    Replica(Member),
}

impl<'a> Context<'a> {
    pub(super) fn is_primary_up(&self) -> bool {
        self.now < self.view.serves_until
    }

    fn primary(&self) -> Option<&'a Member> {
        self.view.members.iter().find(|member| Some(member.id) == self.view.primary)
    }

    /// As in Sentinel, a former primary is a replica that is down until it returns.
    fn replicas(&self) -> impl Iterator<Item = &'a Member> + use<'a> {
        let view = self.view;
        view.members.iter().filter(|member| Some(member.id) != view.primary)
    }

    fn is_replica_up(&self, replica: &Member) -> bool {
        self.now < replica.up_until && replica.has_copy
    }
}

/// The shard as subscribers last heard of it.
#[derive(Default)]
pub(super) struct Announced {
    primary: Option<Member>,
    is_primary_up: bool,
    /// Whether each replica is up.
    replicas: BTreeMap<NodeId, bool>,
}

impl Announced {
    /// Returns the events since the last call. A new primary is announced only once it serves.
    pub(super) fn advance(&mut self, context: &Context<'_>) -> Vec<Event> {
        let Some(primary) = context.primary() else { return Vec::new() };
        let mut events = Vec::new();
        let change = |is_up| if is_up { "-sdown" } else { "+sdown" };
        let (former, is_up) =
            (self.primary.get_or_insert(primary.clone()), context.is_primary_up());
        let is_same = former.id == primary.id && former.host == primary.host;
        if is_up && !is_same {
            let about = Subject::Switch { from: former.clone() };
            events.push(Event { channel: "+switch-master", about });
        } else if is_up != self.is_primary_up {
            events.push(Event { channel: change(is_up), about: Subject::Primary(former.clone()) });
        }
        self.is_primary_up = is_up;
        if is_up {
            former.clone_from(primary);
        } else if !is_same {
            return events;
        }
        let known = std::mem::take(&mut self.replicas);
        for replica in context.replicas() {
            let is_up = context.is_replica_up(replica);
            let about = || Subject::Replica(replica.clone());
            if !known.contains_key(&replica.id) {
                events.push(Event { channel: "+slave", about: about() });
            }
            if known.get(&replica.id).copied().unwrap_or(true) != is_up {
                events.push(Event { channel: change(is_up), about: about() });
            }
            self.replicas.insert(replica.id, is_up);
        }
        events
    }
}

/// The shard as one client is to see it.
pub(super) struct Report<'a> {
    pub(super) context: Context<'a>,
    /// A client with TLS is given the ports with TLS.
    pub(super) is_secured: bool,
    /// Stands in for this node's address, which it learns only from another node.
    pub(super) local_ip: IpAddr,
}

impl Report<'_> {
    pub(super) fn primary_address(&self) -> Option<Address> {
        self.address(self.context.primary()?)
    }

    pub(super) fn primary_fields(&self) -> Option<Fields> {
        let (context, view) = (&self.context, self.context.view);
        let primary = context.primary()?;
        let flags = flags(
            "master",
            &[
                ("s_down", !context.is_primary_up()),
                ("o_down", primary.is_failed),
                ("failover_in_progress", view.is_switching),
            ],
        );
        let name = context.master_name().to_owned();
        let mut fields = self.instance(name, self.address(primary)?, primary, flags);
        fields.extend(self.role("master", primary));
        fields.extend([
            ("config-epoch", view.epoch.to_string()),
            ("num-slaves", self.replicas().len().to_string()),
            ("num-other-sentinels", self.sentinels().len().to_string()),
            ("quorum", view.quorum.min(view.members.len()).to_string()),
            ("failover-timeout", context.config.int(Name::ClusterNodeTimeout).to_string()),
            ("parallel-syncs", "1".into()),
        ]);
        Some(fields)
    }

    pub(super) fn replicas(&self) -> Vec<Fields> {
        let (primary_host, primary_port) = self.primary_address().unwrap_or(("?".into(), 0));
        let describe = |replica: &Member| {
            let (host, port) = self.read_address(replica)?;
            let is_silent = self.context.now >= replica.up_until;
            let is_down = !self.context.is_replica_up(replica);
            let flags = flags("slave", &[("s_down", is_down), ("disconnected", is_silent)]);
            let is_linked = replica.is_linked && !is_down;
            let mut fields = self.instance(joined(&host, port), (host, port), replica, flags);
            fields.extend(self.role("slave", replica));
            fields.extend([
                ("master-link-down-time", "0".into()),
                ("master-link-status", if is_linked { "ok" } else { "err" }.into()),
                ("master-host", primary_host.clone()),
                ("master-port", primary_port.to_string()),
                ("slave-priority", "100".into()),
                ("slave-repl-offset", replica.offset.to_string()),
                ("replica-announced", "1".into()),
            ]);
            Some(fields)
        };
        self.context.replicas().filter_map(describe).collect()
    }

    pub(super) fn sentinels(&self) -> Vec<Fields> {
        let Context { config, view, now, .. } = self.context;
        let describe = |member: &Member| {
            let address = self.address_like(member, config.sentinel_port())?;
            let is_down = now >= member.up_until;
            let flags = flags("sentinel", &[("s_down", is_down), ("disconnected", is_down)]);
            let mut fields = self.instance(member.id.to_string(), address, member, flags);
            fields.extend([
                ("last-hello-message", now.since(member.seen).to_string()),
                ("voted-leader", "?".into()),
                ("voted-leader-epoch", "0".into()),
            ]);
            Some(fields)
        };
        view.members.iter().filter(|it| it.id != view.my_id).filter_map(describe).collect()
    }

    /// INFO, with these sections or all.
    pub(super) fn info(&self, sections: &[&[u8]]) -> String {
        let context = &self.context;
        let server = format!(
            "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\nrun_id:{}\r\n\
             tcp_port:{}\r\n",
            context.view.my_id,
            context.config.sentinel_port()
        );
        let primary = self.primary_address().map(|(host, port)| {
            let status = match context.primary() {
                Some(primary) if primary.is_failed => "odown",
                _ if context.is_primary_up() => "ok",
                _ => "sdown",
            };
            format!(
                "master0:name={},status={status},address={host}:{port},slaves={},sentinels={}\r\n",
                context.master_name(),
                self.replicas().len(),
                self.sentinels().len() + 1
            )
        });
        let sentinel = format!(
            "# Sentinel\r\nsentinel_masters:{}\r\nsentinel_tilt:0\r\n\
             sentinel_tilt_since_seconds:-1\r\nsentinel_running_scripts:0\r\n\
             sentinel_scripts_queue_length:0\r\nsentinel_simulate_failure_flags:0\r\n{}",
            primary.iter().len(),
            primary.as_deref().unwrap_or_default()
        );
        let is_wanted = |name: &str| {
            let names = [name, "all", "default", "everything"];
            sections.is_empty() || sections.iter().any(|it| names.contains(&keyword(it).as_str()))
        };
        let all = [("server", server), ("sentinel", sentinel)].into_iter();
        all.filter(|it| is_wanted(it.0)).map(|it| it.1).collect::<Vec<_>>().join("\r\n")
    }

    /// The message of an event. `None` if its subject has no address for this client.
    pub(super) fn text_of(&self, event: &Event) -> Option<String> {
        let name = self.context.master_name();
        let spaced = |(host, port): Address| format!("{host} {port}");
        Some(match &event.about {
            Subject::Primary(primary) => {
                format!("master {name} {}", spaced(self.address(primary)?))
            }
            Subject::Switch { from } => {
                let to = self.primary_address()?;
                let from = self.address(from).unwrap_or_else(|| to.clone());
                format!("{name} {} {}", spaced(from), spaced(to))
            }
            Subject::Replica(replica) => {
                let (host, port) = self.read_address(replica)?;
                let primary = spaced(self.primary_address()?);
                format!("slave {} {host} {port} @ {name} {primary}", joined(&host, port))
            }
        })
    }

    fn client_port(&self, ports: Ports) -> u16 {
        if self.is_secured { ports.tls } else { ports.plain }
    }

    fn address(&self, member: &Member) -> Option<Address> {
        let host = match member.host.as_str() {
            "" if member.id == self.context.view.my_id => self.local_ip.to_string(),
            "" => return None,
            host => host.to_owned(),
        };
        Some((host, self.client_port(member.ports))).filter(|(_, port)| *port != 0)
    }

    /// A replica's client port relays to the primary, so reads go to its read port.
    fn read_address(&self, replica: &Member) -> Option<Address> {
        self.address_like(replica, read_port(self.context.config, self.is_secured))
    }

    /// The port of a member that corresponds to one of this node.
    fn address_like(&self, member: &Member, own_port: u16) -> Option<Address> {
        let view = self.context.view;
        let own = view.members.iter().find(|it| it.id == view.my_id).filter(|_| own_port != 0)?;
        let (host, port) = self.address(member)?;
        Some((host, port.wrapping_sub(self.client_port(own.ports)).wrapping_add(own_port)))
    }

    fn instance(&self, name: String, address: Address, member: &Member, flags: String) -> Fields {
        let silence_ms = self.context.now.since(member.seen).to_string();
        vec![
            ("name", name),
            ("ip", address.0),
            ("port", address.1.to_string()),
            ("runid", member.id.to_string()),
            ("flags", flags),
            ("link-pending-commands", "0".into()),
            ("link-refcount", "1".into()),
            ("last-ping-sent", "0".into()),
            ("last-ok-ping-reply", silence_ms.clone()),
            ("last-ping-reply", silence_ms),
            ("down-after-milliseconds", DOWN_AFTER_MS.to_string()),
        ]
    }

    fn role(&self, role: &str, member: &Member) -> Fields {
        let age_ms = self.context.now.since(member.seen).to_string();
        vec![
            ("info-refresh", age_ms.clone()),
            ("role-reported", role.into()),
            ("role-reported-time", age_ms),
        ]
    }
}

/// The flags in Sentinel's order, in which the role follows those that say that it is down.
fn flags(role: &str, others: &[(&str, bool)]) -> String {
    let set = others.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| *flag);
    let (down, rest): (Vec<_>, Vec<_>) = set.partition(|flag| flag.ends_with("_down"));
    [down, vec![role], rest].concat().join(",")
}

fn joined(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
