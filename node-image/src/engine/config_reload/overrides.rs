//! CONFIG SET under the operator: refuses what the spec decides, and makes the rest last.
//!
//! An application sets a directive once, and cannot know that its primary will be replaced. So the
//! primary sends these *overrides* to its replicas, and each node saves them beside its data. They
//! are an option after `REPLCONF GETACK`, where older nodes ignore them. An override ends when the
//! configuration file sets its directive.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};

use holdfast_directives::why_owned;
use holdfast_wire::resp::request::encode;

use crate::base::durable;
use crate::config::{Config, Directive, Name, TABLE, When, table};
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::reconfigure::set_as_one;
use crate::engine::replication;

pub(crate) const OPTION: &str = "holdfast-config";
const FILE: &str = "overrides.json";

type Values = BTreeMap<String, String>;

#[derive(Debug, Default)]
pub(super) struct Overrides {
    values: Values,
    /// The replicas that have been sent these values.
    informed: Vec<ClientId>,
    writer: Option<Sender<String>>,
}

fn follows_operator(config: &Config) -> bool {
    config.yes(Name::FollowConfigFile) && config.is_managed()
}

fn path(config: &Config) -> PathBuf {
    Path::new(config.text(Name::Dir)).join(FILE)
}

/// Why a client may not give a directive this value.
pub(crate) fn refusal(core: &Core, directive: &Directive, value: &str) -> Option<String> {
    let file = Some(&core.followed.last).filter(|file| follows_operator(file))?;
    if let Some(why) = why_owned(directive.id) {
        return Some(format!("the operator owns this directive: {why}"));
    }
    // Session stores add the classes that they need, and do not start if that fails.
    let adds_events = || {
        let mut both = file.clone();
        directive.id == Name::NotifyKeyspaceEvents
            && both.replace(directive, &(file.shown(directive) + value)).is_ok()
            && both.shown(directive) == value
    };
    (file.named.contains(&directive.id) && !adds_events())
        .then(|| format!("the operator sets it; set spec.config.{} instead", directive.name))
}

/// Called after a client has set these directives. On a replica, they last until it restarts.
pub(crate) fn record(core: &mut Core, names: &[Name]) {
    if !core.replication.is_replica() {
        let rows = TABLE.iter().filter(|row| names.contains(&row.id));
        merge(core, rows.map(|row| (row.name.to_owned(), core.config.shown(row))).collect());
    }
}

/// Takes overrides from the primary or the saved file.
pub(crate) fn receive(core: &mut Core, json: &[u8]) {
    match serde_json::from_slice(json) {
        Ok(values) => merge(core, values),
        Err(error) => tracing::warn!("Ignoring the saved values of CONFIG SET: {error}."),
    }
}

pub(crate) fn load_at_start(core: &mut Core) {
    match std::fs::read(path(&core.config)) {
        Ok(json) => receive(core, &json),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => tracing::warn!("Failed to read {FILE}: {error}."),
    }
}

pub(super) fn on_file_change(core: &mut Core) {
    merge(core, Values::new());
}

/// Applies and saves the known and the new overrides that are allowed.
fn merge(core: &mut Core, new: Values) {
    if !follows_operator(&core.config) {
        return;
    }
    let mut values = core.followed.overrides.values.clone();
    values.extend(new);
    let count = values.len();
    values.retain(|name, value| {
        let Some(row) = table::find(name).filter(|row| row.when == When::Live) else {
            return false;
        };
        refusal(core, row, value).is_none()
            && (core.config.shown(row) == *value
                || set_as_one(core, &[(row.id, value.clone())])
                    .inspect_err(|why| tracing::warn!("Failed to set {name} again: {why}."))
                    .is_ok())
    });
    let state = &mut core.followed.overrides;
    if values != state.values || values.len() < count {
        (state.values, state.informed) = (values, Vec::new());
        if let Err(error) = state.save(path(&core.config)) {
            tracing::warn!("Failed to save {FILE}: {error}.");
        }
    }
}

impl Overrides {
    fn json(&self) -> String {
        serde_json::json!(self.values).to_string()
    }

    /// A thread writes the file, so that a slow disk holds up no client.
    fn save(&mut self, path: PathBuf) -> std::io::Result<()> {
        if self.writer.is_none() {
            let (writer, texts) = channel::<String>();
            std::thread::Builder::new().name("overrides".into()).spawn(move || {
                for text in &texts {
                    let text = texts.try_iter().last().unwrap_or(text);
                    if let Err(error) = durable::replace(&path, text.as_bytes()) {
                        tracing::warn!("Failed to write {FILE}: {error}.");
                    }
                }
            })?;
            self.writer = Some(writer);
        }
        self.writer.iter().try_for_each(|to| to.send(self.json())).map_err(std::io::Error::other)
    }
}

/// Sends the overrides if a replica may lack them. The log must not grow during a switchover.
pub(crate) fn on_turn(core: &mut Core) {
    let state = &mut core.followed.overrides;
    let online = || core.replication.feed.online().map(|replica| replica.client);
    if state.values.is_empty()
        || online().all(|id| state.informed.contains(&id))
        || core.replication.is_replica()
        || core.pauses.writes_paused(core.now_ms)
    {
        return;
    }
    state.informed = online().collect();
    let request = encode(&["REPLCONF", "GETACK", "*", OPTION, &state.json()]);
    replication::append_filler(core, &request);
}
