//! Chooses the node's image, which an upgrade of the operator must not change.

use super::{Defaults, annotation, fnv64};
use crate::api::{ANNOTATION_RESTART, Carried, Image, RedisCluster};

/// The default images, as `repository:tag`, for a spec that names none. An operator upgrade brings
/// a new default but must not replace pods by itself. Only a requested restart picks it up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultImage {
    /// The image that the pods were created with.
    pub now: String,
    /// The image that a restart would use.
    pub after_restart: String,
}

impl DefaultImage {
    pub(super) fn of(object: &RedisCluster, defaults: &Defaults) -> Self {
        let after_restart = format!("{}:{}", defaults.node_repository, defaults.node_tag);
        let carried = Carried::from_status(object.status.as_ref());
        let is_asked = carried.restart != mark_of(&annotation(object, ANNOTATION_RESTART));
        let pinned = carried.node_image.filter(|_| !is_asked);
        Self { now: pinned.unwrap_or_else(|| after_restart.clone()), after_restart }
    }
}

/// A fixed-length hash of an annotation, for the status. Empty for an empty annotation.
pub(super) fn mark_of(annotation: &str) -> String {
    if annotation.is_empty() {
        String::new()
    } else {
        format!("{:016x}", fnv64(annotation.as_bytes()))
    }
}

/// The desired image; `open` stands in for what the spec leaves out.
pub(crate) fn image(requested: &Image, open: &str) -> String {
    let (repository, tag) = open.rsplit_once(':').unwrap_or((open, "latest"));
    let repository = requested.repository.as_deref().unwrap_or(repository);
    match &requested.digest {
        Some(digest) => format!("{repository}@{digest}"),
        None => format!("{repository}:{}", requested.tag.as_deref().unwrap_or(tag)),
    }
}
