//! Creates an event when pods have closed or refused clients at a limit.
//!
//! Pods report counts since their start, so only a rise is news. The counts that a new operator
//! finds may be old, and it reports none of them.

use std::collections::BTreeMap;

use super::events::{EventNote, note};
use crate::facts::Observed;

/// For each limit, the event's reason and what follows the pod's name in its message.
const LIMITS: [(&str, &str); 5] = [
    (
        "ClientsClosed",
        "closed clients because their buffers reached maxmemory-clients or the memory limit; raise \
         spec.resources.limits.memory or maxmemory-clients in spec.config, or use fewer clients or \
         smaller requests",
    ),
    (
        "ClientsClosed",
        "closed clients or replicas whose unread output reached client-output-buffer-limit or the \
         free memory; read faster or request less, or raise that limit in spec.config or \
         spec.resources.limits.memory",
    ),
    (
        "ClientsClosed",
        "closed clients whose input reached client-query-buffer-limit; send smaller requests and \
         transactions, or raise that limit in spec.config",
    ),
    (
        "ClientsRefused",
        "refused connections at maxclients or for lack of memory; use fewer connections, or raise \
         maxclients in spec.config or spec.resources.limits.memory",
    ),
    (
        "ClientsClosed",
        "closed clients because their buffers reached half of its memory limit; raise \
         spec.gateway.resources.limits.memory or spec.gateway.replicas, or use smaller requests",
    ),
];

/// In the order of [`LIMITS`].
type Counts = [u64; LIMITS.len()];

/// One gateway pod.
pub(crate) struct GatewayCount {
    pub(crate) uid: String,
    pub(crate) name: String,
    /// The clients that it has closed for their memory. `None` if it was not asked, or was silent.
    pub(crate) evicted: Option<u64>,
}

/// The counts of each pod, by its UID.
#[derive(Default)]
pub(crate) struct ClosedClientLog {
    /// `None` before the first observation.
    known: Option<BTreeMap<String, Option<Counts>>>,
}

impl ClosedClientLog {
    /// At most one event for each limit, which names the pod with the largest rise.
    pub(crate) fn events(&mut self, seen: &Observed, gateways: &[GatewayCount]) -> Vec<EventNote> {
        let nodes = seen.pods.iter().map(|pod| {
            let closed = pod.view.state().map(|state| state.closed_clients);
            let counts = closed.map(|it| [it.evicted, it.output, it.input, it.refused, 0]);
            (&pod.uid, &pod.name, counts)
        });
        let gateways =
            gateways.iter().map(|pod| (&pod.uid, &pod.name, pod.evicted.map(|n| [0, 0, 0, 0, n])));
        let of_new_pod = self.known.is_some().then(Counts::default);
        let known = self.known.take().unwrap_or_default();
        let (all, mut largest) = (self.known.insert(BTreeMap::new()), [(0, ""); LIMITS.len()]);
        for (uid, name, counts) in nodes.chain(gateways) {
            let before = known.get(uid).copied().unwrap_or(of_new_pod);
            all.insert(uid.clone(), counts.or(before));
            let Some((counts, before)) = counts.zip(before) else { continue };
            for ((count, before), largest) in counts.into_iter().zip(before).zip(&mut largest) {
                // A restart and CONFIG RESETSTAT begin again at 0.
                let rise = count.checked_sub(before).unwrap_or(count);
                *largest = (*largest).max((rise, name));
            }
        }
        let risen = LIMITS.iter().zip(largest).filter(|(_, (rise, _))| *rise > 0);
        risen
            .map(|((reason, text), (_, pod))| note(true, reason, format!("{pod} {text}")))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rise_since_the_first_observation_is_reported() {
        let mut log = ClosedClientLog::default();
        let mut named = |pods: &[(&str, Option<u64>)]| {
            let pod = |(name, evicted): &(&str, Option<u64>)| GatewayCount {
                uid: (*name).to_owned(),
                name: (*name).to_owned(),
                evicted: *evicted,
            };
            let events =
                log.events(&Observed::default(), &pods.iter().map(pod).collect::<Vec<_>>());
            events.iter().map(|event| &event.note[..1]).collect::<String>()
        };
        assert_eq!(named(&[("a", Some(7)), ("b", None)]), "");
        assert_eq!(named(&[("a", None), ("b", Some(9))]), "");
        assert_eq!(named(&[("a", Some(7)), ("b", Some(9))]), "");
        assert_eq!(named(&[("a", Some(12)), ("b", Some(10))]), "a");
        assert_eq!(named(&[("a", Some(0)), ("b", Some(10))]), "", "a restart");
        assert_eq!(named(&[("a", Some(0)), ("b", Some(2))]), "b", "a restart, and two more");
        assert_eq!(named(&[("a", Some(0)), ("c", Some(1))]), "c", "a new pod");
    }
}
