//! Applies the multi-document YAML manifests that are named on the command line.
//!
//! They are applied like `kubectl apply --server-side`, with kubectl's field manager, so that a
//! later apply by the user has no conflicts.

use std::path::{Path, PathBuf};

use holdfast_api_store::object::{self, text};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, FieldValidation, Target};
use serde_json::Value;

use super::LocalError;
use super::api::Api;
use crate::runtime::manifest::{ManifestError, read};

/// Applies every document of every file; returns their names.
pub fn apply(api: &Api, files: &[PathBuf]) -> Result<Vec<String>, LocalError> {
    let mut names = Vec::new();
    for file in files {
        let fail = |error: ManifestError| LocalError::Manifest {
            file: file.clone(),
            what: error.to_string(),
        };
        for document in read(file).map_err(fail)? {
            names.push(apply_one(api, file, &document)?);
        }
    }
    Ok(names)
}

fn apply_one(api: &Api, file: &Path, document: &Value) -> Result<String, LocalError> {
    let fail = |what: String| LocalError::Manifest { file: file.to_owned(), what };
    let (version, kind) = (text(document, &["apiVersion"]), text(document, &["kind"]));
    let of = api
        .read(|store| {
            let mut types = store.types().values();
            types.find(|of| of.kind == kind && of.api_version() == version).cloned()
        })
        .ok_or_else(|| {
            fail(format!("the embedded API does not serve kind {kind:?} in version {version:?}"))
        })?;
    let namespace = match (of.namespaced, object::namespace(document)) {
        (false, _) => "",
        (true, "") => "default",
        (true, named) => named,
    };
    let target = Target::new(&of.id, namespace, object::name(document));
    let patch = Patch::Apply { config: document.clone(), force: false };
    api.write(|store, now| {
        let context =
            Context { field_validation: FieldValidation::Strict, ..Context::new(now, "kubectl") };
        store.patch(&target, &patch, &context)
    })
    .map_err(|e| fail(e.to_string()))?;
    Ok(format!("{}/{}", of.id.plural, target.name))
}
