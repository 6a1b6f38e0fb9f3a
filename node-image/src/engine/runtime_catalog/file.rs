//! The runtime catalog in the data directory: its digest, and then its entries.
//!
//! Release 0.3.0 kept only the settings, as JSON in `overrides.json`. Release 0.4.0 kept a copy of
//! them there, with a marker that 0.3.0 removes. So a file without the marker is newer than any
//! catalog, which lacks the revocations of that time, and replaces it.
//!
//! The JSON file is removed only once the catalog is durable, so a crash repeats the import.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use holdfast_search::{Catalog, Section};

use crate::base::durable;

const FILE: &str = "runtime-catalog";
const JSON_FILE: &str = "overrides.json";
const JSON_MARKER: &str = "runtime-catalog";

pub(super) fn load(dir: &Path) -> Catalog {
    durable::clean(dir, |name| matches!(durable::abandoned(name), Some(FILE | JSON_FILE)));
    let Some(json) = read(dir, JSON_FILE) else { return read_catalog(dir) };
    let (catalog, result) = match import(&json) {
        Some(imported) => {
            let result = save(dir, &imported);
            (imported, result)
        }
        None => (read_catalog(dir), remove_json(dir)),
    };
    if let Err(why) = result {
        tracing::warn!("{JSON_FILE} stays until the next save of {FILE}: {why}.");
    }
    catalog
}

pub(super) fn save(dir: &Path, catalog: &Catalog) -> Result<(), String> {
    let bytes = [&catalog.digest().to_be_bytes()[..], &catalog.encode()].concat();
    durable::replace(&dir.join(FILE), &bytes)
        .map_err(|error| format!("failed to write {FILE}: {error}"))?;
    // After a failed import, it would replace this catalog at the next start.
    remove_json(dir)
}

fn read_catalog(dir: &Path) -> Catalog {
    let catalog = read(dir, FILE).map_or(Some(Catalog::default()), |bytes| {
        let (digest, entries) = bytes.split_first_chunk()?;
        Catalog::decode(entries).ok().filter(|it| it.digest().to_be_bytes() == *digest)
    });
    if catalog.is_none() {
        tracing::warn!(
            "Ignoring {FILE}, which is damaged. The other nodes provide the users, scripts and \
             settings that were made by command."
        );
    }
    catalog.unwrap_or_default()
}

/// `None` for a marked or damaged file. The entries get the lowest version, so that the changes
/// that other nodes know win.
fn import(json: &[u8]) -> Option<Catalog> {
    let values: BTreeMap<String, String> = serde_json::from_slice(json)
        .inspect_err(|_| {
            tracing::warn!("{JSON_FILE} is damaged, so its settings are not imported.");
        })
        .ok()?;
    let edits = values.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
    (!values.contains_key(JSON_MARKER))
        .then(|| Catalog::default().edit(Section::Settings, edits, 0))
}

fn remove_json(dir: &Path) -> Result<(), String> {
    durable::remove(&dir.join(JSON_FILE))
        .map_err(|error| format!("failed to remove {JSON_FILE}: {error}"))
}

fn read(dir: &Path, name: &str) -> Option<Vec<u8>> {
    match std::fs::read(dir.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        read => read.inspect_err(|error| tracing::warn!("Failed to read {name}: {error}.")).ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    const OF_0_3_0: &str = r#"{"hz":"21","timeout":"7"}"#;
    const OF_0_4_0: &str = r#"{"hz":"21","runtime-catalog":"current"}"#;

    fn with_user() -> Catalog {
        Catalog::default().edit(Section::Users, [(&b"app"[..], Some(&b"on"[..]))], 5)
    }

    /// A catalog with a user, and this JSON file.
    fn volume(json: &str) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        save(dir.path(), &with_user()).unwrap();
        fs::write(dir.path().join(JSON_FILE), json).unwrap();
        dir
    }

    fn names(dir: &Path) -> Vec<std::ffi::OsString> {
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name()).collect()
    }

    #[test]
    fn the_settings_of_0_3_0_replace_the_catalog_once() {
        for has_catalog in [false, true] {
            let volume = volume(OF_0_3_0);
            let dir = volume.path();
            if !has_catalog {
                fs::remove_file(dir.join(FILE)).unwrap();
            }
            let mut catalog = load(dir);
            assert_eq!(catalog.value(Section::Settings, b"hz"), Some(&b"21"[..]));
            assert_eq!(catalog.value(Section::Settings, b"timeout"), Some(&b"7"[..]));
            assert_eq!(catalog.value(Section::Users, b"app"), None);
            assert_eq!(names(dir), [FILE]);
            assert_eq!(load(dir), catalog);
            catalog.merge_bounded(&with_user());
            save(dir, &catalog).unwrap();
            assert_eq!(load(dir), catalog);
        }
    }

    #[test]
    fn a_marked_or_damaged_file_is_removed_and_the_catalog_stays() {
        for json in [OF_0_4_0, "", "{\"hz\":"] {
            let volume = volume(json);
            assert_eq!(load(volume.path()), with_user(), "{json}");
            assert_eq!(names(volume.path()), [FILE]);
            assert_eq!(load(volume.path()), with_user(), "{json}");
        }
    }

    #[test]
    fn a_crash_before_the_removal_repeats_the_import() {
        let volume = volume(OF_0_3_0);
        let imported = load(volume.path());
        fs::write(volume.path().join(JSON_FILE), OF_0_3_0).unwrap();
        assert_eq!(load(volume.path()), imported);
        assert_eq!(names(volume.path()), [FILE]);
    }

    #[test]
    fn an_import_that_cannot_be_saved_keeps_its_file_until_the_next_save() {
        let volume = tempfile::tempdir().unwrap();
        let dir = volume.path();
        fs::write(dir.join(JSON_FILE), OF_0_3_0).unwrap();
        fs::create_dir(dir.join(FILE)).unwrap();
        let mut catalog = load(dir);
        assert_eq!(catalog.value(Section::Settings, b"hz"), Some(&b"21"[..]));
        assert!(dir.join(JSON_FILE).exists());
        fs::remove_dir(dir.join(FILE)).unwrap();
        catalog.merge_bounded(&with_user());
        save(dir, &catalog).unwrap();
        assert_eq!(load(dir), catalog);
    }
}
