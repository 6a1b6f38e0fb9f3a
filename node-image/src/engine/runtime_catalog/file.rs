//! The runtime catalog in the data directory: its digest, and then its entries.
//!
//! The settings are also in the file of 0.3.0, for a rollback. That release removes names that are
//! no directives from it, so a marker shows whether it has run since. The catalog is then ignored,
//! because it lacks the revocations of that time.

use std::io::ErrorKind;
use std::path::Path;

use holdfast_search::Catalog;

use super::settings::{self, Values};
use crate::base::durable;
use crate::config::{Config, Name};

const FILE: &str = "runtime-catalog";
const OLDER_FILE: &str = "overrides.json";

pub(super) enum Saved {
    Catalog(Catalog),
    ByOlderNode(Vec<u8>),
}

pub(super) fn load(config: &Config) -> Saved {
    durable::clean(dir(config), |name| matches!(durable::abandoned(name), Some(FILE | OLDER_FILE)));
    let json = read(config, OLDER_FILE).unwrap_or_default();
    if serde_json::from_slice::<Values>(&json).is_ok_and(|values| !values.contains_key(FILE)) {
        return Saved::ByOlderNode(json);
    }
    let catalog = read(config, FILE).map_or(Some(Catalog::default()), |bytes| {
        let (digest, entries) = bytes.split_first_chunk()?;
        Catalog::decode(entries).ok().filter(|it| it.digest().to_be_bytes() == *digest)
    });
    if catalog.is_none() {
        tracing::warn!(
            "Ignoring {FILE}, which is damaged. The other nodes provide the users, scripts and \
             settings that were made by command."
        );
    }
    Saved::Catalog(catalog.unwrap_or_default())
}

pub(super) fn save(config: &Config, catalog: &Catalog) -> Result<(), String> {
    write(config, FILE, &[&catalog.digest().to_be_bytes()[..], &catalog.encode()].concat())?;
    let mut values = settings::for_older_nodes(catalog);
    values[FILE] = "current".into();
    let json = values.to_string().into_bytes();
    if read(config, OLDER_FILE).as_ref() == Some(&json) {
        return Ok(());
    }
    write(config, OLDER_FILE, &json)
}

fn dir(config: &Config) -> &Path {
    Path::new(config.text(Name::Dir))
}

fn read(config: &Config, name: &str) -> Option<Vec<u8>> {
    match std::fs::read(dir(config).join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        read => read.inspect_err(|error| tracing::warn!("Failed to read {name}: {error}.")).ok(),
    }
}

fn write(config: &Config, name: &str, bytes: &[u8]) -> Result<(), String> {
    durable::replace(&dir(config).join(name), bytes)
        .map_err(|error| format!("failed to write {name}: {error}"))
}
