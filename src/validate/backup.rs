//! Checks `spec.backup` and `spec.bootstrap`.

pub(super) mod pod;
mod schedule;

use holdfast_wire::backup_agent::Cutover;

use super::metadata::is_dns_name;
use super::{Faults, annotation, fnv64};
use crate::api::{
    ANNOTATION_CUTOVER, ANNOTATION_REIMPORT, Backup, Bootstrap, BootstrapStage, Import, Recovery,
    RedisCluster, StoreLocation, ms_of,
};
pub(super) use schedule::Schedule;
pub(crate) use schedule::rotation_due_ms;

/// Both sections, with what the status has recorded about them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupSettings {
    /// `spec.backup`.
    pub backup: Option<Backup>,
    /// `spec.bootstrap`.
    pub bootstrap: Option<Bootstrap>,
    /// The recorded stage of the bootstrap. `Completed` if there is none.
    pub stage: BootstrapStage,
    /// The requested cutover.
    pub cutover: Option<Cutover>,
    /// The annotation `holdfast.dev/reimport`.
    pub reimport: Option<String>,
    /// `spec.bootstrap` was edited after its data was loaded.
    pub is_edited_late: bool,
    /// The recorded number of loaded keys.
    pub loaded_keys: Option<u64>,
    /// The name of the last RedisBackup of the schedule.
    pub scheduled: Option<String>,
}

impl BackupSettings {
    pub(crate) fn retention_ms(&self) -> Option<i64> {
        let text = self.backup.as_ref()?.retention.as_ref()?;
        [('h', 1), ('d', 24), ('w', 168)].into_iter().find_map(|(unit, hours)| {
            let count: std::num::NonZeroU16 = text.trim().strip_suffix(unit)?.parse().ok()?;
            Some(i64::from(count.get()) * hours * 3_600_000)
        })
    }

    /// The last time of the schedule up to `now_ms`.
    pub(crate) fn due_ms(&self, now_ms: i64) -> Option<i64> {
        Schedule::of(self.backup.as_ref()?).ok()??.due_ms(now_ms)
    }

    /// A new field of [`Bootstrap`] must be left out at its default, or this would change.
    pub(crate) fn bootstrap_hash(&self) -> String {
        let text = serde_json::to_vec(&self.bootstrap).unwrap_or_default();
        format!("{:016x}", fnv64(&text))
    }
}

pub(crate) fn stage(object: &RedisCluster) -> BootstrapStage {
    let recorded = object.status.as_ref().and_then(|status| status.bootstrap.as_ref());
    match object.spec.bootstrap {
        Some(_) => recorded.map_or_default(|recorded| recorded.stage),
        None => BootstrapStage::Completed,
    }
}

pub(crate) fn cutover(text: &str) -> Cutover {
    let pause =
        text.split_whitespace().find_map(|token| token.strip_prefix("pause=")?.parse().ok());
    let [full, force] =
        ["full", "force"].map(|token| text.split_whitespace().any(|one| one == token));
    Cutover { id: text.to_owned(), full, pause_seconds: pause.unwrap_or(0), force }
}

pub(super) fn check(object: &RedisCluster, faults: &mut Faults) -> BackupSettings {
    let status = object.status.as_ref().and_then(|status| status.backup.as_ref());
    let load = object.status.as_ref().and_then(|status| status.bootstrap.as_ref());
    let request = |name| {
        let text = annotation(object, name);
        (!text.is_empty() && object.used_consent(name, &text).is_none()).then_some(text)
    };
    let mut settings = BackupSettings {
        backup: object.spec.backup.clone(),
        bootstrap: object.spec.bootstrap.clone(),
        stage: stage(object),
        cutover: request(ANNOTATION_CUTOVER).as_deref().map(cutover),
        reimport: request(ANNOTATION_REIMPORT),
        is_edited_late: false,
        loaded_keys: load.and_then(|load| load.keys),
        scheduled: status.and_then(|status| status.last_scheduled.clone()),
    };
    let loaded = load.and_then(|load| load.spec_hash.as_ref());
    settings.is_edited_late = loaded.is_some_and(|hash| *hash != settings.bootstrap_hash());
    if let Some(backup) = &settings.backup {
        location("spec.backup.destination", &backup.destination, faults);
        pod::check("spec.backup.pod", backup.pod.as_ref(), faults);
        if backup.retention.is_some() && settings.retention_ms().is_none() {
            faults.add(
                "spec.backup.retention",
                "must be hours, days or weeks, such as 12h, 30d or 4w",
            );
        }
        if let Err((field, message)) = Schedule::of(backup) {
            faults.add(format!("spec.backup.{field}"), message);
        }
    }
    if let Some(bootstrap) = &settings.bootstrap {
        pod::check("spec.bootstrap.pod", bootstrap.pod.as_ref(), faults);
        match (&bootstrap.recovery, &bootstrap.import) {
            (Some(desired), None) => recovery(desired, faults),
            (None, Some(desired)) => import(desired, faults),
            _ => faults.add("spec.bootstrap", "set exactly one of recovery and import"),
        }
    }
    settings
}

/// Whether a URL has one of these prefixes, a host or a path, and no place for credentials.
fn is_url(url: &str, prefixes: &[&str]) -> bool {
    let rest = prefixes.iter().find_map(|prefix| url.strip_prefix(prefix)).unwrap_or_default();
    let host = rest.split('/').next().unwrap_or_default();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    !host.is_empty() && host.chars().all(is_plain) && !rest.contains('?') && rest.trim() == rest
}

pub(super) fn object_name(path: &str, name: Option<&str>, faults: &mut Faults) {
    if name.is_some_and(|name| !is_dns_name(name)) {
        let message = "must be the name of an object in this namespace: lowercase letters, digits, \
                       '-' and '.'";
        faults.add(path, message);
    }
}

pub(super) fn location(path: &str, store: &StoreLocation, faults: &mut Faults) {
    if store.url.is_some() == store.claim_name.is_some() {
        faults.add(path, "set exactly one of url and claimName");
    }
    if store.url.as_ref().is_some_and(|url| !is_url(url, &["s3://", "gs://", "az://", "file:///"]))
    {
        let message = "must be s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or \
                       file:///DIRECTORY; a server goes in endpoint, and keys in credentialsSecret";
        faults.add(format!("{path}.url"), message);
    }
    for (field, name) in [
        ("claimName", &store.claim_name),
        ("credentialsSecret", &store.credentials_secret),
        ("encryptionSecret", &store.encryption_secret),
    ] {
        object_name(&format!("{path}.{field}"), name.as_deref(), faults);
    }
    let takes_endpoint = store.url.as_ref().is_some_and(|url| is_url(url, &["s3://", "az://"]));
    if store
        .endpoint
        .as_ref()
        .is_some_and(|url| !takes_endpoint || !is_url(url, &["https://", "http://"]))
    {
        faults.add(
            format!("{path}.endpoint"),
            "must be https://HOST or http://HOST, with an s3:// or az:// url",
        );
    }
}

fn recovery(desired: &Recovery, faults: &mut Faults) {
    let path = |field: &str| format!("spec.bootstrap.recovery.{field}");
    match &desired.source {
        Some(source) => location(&path("source"), source, faults),
        None if desired.backup.is_some() && desired.cluster.is_none() => {}
        None => faults
            .add(path("source"), "is required, unless only backup is set and names a RedisBackup"),
    }
    match &desired.target_time {
        Some(_) if desired.backup.is_some() => {
            faults.add(
                path("targetTime"),
                "needs source and no backup; the base is chosen automatically",
            );
        }
        Some(time) if ms_of(time).is_none() => {
            faults.add(
                path("targetTime"),
                "must have a date, a time and a zone, such as 2026-05-01T12:30:00Z",
            );
        }
        _ => {}
    }
}

pub(super) fn address(path: &str, address: &str, faults: &mut Faults) {
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    if port.is_none() || address.contains('/') || !is_url(address, &[""]) {
        faults.add(path, "must be HOST:PORT; set tls and passwordSecretRef instead of a URL");
    }
}

fn import(desired: &Import, faults: &mut Faults) {
    match (&desired.address, &desired.files) {
        (Some(text), None) => address("spec.bootstrap.import.address", text, faults),
        (None, Some(files)) => {
            location("spec.bootstrap.import.files.source", &files.source, faults);
            if desired.once {
                faults.add("spec.bootstrap.import.once", "needs address; files are loaded once");
            }
        }
        _ => faults.add("spec.bootstrap.import", "set exactly one of address and files"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(fields: &str) -> (BackupSettings, Vec<String>) {
        let spec = serde_saphyr::from_str(&format!("{{shards: 1, {fields}}}")).unwrap();
        let mut faults = Faults::default();
        let settings = check(&RedisCluster::new("a", spec), &mut faults);
        (settings, faults.0.into_iter().map(|fault| fault.path).collect())
    }

    #[test]
    fn each_mistake_names_its_field() {
        for (fields, path) in [
            ("backup: {destination: {}}", "backup.destination"),
            ("backup: {destination: {url: 's3://key:secret@b'}}", "backup.destination.url"),
            ("backup: {destination: {url: 's3://b', endpoint: h}}", "backup.destination.endpoint"),
            ("backup: {destination: {claimName: a}, retention: 0d}", "backup.retention"),
            ("backup: {destination: {claimName: a}, schedule: 0 0 3 * * *}", "backup.schedule"),
            ("backup: {destination: {claimName: a}, timeZone: Mars/Base}", "backup.timeZone"),
            (
                "backup: {destination: {claimName: a, encryptionSecret: ''}}",
                "backup.destination.encryptionSecret",
            ),
            (
                "backup: {destination: {claimName: a}, pod: {labels: {a: b c}}}",
                "backup.pod.labels.a",
            ),
            (
                "backup: {destination: {claimName: a}, pod: {labels: {holdfast.dev/shard: '0'}}}",
                "backup.pod.labels.holdfast.dev/shard",
            ),
            (
                "bootstrap: {recovery: {backup: a}, pod: {annotations: {a b: c}}}",
                "bootstrap.pod.annotations.a b",
            ),
            (
                "bootstrap: {recovery: {backup: a}, pod: {serviceAccountName: My_Account}}",
                "bootstrap.pod.serviceAccountName",
            ),
            (
                "bootstrap: {recovery: {backup: a}, pod: {resources: {limits: {ram: 1Gi}}}}",
                "bootstrap.pod.resources.limits.ram",
            ),
            (
                "bootstrap: {import: {once: true, files: {source: {claimName: a}, paths: [a]}}}",
                "bootstrap.import.once",
            ),
            ("bootstrap: {}", "bootstrap"),
            ("bootstrap: {recovery: {}}", "bootstrap.recovery.source"),
            ("bootstrap: {import: {address: 'redis://h:1'}}", "bootstrap.import.address"),
        ] {
            assert_eq!(checked(fields).1, [format!("spec.{path}")]);
        }
    }

    #[test]
    fn labels_that_the_operator_overrides_stay_valid() {
        let pod = "{labels: {app.kubernetes.io/name: shop}, serviceAccountName: ''}";
        assert_eq!(
            checked(&format!("backup: {{destination: {{claimName: a}}, pod: {pod}}}")).1,
            [""; 0]
        );
    }

    #[test]
    fn a_schedule_is_due_from_its_first_second() {
        let (settings, _) =
            checked("backup: {destination: {}, schedule: 0 3 * * *, retention: 2w}");
        let at_ms = ms_of("2026-05-01T05:00:00+02:00").unwrap();
        assert_eq!(
            [at_ms - 1, at_ms].map(|now| settings.due_ms(now).unwrap()),
            [at_ms - 86_400_000, at_ms]
        );
        assert_eq!(settings.retention_ms(), Some(14 * 86_400_000));
    }
}
