//! Reads time series together with their compaction rules.
//!
//! A write to a rule's source also changes its destination, and RENAME of either changes the other.
//! Neither the request nor, in every case, a notification names that second key. So linked keys are
//! always copied together. Redis leaves the rules out of DUMP, so they are taken from TS.INFO.

use std::collections::BTreeSet;

use holdfast_store::value::Value;
use holdfast_types::{Links, RuleDefinition};
use holdfast_wire::resp;
use holdfast_wire::slot::key_slot;

use super::source::Primary;
use crate::error::{Reason, Result};
use crate::net::{Refusal, text};
use crate::scratch::shown;
use crate::target::{Target, links_of};

/// The reply of TYPE.
pub(super) const TYPE: &str = "TSDB-TYPE";

impl Primary {
    /// The links that are in force, for each key. A key that holds no series by now has none.
    pub(super) fn links(&mut self, db: usize, keys: &[Vec<u8>]) -> Result<Vec<Links>> {
        self.request_all(db, &["TS.INFO"], keys)?;
        let read = |_| {
            let reply = self.server.reply()?;
            if Refusal::of(&reply) == Refusal::NoSuchValue {
                return Ok(Links::default());
            }
            parse_links(&self.server.check(reply)?)
                .ok_or_else(|| self.server.error("invalid reply to TS.INFO"))
        };
        keys.iter().map(read).collect()
    }

    /// Whether the payload of this value may have left out its links.
    pub(super) fn may_lack_links(&self, value: &Value) -> bool {
        !self.is_holdfast && links_of(value).is_some_and(|links| links == Links::default())
    }

    /// Copies `keys`, and adds to them and copies every key that is linked to one, at the source or
    /// in the target. They are added before the link is overwritten, so an error loses none.
    pub(super) fn copy_with_linked(
        &mut self,
        db: usize,
        keys: &mut BTreeSet<Vec<u8>>,
        target: &mut Target,
        mut visit: impl FnMut(&[u8], &Value),
    ) -> Result {
        let (slots, mut next) = (self.slots.clone(), keys.iter().cloned().collect::<Vec<_>>());
        while !next.is_empty() {
            let batch = std::mem::take(&mut next);
            let mut follow = |links: Links| {
                let own = links.keys().filter(|key| slots.contains(key_slot(key)));
                next.extend(own.map(Vec::from).filter(|key| keys.insert(key.clone())));
            };
            target.stored_links(db, &batch)?.into_iter().for_each(&mut follow);
            self.dump(db, &batch, |key, entry, _| {
                if let Some((value, _)) = &entry {
                    links_of(value).into_iter().for_each(&mut follow);
                    visit(key, value);
                }
                target.replace(db, key, entry)
            })?;
        }
        Ok(())
    }
}

pub(super) fn attach(links: &Links, key: &[u8], value: &mut Value) -> Result {
    let Value::Object(object) = value else { return Ok(()) };
    links.attach(key, object.as_mut()).ok_or_else(|| {
        Reason::UnsupportedData.error(format!(
            "the time series {} has more than 128 compaction rules, or one with an unknown \
             aggregator; delete those rules at the source",
            shown(&[key])
        ))
    })
}

fn parse_links(reply: &resp::Value) -> Option<Links> {
    let pairs = reply.as_array()?.as_chunks().0;
    let field = |name| pairs.iter().find(|[own, _]| text(own) == name).map(|[_, value]| value);
    let number = |value: &resp::Value| u64::try_from(value.as_integer()?).ok();
    let rule = |rule: &resp::Value| {
        let [destination, duration, aggregator, rest @ ..] = rule.as_array()? else { return None };
        Some(RuleDefinition {
            destination: destination.as_bytes()?.to_vec(),
            duration_ms: number(duration)?,
            aggregator: text(aggregator).to_lowercase(),
            // RedisTimeSeries has it since 1.8.
            align_ms: rest.first().map_or(Some(0), number)?,
        })
    };
    Some(Links {
        source: field("sourceKey")?.as_bytes().map(Vec::from),
        rules: field("rules")?.as_array()?.iter().map(rule).collect::<Option<_>>()?,
    })
}
