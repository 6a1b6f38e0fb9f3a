//! `status.usedConsents`, which keeps an old manifest from repeating a request that can lose data.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Of each name, the oldest beyond this number are forgotten.
const VALUES_MAX: usize = 8;

/// The limit in the schema.
const VALUE_CHARS_MAX: usize = 128;

pub(crate) const FORCE_PROMOTION: &str = "spec.standby.forcePromotion";
pub(crate) const PROMOTION_TOKEN: &str = "spec.standby.promotionToken";

/// A consent that has had its effect.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct UsedConsent {
    /// The field or the annotation.
    #[schemars(length(max = 64))]
    pub name: String,
    /// Its value.
    #[schemars(length(max = 128))]
    pub value: String,
    /// The `metadata.generation` at which it was recorded.
    pub generation: i64,
}

impl UsedConsent {
    fn is(&self, name: &str, value: &str) -> bool {
        self.name == name && self.value.chars().eq(value.chars().take(VALUE_CHARS_MAX))
    }
}

impl super::RedisClusterStatus {
    pub(crate) fn used_consent(&self, name: &str, value: &str) -> Option<&UsedConsent> {
        self.used_consents.iter().find(|used| used.is(name, value))
    }

    /// Keeps the generation of an earlier record.
    pub(crate) fn record_consent(&mut self, name: &str, value: &str) {
        if self.used_consent(name, value).is_some() {
            return;
        }
        let same: Vec<usize> = (0..self.used_consents.len())
            .filter(|at| self.used_consents[*at].name == name)
            .collect();
        if same.len() >= VALUES_MAX {
            self.used_consents.remove(same[0]);
        }
        let (name, value) = (name.to_owned(), value.chars().take(VALUE_CHARS_MAX).collect());
        self.used_consents.push(UsedConsent { name, value, generation: self.observed_generation });
    }
}

impl super::RedisCluster {
    pub(crate) fn used_consent(&self, name: &str, value: &str) -> Option<&UsedConsent> {
        self.status.as_ref()?.used_consent(name, value)
    }
}

#[cfg(test)]
mod tests {
    use crate::api::RedisClusterStatus;

    #[test]
    fn many_values_of_one_name_displace_only_each_other() {
        let (mut status, long) = (RedisClusterStatus::default(), "é".repeat(200));
        status.record_consent("rare", &long);
        (0..20).for_each(|number| status.record_consent("often", &(number / 2).to_string()));
        let is_used = |name, value| status.used_consent(name, value).is_some();
        assert_eq!([is_used("rare", &long), is_used("often", "2")], [true, true]);
        assert_eq!([is_used("rare", "é"), is_used("often", "1")], [false, false]);
    }
}
