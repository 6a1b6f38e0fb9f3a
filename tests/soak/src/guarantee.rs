//! What the manual guarantees for an episode. docs/development/soak.md has the same table.

use std::ops::Range;

use crate::edits::{self, Effect};
use crate::faults::{Harm, Kind};
use crate::plan::Episode;

/// How far an asynchronous replica may lag, and for how long a deposed primary may go on.
const REPLICATION_WINDOW_MS: i64 = 2000;

/// The acknowledged writes that may be lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    Nothing,
    AroundFault,
    OfEpisode,
    /// Every copy may be gone. Status must report it.
    Anything,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Guarantee {
    /// Unless the user has accepted a loss.
    pub(crate) loss: Loss,
    pub(crate) is_linearizable: bool,
    /// Unless the status reports a loss, nothing is lost and the history is linearizable.
    pub(crate) reports_every_loss: bool,
    /// The operator may ask the user to accept a loss.
    pub(crate) may_ask_for_loss: bool,
    /// A node may refuse to start until it gets a new volume.
    pub(crate) may_ask_for_volume: bool,
}

impl Guarantee {
    pub(crate) const COMPLETE: Self = Self {
        loss: Loss::Nothing,
        is_linearizable: false,
        reports_every_loss: false,
        may_ask_for_loss: false,
        may_ask_for_volume: false,
    };

    pub(crate) fn of(episode: &Episode) -> Self {
        let has = |harm| episode.faults().any(|fault| fault.harm() >= harm);
        let faults: usize = episode.faults().map(|fault| fault.copies()).sum();
        let changes_copies = episode.edits().any(|edit| edit.effect != Effect::Live);
        let has_spare_copy = episode.fewest_replicas() > 0 && faults < 2 && !changes_copies;
        let rolls_back = episode.faults().any(|fault| matches!(fault.kind, Kind::RollBack(_)));
        let is_sync = episode.specs.iter().all(edits::is_sync) && (has_spare_copy || !rolls_back);
        let is_durable = episode.specs.iter().all(edits::is_durable);
        let is_complete = is_sync || is_durable && has_spare_copy;
        let has_snapshots = episode.specs.iter().any(|it| it["persistence"]["mode"] == "snapshot");
        let loses_copy = has(Harm::LosesFiles)
            || has(Harm::LosesMemory) && !episode.specs.iter().all(edits::has_aof);
        let loses_last_copy = loses_copy && !has_spare_copy;
        let is_planned = episode.faults().all(|fault| fault.copies() == 0 || fault.is_graceful());
        let loss = if is_complete || faults == 0 || is_planned && has_spare_copy {
            Loss::Nothing
        } else if loses_last_copy || loses_copy && has_snapshots {
            Loss::Anything
        } else if episode.steps.len() == 1 {
            Loss::AroundFault
        } else {
            Loss::OfEpisode
        };
        Self {
            loss,
            is_linearizable: is_complete,
            reports_every_loss: is_durable && !rolls_back,
            may_ask_for_loss: loses_last_copy,
            may_ask_for_volume: has(Harm::LosesFiles),
        }
    }

    /// The requests that were sent in this period may be lost.
    pub(crate) fn losable_ms(self, began_ms: i64, step_ms: Range<i64>) -> Range<i64> {
        match self.loss {
            Loss::Nothing => 0..0,
            Loss::AroundFault => {
                step_ms.start - REPLICATION_WINDOW_MS..step_ms.end + REPLICATION_WINDOW_MS
            }
            Loss::OfEpisode => began_ms..i64::MAX,
            Loss::Anything => 0..i64::MAX,
        }
    }
}

/// Whether the faults can destroy the memory and the volume of every data node.
pub(crate) fn may_lose_every_node(episode: &Episode) -> bool {
    let has_volumes = episode.specs.iter().all(|spec| spec["storage"].is_object());
    let harm = if has_volumes { Harm::LosesFiles } else { Harm::LosesMemory };
    let faults: Vec<_> = episode.faults().filter(|fault| fault.harm() >= harm).collect();
    let hits_every_shard = faults.iter().any(|fault| fault.spans_shards())
        || episode.specs.iter().any(|spec| edits::shards(spec) <= faults.len());
    hits_every_shard && Guarantee::of(episode).may_ask_for_loss
}
