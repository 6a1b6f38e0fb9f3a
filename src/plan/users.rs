//! Gives each RedisUser an account on the nodes, a Secret and a status (ADR 63).
//!
//! This runs after every other concern, and only the lack of the users Secret makes it wait. So no
//! RedisUser can hold up its cluster.

mod nodes;
mod rotation;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kube::ResourceExt;
use serde_json::Value;

use super::{Plan, Step, WaitingFor, connection, passwords};
use crate::api::{RedisUser, RedisUserStatus};
use crate::facts::{Observed, UserFacts, UserSecret};
use crate::resources::accounts::{self, Account, spec_users};
use crate::resources::{Connection, Kind, is_within, users_in, users_name};
use crate::validate::{Cap, ValidatedCluster, fnv64, is_user_name, rotation_due_ms};
use nodes::Nodes;
pub(crate) use status::{Cause, unserved};

/// For Secrets and statuses in one plan, so that they delay no failover.
const WRITES_MAX: usize = 16;

/// A write fails unless its Secret still has `resource_version`, or is still missing without one.
#[derive(Clone, Debug, PartialEq)]
pub enum UserStep {
    /// Change these entries of the users Secret.
    Record {
        files: Value,
        resource_version: Value,
    },
    /// Write a RedisUser's Secret, with this version of its password.
    Publish {
        uid: String,
        version: i64,
        secret: Connection,
        resource_version: Value,
    },
    Status {
        name: String,
        uid: String,
        status: RedisUserStatus,
    },
}

impl fmt::Display for UserStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record { .. } => f.write_str("record the RedisUsers in the users Secret"),
            Self::Publish { version, secret, .. } => {
                write!(f, "write password {version} to Secret {}", secret.object.name)
            }
            Self::Status { name, .. } => write!(f, "write the status of RedisUser {name}"),
        }
    }
}

/// For a cluster in which nothing may change. A user that nobody has edited works as before.
pub(super) fn hold(observed: &Observed, why: &'static str, plan: &mut Plan) {
    let is_edited = |user: &RedisUser| {
        user.status.as_ref().map(|status| status.observed_generation) != user.metadata.generation
    };
    let users = observed.users.objects.iter().flatten();
    let held = users.filter(|user| observed.deleting || is_edited(user));
    let steps = held.filter_map(|user| unserved(user, &Cause::Cluster(why), observed.at_ms));
    add_some(steps.collect(), observed.at_ms, plan);
}

pub(super) fn users(cluster: &ValidatedCluster, observed: &Observed, plan: &mut Plan) {
    let secret = passwords::users_secret(&cluster.name, observed);
    let live = secret.map_or(&Value::Null, |fact| &fact.live);
    let (stored, name) = (Account::in_secret(live), users_name(&cluster.name));
    let is_apply =
        |step: &Step| matches!(step, Step::Apply(it) if it.kind == Kind::Secret && it.name == name);
    if secret.is_none() && would_forget_users(cluster, observed) {
        plan.steps.retain(|step| !is_apply(step));
        let message = "it is restored once the RedisUsers and their Secrets can be read, or \
                       spec.auth.redisUsers is disabled";
        return plan.wait(WaitingFor::Secret, &format!("Secret {name}"), message.to_owned());
    }
    if stored.is_empty() && observed.users.admitted().next().is_none() {
        return;
    }
    let applied = match plan.steps.iter_mut().find(|step| is_apply(step)) {
        Some(Step::Apply(object)) => Some(&mut object.manifest),
        _ => None,
    };
    let of_spec = spec_users(users_in(applied.as_deref().unwrap_or(live)));
    let in_file = of_spec.lines().skip(1).filter_map(|line| line.split(' ').nth(1));
    let pass = Pass {
        observed,
        cap: cluster.redis_users.as_ref().map(Cap::of),
        nodes: Nodes::of(observed, users_in(live)),
        reserved: in_file.chain(cluster.users.iter().map(|user| &*user.name)).collect(),
        address: connection::address(cluster, observed),
    };
    let (accounts, steps) = pass.advance(stored);
    let lines: Vec<_> = accounts.iter().filter_map(|it| it.line(&pass.granted(it)?)).collect();
    let files = accounts::files(&of_spec, &accounts, &lines);
    if let Some(manifest) = applied {
        for (key, text) in files.as_object().into_iter().flatten() {
            manifest["stringData"][key] = text.clone();
        }
    } else if secret.is_some() && !is_within(&files, &live["stringData"]) {
        let resource_version = live["metadata"]["resourceVersion"].clone();
        plan.steps.push(Step::User(UserStep::Record { files, resource_version }.into()));
    }
    add_some(steps, observed.at_ms, plan);
}

/// Whether the nodes have RedisUsers that a new users Secret would lack.
fn would_forget_users(cluster: &ValidatedCluster, Observed { users, pods, .. }: &Observed) -> bool {
    let mut revisions = pods.iter().filter_map(|pod| Some(&pod.view.state()?.users_revision));
    let is_unread = users.admitted().any(|user| !users.secrets.contains_key(user.id()));
    cluster.redis_users.is_some()
        && (users.objects.is_none() || is_unread)
        && revisions.any(|revision| accounts::spec_revision(revision) != revision)
}

/// The choice varies, so that writes which keep failing do not displace the others.
fn add_some(mut steps: Vec<UserStep>, now_ms: i64, plan: &mut Plan) {
    if steps.len() > WRITES_MAX {
        let first = fnv64(&(now_ms / 10_000).to_le_bytes()) as usize % steps.len();
        steps.rotate_left(first);
    }
    plan.steps.extend(steps.into_iter().take(WRITES_MAX).map(|step| Step::User(step.into())));
}

/// What all users of one plan share.
struct Pass<'a> {
    observed: &'a Observed,
    /// `None` unless the cluster admits RedisUsers.
    cap: Option<Cap<'a>>,
    nodes: Nodes<'a>,
    /// The names of the spec's users.
    reserved: BTreeSet<&'a str>,
    address: Option<Connection>,
}

impl Pass<'_> {
    fn advance(&self, stored: Vec<Account>) -> (Vec<Account>, Vec<UserStep>) {
        let kept = stored.into_iter().filter_map(|account| self.keep(account));
        let mut accounts: BTreeMap<_, _> = kept.map(|it| (it.username.clone(), it)).collect();
        let mut steps = Vec::new();
        let Some(users) = &self.observed.users.objects else {
            // The cap may have changed.
            accounts.values_mut().for_each(|account| _ = self.choose_rules(account, None));
            return (accounts.into_values().collect(), steps);
        };
        for (rank, user) in users.iter().enumerate() {
            let (uid, username) = (user.id().to_owned(), user.username());
            if let Some(cause) = self.refusal(user, rank, accounts.get(&username)) {
                steps.extend(unserved(user, &cause, self.observed.at_ms));
                if accounts.get(&username).is_some_and(|it| it.uid == uid && !it.is_used()) {
                    accounts.remove(&username);
                }
            } else {
                let new = Account { uid, username: username.clone(), ..Account::default() };
                self.serve(user, accounts.entry(username).or_insert(new), &mut steps);
            }
        }
        (accounts.into_values().collect(), steps)
    }

    /// An ended account holds its name until every node has removed the user. Otherwise its
    /// connections would pass to the next RedisUser of that name.
    fn keep(&self, account: Account) -> Option<Account> {
        let (users, username) = (&self.observed.users.objects, account.username.clone());
        let exists = users.as_ref().is_none_or(|all| all.iter().any(|it| it.id() == account.uid));
        if self.reserved.contains(&*username) {
            None
        } else if exists && self.cap.is_some() {
            Some(account)
        } else {
            let was_used =
                account.uid.is_empty() || account.proven_line != 0 || account.current.is_some();
            let lingers = self.nodes.lagging.is_some() || self.nodes.line_of(&username).is_some();
            (was_used && lingers).then(|| Account { username, ..Account::default() })
        }
    }

    fn refusal(&self, user: &RedisUser, rank: usize, holder: Option<&Account>) -> Option<Cause> {
        let name = user.username();
        Some(if self.cap.is_none() {
            Cause::NotEnabled
        } else if self.observed.has_foreign_users_secret {
            Cause::Cluster("cannot create its users Secret, because another Secret has that name")
        } else if !is_user_name(&name) || name.len() > 64 || user.secret_name().len() > 253 {
            Cause::InvalidName
        } else if name.eq_ignore_ascii_case("default") || self.reserved.contains(&*name) {
            Cause::NameConflict("the cluster's spec.auth".to_owned())
        } else if let Some(holder) = holder.filter(|holder| holder.uid != user.id()) {
            match self.observed.users.admitted().find(|other| other.id() == holder.uid) {
                Some(other) => Cause::NameConflict(format!("RedisUser {}", other.name_any())),
                None => self.nodes_pending(),
            }
        } else if rank >= UserFacts::MAX {
            self.cap.as_ref()?.grant(&user.spec.rules).map_or_else(Cause::Rules, |_| Cause::TooMany)
        } else {
            return None;
        })
    }

    fn serve(&self, user: &RedisUser, account: &mut Account, steps: &mut Vec<UserStep>) {
        let Observed { users, at_ms, pods, carried, .. } = self.observed;
        let bad_rules = self.choose_rules(account, Some(&user.spec.rules));
        rotation::expire(account, user, *at_ms);
        let Some(secret) = users.secrets.get(user.id()) else { return };
        let due_ms = rotation_due_ms(&user.spec.rotation, *at_ms);
        rotation::advance(account, user, secret, due_ms.unwrap_or_default(), self.observed);
        let granted = self.granted(account);
        let line = granted.as_ref().and_then(|granted| account.line(granted)).unwrap_or_default();
        let (hash, is_loaded) = (fnv64(line.as_bytes()), self.nodes.all_have(account, &line));
        let is_accepted = is_loaded && account.proven_line == hash && carried.formed;
        if is_loaded {
            (account.proven_line, account.proven_rules) = (hash, account.rules.clone());
        }
        let write = self.publish(user, account, secret, is_accepted);
        let is_shown = rotation::is_shown(account.current.as_ref(), secret);
        let cause = if let Some(cause) = bad_rules {
            cause
        } else if let Err((field, why)) = due_ms {
            Cause::InvalidSchedule(field, why)
        } else if *secret == UserSecret::Foreign {
            Cause::SecretConflict
        } else if !carried.formed || pods.is_empty() {
            Cause::Cluster("is not running")
        } else if account.proven_rules != account.rules {
            self.nodes_pending()
        } else if !is_shown {
            if write.is_some() || is_loaded { Cause::SecretPending } else { self.nodes_pending() }
        } else if account.proven_line != hash || account.next.is_some() {
            Cause::Updating(self.nodes.awaited())
        } else {
            Cause::Ready
        };
        steps.extend(write);
        steps.extend(status::served(user, account, granted, &cause, *at_ms));
    }

    /// Puts the first usable rules in force: the desired ones, the present ones, or the last that
    /// worked. Returns why the desired ones are not.
    fn choose_rules(&self, account: &mut Account, desired: Option<&str>) -> Option<Cause> {
        let cap = self.cap.as_ref()?;
        let desired = desired.map(|it| it.split_ascii_whitespace().collect::<Vec<_>>().join(" "));
        let mut rejected = std::mem::take(&mut account.rejected);
        rejected.retain(|_, version| self.nodes.may_run(version));
        rejected.extend(self.nodes.rejection(&account.username));
        let rejection = |granted: &str| rejected.get_key_value(&fnv64(granted.as_bytes()));
        let mut cause = None;
        for rules in [desired, account.rules.take(), account.proven_rules.clone()].iter().flatten()
        {
            match cap.grant(rules) {
                Err(fault) => cause.get_or_insert(Cause::Rules(fault)),
                Ok(granted) if let Some((&hash, version)) = rejection(&granted) => {
                    account.rejected.insert(hash, version.clone());
                    cause.get_or_insert(Cause::Rejected(version.clone()))
                }
                Ok(_) => {
                    account.rules = Some(rules.clone());
                    return cause;
                }
            };
        }
        account.proven_rules = None;
        cause
    }

    fn granted(&self, account: &Account) -> Option<String> {
        self.cap.as_ref()?.grant(account.rules.as_ref()?).ok()
    }

    /// Writes the next password once it `is_accepted`, and until then repairs the current one.
    fn publish(
        &self,
        user: &RedisUser,
        account: &Account,
        found: &UserSecret,
        is_accepted: bool,
    ) -> Option<UserStep> {
        let is_known = rotation::is_known(account, found, &self.observed.users);
        let current = account.current.as_ref().filter(|_| is_known);
        let password = account.next.as_ref().filter(|_| is_accepted).or(current)?;
        let (secret, live) =
            (accounts::secret(self.address.as_ref()?, user, password), found.live());
        let manifest = &secret.object.manifest;
        let is_intact = manifest["stringData"] == live["stringData"]
            && live["isOrphan"] != true
            && rotation::is_shown(Some(password), found);
        (!is_intact && *found != UserSecret::Foreign).then(|| UserStep::Publish {
            uid: account.uid.clone(),
            version: password.version,
            secret,
            resource_version: live["metadata"]["resourceVersion"].clone(),
        })
    }

    fn nodes_pending(&self) -> Cause {
        Cause::NodesPending(self.nodes.awaited())
    }
}
