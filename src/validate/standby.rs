//! Checks `spec.standby`. The rules across its fields are in `api/rules.rs`.

use super::Faults;
use super::backup::{address, location, object_name, pod};
use crate::api::consents::{FORCE_PROMOTION, PROMOTION_TOKEN};
use crate::api::{Import, RedisCluster, Standby, StandbyStage, StandbyStatus};

/// The lag beyond which a standby of a live source counts as lagging.
const LIVE_LAG_MS_MAX: i64 = 30_000;

/// The same beyond an archive's delay. The archive of an idle source advances every 6 minutes.
const ARCHIVE_LAG_MS_MAX: i64 = 7 * 60_000;

/// `spec.standby`, with what the status has recorded about it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StandbySettings {
    /// `spec.standby`.
    pub spec: Option<Standby>,
    /// `status.standby`. The planner follows this stage, and not the spec.
    pub recorded: Option<StandbyStatus>,
    is_force_used: bool,
    /// The token has promoted this cluster before. Its source may be the primary again.
    pub(crate) is_token_used: bool,
}

impl StandbySettings {
    pub(crate) fn of(object: &RedisCluster) -> Self {
        let recorded = object.status.as_ref().and_then(|status| status.standby.clone());
        // A status that release 0.3.0 has stored has only the last promotion.
        let last =
            recorded.as_ref().and_then(|status| status.promotion.clone()).unwrap_or_default();
        let is_force_used = last.forced || object.used_consent(FORCE_PROMOTION, "true").is_some();
        let spec = object.spec.standby.clone();
        let settings = Self { spec, recorded, is_force_used, is_token_used: false };
        let is_token_used = settings.token().is_some_and(|token| {
            last.token.as_deref() == Some(token)
                || object.used_consent(PROMOTION_TOKEN, token).is_some()
        });
        Self { is_token_used, ..settings }
    }

    pub(crate) fn stage(&self) -> StandbyStage {
        self.recorded.as_ref().map_or_default(|status| status.stage)
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.enabled)
    }

    /// The value of `holdfast-standby`.
    pub(crate) fn term(&self) -> Option<&str> {
        self.recorded.as_ref().filter(|status| status.is_read_only())?.term.as_deref()
    }

    pub(crate) fn token(&self) -> Option<&str> {
        self.spec.as_ref().filter(|spec| !spec.enabled)?.promotion_token.as_deref().map(str::trim)
    }

    pub(crate) fn requests_force(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| !spec.enabled && spec.force_promotion)
    }

    /// Whether force is requested for the present term, and not by a manifest of an earlier one.
    pub(crate) fn is_forced(&self) -> bool {
        let named = self.spec.as_ref().and_then(|spec| spec.force_promotion_term.as_deref());
        self.requests_force()
            && named.map_or(!self.is_force_used, |term| self.term() == Some(term.trim()))
    }

    /// The spec, if an agent is to follow its source now.
    pub(crate) fn followed(&self) -> Option<&Standby> {
        self.spec.as_ref().filter(|spec| spec.has_source() && self.stage() == StandbyStage::Standby)
    }

    /// The cluster was created as a standby, and has never had all of its data.
    pub(crate) fn lacks_first_copy(&self) -> bool {
        self.recorded.as_ref().is_some_and(|status| {
            status.is_read_only() && status.has_first_term() && status.first_copy_time.is_none()
        })
    }

    /// Whether writers may be waiting for a change of roles, so that nothing else may take time.
    pub(crate) fn is_switching(&self, now_ms: i64) -> bool {
        self.recorded.as_ref().is_some_and(|status| {
            let is_new = self.token().is_some() && self.token() != status.awaited_token.as_deref();
            status.is_switching(now_ms) || is_new && status.stage == StandbyStage::Standby
        })
    }

    /// `None` for a delay that cannot be read.
    pub(crate) fn delay_ms(&self) -> Option<i64> {
        let archive = self.spec.as_ref().and_then(|spec| spec.archive.as_ref());
        let Some(text) = archive.and_then(|archive| archive.delay.as_ref()) else { return Some(0) };
        [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)].into_iter().find_map(|(unit, seconds)| {
            let count: u32 = text.trim().strip_suffix(unit)?.parse().ok()?;
            Some(i64::from(count) * seconds * 1000)
        })
    }

    /// The most that a healthy standby lags.
    pub(crate) fn lag_ms_max(&self) -> i64 {
        match &self.spec {
            Some(Standby { source: None, archive: Some(_), .. }) => {
                self.delay_ms().unwrap_or(0) + ARCHIVE_LAG_MS_MAX
            }
            _ => LIVE_LAG_MS_MAX,
        }
    }
}

pub(super) fn check(object: &RedisCluster, faults: &mut Faults) -> StandbySettings {
    let settings = StandbySettings::of(object);
    let Some(spec) = &settings.spec else { return settings };
    pod::check("spec.standby.pod", spec.pod.as_ref(), faults);
    if let Some(desired) = &spec.source {
        source(desired, faults);
    }
    if let Some(archive) = &spec.archive {
        location("spec.standby.archive.source", &archive.source, faults);
    }
    if settings.delay_ms().is_none() {
        let message = "must be seconds, minutes, hours or days, such as 90s, 30m, 1h or 2d";
        faults.add("spec.standby.archive.delay", message);
    }
    settings
}

fn source(desired: &Import, faults: &mut Faults) {
    let path = |field: &str| format!("spec.standby.source.{field}");
    address(&path("address"), desired.address.as_deref().unwrap_or_default(), faults);
    let of_sentinel = desired.sentinel.as_ref().and_then(|one| one.password_secret_ref.as_ref());
    for (field, name) in [
        ("passwordSecretRef.name", desired.password_secret_ref.as_ref().map(|key| &*key.name)),
        ("sentinel.passwordSecretRef.name", of_sentinel.map(|key| &*key.name)),
        ("tls.secretName", desired.tls.as_ref().and_then(|tls| tls.secret_name.as_deref())),
    ] {
        object_name(&path(field), name, faults);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(fields: &str) -> (StandbySettings, Vec<String>) {
        let spec = serde_saphyr::from_str(&format!("{{shards: 1, standby: {fields}}}")).unwrap();
        let object = RedisCluster::new("a", spec);
        let mut faults = Faults::of_rules(&object);
        let settings = check(&object, &mut faults);
        (settings, faults.0.into_iter().map(|fault| fault.path).collect())
    }

    #[test]
    fn each_mistake_names_its_field() {
        for (fields, path) in [
            ("{source: {}}", "source.address"),
            ("{source: {address: 'redis://h:1'}}", "source.address"),
            ("{source: {address: 'h:1', scanOnly: true}}", "source"),
            ("{source: {address: 'h:1', once: true}}", "source"),
            ("{source: {address: 'h:1', files: {source: {}, paths: [a]}}}", "source"),
            ("{source: {address: 'h:1', tls: {secretName: A}}}", "source.tls.secretName"),
            ("{archive: {source: {}}}", "archive.source"),
            ("{archive: {source: {claimName: a}, delay: soon}}", "archive.delay"),
            ("{archive: {source: {claimName: a}, delay: -1h}}", "archive.delay"),
            (
                "{source: {address: 'h:1'}, archive: {source: {claimName: a}, delay: 1h}}",
                "archive.delay",
            ),
            ("{promotionToken: a.1}", "enabled"),
            ("{forcePromotion: true}", "enabled"),
            ("{pod: {labels: {a: b c}}}", "pod.labels.a"),
            ("{}, bootstrap: {recovery: {backup: a}}", "enabled"),
        ] {
            assert_eq!(checked(fields).1, [format!("spec.standby.{path}")], "{fields}");
        }
    }

    #[test]
    fn a_primary_may_be_restored_and_a_wrong_token_is_no_invalid_spec() {
        for fields in [
            "{enabled: false}, bootstrap: {recovery: {backup: a}}",
            "{enabled: false, promotionToken: nonsense}",
            "{}",
        ] {
            assert_eq!(checked(fields).1, [""; 0], "{fields}");
        }
    }

    #[test]
    fn the_tolerated_lag_allows_for_the_delay_and_an_idle_archive() {
        let seconds = |fields| checked(fields).0.lag_ms_max() / 1000;
        assert_eq!(seconds("{archive: {source: {claimName: a}, delay: 1h}}"), 3600 + 420);
        assert_eq!(seconds("{source: {address: 'h:1'}, archive: {source: {claimName: a}}}"), 30);
    }
}
