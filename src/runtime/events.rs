//! Publishes events, and aggregates repetitions of a message into one event with a count.
//!
//! A flapping node must not flood the API server. So a repetition within [`QUIET`] is only counted,
//! and published with the first one after that interval. A different message is a different event.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use ::kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use ::kube::{Api, Client, Resource, ResourceExt};
use k8s_openapi::api::events::v1::{Event, EventSeries};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;

use crate::api::{FIELD_MANAGER, RedisCluster};
use crate::report::EventNote;
use crate::runtime::sweeps::Sweeps;

/// Shortest time between two writes of the same event.
const QUIET: Duration = Duration::from_secs(30);

/// Time after which a repetition is a new event; shorter than API servers keep events.
const SERIES_AGE_MAX: Duration = Duration::from_mins(10);

/// Name of the reporting controller.
const CONTROLLER: &str = "holdfast.dev/operator";

/// The object's UID, the reason and the message.
type SeriesKey = (String, String, String);

struct Series {
    name: String,
    count: i32,
    first_at: Instant,
    written_at: Instant,
}

/// What has been published lately.
pub(crate) struct Events {
    instance: String,
    series: Mutex<BTreeMap<SeriesKey, Series>>,
    sweeps: Sweeps,
}

/// What to write for one occurrence of an event.
#[derive(Debug, PartialEq, Eq)]
enum Write {
    Nothing,
    New,
    Repetition { name: String, count: i32 },
}

impl Events {
    /// Nothing published yet. `instance` names this process.
    pub(crate) fn new(instance: String) -> Self {
        Self { instance, series: Mutex::new(BTreeMap::new()), sweeps: Sweeps::default() }
    }

    /// Publishes an event about a cluster.
    pub(crate) async fn publish(
        &self,
        client: &Client,
        object: &RedisCluster,
        note: &EventNote,
    ) -> ::kube::Result<()> {
        let api: Api<Event> =
            Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
        let uid = object.uid().unwrap_or_default();
        let sentence = (uid, note.reason.clone(), note.note.clone());
        match self.writing(&sentence, Instant::now()) {
            Write::Nothing => Ok(()),
            Write::New => self.create(&api, object, note, sentence).await,
            Write::Repetition { name, count } => {
                let last_observed_time = MicroTime(Timestamp::now());
                let series = EventSeries { count, last_observed_time };
                let patch = serde_json::json!({ "series": series });
                let params = PatchParams::default();
                match api.patch(&name, &params, &Patch::Merge(&patch)).await {
                    // The API server has deleted the event, so create it again.
                    Err(::kube::Error::Api(status)) if status.code == 404 => {
                        self.create(&api, object, note, sentence).await
                    }
                    other => other.map(|_| ()),
                }
            }
        }
    }

    fn writing(&self, sentence: &SeriesKey, now: Instant) -> Write {
        let mut known = self.series.lock().unwrap_or_else(PoisonError::into_inner);
        let is_recent = |series: &Series| now.duration_since(series.first_at) < SERIES_AGE_MAX;
        if self.sweeps.is_due(now) {
            known.retain(|_, series| is_recent(series));
        }
        let Some(series) = known.get_mut(sentence).filter(|it| is_recent(it)) else {
            return Write::New;
        };
        series.count = series.count.saturating_add(1);
        if now.duration_since(series.written_at) < QUIET {
            return Write::Nothing;
        }
        series.written_at = now;
        Write::Repetition { name: series.name.clone(), count: series.count }
    }

    async fn create(
        &self,
        api: &Api<Event>,
        object: &RedisCluster,
        note: &EventNote,
        sentence: SeriesKey,
    ) -> ::kube::Result<()> {
        let now = Timestamp::now();
        let name = format!("{}.{:x}", object.name_any(), now.as_nanosecond());
        let event = Event {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                namespace: object.namespace(),
                ..ObjectMeta::default()
            },
            action: Some(note.reason.clone()),
            reason: Some(note.reason.clone()),
            // The API server accepts at most 1024 bytes.
            note: Some(note.note[..note.note.floor_char_boundary(1024)].to_owned()),
            type_: Some(if note.warning { "Warning" } else { "Normal" }.to_owned()),
            event_time: Some(MicroTime(now)),
            regarding: Some(object.object_ref(&())),
            reporting_controller: Some(CONTROLLER.to_owned()),
            reporting_instance: Some(self.instance.clone()),
            ..Event::default()
        };
        let params =
            PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
        api.create(&params, &event).await?;
        self.remember(sentence, name, Instant::now());
        Ok(())
    }

    fn remember(&self, sentence: SeriesKey, name: String, now: Instant) {
        let series = Series { name, count: 1, first_at: now, written_at: now };
        self.series.lock().unwrap_or_else(PoisonError::into_inner).insert(sentence, series);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sentence(note: &str) -> SeriesKey {
        ("uid".to_owned(), "Promoted".to_owned(), note.to_owned())
    }

    #[test]
    fn a_repetition_is_counted_and_reported_only_after_a_while() {
        let (events, start) = (Events::new("a".into()), Instant::now());
        assert_eq!(events.writing(&sentence("x"), start), Write::New);
        events.remember(sentence("x"), "cache.1".into(), start);
        assert_eq!(events.writing(&sentence("x"), start), Write::Nothing);
        let later = events.writing(&sentence("x"), start + QUIET);
        assert_eq!(later, Write::Repetition { name: "cache.1".into(), count: 3 });
    }

    #[test]
    fn another_message_is_another_event() {
        let (events, start) = (Events::new("a".into()), Instant::now());
        events.remember(sentence("x"), "cache.1".into(), start);
        assert_eq!(events.writing(&sentence("y"), start), Write::New);
    }

    #[test]
    fn after_a_long_time_a_repetition_is_a_new_event() {
        let (events, start) = (Events::new("a".into()), Instant::now());
        events.remember(sentence("x"), "cache.1".into(), start);
        assert_eq!(events.writing(&sentence("x"), start + SERIES_AGE_MAX), Write::New);
    }
}
