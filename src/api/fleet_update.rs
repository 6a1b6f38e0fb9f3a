//! `status.fleetUpdate`, and the annotation that opts a cluster out.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Annotation of a cluster. Any value but `false` keeps it out of fleet updates.
pub const ANNOTATION_SKIP_FLEET_UPDATES: &str = "holdfast.dev/skip-fleet-updates";

/// A cluster's part in a fleet update.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct FleetUpdateStatus {
    /// `Skipped`, `Waiting`, `Starting`, `Updating`, `Failed` or `Updated`.
    pub state: FleetUpdateState,
    /// The cause, and what to do.
    pub message: String,
    /// The image that the update rolls out.
    pub image: String,
    /// The image before the update.
    pub previous_image: String,
    /// When the update started, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// Since when the updated cluster is healthy, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_since: Option<String>,
}

/// How far a cluster's update has come.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum FleetUpdateState {
    /// It is outdated, but is not updated as it is now.
    Skipped,
    /// It waits for the window or for other clusters.
    #[default]
    Waiting,
    /// It has claimed a turn, and still has its image.
    Starting,
    /// Its pods are being replaced, or have yet to stay healthy.
    Updating,
    /// It has not become healthy, and no other cluster starts.
    Failed,
    /// It has stayed healthy with the image.
    Updated,
}
